import type { RaftStatus } from '../../raft/status.js';
import type { RequestProgress } from '../../rpc/handlers.js';
import type { RequestStages } from '../calls.js';

/**
 * Returns how long each stage of a request took. If the request failed, all time after its last
 * completed stage is attributed to the next stage. The result is empty if the request has neither
 * written nor read keys.
 *
 * @param begunAt the clock reading (ms) at which the request began
 * @param endedAt the clock reading (ms) at which the request ended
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
