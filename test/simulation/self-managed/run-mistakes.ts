import { RaftkvError } from '../../../src/lib/errors.js';
import { isSupersededError } from '../../../src/lifecycle/decision.js';
import type { Member } from '../../../src/member/member.js';
import type { TestRandom } from '../../support/random.js';
import { backupOfMember, restoreInto } from '../../unit/member/support.js';
import type { VolumeImage } from '../faulty-volume.js';
import { override } from '../inspect.js';
import { assertInvariant } from '../violation.js';
import { request } from './clients.js';
import { FAULTS, ReplicaStrike } from './faults.js';
import { Ledger, MixedEnvironments } from './ledger.js';
import { calm, type Profile } from './profile.js';
import type { Replica } from './replica.js';
import { mutateDiscovery, type Ports, World, type WorldOptions } from './world.js';

/** Election timeouts in which every member surveys the others, and a diverged one stops. */
const CALM_TIMEOUTS = 18;
/** A survey with a silent address, and the stop of a member. */
const SEEN_LEADER_MS = 4_000;
/** A process may exit with these errors after a mistake. Each has a remedy in the runbooks. */
const CLEAR_ERRORS = ['RAFT_DIVERGED'];
const CLEAR_STATIC_ERRORS = [
  'MEMBER_DATA_COPIED',
  'MEMBER_DATA_LOST',
  'MEMBER_REPLACED',
  'MEMBER_CANNOT_JOIN',
  'STORAGE_OTHER_MEMBER',
];

/** What is available to an operator. */
interface Operator {
  readonly world: World;
  readonly random: TestRandom;
  readonly ledger: Ledger;
  /** The original machines, each with the snapshots of its disk. */
  readonly snapshots: ReadonlyMap<Replica, VolumeImage[]>;
  readonly backups: Buffer[];
}

const MISTAKES = {
  /** The machines are rolled back to snapshots of the same moment, or of different ones. */
  rollback(operator) {
    const moment = operator.random.below(2 ** 16);
    const isSameMoment = operator.random.chance(0.6);
    for (const replica of someMachines(operator)) {
      const images = operator.snapshots.get(replica)!;
      replica.crash('power');
      replica.loadImage(
        isSameMoment ? images[moment % images.length]! : operator.random.pick(images),
      );
      operator.ledger.outdated.add(replica);
      replica.bootAfter(operator.random.real(0, 500));
    }
  },
  /** The clones have the secret of the originals, and their own `--join`. */
  'clone for staging'(operator) {
    const { world, ledger } = operator;
    const environment = `staging ${world.scheduler.nowMs}`;
    ledger.clonedMs.set(environment, world.scheduler.nowMs);
    for (const original of someMachines(operator)) clone(operator, original, environment);
  },
  'clone in production': (operator) => clone(operator, someMachines(operator)[0]!, 'production'),
  /** The member is only cut off, and the others keep serving. */
  async 'repair at the wrong member'(operator) {
    const { world, random, ledger } = operator;
    const [target] = someMachines(operator) as [Replica];
    FAULTS.isolation(new ReplicaStrike(world, random, target, random.real(1_000, 2_000)));
    await world.pass(700);
    void request(world, target, async (member) => {
      if ((await member.repair.plan()).refusal !== '' || member.isStopped) return;
      ledger.onMistake();
      target.repair();
    });
  },
  restore(operator) {
    const { world, random, backups } = operator;
    if (backups.length === 0) return;
    const id = BigInt(1 + random.below(2 ** 32));
    const backup = random.pick(backups);
    void request(world, someMachines(operator)[0]!, (member) =>
      restoreInto(member, backup, { id, nowMs: 1.9e12 }),
    );
  },
  /** If no disk is left, the replicas may restore a backup by themselves. */
  'loss of disks'(operator) {
    for (const replica of someMachines(operator)) {
      replica.crash('power');
      replica.loseData();
      replica.bootAfter(operator.random.real(0, 500));
    }
  },
  'new addresses'(operator) {
    for (const replica of someMachines(operator)) replica.changeAddress();
  },
} satisfies Record<string, (operator: Operator) => void | Promise<void>>;

