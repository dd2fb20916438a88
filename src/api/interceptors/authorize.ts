import { KvError, userEmpty } from '../../kv/errors.js';
import type { Logger } from '../../lib/logger.js';
import type { Credentials, MemberApi } from '../../member/api.js';
import { KVService } from '../../rpc/generated/etcdserverpb.js';
import type { CallContext, CallStatus } from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import { LoginQueue, type WaitingCall } from '../auth/login-queue.js';
import { SharedReads } from '../auth/shared-reads.js';
import type { TokenScheme } from '../auth/simple-tokens.js';
import { INVALID_AUTH_TOKEN, StatusError, toStatus } from '../errors.js';
import type { Interceptor } from './chain.js';
import type { LeaderMonitor } from './leader-monitor.js';

/**
 * Metadata keys in which etcd's clients send their token. The first one that is present is used.
 */
const TOKEN = 'token';
const AUTHORIZATION = 'authorization';
const BEARER = /^Bearer +/i;

type Access = Method['access'];

/** The memory overhead of a stream message that is waiting for its token to be verified. */
const OVERHEAD_BYTES = 1024;

/**
 * The status with which to reject a call, or null if the call may begin. For speed, a promise is
 * used only if the result is not available immediately.
 */
type Decision = CallStatus | null | Promise<CallStatus | null>;

/**
 * Authenticates callers, and checks that they have the rights that a method's `access` option
 * requires.
 *
 * The rule: a permission is checked against users that are at least as new as the data that the
 * call reads or changes. The check at the start of a call is not enough, because this member may
 * have missed a change of the users, and may catch up while the call waits. Therefore:
 *
 * - The state machine checks requests for keys, and all commands, when it executes them.
 * - Other calls are checked again by `call.reauthorize`: in `linearizableRead`, and before a
 *   read-only method responds.
 * - The leader returns a membership change or a lease renewal for that second check if its sender
 *   had another version of the users (`MemberAuth.isOutdated`).
 */
export class Authorizer {
  /** The calls that wait until this member has applied a change of users or roles. */
  readonly #waiting = new LoginQueue();
  readonly #reads: SharedReads;

  constructor(
    private readonly member: Pick<MemberApi, 'auth' | 'linearizableRead'>,
    private readonly tokens: TokenScheme,
    /**
     * Whether a call that carries no token is authenticated by the common name in the client's
     * certificate (`--client-cert-auth`).
     */
    private readonly usesCertificates: boolean,
    leaderMonitor: LeaderMonitor,
    private readonly logger: Logger,
  ) {
    this.#reads = new SharedReads({
      linearizableRead: () => leaderMonitor.unlessOutage(() => member.linearizableRead()),
    });
  }

  readonly interceptor: Interceptor = (method, next) => (exchange) => {
    const proceed = (refusal: CallStatus | null) =>
      refusal ? exchange.reply(refusal) : next(exchange);
    const decided = this.checkRequest(method, exchange.call, exchange.request);
    if (!(decided instanceof Promise)) return proceed(decided);
    decided.then(proceed).catch((thrown: unknown) => exchange.reply(toStatus(thrown, this.logger)));
  };

  /**
   * Authenticates and authorizes a request, and sets `call.caller` if the caller is not known yet.
   * Returns the status with which to reject the call, or null if the call may begin.
   */
  checkRequest(method: Method, call: CallContext & WaitingCall, request: Buffer): Decision {
    const { name, access } = method;
    // Do not check the token of a login request, because a client that logs in again may still send
    // its expired token.
    if (name === 'Authenticate') return null;
    // An empty transaction needs no permission, so it needs no authenticated caller.
    const needed = request.length === 0 && access === 'KEYS' ? 'ANYBODY' : access;
    return this.check(method, call, call.caller, call, needed);
  }

  /**
   * If the call's credentials are valid, records that its connection belongs to the authenticated
   * user. This method never rejects the call, because the request is authorized later, when it has
   * arrived completely. Returns a function that cancels the check.
   */
  authenticate(call: CallContext): () => void {
    let onCancel: (() => void) | null = null;
    const { peerAddress, peerCommonName, remainingMs, budget } = call;
    const copy: CallContext & WaitingCall = {
      peerAddress,
      peerCommonName,
      remainingMs,
      budget,
      metadata: (key) => call.metadata(key),
      onCancel: (listener) => void (onCancel = listener),
    };
    void this.#decide('ANYBODY', copy, undefined, copy);
    return () => onCancel?.();
  }

  /**
   * Decides whether the caller may call `method`.
   *
   * @param known the caller's credentials, if they are already known because the call comes from
   *   this process
   */
  check(
    method: Method,
    call: CallContext,
    known: Credentials | null | undefined,
    waiting: WaitingCall,
    access = method.access,
  ): Decision {
    // The KV service is the hot path, and the state machine checks it. A later message of a stream
    // must not replace the second check, because the handler is still working on the first one.
    if (access !== 'ANYBODY' && method.service !== KVService.Put.service) {
      call.reauthorize ??= this.#secondCheck(access, call, known, waiting);
    }
    // A call normally waits until the member has applied pending changes of users and roles.
    // Diagnostic calls skip this wait, so that the member can report its status even when it cannot
    // apply entries.
    const isDiagnostic = method.local && access !== 'ROOT';
    // The state machine does not know tokens, so it would execute an administrative command whose
    // token was revoked without this member's knowledge.
    const mustConfirmToken = access === 'ROOT' && !method.local && readToken(call) !== undefined;
    if (isDiagnostic || !(mustConfirmToken || this.member.auth.isBehind)) {
      return this.#decide(access, call, known, waiting);
    }
    return this.#waiting
      .run(waiting, this.#reads.fromNow())
      .then(() => this.#decide(access, call, known, waiting))
      .catch((thrown: unknown) => toStatus(thrown, this.logger));
  }

  #secondCheck(
    access: Access,
    call: CallContext,
    known: Credentials | null | undefined,
    waiting: WaitingCall,
  ): () => Promise<void> {
    const { version } = this.member.auth.view;
    return async () => {
      if (this.member.auth.view.version === version) return;
      const refusal = await this.#decide(access, call, known, waiting);
      if (refusal) throw new StatusError(refusal);
    };
  }

  #decide(
    access: Access,
    call: CallContext,
    known: Credentials | null | undefined,
    waiting: WaitingCall,
  ): Decision {
    if (!this.member.auth.view.isEnabled) {
      call.budget.onAuthenticated('');
      return null;
    }
    if (known !== undefined) return this.#checkAccess(access, known);
    const token = readToken(call);
    if (token === undefined) {
      const user = this.usesCertificates ? call.peerCommonName : null;
      call.caller = user === null ? null : { user, revision: null };
      if (user !== null) call.budget.onAuthenticated(user);
      return this.#checkAccess(access, call.caller);
    }
    const decide = (caller: Credentials | null): CallStatus | null => {
      call.caller = caller;
      if (caller !== null) call.budget.onAuthenticated(caller.user);
      return caller === null ? INVALID_AUTH_TOKEN : this.#checkAccess(access, caller);
    };
    const found = this.tokens.verify(token, waiting);
    if (!(found instanceof Promise)) return decide(found);
    return found.then(decide).catch((thrown: unknown) => toStatus(thrown, this.logger));
  }

  #checkAccess(access: Access, caller: Credentials | null): CallStatus | null {
    const permissions = this.member.auth.permissionsFor(caller);
    if (permissions === null || access === 'ANYBODY') return null;
    try {
      if (access === 'ROOT') permissions.checkRoot();
      else if (access === 'USER') permissions.checkUser();
      else if (caller === null) throw userEmpty();
      return null;
    } catch (error) {
      if (error instanceof KvError) return toStatus(error, this.logger);
      throw error;
    }
  }
}

