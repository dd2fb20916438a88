import { FaultCounts } from '../../src/testing/simulation/fault-counts.js';
import type { Job } from './workers.js';
import type { SeedReport } from './run-seed.js';
import type { Member } from '../../src/member/member.js';

/** Adds up the reports of many seeds. */
export class Totals {
  seeds = 0;
  simulatedMs = 0;
  events = 0;
  operations = 0;
  answered = 0;
  messages = 0;
  committed = 0;
  watchEvents = 0;
  changes = 0;
  readonly locks = { acquired: 0, lost: 0 };
  readonly leases = { granted: 0, renewed: 0, expired: 0 };
  readonly faults = new FaultCounts();
  readonly probes = new ProbeTotals();
  readonly failed: SeedReport[] = [];

  add(report: SeedReport): void {
    this.seeds++;
    this.simulatedMs += report.simulatedMs;
    this.events += report.events;
    this.operations += report.operations;
    this.answered += report.answered;
    this.messages += report.messages;
    this.committed += report.committed;
    this.watchEvents += report.watchEvents;
    this.changes += report.changes;
    this.locks.acquired += report.locks.acquired;
    this.locks.lost += report.locks.lost;
    for (const what of ['granted', 'renewed', 'expired'] as const) this.leases[what] += report.leases[what];
    this.faults.merge(report.faults);
    this.probes.add(report.probes);
    if (report.violation) this.failed.push(report);
  }

  lines(elapsedMs: number): string[] {
    const perSecond = (count: number): string => ((count / elapsedMs) * 1000).toFixed(0);
    return [
      `seeds        ${this.seeds} (${((this.seeds / elapsedMs) * 60_000).toFixed(0)}/min)`,
      `simulated    ${(this.simulatedMs / 3_600_000).toFixed(2)} cluster-hours`,
      `events       ${this.events} (${perSecond(this.events)}/s), ${this.messages} messages`,
      `operations   ${this.operations}, ${this.answered} answered, ${this.committed} entries committed`,
      `membership   ${this.changes} changes of members`,
      `watches      ${this.watchEvents} events sent`,
      `leases       ${this.leases.granted} granted, ${this.leases.renewed} renewals, ${this.leases.expired} run out`,
      `locks        ${this.locks.acquired} acquired, ${this.locks.lost} lost`,
      ...this.faults.entries().map(([fault, times]) => `fault        ${fault}: ${times}`),
      ...this.probes.lines(),
      `violations   ${this.failed.length}`,
    ];
  }
}

/** The command that repeats a seed exactly, and prints every event. */
export function replayCommand(
  { seed }: SeedReport,
  { members, isChurn = false, diskFaults = [] }: Partial<Pick<Job, 'members' | 'isChurn' | 'diskFaults'>> = {},
): string {
  const options = [
    ...(isChurn ? ['--membership'] : []),
    ...(members === undefined ? [] : [`--members ${members}`]),
    ...diskFaults.map((fault) => `--disk-fault "${fault}"`),
  ];
  return ['npm run sim --', ...options, `--seed ${seed} --trace`].join(' ');
}

/**
 * Rare paths, and the number of seeds in which each must be taken at least once. If it is not, the simulator or the
 * product has changed so that the path is no longer tested. Each path is at least 15 times as frequent as that.
 */
const PROBES = {
  'a leader replaces the end of a log': 100,
  'a leader commits entries of an earlier one': 100,
  'two members lead at the same time': 1_000,
  'a leader without a quorum steps down': 100,
  'a leader with a stalled disk transfers leadership': 300,
  'the window of a leader to a peer is full': 100,
  'a snapshot is installed': 100,
  'a snapshot is installed and later log entries are kept': 10_000,
  'a snapshot is installed and later log entries are dropped': 10_000,
  'a snapshot transfer fails': 300,
  'a crash interrupts the installation of a snapshot': 10_000,
  'a crash interrupts the removal of compacted history': 1_000,
  'a crash leaves applied entries that were not flushed': 100,
  'a crash loses unsynced log entries': 100,
  'a read is not confirmed': 200,
  'a watcher reads events from history': 100,
  'a watcher needs compacted events': 300,
  'an expiry from a former leader is ignored': 10_000,
  'a put names an expired lease': 1_000,
  'a rolling upgrade is complete': 300,
} as const satisfies Record<string, number>;

type Probe = keyof typeof PROBES;

/** Log messages that show that a path was taken. */
const BY_MESSAGE: Readonly<Record<string, Probe>> = {
  'stepping down, no quorum answers': 'a leader without a quorum steps down',
  'transferring leadership, its disk does not respond': 'a leader with a stalled disk transfers leadership',
  'installed snapshot': 'a snapshot is installed',
  'enabled the features that all members support': 'a rolling upgrade is complete',
};

/** The rare paths that one seed has taken. */
export class Probes {
  readonly reached = new Set<Probe>();

  reach(probe: Probe): void {
    this.reached.add(probe);
  }

  onLog(message: string): void {
    const probe = BY_MESSAGE[message];
    if (probe) this.reached.add(probe);
  }

  /** Called before the process of this member ends. */
  onCrash(member: Member): void {
    const { raft } = member.node;
    const { kv } = member.state;
    if (raft.pendingInstall) this.reach('a crash interrupts the installation of a snapshot');
    if (kv.compaction.hasWork) this.reach('a crash interrupts the removal of compacted history');
    if (kv.pendingBytes > 0) this.reach('a crash leaves applied entries that were not flushed');
    if (raft.disk.savedIndex < raft.log.lastIndex) this.reach('a crash loses unsynced log entries');
    this.onEnd(member);
  }

  /** Reads the counters of the member. */
  onEnd(member: Member): void {
    if (member.barrier.counts.failed > 0) this.reach('a read is not confirmed');
    if (member.node.raft.counts.sentSnapshots.failed > 0) this.reach('a snapshot transfer fails');
  }
}

/** Counts the seeds that took each path. */
class ProbeTotals {
  #seeds = 0;
  readonly #times = new Map<string, number>();

  add(reached: readonly string[]): void {
    this.#seeds++;
    for (const probe of reached) this.#times.set(probe, (this.#times.get(probe) ?? 0) + 1);
  }

  /** Paths that should have been taken in this many seeds, and were not. */
  get missed(): string[] {
    const due = Object.entries(PROBES).filter(([, within]) => this.#seeds >= within);
    return due.map(([probe]) => probe).filter((probe) => !this.#times.has(probe));
  }

  lines(): string[] {
    return Object.keys(PROBES).map((probe) => `probe        ${probe}: in ${this.#times.get(probe) ?? 0} seeds`);
  }
}