export type Mistake = keyof typeof MISTAKES;
type MistakesOptions = WorldOptions & {
  readonly mistakes?: readonly Mistake[];
  /** Acts in place of the random clients, faults and operator. All checks still apply. */
  readonly script?: (world: World, ledger: Ledger) => Promise<void>;
};

/** Without discovery, a member cannot follow another one to a new address. */
const STATIC_MISTAKES: readonly Mistake[] = [
  'rollback',
  'repair at the wrong member',
  'restore',
  'loss of disks',
];
const TROUBLES = ['crash', 'crash', 'crash of the leader', 'pause', 'isolation'] as const;

function drawMistakesProfile(random: TestRandom): Profile {
  const isStatic = random.chance(0.2);
  const voters = random.pick([1, 3, 3, 3]);
  const limits = { snapshotCount: random.between(3, 30), snapshotCatchupEntries: random.below(6) };
  return {
    ...calm,
    isStatic,
    voters,
    replicas: isStatic ? voters : Math.max(2, voters + Number(random.chance(0.25))),
    hasBackups: random.chance(0.3),
    raft: { ...calm.raft, ...limits },
  };
}

/**
 * Runs one seed in which an operator makes one or two mistakes, amid crashes and elections. Ledger
 * has most of the checks.
 *
 * @throws InvariantViolation
 */
export async function runMistakesSeed(options: MistakesOptions): Promise<void> {
  try {
    await makeMistakes(options);
  } catch (error) {
    if (!(error instanceof MixedEnvironments)) throw error;
  }
}

async function makeMistakes(options: MistakesOptions): Promise<void> {
  const own: WorldOptions = {
    ...options,
    checksConsensus: false,
    mutatePorts: (ports, replica) =>
      checkingSetAside(world, options.mutatePorts?.(ports, replica) ?? ports, replica),
    mutate(member) {
      options.mutate?.(member);
      const replica = world.replicas.find(({ name }) => name === member.options.name)!;
      ledger.onStart(replica, member);
      member.onRestored(() => ledger.onMistake(true));
      override(member, 'leave', (leave) => (reason) => {
        world.guard(() => checkStop(member, reason));
        leave(reason);
      });
    },
  };
  const world: World = new World(own, drawMistakesProfile);
  const { profile, random, scheduler } = world;
  const ledger = new Ledger(world);
  const checkStop = (member: Member, error: RaftkvError): void => {
    const { code, message } = error;
    const isAskedFor = ['MEMBER_STOPPED', 'MEMBER_REPLACED'].includes(code);
    // A server opens its ports for clients when its member has published its incarnation.
    const isServing = member.consensus.isVoter && member.isPublished && ledger.hasServed(member);
    // An outdated disk can serve for a moment before another leader supersedes it: a rolled-back
    // majority, or a clone of the only voter while that voter restarts. See the limits in
    // docs/how-to/self-managed.md.
    const isOutdated = [...ledger.outdated].some(({ process }) => process?.member === member);
    const hasOtherLeader = world.replicas.some(
      ({ serving, environment }) =>
        environment === 'production' && serving !== member && serving?.isLeader,
    );
    const isSuperseded = code === 'MEMBER_DATA_COPIED' && isOutdated && hasOtherLeader;
    if (isServing && isSuperseded) return ledger.onSuperseded();
    if (!isServing || isAskedFor) return;
    const text = `${member.options.name} has served, and stops: ${message}`;
    // Nothing distinguishes a clone in the same environment from its original.
    const isConflict = isSupersededError(error) || code === 'RAFT_DIVERGED';
    assertInvariant(made.includes('clone in production') && isConflict, 'serving majority', text);
    world.accept('a clone with the same --join has stopped a member');
  };
  world.isExpected = (replica, error) => {
    if (!(error instanceof RaftkvError)) return false;
    const member = replica.process?.member;
    if (member) world.guard(() => checkStop(member, error));
    return [...CLEAR_ERRORS, ...(profile.isStatic ? CLEAR_STATIC_ERRORS : [])].includes(error.code);
  };

  const possible = profile.isStatic ? STATIC_MISTAKES : (Object.keys(MISTAKES) as Mistake[]);
  const drawMistake = () => (random.chance(0.3) ? 'rollback' : random.pick(possible));
  const made = options.mistakes ?? Array.from({ length: random.pick([1, 1, 2]) }, drawMistake);
  const replicas = world.addListed(10);
  await world.untilReady();
  if (options.script) {
    await options.script(world, ledger);
    return ledger.checkEnd();
  }
  void world.spawn(runClients(world, ledger));

  const snapshots = new Map(replicas.map((replica) => [replica, []]));
  const operator: Operator = { world, random, ledger, snapshots, backups: [] };
  for (let step = random.between(1, 3); step > 0; step--) {
    takeSnapshots(operator);
    await passWithTroubles(operator);
  }
  for (const mistake of made) {
    // The others then decide without this machine, and meet it later.
    if (random.chance(0.5)) stopForAWhile(operator, random.pick(replicas));
    scheduler.note(`mistake: ${mistake}`);
    world.count(`mistake: ${mistake}`);
    await MISTAKES[mistake](operator);
    ledger.onMistake(mistake === 'restore');
    await passWithTroubles(operator);
  }
  await passWithTroubles(operator);

  world.heal();
  world.launch();
  await passWithTroubles(operator, false);
  await world.pass((CALM_TIMEOUTS / 2) * profile.raft.electionTimeoutMs);
  world.phase = 'ending';
  await world.pass((CALM_TIMEOUTS / 2) * profile.raft.electionTimeoutMs);
  await ledger.checkEnd();
}