function readToken(call: CallContext): string | undefined {
  return call.metadata(TOKEN) ?? call.metadata(AUTHORIZATION)?.replace(BEARER, '');
}

/**
 * Authorizes each message of a stream separately, because the token can expire while the stream is
 * open. The messages are delivered in the order in which they arrived.
 */
export class AuthorizedMessages implements WaitingCall {
  readonly #known: Credentials | null | undefined;
  /** Resolves when the latest message, and all messages before it, have been handled. */
  #last: Promise<void> | null = null;
  #isOver = false;
  #onCancel: (() => void) | null = null;

  /** @param abort ends the stream, and notifies its handler */
  constructor(
    private readonly authorizer: Authorizer,
    private readonly method: Method,
    private readonly call: CallContext,
    private readonly abort: (status: CallStatus) => void,
    private readonly logger: Logger,
  ) {
    this.#known = call.caller;
    call.caller ??= null;
  }

  /** Calls `deliver` if the caller is authorized, and ends the stream otherwise. */
  pass(bytes: number, deliver: () => void): void {
    const check = (): Decision =>
      this.#isOver ? null : this.authorizer.check(this.method, this.call, this.#known, this);
    const act = (refusal: CallStatus | null): void => {
      if (this.#isOver) return;
      // A watch stream stays open even if the caller is not authorized. The watch service instead
      // uses `denial` to reject each request to create a watch.
      if (this.method.name === 'Watch') this.call.denial = refusal;
      else if (refusal) return this.#refuse(refusal);
      deliver();
    };
    const decision = this.#last ? this.#last.then(check) : check();
    if (!(decision instanceof Promise)) return act(decision);
    this.call.budget.charge(bytes + OVERHEAD_BYTES);
    const last = decision
      .then(act)
      .catch((thrown: unknown) => this.#refuse(toStatus(thrown, this.logger)))
      .then(() => {
        this.call.budget.charge(-bytes - OVERHEAD_BYTES);
        if (this.#last === last) this.#last = null;
      });
    this.#last = last;
  }

  get peerAddress(): string {
    return this.call.peerAddress;
  }

  onCancel(listener: (() => void) | null): void {
    this.#onCancel = listener;
  }

  stop(): void {
    this.#isOver = true;
    this.#onCancel?.();
  }

  #refuse(refusal: CallStatus): void {
    this.stop();
    this.abort(refusal);
  }
}
