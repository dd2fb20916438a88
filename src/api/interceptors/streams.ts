import type { MemberApi } from '../../member/api.js';
import type { CallContext, CallStatus, StreamHandler, StreamListener } from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import {
  CONTEXT_CANCELED,
  INVALID_AUTH_TOKEN,
  SERVER_STOPPED,
  TOKEN_FORGOTTEN,
} from '../errors.js';
import type { Audit } from './audit.js';
import { AuthorizedMessages, type Authorizer } from './authorize.js';
import type { LimitLog } from './call-logs.js';
import { CLIENT_API_VERSION, type ClientVersions } from './client-versions.js';
import { type LeaderMonitor, requiresLeader } from './leader-monitor.js';
import { checkLearner } from './learners.js';
import { summarizeKey } from './request-summary.js';
import type { SlowRequestsParts } from './slow-requests.js';
import type { Tracing } from './tracing.js';

/** For this long after a start, a client may send a token that it got just before the stop. */
const FORGOTTEN_TOKENS_MS = 30_000;

export interface InterceptorParts extends SlowRequestsParts {
  readonly member: MemberApi;
  readonly authorizer: Authorizer;
  readonly leaderMonitor: LeaderMonitor;
  readonly audit: Audit | null;
  readonly tracing: Tracing | null;
}

/** The listener for a rejected stream. */
const IGNORES_ALL: StreamListener = { onMessage() {}, onEnd() {}, onCancel() {} };

/** Applies the rules of unary calls to streams, which also end when a rule stops holding. */
export class Streams {
  readonly #startedAt: number;
  /** For each open stream, the function that ends it. */
  readonly #aborts = new Set<(status: CallStatus) => void>();

  constructor(
    private readonly parts: InterceptorParts,
    private readonly versions: ClientVersions,
    private readonly logLimit: LimitLog,
  ) {
    this.#startedAt = parts.clock.now();
    // End all streams after a backup has been restored, so that clients are disconnected just as
    // they are by a restore in etcd. Cancelling the watches would not be enough: clients such as
    // Patroni ignore a cancelled watch, and do not re-read their keys until they are disconnected.
    parts.member.onRestored(() => {
      for (const abort of [...this.#aborts]) abort(SERVER_STOPPED);
    });
  }

  wrap(method: Method, handle: StreamHandler): StreamHandler {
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
        this.logLimit(method, call, status);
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
      this.versions.count(call, 'stream');
      const lacksLeader = requiresLeader(call) && member.consensus.isInOutage;
      const refusal = checkLearner(member)(method, call) ?? (lacksLeader && leaderMonitor.refusal);
      if (refusal) {
        end(refusal);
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
}
