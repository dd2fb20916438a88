/* What the logs of the replicas say about their work. All use the clock of one machine. */
import assert from 'node:assert/strict';
import { groupBy } from '../../../src/lib/group-by.js';
import { type Line, type Replica, TICK_MS } from './service.js';

export const REPORT = { begin: 'sending the report', ends: /^(sent|interrupted) the report$/ };
export const TENANT = { begin: 'serving the tenant', ends: /^released the tenant$/ };

/** The time in which a process has worked on a tick or a tenant. */
export interface Work {
  readonly replica: Replica;
  readonly subject: string;
  readonly token: number;
  readonly from: number;
  /** Infinity while it goes on. */
  readonly to: number;
  readonly isSent: boolean;
}

const subjectOf = ({ tick, tenant }: Line) => tick ?? tenant ?? '';

/** The earliest first. */
export function workOf(replicas: readonly Replica[], { begin, ends }: typeof REPORT): Work[] {
  const all = replicas.flatMap((replica) =>
    replica.lines.flatMap((line, index, lines) => {
      if (line.msg !== begin) return [];
      const subject = subjectOf(line);
      const isEnd = (later: Line) => ends.test(later.msg) && subjectOf(later) === subject;
      const end = lines.slice(index).find(isEnd);
      const times = { from: line.time, to: end?.time ?? replica.endedAt };
      const isSent = end?.msg === 'sent the report';
      return { replica, subject, token: line.token ?? 0, ...times, isSent };
    }),
  );
  return all.sort((a, b) => a.from - b.from || a.to - b.to);
}

export function isRunning({ to }: Work): boolean {
  return to === Infinity;
}

/** The ticks between two times that no replica has completed. */
export function missingTicks(replicas: readonly Replica[], from: number, to: number): string[] {
  const sent = workOf(replicas, REPORT).flatMap(({ isSent, subject }) => (isSent ? subject : []));
  const ticks: string[] = [];
  for (let time = Math.ceil(from / TICK_MS) * TICK_MS; time <= to; time += TICK_MS) {
    ticks.push(new Date(time).toISOString());
  }
  return ticks.filter((tick) => !sent.includes(tick));
}

export function assertExclusive(replicas: readonly Replica[]): void {
  const reports = workOf(replicas, REPORT);
  forEachPair(reports, (earlier, later) => earlier.to <= later.from, 'reports overlap');
  forEachPair(reports, (earlier, later) => earlier.subject <= later.subject, 'a tick is late');
  for (const runs of groupBy(reports, ({ subject }) => subject).values()) {
    forEachPair(runs, (run) => !run.isSent || mayBeUnrecorded(run), 'a report was sent again');
  }
  for (const owners of groupBy(workOf(replicas, TENANT), ({ subject }) => subject).values()) {
    forEachPair(owners, (earlier, later) => earlier.to <= later.from, 'a tenant has two owners');
    forEachPair(owners, (earlier, later) => earlier.token < later.token, 'a token has not risen');
  }
}

/** The process has lost its lease, or it was killed before it has sent another report. */
function mayBeUnrecorded({ replica, subject, to }: Work): boolean {
  const later = replica.lines.filter(({ time }) => time >= to);
  const isFailure = ({ msg }: Line) => msg === 'lost a lease';
  const isNext = ({ msg, tick }: Line) => msg === 'sent the report' && tick !== subject;
  return later.some(isFailure) || (replica.isKilled && !later.some(isNext));
}

function forEachPair(
  all: readonly Work[],
  holds: (earlier: Work, later: Work) => boolean,
  problem: string,
): void {
  const describe = ({ replica, subject, token, from, to }: Work) =>
    `${subject} on ${replica.name} from ${from} to ${to} with token ${token}`;
  for (const [index, later] of all.entries()) {
    const earlier = all[index - 1];
    if (earlier === undefined || holds(earlier, later)) continue;
    assert.fail(`${problem}: ${describe(earlier)}, and ${describe(later)}`);
  }
}
