import { defaultRaftOptions } from '../../../src/raft/options.js';
import { perfectNetwork } from '../../../src/testing/simulation/links.js';
import type { TestRandom } from '../../support/random.js';
import { DEPLOYS } from './deploys.js';
import { FAULTS } from './faults.js';
import { AFFLICTIONS } from './outage.js';

const DEFAULTS = {
  voters: 3,
  /** The number of replicas at the start. */
  replicas: 3,
  /** Each replica draws one. The empty name is no zone. */
  zones: [''],
  /** The replicas run with `--initial-cluster` instead of `--join`. */
  isStatic: false,
  /** They run with `--restore-from`. */
  hasBackups: false,
  /** The data directories end with their processes. */
  isTemporary: false,
  /**
   * With `isTemporary`, the directories end only when their members have left, as without
   * `dataDir`.
   */
  keepsFiles: false,
  /** Probability that a replica has another address after a restart. */
  addressChange: 0,
  discovery: {
    /** A discovery result can be this much out of date. */
    maxAgeMs: 0,
    /** Probability that a result lacks an address, and that there is no result. */
    omission: 0,
    failure: 0,
    /** An address disappears while its process is down, as in Docker. Kubernetes keeps it. */
    needsProcess: false,
  },
  raft: {
    ...defaultRaftOptions,
    electionTimeoutMs: 200,
    heartbeatIntervalMs: 50,
    pollIntervalMs: 50,
  },
  network: perfectNetwork,
  disk: { writeMs: 0.1, syncMs: 1 },
  /**
   * How long a deploy waits for readiness. A limit counts as a fault, because it can cost the
   * majority.
   */
  readyWithinMs: Infinity,
  /** Probability that one of the faults follows a step of a bootstrap or of a change at once. */
  ambush: 0,
  /** Faults destroy data even if the majority is lost with them. */
  isReckless: false,
  /** The time during which new deploys and faults begin. */
  faultsMs: 6_000,
};

/** Everything that is drawn once for a self-managed cluster. */
export interface Profile extends Readonly<typeof DEFAULTS> {
  readonly deploys: (keyof typeof DEPLOYS)[];
  /** Mean time between two faults of a kind, in milliseconds. */
  readonly faults: Partial<Record<keyof typeof FAULTS, number>>;
  /** What an outage does to replicas after `faultsMs`. Empty: there is no outage. */
  readonly afflictions: (keyof typeof AFFLICTIONS)[];
}

/** Three replicas with persistent directories, and neither deploys nor faults. */
export const calm: Profile = { ...DEFAULTS, deploys: [], faults: {}, afflictions: [] };

export function drawProfile(random: TestRandom): Profile {
  const voters = random.pick([1, 3, 3, 3, 3, 3, 3, 3, 5, 5]);
  // With short timeouts and few polls, much happens in few events.
  const electionTimeoutMs = random.pick([200, 200, 300]);
  const someOf = <T>(items: readonly T[], part: number) => items.filter(() => random.chance(part));
  const rarely = (value: number): number => (random.chance(0.3) ? value : 0);
  const faults = someOf(Object.keys(FAULTS), random.pick([0, 0.15, 0.3, 0.5]));
  const hasFaults = faults.length > 0;
  return {
    ...calm,
    voters,
    replicas: voters + random.pick([0, 0, 1, 1, 2, 3]),
    zones: random.pick([[''], ['a', 'b'], ['a', 'b', 'c'], ['a', 'b', 'c'], ['a', 'a', 'b', '']]),
    isTemporary: random.chance(0.4),
    addressChange: random.pick([0, 0.5, 1]),
    discovery: {
      maxAgeMs: random.pick([0, 300, 2_000]),
      omission: rarely(random.real(0, 0.3)),
      failure: rarely(0.2),
      needsProcess: random.chance(0.3),
    },
    raft: {
      ...defaultRaftOptions,
      electionTimeoutMs,
      heartbeatIntervalMs: electionTimeoutMs / 4,
      pollIntervalMs: electionTimeoutMs / 4,
      ...(random.chance(0.5) && { snapshotCount: 10, snapshotCatchupEntries: random.below(10) }),
    },
    network: {
      ...perfectNetwork,
      meanDelayMs: random.logUniform(0.3, electionTimeoutMs / (hasFaults ? 20 : 100)),
      ...(hasFaults && { loss: rarely(0.02), duplication: rarely(0.05), reorder: rarely(0.01) }),
    },
    disk: { writeMs: 0.1, syncMs: random.logUniform(0.1, hasFaults ? 20 : 3) },
    deploys: someOf(Object.keys(DEPLOYS) as Profile['deploys'], hasFaults ? 0.4 : 0.7),
    readyWithinMs: hasFaults && random.chance(0.3) ? random.logUniform(100, 2_000) : Infinity,
    faults: Object.fromEntries(faults.map((name) => [name, random.logUniform(1_000, 8_000)])),
    ambush: hasFaults ? random.pick([0, 0.2, 0.5]) : 0,
    isReckless: random.chance(0.1),
    faultsMs: random.logUniform(1_500, 8_000),
    afflictions: someOf(Object.keys(AFFLICTIONS) as Profile['afflictions'], 0.2),
  };
}
