/* What the audit log, the traces and the member's log record when a call has ended. */
import { LimitedLog, type Logger, RoutineWarning } from '../../lib/logger.js';
import { type CallContext, type CallStatus, TOO_MANY_REQUESTS } from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import { ProtocolText } from '../../rpc/status.js';
import type { Audit } from './audit.js';
import { afterReply, type Interceptor } from './chain.js';
import { SlowRequests, type SlowRequestsParts } from './slow-requests.js';
import type { Tracing } from './tracing.js';

export function traceCalls(tracing: Tracing): Interceptor {
  return (method, next) => (exchange) => {
    const endTrace = tracing.begin(method, exchange.call);
    afterReply(exchange, (failure) => endTrace?.(failure));
    next(exchange);
  };
}

export function auditCalls(audit: Audit): Interceptor {
  return (method, next) => (exchange) => {
    afterReply(exchange, (failure, response) => {
      audit.recordUnary(method, exchange.call, failure, exchange.request, response);
    });
    next(exchange);
  };
}

/** Logs the calls that have exceeded a limit, with the reason that their clients do not see. */
export function limitLog(logger: Logger) {
  const log = new LimitedLog(logger);
  return ({ path }: Method, { peerAddress }: CallContext, status: CallStatus | null): void => {
    const reason = status?.detail;
    if (reason === undefined || reason === ProtocolText.notApplied) return;
    log.warn(path, { method: path, peerAddress, reason }, RoutineWarning.limitExceeded);
  };
}

export type LimitLog = ReturnType<typeof limitLog>;

/** Logs the calls that were slow or have exceeded a limit. */
export function logCalls(parts: SlowRequestsParts, logLimit: LimitLog): Interceptor {
  const { clock } = parts;
  const slowRequests = new SlowRequests(parts);
  return (method, next) => (exchange) => {
    const { call } = exchange;
    const begunAt = clock.now();
    const idleMsBefore = slowRequests.idleMsAt(begunAt);
    afterReply(exchange, (failure, response) => {
      logLimit(method, call, failure);
      const endedAt = clock.now();
      if (endedAt - begunAt <= parts.slowRequestMs) return;
      if (method.blocking || failure === TOO_MANY_REQUESTS) return;
      const { request } = exchange;
      const times = { begunAt, endedAt, idleMsBefore };
      slowRequests.log({
        method,
        call,
        request,
        failure,
        responseBytes: response?.length ?? 0,
        ...times,
      });
    });
    next(exchange);
  };
}
