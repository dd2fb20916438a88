import { KVService } from '../../rpc/generated/etcdserverpb.js';
import { METHODS } from '../../rpc/generated/methods.js';
import type { ServiceTable } from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import { auditCalls, limitLog, logCalls, traceCalls } from './call-logs.js';
import { chain, refusing } from './chain.js';
import { ClientVersions } from './client-versions.js';
import { checkLeader } from './leader-monitor.js';
import { checkLearner } from './learners.js';
import { removePadding } from './padding.js';
import { type InterceptorParts, Streams } from './streams.js';

/** Wraps all handlers in the logic that applies before and after every client call. */
export function intercept({ unary, streams }: ServiceTable, parts: InterceptorParts) {
  const { member, authorizer, audit, tracing } = parts;
  const versions = new ClientVersions();
  const logLimit = limitLog(parts.logger);
  // A unary call passes these in order.
  const interceptors = [
    tracing && traceCalls(tracing),
    audit && auditCalls(audit),
    logCalls(parts, logLimit),
    versions.interceptor,
    refusing(checkLearner(member)),
    refusing(checkLeader(member)),
    authorizer.interceptor,
    removePadding,
  ].filter((interceptor) => interceptor !== null);
  const streaming = new Streams(parts, versions, logLimit);
  const table: ServiceTable = {
    unary: new Map(
      [...unary].map(([path, handler]) => [path, chain(methodAt(path), interceptors, handler)]),
    ),
    streams: new Map(
      [...streams].map(([path, handler]) => [path, streaming.wrap(methodAt(path), handler)]),
    ),
    authenticate: (call) => authorizer.authenticate(call),
    // An overloaded member may refuse calls of these methods before it decodes their requests.
    // Txn is left out because a transaction that releases a lock should get through, and the
    // member cannot recognize such a transaction without decoding it.
    earlyAdmission: new Map([
      [KVService.Put.path, member.admission],
      [KVService.Range.path, member.admission],
    ]),
  };
  return { table, clientRequests: versions.requests };
}

function methodAt(path: string): Method {
  const method = METHODS.get(path);
  if (!method) {
    throw new TypeError(`method ${path} has a handler but is not defined in any file in proto/`);
  }
  return method;
}
