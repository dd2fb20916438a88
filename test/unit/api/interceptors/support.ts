import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { LoginQueue } from '../../../../src/api/auth/login-queue.js';
import type { TokenScheme } from '../../../../src/api/auth/simple-tokens.js';
import {
  Audit,
  type AuditEntry,
  type AuditLevel,
  type Omission,
} from '../../../../src/api/interceptors/audit.js';
import { Authorizer } from '../../../../src/api/interceptors/authorize.js';
import { intercept } from '../../../../src/api/interceptors/interceptors.js';
import { LeaderMonitor } from '../../../../src/api/interceptors/leader-monitor.js';
import { METHODS } from '../../../../src/rpc/generated/methods.js';
import type {
  CallContext,
  CallStatus,
  ServiceTable,
  StreamHandler,
  StreamListener,
  UnaryHandler,
} from '../../../../src/rpc/handlers.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { type LogLine, recordingLogger } from '../../lib/recording-logger.js';
import { enableUsers, type TestCall, withToken } from '../auth/support.js';
import { FakeMember } from '../fake-member.js';
import { FakeStream } from '../services/watch-support.js';

/**
 * The tokens are the names of their users. Those that begin with `late` are verified one turn
 * later.
 */
const tokens: TokenScheme = {
  issue: () => assert.fail('no token is issued here'),
  verify: (token, call) => {
    const caller = token === 'void' ? null : { user: token.replace('late ', ''), revision: null };
    return token.startsWith('late')
      ? new LoginQueue().run(call, () => setImmediate(caller))
      : caller;
  },
};

/** Makes calls through the interceptors, and records what they log. */
export function intercepting({
  isEnabled = true,
  level = 'all',
}: { readonly isEnabled?: boolean; readonly level?: AuditLevel } = {}) {
  const member = new FakeMember();
  if (isEnabled) enableUsers(member.authStore);
  const entries: AuditEntry[] = [];
  const omissions: Omission[] = [];
  const sink = (entry: AuditEntry | Omission) =>
    'method' in entry ? entries.push(entry) : omissions.push(entry);
  const lines: LogLine[] = [];
  const logger = recordingLogger(lines);
  const clock = new ManualClock();
  const leaderMonitor = new LeaderMonitor(member.consensus, clock);
  const parts = {
    member,
    clock,
    logger,
    slowRequestMs: 300,
    tracing: null,
    authorizer: new Authorizer(member, tokens, true, leaderMonitor, logger),
    leaderMonitor,
    audit: new Audit({ sink, level }, clock, member.auth),
  };
  // Each call sets the handler of its method.
  const unary = new Map<string, UnaryHandler>();
  const streams = new Map<string, StreamHandler>();
  const forwarding = <A extends unknown[], R>(handlers: Map<string, (...args: A) => R>) =>
    new Map(
      [...METHODS.keys()].map((path) => [path, (...args: A) => handlers.get(path)?.(...args) as R]),
    );
  const { table, clientRequests } = intercept(
    { unary: forwarding(unary), streams: forwarding(streams) },
    parts,
  );
  /** Calls a method. By default its handler replies at once. */
  const call = (
    path: string,
    context: CallContext = withToken('root'),
    request: Buffer = Buffer.from('x'),
    handler: UnaryHandler = (_request, _context, reply) => reply(null),
  ) =>
    new Promise<CallStatus | null>((resolve) => {
      unary.set(path, handler);
      table.unary.get(path)?.(request, context as TestCall, resolve);
    });
  const stream = (path: string, context: CallContext, handler: StreamHandler) => {
    const client = new FakeStream();
    streams.set(path, handler);
    return { client, listener: table.streams.get(path)?.(client, context) as StreamListener };
  };
  const wrap = (handlers: ServiceTable) => intercept(handlers, parts).table;
  return { member, wrap, clientRequests, entries, omissions, lines, clock, call, stream };
}
