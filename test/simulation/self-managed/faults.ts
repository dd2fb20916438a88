import { CommandKind } from '../../../src/kv/commands.js';
import { promised } from '../../../src/member/api.js';
import { SetVoterCount } from '../../../src/rpc/generated/raftkv.commands.js';
import type { SeededRandom } from '../../../src/testing/simulation/random.js';
import { request } from './clients.js';
import type { Condition } from './conditions.js';
import { VOTER_COUNTS } from './deploys.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

/** One occurrence of a fault. */
interface Strike {
  readonly world: World;
  readonly random: SeededRandom;
  /** In every third strike the leader. */
  readonly target: Replica;
  /** How long the fault lasts. */
  readonly holdMs: number;
}

export const FAULTS = {
  crash: (strike) => crash(strike, strike.target),
  /** Such a replica may have promised something, or may be admitted without knowing it. */
  'crash of a replica that is not ready'(strike) {
    const waiting = strike.world.replicas.filter(({ isReady }) => !isReady);
    if (waiting.length > 0) crash(strike, strike.random.pick(waiting));
  },
  'crash of the leader': (strike) => crash(strike, strike.world.leader ?? strike.target),
  'loss of a zone'(strike) {
    const { world, random, target } = strike;
    const isInside = ({ zone }: Replica): boolean => zone === target.zone;
    if (random.chance(0.5)) return cut(strike, (from, to) => isInside(from) !== isInside(to));
    for (const replica of world.replicas.filter(isInside)) crash(strike, replica);
  },
  'power failure of all'(strike) {
    for (const replica of strike.world.replicas) crash(strike, replica);
  },
  'lost disk'(strike) {
    const { world, target, holdMs } = strike;
    if (!mayDestroy(world, target)) return;
    target.crash('power');
    target.loseData();
    target.bootAfter(holdMs / 2);
  },
  /** A replica with another name takes its place. */
  death({ world, target, holdMs }) {
    if (!mayDestroy(world, target) || target.isDoomed) return;
    world.delete(target);
    world.add(1, holdMs);
  },
  pause(strike) {
    strike.target.pause();
    later(strike, () => strike.target.resume());
  },
  'hanging disk': (strike) => fail(strike, strike.target.diskHang),
  'large messages lost': (strike) =>
    fail(strike, strike.world.links.largeMessages[strike.target.index] as Condition),
  /** Long enough for the leader to replace the absent replica, perhaps by the half-failed one. */
  'absent and half-failed replica'(strike) {
    const { world, random } = strike;
    const [absent, halfFailed] = random.shuffle(
      world.replicas.filter((one) => one !== world.leader),
    );
    if (!absent || !halfFailed) return;
    const lasting = { ...strike, holdMs: 8 * world.profile.raft.electionTimeoutMs };
    cut(lasting, (from, to) => (from === absent) !== (to === absent));
    const largeMessages = world.links.largeMessages[halfFailed.index] as Condition;
    fail(lasting, random.pick([halfFailed.diskHang, largeMessages]));
  },
  isolation: (strike) =>
    cut(strike, (from, to) => (from === strike.target) !== (to === strike.target)),
  partition(strike) {
    const side = someReplicas(strike);
    cut(strike, (from, to) => side.includes(from) !== side.includes(to));
  },
  'one-way partition'(strike) {
    const side = someReplicas(strike);
    cut(strike, (from, to) => side.includes(from) && !side.includes(to));
  },
  'one direction cut'(strike) {
    const other = strike.random.pick(strike.world.replicas);
    const [sender, receiver] = strike.random.shuffle([strike.target, other]);
    cut(strike, (from, to) => from === sender && to === receiver);
  },
  /** The leader and the learners do not hear that a transfer of the leadership has succeeded. */
  'deposed leader'(strike) {
    const { world, random } = strike;
    const { leader } = world;
    const voters = leader?.serving?.consensus.otherVoters ?? [];
    if (!leader || voters.length === 0) return;
    const isVoter = ({ process }: Replica): boolean => voters.includes(process?.id ?? 0n);
    cut(strike, (from, to) => isVoter(from) && !isVoter(to));
    void request(world, leader, (member) =>
      member.membership.transferLeadership(random.pick(voters)),
    );
  },
  'hidden addresses'(strike) {
    const { hiddenUrls } = strike.target;
    for (const { url } of someReplicas(strike)) hiddenUrls.add(url);
    later(strike, () => hiddenUrls.clear());
  },
  'member set-voters': ({ world, random, target }) =>
    setVoters(world, target, random.pick(VOTER_COUNTS)),
  'restart with another --voters'(strike) {
    const { world, random, target } = strike;
    world.misconfigured ??= { replica: target, voters: random.pick(VOTER_COUNTS) };
    crash(strike, world.misconfigured.replica);
  },
  /** The replica runs on, and must return as a new member. */
  'removal by hand'({ world, target }) {
    const id = target.process?.id;
    const leader = world.leader?.process;
    if (id === undefined || !leader || !mayDestroy(world, target)) return;
    world.scheduler.afterOn(leader, leader.boot, 0, 'member remove', () => {
      leader.cluster.removedByHand.add(id);
      // The leader may refuse it. Only the invariants count.
      leader.member?.membership.change({ kind: 'remove', id }).catch(() => undefined);
    });
  },
} satisfies Record<string, (strike: Strike) => void>;

