import type { RaftStatus } from '../../raft/status.js';
import type { RequestProgress } from '../../rpc/handlers.js';
import type { RequestStages } from '../calls.js';

/**
 * The stages of a request. If the request failed, the remaining time is attributed to the stage
 * that it did not complete. Empty if the request has neither written nor read keys.
 *
 * @param begunAt clock reading (ms), like `endedAt`
 */
export function measureStages(
  { logIndex, confirmedAt, appliedAt }: RequestProgress,
  times: RaftStatus['entryTimes'],
  begunAt: number,
  endedAt: number,
): RequestStages {
  let reachedAt = begunAt;
  const until = (time: number): number => {
    const from = reachedAt;
    reachedAt = Math.min(Math.max(time, from), endedAt);
    return reachedAt - from;
  };
  if (logIndex !== undefined) {
    return {
      queueMs: until(times.saving.timeOf(logIndex)),
      logWriteMs: until(times.saved.timeOf(logIndex)),
      peersMs: until(times.committed.timeOf(logIndex)),
      applyMs: until(endedAt),
    };
  }
  if (confirmedAt === undefined) return {};
  return {
    peersMs: until(confirmedAt),
    applyMs: until(appliedAt ?? confirmedAt),
    readMs: until(endedAt),
  };
}
