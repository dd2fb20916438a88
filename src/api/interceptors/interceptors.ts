import { CALL_BYTES } from '../../admission/connection-memory.js';
import { unpooled } from '../../lib/buffer-pool.js';
import { asError } from '../../lib/errors.js';
import { LimitedLog, RoutineWarning } from '../../lib/logger.js';
import type { MemberApi } from '../../member/api.js';
import { KVService, RangeRequest } from '../../rpc/generated/etcdserverpb.js';
import { METHODS } from '../../rpc/generated/methods.js';
import {
  type CallContext,
  type CallStatus,
  type ServiceTable,
  type StreamHandler,
  type StreamListener,
  TOO_MANY_REQUESTS,
  type UnaryHandler,
  type UnaryReply,
} from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import { ProtocolText } from '../../rpc/status.js';
import { MalformedMessageError } from '../../rpc/wire.js';
import {
  CONTEXT_CANCELED,
  INVALID_AUTH_TOKEN,
  NO_LEADER,
  NOT_FOR_LEARNERS,
  SERVER_STOPPED,
  TOKEN_FORGOTTEN,
  toStatus,
} from '../errors.js';
import type { Audit } from './audit.js';
import { AuthorizedMessages, type Authorizer } from './authorize.js';
import { type LeaderMonitor, requiresLeader } from './leader-monitor.js';
import { summarizeKey } from './request-summary.js';
import { SlowRequests, type SlowRequestsParts } from './slow-requests.js';
import type { Tracing } from './tracing.js';

/** The metadata key in which etcd's clients send their API version, such as `3.7`. */
const CLIENT_API_VERSION = 'client-api-version';
/**
 * The maximum number of versions that are counted separately. A limit is needed because clients can
 * send any version string, and each distinct string takes memory. Further versions and malformed
 * strings are counted as `other`.
 */
const MAX_VERSIONS = 100;
const VERSION = /^[\w.+-]{1,32}$/;
/** For this long after a start, a client may send a token that it got just before the stop. */
const FORGOTTEN_TOKENS_MS = 30_000;

export interface InterceptorParts extends SlowRequestsParts {
  readonly member: MemberApi;
  readonly authorizer: Authorizer;
  readonly leaderMonitor: LeaderMonitor;
  readonly audit: Audit | null;
  readonly tracing: Tracing | null;
}

/** The number of calls for each API version that clients have reported. Used for the metrics. */
export type ClientRequests = ReadonlyMap<
  string,
  { readonly unary: number; readonly stream: number }
>;

/**
 * Runs the logic that applies before and after every client call, for all methods. This is the
 * counterpart of gRPC's server interceptors.
 */
export class Interceptors {
  readonly #clientRequests = new Map<string, { unary: number; stream: number }>();
  readonly #slowRequests: SlowRequests;
  readonly #log: LimitedLog;
  readonly #startedAt: number;
  /** For each open stream, the function that ends it. */
  readonly #aborts = new Set<(status: CallStatus) => void>();

