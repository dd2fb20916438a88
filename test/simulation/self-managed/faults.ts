import { CommandKind } from '../../../src/kv/commands.js';
import { SetVoterCount } from '../../../src/rpc/generated/raftkv.commands.js';
import type { TestRandom } from '../../support/random.js';
import { write } from '../../unit/member/support.js';
import { Strike } from '../strike.js';
import { request } from './clients.js';
import type { Condition } from './conditions.js';
import { VOTER_COUNTS } from './deploys.js';
import type { Replica } from './replica.js';
import type { World } from './world.js';

/** In every third strike, the target is the leader. */
export class ReplicaStrike extends Strike<World, Replica> {
  readonly world = this.sim;

  crash(replica = this.target): void {
    if (this.world.profile.isTemporary && !mayDestroy(this.world, replica)) return;
    replica.crash(this.random.pick(['power', 'kill']));
    replica.bootAfter(this.random.real(10, this.holdMs));
  }

  fail(condition: Condition): void {
    condition.set(true);
    this.later(() => condition.set(false));
  }
}

export const FAULTS = {
  crash: (strike) => strike.crash(),
  /** Such a replica may have promised something, or may be admitted without knowing it. */
  'crash of a replica that is not ready'(strike) {
    const waiting = strike.world.replicas.filter(({ isReady }) => !isReady);
    if (waiting.length > 0) strike.crash(strike.random.pick(waiting));
  },
  'crash of the leader': (strike) => strike.crash(strike.world.leader),
  'loss of a zone'(strike) {
    const { world, random, target } = strike;
    const inside = world.replicas.filter(({ zone }) => zone === target.zone);
    if (random.chance(0.5)) return strike.partition(inside);
    for (const replica of inside) strike.crash(replica);
  },
  'power failure of all'(strike) {
    for (const replica of strike.world.replicas) strike.crash(replica);
  },
  'lost disk'({ world, target, holdMs }) {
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
    strike.later(() => strike.target.resume());
  },
  'hanging disk': (strike) => strike.fail(strike.target.diskHang),
  'large messages lost': (strike) =>
    strike.fail(strike.world.links.largeMessages[strike.target.index]!),
  /** Long enough for the leader to replace the absent replica, perhaps by the half-failed one. */
  'absent and half-failed replica'(strike) {
    const { world, random } = strike;
    const [absent, halfFailed] = random.shuffle(
      world.replicas.filter((replica) => replica !== world.leader),
    );
    if (!absent || !halfFailed) return;
    strike.holdMs = 8 * world.profile.raft.electionTimeoutMs;
    strike.partition([absent]);
    strike.fail(random.pick([halfFailed.diskHang, world.links.largeMessages[halfFailed.index]!]));
  },
  isolation: (strike) => strike.partition([strike.target]),
  partition: (strike) => strike.partition(),
  'one-way partition': (strike) => strike.partitionOneWay(),
  'one direction cut'(strike) {
    const other = strike.random.pick(strike.world.replicas);
    const [sender, receiver] = strike.random.shuffle([strike.target, other]);
    strike.cut((from, to) => from === sender && to === receiver);
  },
  /** The leader and the learners do not learn that a transfer of the leadership has succeeded. */
  'deposed leader'(strike) {
    const { world, random } = strike;
    const { leader } = world;
    const voters = leader?.serving?.consensus.otherVoters ?? [];
    if (!leader || voters.length === 0) return;
    const isVoter = ({ process }: Replica): boolean => voters.includes(process?.id ?? 0n);
    strike.cut((from, to) => isVoter(from) && !isVoter(to));
    void request(world, leader, (member) =>
      member.membership.transferLeadership(random.pick(voters)),
    );
  },
  'hidden addresses'(strike) {
    const { hiddenUrls } = strike.target;
    for (const { url } of strike.someMachines()) hiddenUrls.add(url);
    strike.later(() => hiddenUrls.clear());
  },
  'member set-voters': ({ world, random, target }) =>
    setVoters(world, target, random.pick(VOTER_COUNTS)),
  'restart with another --voters'(strike) {
    const { world, random, target } = strike;
    world.misconfigured ??= { replica: target, voters: random.pick(VOTER_COUNTS) };
    strike.crash(world.misconfigured.replica);
  },
  /** The replica keeps running, and must return as a new member. */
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
} satisfies Record<string, (strike: ReplicaStrike) => void>;

/** The steps after which a fault does most harm, by their log messages. */
const CRITICAL_STEPS = new Set([
  'log: bootstrapping a cluster',
  'log: joining a cluster',
  'restore: begun',
  'repair: begun',
  'log: receiving snapshot',
  'log: the leader is transferring leadership to this member',
  'log: this member cannot continue; rejoining the cluster as a new member',
  'change: appended',
  'change: of the voters',
]);

/** Causes the faults of the profile until the first phase ends. */
export function startFaults(world: World): void {
  const { scheduler, profile } = world;
  const strike = (name: string, random: TestRandom): void => {
    if (world.phase !== 'faults' || world.replicas.length === 0) return;
    const target = (random.chance(0.3) && world.leader) || random.pick(world.replicas);
    const holdMs = random.logUniform(50, 5_000);
    scheduler.note(`fault: ${name}, ${target.name}, ${holdMs.toFixed(0)} ms`);
    FAULTS[name as keyof typeof FAULTS](new ReplicaStrike(world, random, target, holdMs));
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
  void request(world, asked, (member) => write(member, CommandKind.setVoterCount, command));
}

function mayDestroy({ profile, clusters }: World, replica: Replica): boolean {
  return profile.isReckless || clusters.withData.every((cluster) => cluster.hasMajority(replica));
}