/** The steps after which a fault does most harm, by their log messages. */
const CRITICAL_STEPS = new Set([
  'log: bootstrapping a cluster',
  'log: joining a cluster',
  'restore: begun',
  'repair: begun',
  'log: receiving snapshot',
  'log: the leader transfers leadership to this member',
  'log: this member has ended, joining again as a new one',
  'change: appended',
  'change: of the voters',
]);

/** Causes the faults of the profile until the first phase ends. */
export function startFaults(world: World): void {
  const { scheduler, profile } = world;
  const strike = (name: string, random: SeededRandom): void => {
    if (world.phase !== 'faults' || world.replicas.length === 0) return;
    const target = (random.chance(0.3) && world.leader) || random.pick(world.replicas);
    const holdMs = random.logUniform(50, 5_000);
    scheduler.note(`fault: ${name}, ${target.name}, ${holdMs.toFixed(0)} ms`);
    FAULTS[name as keyof typeof FAULTS]({ world, random, target, holdMs });
  };
  for (const [name, meanMs] of Object.entries(profile.faults)) {
    world.repeat(name, meanMs, (random) => strike(name, random));
  }
  const random = world.random.fork('ambush');
  world.onCounted = (what) => {
    if (!CRITICAL_STEPS.has(what)) return;
    // Several faults can follow one step.
    while (random.chance(profile.ambush)) {
      const name = random.pick(Object.keys(profile.faults));
      scheduler.after(random.logUniform(0.1, 100), 'ambush', () => strike(name, random));
    }
  };
}

/** As `raftkv member set-voters` at `asked`. A new cluster may refuse it. */
export function setVoters(world: World, asked: Replica, voters: number): void {
  const command = SetVoterCount.encode({ voters });
  world.askedVoters.add(voters);
  void request(world, asked, (member) =>
    promised((done) => member.propose(CommandKind.setVoterCount, command, {}, done)),
  );
}

function mayDestroy({ profile, clusters }: World, replica: Replica): boolean {
  return profile.isReckless || clusters.withData.every((cluster) => cluster.hasMajority(replica));
}

function crash({ world, random, holdMs }: Strike, replica: Replica): void {
  if (world.profile.isTemporary && !mayDestroy(world, replica)) return;
  replica.crash(random.pick(['power', 'kill']));
  replica.bootAfter(random.real(10, holdMs));
}

function fail(strike: Strike, condition: Condition): void {
  condition.set(true);
  later(strike, () => condition.set(false));
}

/** Faults overlap, so the end of one may end another one too. */
function later({ world, holdMs }: Strike, end: () => void): void {
  world.scheduler.after(holdMs, 'end of a fault', () => world.phase === 'faults' && end());
}

function someReplicas({ world: { replicas }, random }: Strike): Replica[] {
  return random.shuffle(replicas).slice(0, random.between(1, Math.max(1, replicas.length - 1)));
}

function cut(strike: Strike, isCut: (from: Replica, to: Replica) => boolean): void {
  const { replicas, links } = strike.world;
  for (const from of replicas) {
    for (const to of replicas.filter((other) => isCut(from, other))) {
      links.cut(from.index, to.index);
      later(strike, () => links.repair(from.index, to.index));
    }
  }
}