  constructor(private readonly parts: InterceptorParts) {
    this.#slowRequests = new SlowRequests(parts);
    this.#log = new LimitedLog(parts.logger);
    this.#startedAt = parts.clock.now();
    // End all streams after a backup has been restored, so that clients are disconnected just as
    // they are by a restore in etcd. Cancelling the watches would not be enough: clients such as
    // Patroni ignore a cancelled watch, and do not re-read their keys until they are disconnected.
    parts.member.onRestored(() => {
      for (const abort of [...this.#aborts]) abort(SERVER_STOPPED);
    });
  }

  get clientRequests(): ClientRequests {
    return this.#clientRequests;
  }

  /** Wraps all handlers of `table`. */
  wrap({ unary, streams }: ServiceTable): ServiceTable {
    const { admission } = this.parts.member;
    return {
      unary: new Map(
        [...unary].map(([path, handler]) => [path, this.#unary(methodAt(path), handler)]),
      ),
      streams: new Map(
        [...streams].map(([path, handler]) => [path, this.#stream(methodAt(path), handler)]),
      ),
      authenticate: (call) => this.parts.authorizer.authenticate(call),
      // An overloaded member may refuse calls of these methods before it decodes their requests.
      // Txn is left out because a transaction that releases a lock should get through, and the
      // member cannot recognize such a transaction without decoding it.
      earlyAdmission: new Map([
        [KVService.Put.path, admission],
        [KVService.Range.path, admission],
      ]),
    };
  }

  #unary(method: Method, handle: UnaryHandler): UnaryHandler {
    const { member, authorizer, audit, tracing, clock, logger } = this.parts;
    const expectedMs = method.blocking ? Infinity : this.parts.slowRequestMs;
    return (request, call, reply) => {
      const begunAt = clock.now();
      const idleMsBefore = this.#slowRequests.idleMsAt(begunAt);
      const endTrace = tracing?.begin(method, call);
      const end: UnaryReply = (failure, response) => {
        reply(failure, response);
        endTrace?.(failure);
        audit?.recordUnary(method, call, failure, request, response);
        if (isExceeded(failure)) this.#logExceeded(method, call, failure.detail);
        const endedAt = clock.now();
        if (endedAt - begunAt <= expectedMs || failure === TOO_MANY_REQUESTS) return;
        const responseBytes = response?.length ?? 0;
        const times = { begunAt, endedAt, idleMsBefore };
        this.#slowRequests.log({ method, call, request, failure, responseBytes, ...times });
      };
      this.#count(call, 'unary');
      if (!isServed(member, method, request)) {
        end(NOT_FOR_LEARNERS);
      } else if (lacksLeader(member, call) && !waitsForLeader(method, call)) {
        end(NO_LEADER);
      } else {
        const decided = authorizer.checkRequest(method, call, request);
        if (decided === null) {
          request = withoutPadding(method, request);
          handle(request, call, end);
        } else if (!(decided instanceof Promise)) {
          end(decided);
        } else {
          decided
            .then((refusal) => {
              if (refusal) return end(refusal);
              request = withoutPadding(method, request);
              handle(request, call, end);
            })
            .catch((thrown: unknown) => end(toStatus(asError(thrown), logger)));
        }
      }
    };
  }

  #stream(method: Method, handle: StreamHandler): StreamHandler {
    const { member, authorizer, leaderMonitor, audit, tracing, logger } = this.parts;
    return (stream, call) => {
      const endTrace = tracing?.begin(method, call);
      let stopMonitoring = (): void => undefined;
      let isOver = false;
      const onOver = (status: CallStatus | null): void => {
        if (isOver) return;
        isOver = true;
        stopMonitoring();
        this.#aborts.delete(abort);
        endTrace?.(status);
        if (isExceeded(status)) this.#logExceeded(method, call, status.detail);
        audit?.record(method, call, status, () => ({}));
      };
      const end = (status: CallStatus | null): void => {
        onOver(status);
        stream.end(status);
      };
      /** Ends the stream from outside its handler. */
      const abort = (status: CallStatus): void => {
        end(status);
        onCancel();
      };
      this.#count(call, 'stream');
      if (!isServed(member, method)) {
        end(NOT_FOR_LEARNERS);
        return IGNORES_ALL;
      }
      if (requiresLeader(call) && member.consensus.isInOutage) {
        end(leaderMonitor.refusal);
        return IGNORES_ALL;
      }
      call.onDenied = (status, { key, rangeEnd }) =>
        audit?.record(method, call, status, () => ({ keys: [summarizeKey(key, rangeEnd)] }));
      this.#aborts.add(abort);
      const messages = new AuthorizedMessages(authorizer, method, call, abort, logger);
      const listener = handle(
        {
          send: (message) => stream.send(message),
          hasRoom: (bytes) => stream.hasRoom(bytes),
          onDrain: (onDrain) => stream.onDrain(onDrain),
          end,
        },
        call,
      );
      const onCancel = (): void => {
        onOver(CONTEXT_CANCELED);
        messages.stop();
        listener.onCancel();
      };
      if (requiresLeader(call)) {
        stopMonitoring = leaderMonitor.add(() => abort(leaderMonitor.refusal));
      }
      const deliver = (message: Buffer): void => {
        if (this.#mustLogInAgain(call)) abort(TOKEN_FORGOTTEN);
        else listener.onMessage(message);
      };
      return {
        onMessage: (message) => messages.pass(message.length, () => deliver(message)),
        onEnd: () => messages.pass(0, () => listener.onEnd()),
        onCancel,
      };
    };
  }

  /**
   * A member forgets the simple tokens when it restarts, which can happen between a login and the
   * stream that follows it. etcd's Go client never retries a denied watch, but it logs in again if
   * the stream ends.
   */
  #mustLogInAgain(call: CallContext): boolean {
    return (
      call.denial === INVALID_AUTH_TOKEN &&
      call.metadata(CLIENT_API_VERSION) !== undefined &&
      this.parts.clock.now() - this.#startedAt < FORGOTTEN_TOKENS_MS
    );
  }

  #logExceeded({ path }: Method, { peerAddress }: CallContext, reason: string): void {
    const fields = { method: path, peerAddress, reason };
    this.#log.warn(path, fields, RoutineWarning.limitExceeded);
  }

  #count(call: CallContext, type: 'unary' | 'stream'): void {
    const version = call.metadata(CLIENT_API_VERSION) ?? 'unknown';
    const known = this.#clientRequests.get(version);
    if (known) {
      known[type]++;
    } else {
      const isListed = this.#clientRequests.size < MAX_VERSIONS && VERSION.test(version);
      const name = isListed ? version : 'other';
      const counts = this.#clientRequests.get(name) ?? { unary: 0, stream: 0 };
      this.#clientRequests.set(name, { ...counts, [type]: counts[type] + 1 });
    }
  }
}

function lacksLeader(member: MemberApi, call: CallContext): boolean {
  return requiresLeader(call) && member.status().leaderId === null;
}

/**
 * Whether this is a login of etcd's Go client, which sends its API version. Such a login waits
 * through an election: see LeaderMonitor. Our client tries another member instead.
 */
function waitsForLeader({ name }: Method, call: CallContext): boolean {
  return name === 'Authenticate' && call.metadata(CLIENT_API_VERSION) !== undefined;
}

/**
 * Removes unknown and duplicate fields from a large request. A request stays in memory for the logs
 * until its handler ends, which can be long after a cancellation. Admission control limits that
 * memory, but it sees the encoded size only for requests to the KV service.
 */
function withoutPadding({ service, request: type }: Method, request: Buffer): Buffer {
  if (request.length <= CALL_BYTES || service === KVService.Put.service) return request;
  try {
    return unpooled(type.encode(type.decode(request)));
  } catch (error) {
    if (error instanceof MalformedMessageError) return request; // the handler reports it
    throw error;
  }
}

/** The listener for a rejected stream. */
const IGNORES_ALL: StreamListener = { onMessage() {}, onEnd() {}, onCancel() {} };

function methodAt(path: string): Method {
  const method = METHODS.get(path);
  if (!method) {
    throw new TypeError(`method ${path} has a handler but is not defined in any file in proto/`);
  }
  return method;
}

/**
 * As in etcd, a manually added learner serves only serializable reads and the methods that have the
 * proto option `on_learner`.
 */
function isServed(member: MemberApi, method: Method, request?: Buffer): boolean {
  if (method.onLearner || member.membership.servesClients) return true;
  if (method.request !== RangeRequest || request === undefined) return false;
  try {
    return RangeRequest.decode(request).serializable;
  } catch (error) {
    // Let a malformed request through, so that the handler returns the proper error for it.
    if (error instanceof MalformedMessageError) return true;
    throw error;
  }
}

function isExceeded(status: CallStatus | null | undefined): status is Required<CallStatus> {
  return status?.detail !== undefined && status.detail !== ProtocolText.notApplied;
}
