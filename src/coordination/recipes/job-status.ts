import type { Client } from '../../client/client.js';
import type { CallOptions } from '../../client/types.js';
import { toDate } from '../../lib/this-process.js';
import { toHolder } from './holder.js';
import { jobKeys, NO_RESULT, readFailed, readState, type TickStatus } from './job-state.js';

/** The result of {@link Job.status}. The lists begin with the oldest tick. */
export interface JobStatus {
  /**
   * The first tick that has not begun, or undefined if the schedule has ended. It is in the past if
   * the job is behind its schedule, or if no replica runs the job.
   */
  readonly nextTick: Date | undefined;
  /** The latest tick that has succeeded, or undefined if none has. */
  readonly lastSuccess: TickStatus | undefined;
  /** The most recent attempt that has failed, even if a later attempt has succeeded. */
  readonly lastFailure: TickStatus | undefined;
  /** The ticks that a replica is running now. */
  readonly running: readonly TickStatus[];
  /**
   * The ticks that `retry` or `runNow` has requested, and those whose attempt has failed. The next
   * available replica runs them, or gives up on them if they have no attempt left.
   */
  readonly pending: readonly TickStatus[];
  /** The latest 100 ticks that were given up. */
  readonly failed: readonly TickStatus[];
}

const CURSOR_SUFFIX = jobKeys('').cursor;

/** Returns the name of the job whose cursor is stored in `key`. Each job has one cursor. */
export function jobNameOf(key: string): string | undefined {
  return key.endsWith(CURSOR_SUFFIX) ? key.slice(0, -CURSOR_SUFFIX.length) : undefined;
}

/** Returns undefined if the cluster has no job with this name. */
export async function readJobStatus(
  client: Client,
  name: string,
  request: CallOptions = {},
): Promise<JobStatus | undefined> {
  const keys = jobKeys(name);
  const reader = { context: { client }, request };
  const [{ cursor, ticks, runs, lastSuccess, lastFailure }, failed] = await Promise.all([
    readState(reader, keys),
    readFailed(reader, keys),
  ]);
  if (cursor === undefined) return undefined;
  const running: TickStatus[] = [];
  const pending: TickStatus[] = [];
  for (const [time, { attempts, error = NO_RESULT }] of ticks) {
    const tick = toDate(time);
    const run = runs.get(time);
    if (run) {
      const { host, pid, since: startedAt } = toHolder(run, run);
      running.push({ tick, attempts, host, pid, startedAt });
    } else {
      pending.push(attempts > 0 ? { tick, attempts, error } : { tick, attempts });
    }
  }
  const next = cursor.nextInGap ?? cursor.upcoming?.[0];
  return {
    nextTick: next === undefined ? undefined : toDate(next),
    lastSuccess,
    lastFailure,
    running,
    pending,
    failed: [...failed].map(([time, { attempts, error }]) => ({
      tick: toDate(time),
      attempts,
      error,
    })),
  };
}
