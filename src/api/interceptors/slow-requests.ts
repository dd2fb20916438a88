import { performance, type PerformanceEntry, PerformanceObserver } from 'node:perf_hooks';
import type { Clock } from '../../lib/clock.js';
import { LimitedLog, type Logger, RoutineWarning } from '../../lib/logger.js';
import type { MemberApi } from '../../member/api.js';
import type { CallContext, CallStatus } from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import { Status, STATUS_NAMES } from '../../rpc/status.js';
import { summarizeRequest } from './request-summary.js';

/** A measurement of the event loop's idle time is reused for this many milliseconds. */
const IDLE_READING_MS = 0.5;

export interface SlowRequestsParts {
  readonly member: Pick<MemberApi, 'measureStages'>;
  /**
   * Unary calls that take longer than this are logged, unless their method has the proto option
   * `blocking`.
   */
  readonly slowRequestMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface EndedCall {
  readonly method: Method;
  readonly call: CallContext;
  readonly request: Buffer;
  readonly failure: CallStatus | null;
  readonly responseBytes: number;
  /** The times at which the call began and ended, in milliseconds. */
  readonly begunAt: number;
  readonly endedAt: number;
  /** The result of `SlowRequests.idleMsAt` when the call began. */
  readonly idleMsBefore: number;
}

/** Logs slow calls with a breakdown of where the time was spent. */
export class SlowRequests {
  readonly #log: LimitedLog;
  #idleMs = 0;
  #idleReadAt = -Infinity;

  constructor(private readonly parts: SlowRequestsParts) {
    this.#log = new LimitedLog(parts.logger, () => parts.clock.now());
    observeCollections();
  }

  /** How long the event loop has been idle so far. Called at the beginning of each call. */
  idleMsAt(now: number): number {
    if (now - this.#idleReadAt >= IDLE_READING_MS) {
      this.#idleReadAt = now;
      this.#idleMs = performance.nodeTiming.idleTime;
    }
    return this.#idleMs;
  }

  log(ended: EndedCall): void {
    const { method, call, request, failure, begunAt, endedAt } = ended;
    const durationMs = endedAt - begunAt;
    const idleMs = performance.nodeTiming.idleTime - ended.idleMsBefore;
    const end = performance.now();
    const details = () => ({
      method: method.path,
      ...rounded({
        durationMs,
        expectedMs: this.parts.slowRequestMs,
        ...this.parts.member.measureStages(call, begunAt, endedAt),
        eventLoopMs: Math.max(0, durationMs - idleMs),
        gcMs: collectingMs(end - durationMs, end),
      }),
      from: call.peerAddress,
      about: summarizeRequest(method, request),
      requestBytes: request.length,
      responseBytes: ended.responseBytes,
      outcome: STATUS_NAMES.get(failure?.code ?? Status.OK) ?? 'UNKNOWN',
      ...(failure && { reason: failure.message }),
    });
    // Defer the log line so that `gcMs` is complete. Node.js reports a garbage collection only at
    // the end of the event loop turn.
    this.parts.clock.defer(() => this.#log.warn(method.path, details, RoutineWarning.slowRequest));
  }
}

/** Rounds each time to a tenth of a millisecond. */
function rounded(times: Record<string, number>): Record<string, number> {
  return Object.fromEntries(
    Object.entries(times).map(([name, ms]) => [name, Math.round(ms * 10) / 10]),
  );
}

const MAX_COLLECTIONS = 256;
/**
 * The most recent garbage collection pauses. All members that run in this thread share the list.
 */
const collections: PerformanceEntry[] = [];
let observer: PerformanceObserver | null = null;

function observeCollections(): void {
  if (observer !== null) return;
  observer = new PerformanceObserver((list) => addCollections(list.getEntries()));
  observer.observe({ type: 'gc' });
}

function addCollections(entries: readonly PerformanceEntry[]): void {
  collections.push(...entries);
  collections.splice(0, collections.length - MAX_COLLECTIONS);
}

/** How long garbage collection has paused this thread between two values of `performance.now`. */
function collectingMs(from: number, to: number): number {
  addCollections(observer?.takeRecords() ?? []);
  let ms = 0;
  for (const { startTime, duration } of collections) {
    ms += Math.max(0, Math.min(to, startTime + duration) - Math.max(from, startTime));
  }
  return ms;
}