/** A replica sets its data aside only when it has just seen that others have a leader. */
function checkingSetAside(world: World, ports: Ports, replica: Replica): Ports {
  let sawLeaderMs = -Infinity;
  const observe = mutateDiscovery(({ describe }) => ({
    async describe(...call) {
      const answer = await describe(...call);
      if (answer.leaderId !== 0n) sawLeaderMs = world.scheduler.nowMs;
      return answer;
    },
  }));
  override(ports.folders, 'moveAside', (moveAside) => () => {
    const hasSeenLeader = world.scheduler.nowMs - sawLeaderMs < SEEN_LEADER_MS;
    const text = `${replica.name} sets its data aside, although nobody has a leader`;
    world.guard(() => assertInvariant(hasSeenLeader, 'durability', text));
    return moveAside();
  });
  return observe(ports, replica);
}

async function runClients(world: World, ledger: Ledger): Promise<void> {
  const random = world.random.fork('client');
  for (let count = 1; world.phase !== 'ending'; count++) {
    void ledger.write(random.pick(world.replicas));
    if (count % 8 === 0) for (const replica of world.replicas) void ledger.read(replica);
    await world.sleep(random.exponential(world.phase === 'faults' ? 50 : 150));
  }
}

/** Restarts and elections, in which members meet again and lack a leader for a moment. */
async function passWithTroubles({ world, random }: Operator, isAny = true): Promise<void> {
  await world.pass(random.real(50, 400));
  const target = (!isAny && world.leader) || random.pick(world.replicas);
  if (isAny) {
    FAULTS[random.pick(TROUBLES)](
      new ReplicaStrike(world, random, target, random.logUniform(20, 600)),
    );
  } else if (random.chance(0.5)) {
    target.pause();
    await world.pass(2 * world.profile.raft.electionTimeoutMs);
    target.resume();
  }
  await world.pass(random.real(50, 600));
}

function stopForAWhile({ world, random }: Operator, replica: Replica): void {
  replica.crash();
  replica.isHeldDown = true;
  world.scheduler.after(random.real(500, 3_000), 'return', () => {
    replica.isHeldDown = false;
    replica.launch();
  });
}

/** Takes snapshots of all disks, and a backup of any member. */
function takeSnapshots({ world, random, snapshots, backups }: Operator): void {
  for (const [{ volume }, images] of snapshots) images.push(volume.image());
  void request(world, random.pick(world.replicas), async (member) => {
    backups.push(await backupOfMember(member));
  });
}

/** At least one of the original machines, in random order. */
function someMachines({ random, snapshots }: Operator): Replica[] {
  return random.shuffle([...snapshots.keys()]).slice(0, random.between(1, snapshots.size));
}

function clone(operator: Operator, original: Replica, environment: string) {
  const { world, random, snapshots, ledger } = operator;
  const [copy] = world.add(1, 500) as [Replica];
  copy.environment = environment;
  ledger.outdated.add(copy);
  copy.loadImage(random.pick([original.volume.image(), ...snapshots.get(original)!.slice(-1)]));
}
