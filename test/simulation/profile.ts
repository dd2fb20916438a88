import type { MemberOptions, Tuning } from '../../src/member/options.js';
import { defaultRaftOptions } from '../../src/raft/options.js';
import { perfectNetwork } from '../../src/testing/simulation/links.js';
import type { TestRandom } from '../support/random.js';
import { DISK_FAULTS, FAULTS } from './nemesis.js';

/** Three members with default limits, a few clients, and no faults. */
export const calm = {
  members: 3,
  raft: { ...defaultRaftOptions, electionTimeoutMs: 300, heartbeatIntervalMs: 50 },
  tuning: {} as Tuning,
  /** Members understand the commands of this version only from their second start on. */
  isUpgraded: false,
  /** A minority starts for the first time when the faults have ended, and others are down. */
  startsLate: false,
  network: perfectNetwork,
  /** How long a member needs to notice that a connection carries nothing. */
  silenceMs: 300,
  disk: { writeMs: 0.1, syncMs: 1 },
  /** Largest error of a clock's rate: 0.1 is ten percent. */
  clockDrift: 0,
  clockJitterMs: 0.5,
  /** Mean time between two faults of a kind, in milliseconds. */
  faults: {} as Partial<Record<keyof typeof FAULTS | keyof typeof DISK_FAULTS, number>>,
  /** How long faults happen before the cluster is healed. */
  faultsMs: 15_000,
  /** Null: the members do not change. */
  membership: null as MembershipProfile | null,
  /** The numbers of clients. Each draws its own behavior. */
  clients: 4,
  watchers: 0,
  leaseClients: 0,
  lockClients: 0,
};

/** Everything that is drawn once. Each seed draws a mixture of its own (swarm testing). */
export type Profile = Readonly<typeof calm & Pick<MemberOptions, 'firstRevision'>>;
export type MembershipProfile = ReturnType<typeof drawMembership>;
export type Focus = 'membership' | 'leader disk' | 'disk faults';

export function drawProfile(random: TestRandom, focus?: Focus): Profile {
  const electionTimeoutMs = random.pick([100, 200, 300, 500, 1000]);
  const whole = (low: number, high: number): number => Math.round(random.logUniform(low, high));
  /** The others keep their defaults. */
  const someOf = <T extends object>(values: T, part = 0.5): Partial<T> =>
    Object.fromEntries(Object.entries(values).filter(() => random.chance(part))) as Partial<T>;
  const membershipChance = focus === 'membership' ? 1 : focus === 'disk faults' ? 0 : 0.3;
  const intervals = (faults: object): object =>
    Object.fromEntries(Object.keys(faults).map((name) => [name, whole(500, 20_000)]));
  return {
    members: random.pick([1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7]),
    raft: {
      ...defaultRaftOptions,
      electionTimeoutMs,
      heartbeatIntervalMs: electionTimeoutMs / random.pick([3, 5, 10]),
      preVote: random.chance(0.85),
      snapshotCount: whole(1, 1_000),
      snapshotCatchupEntries: random.pick([0, whole(1, 500)]),
      // With small limits, short runs take rare paths.
      ...someOf({
        maxAppendBytes: whole(1, 2_000),
        maxInflightAppends: whole(1, 16),
        maxApplyBatch: whole(1, 100),
      }),
      ...someOf({ maxLogBytes: 16 * 1024, maxUncommittedBytes: whole(200, 20_000) }, 0.25),
    },
    tuning: someOf({
      flushIntervalMs: whole(10, 5_000),
      maxUnflushedBytes: whole(200, 20_000),
      minFreedLogBytes: whole(1, 20_000),
      compactionStepKeys: whole(1, 100),
      watchTurnChanges: whole(1, 100),
      applyStepKeys: whole(1, 100),
      checkpointScanMs: whole(10, 100),
    } satisfies Tuning),
    isUpgraded: random.chance(0.2),
    startsLate: random.chance(0.15),
    network: {
      ...perfectNetwork,
      meanDelayMs: random.logUniform(0.3, electionTimeoutMs / 10),
      replay: random.real(0, 0.3),
      ...someOf({
        bytesPerMs: whole(30, 1_000),
        loss: random.logUniform(0.001, 0.3),
        duplication: random.logUniform(0.001, 0.2),
        reorder: random.logUniform(0.001, 0.1),
      }),
    },
    silenceMs: electionTimeoutMs * random.pick([0.2, 1, 4]),
    disk: { writeMs: random.logUniform(0.05, 2), syncMs: random.logUniform(0.1, 30) },
    clockDrift: random.pick([0, random.real(0, 0.1)]),
    clockJitterMs: random.logUniform(0.1, 5),
    // With few faults the cluster makes more progress between them. With many, faults combine.
    faults: {
      ...someOf(intervals(FAULTS), random.pick([0.1, 0.25, 0.4])),
      ...someOf(intervals(DISK_FAULTS), focus === 'disk faults' ? 1 : 0.1),
      ...(focus === 'leader disk' && { 'disk of the leader': 1_500 }),
    },
    faultsMs: whole(5_000, 30_000),
    membership: random.chance(membershipChance) ? drawMembership(random) : null,
    clients: random.between(1, 8),
    watchers: random.between(0, 4),
    leaseClients: random.between(0, 3),
    lockClients: random.pick([0, 0, 0, 2, 4]),
    // Microseconds of a clock. The lower 32 bits overflow during the run.
    ...someOf({ firstRevision: 419_095 * 2 ** 32 - random.between(1, 200) }),
  };
}

function drawMembership(random: TestRandom) {
  return {
    /** Mean pause between two changes. */
    thinkMs: random.logUniform(5, 1_000),
    minVoters: random.pick([1, 2, 3]),
    maxVoters: random.pick([3, 5, 7]),
    /** etcd's strict reconfig check: members refuse changes that could cost the majority. */
    isStrict: random.chance(0.6),
    /** Longest time between the addition of a member and its first start. */
    maxStartMs: random.pick([10, 20_000]),
    /** Probability that a member loses its disk instead of a change. */
    lostDisks: random.pick([0, 0.1]),
  };
}
