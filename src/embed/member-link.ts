import { EventEmitter } from 'node:events';
import { ConfigError } from '../config/errors.js';
import { every, SystemClock } from '../lib/clock.js';
import { asError } from '../lib/errors.js';
import { MAX_UNREACHABLE_MS } from '../lib/limits.js';
import { LimitedLog, type Logger } from '../lib/logger.js';
import { onAbort } from '../lib/on-abort.js';
import { NodeError, unpackError } from './errors.js';
import type { Link } from './link-channel.js';
import { MemberConnection, type Notice } from './member-connection.js';
import { connectPrivately, memberSocket } from './member-socket.js';
import { MemberThread } from './member-thread.js';
import type { MemberPlan } from './node-options.js';
import { type MemberState, PROTOCOL_VERSION, STATE_INTERVAL_MS } from './protocol.js';
import { requireSameOptions } from './same-options.js';
import type { MembershipChange } from './status.js';

/** The delay between connection attempts. */
const RETRY_MS = 10;
/** A member that has not repeated its state for this many intervals is considered stopped. */
const SILENT_INTERVALS = 3;
const WAITING = 'waiting for the member';
const NOT_STARTED = 'the member has stopped, and no process has started it again yet';

interface LinkEvents {
  /** `state`, `connection` or `isOver` may have changed. */
  change: [];
  membership: [change: MembershipChange];
  failed: [error: Error];
}

/**
 * Keeps a node connected to the member of its data directory. Whenever no member listens, it starts
 * a thread that tries to run the member. The first start and a takeover therefore work the same
 * way.
 *
 * A link has at most one connection and one thread. It starts neither after it has ended.
 */
export class MemberLink extends EventEmitter<LinkEvents> implements Link {
  readonly #plan: MemberPlan;
  readonly #logger: Logger;
  readonly #log: LimitedLog;
  readonly #clock = new SystemClock();
  /** Aborted when the link has failed or is closed. */
  readonly #over = new AbortController();
  #connection: MemberConnection | null = null;
  /** What the member has sent on this connection. */
  #hello: { readonly pid?: number } | null = null;
  #hasState = false;
  #silentIntervals = 0;
  /**
   * Why calls are not possible. It is empty from the time the member sends a state until it
   * disconnects or falls silent.
   */
  #obstacle = NOT_STARTED;
  #thread: MemberThread | null = null;
  #state: MemberState | null = null;
  #failure: Error | null = null;
  #isClosing = false;

  private constructor(plan: MemberPlan, logger: Logger) {
    super();
    // Every call that waits for a connection adds a listener.
    this.setMaxListeners(0);
    this.#plan = plan;
    this.#logger = logger;
    this.#log = new LimitedLog(logger);
    this.#stayConnected().catch((thrown: unknown) => this.#fail(thrown));
  }

  /**
   * Resolves when the member accepts calls. If it rejects, the link's thread has already ended.
   * @throws the startup error, or the reason of `signal`
   */
  static async open(
    plan: MemberPlan,
    logger: Logger,
    signal: AbortSignal | undefined,
  ): Promise<MemberLink> {
    const link = new MemberLink(plan, logger);
    await link.until(() => link.#state !== null, Infinity, signal);
    if (!link.isOver && signal?.aborted !== true) return link;
    await link.close(Infinity);
    throw link.#failure ?? signal?.reason;
  }

  /** The last state that the member has reported. */
  get state(): MemberState {
    return this.#state as MemberState;
  }

  get connection(): MemberConnection | null {
    return this.#obstacle === '' && this.#connection?.acceptsCalls ? this.#connection : null;
  }

  get obstacle(): string {
    return this.#obstacle || NOT_STARTED;
  }

  get isOver(): boolean {
    return this.#over.signal.aborted;
  }

  async until(isDone: () => boolean, timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const done = new AbortController();
    const check = (): void => {
      if (this.isOver || isDone() || signal?.aborted) done.abort(null);
    };
    this.on('change', check);
    const removeListener = signal && onAbort(signal, check);
    check();
    await this.#clock.sleep(timeoutMs, done.signal);
    removeListener?.();
    this.off('change', check);
  }

  /** Asks the member to wait for this node if it is about to stop. */
  announceClose(): void {
    this.#isClosing = true;
    this.#connection?.announceClose();
  }

  /**
   * Disconnects, and stops the member if it runs in the thread of this link.
   * @returns false if the member has not stopped in time
   * @throws the error with which the member has stopped, unless it was reported as `failed`
   */
  async close(timeoutMs: number): Promise<boolean> {
    this.#end();
    const thread = this.#thread;
    if (thread === null) return true;
    const stopped = new AbortController();
    const ended = thread.ended.catch((thrown: unknown) => {
      if (this.#failure === null) throw thrown;
    });
    const hasStopped = await Promise.race([
      ended.then(() => true),
      this.#clock.sleep(timeoutMs, stopped.signal).then(() => false),
    ]).finally(() => stopped.abort(null));
    if (!hasStopped) thread.abandon();
    return hasStopped;
  }

  async #stayConnected(): Promise<void> {
    while (!this.isOver) {
      const socket = await connectPrivately(memberSocket(this.#plan.options.dataDir));
      if (this.isOver) {
        socket?.destroy();
      } else if (socket === null) {
        this.#thread ??= this.#startThread();
      } else {
        this.#connection = new MemberConnection(socket, this.#clock, (notice) =>
          this.#onNotice(notice),
        );
        if (this.#isClosing) this.#connection.announceClose();
        const stopChecks = every(this.#clock, STATE_INTERVAL_MS, () => this.#checkMember());
        await this.#connection.closed;
        stopChecks();
        this.#onDisconnected();
      }
      await this.#clock.sleep(RETRY_MS, this.#over.signal);
    }
  }

  /**
   * Called once per interval while connected. It counts silent intervals instead of measuring time,
   * so a pause of this process counts only once. After such a pause, the member's frames are read
   * before the next check.
   */
  #checkMember(): void {
    const { dataDir } = this.#plan.options;
    const pid = this.#hello?.pid;
    const isOwn = this.#thread !== null;
    // A member sends nothing while it starts. The process that runs it already has its log, so that
    // process needs no warning.
    const isStarting = this.#hello !== null && !this.#hasState;
    if (isStarting && isOwn) return;
    const intervals = ++this.#silentIntervals;
    if (intervals < SILENT_INTERVALS) return;
    if (isStarting) {
      const reason = `process ${String(pid)} starts the member; its log says why it waits`;
      return this.#log.warn('start', { dataDir, reason }, WAITING);
    }
    const who = pid ? `process ${pid}, which runs the member,` : 'the process that runs the member';
    const reason = `${who} does not answer; if it is suspended or hangs, continue or end it`;
    this.#log.warn('silent', { dataDir, reason }, WAITING);
    this.#setUnavailable(reason);
    if (this.#state !== null || isOwn || intervals * STATE_INTERVAL_MS < MAX_UNREACHABLE_MS) return;
    const message = `no member in ${dataDir} within ${MAX_UNREACHABLE_MS} ms: ${reason}`;
    this.#fail(new NodeError('NODE_NOT_READY', message));
  }

  #startThread(): MemberThread {
    const thread = new MemberThread(this.#plan, this.#logger);
    thread.ended.then(
      () => (this.#thread = null),
      (thrown: unknown) => this.#fail(thrown),
    );
    return thread;
  }

  #onNotice(notice: Notice): void {
    this.#silentIntervals = 0;
    switch (notice.kind) {
      case 'hello':
        this.#hello = notice;
        try {
          requireSameVersion(notice.version, this.#plan.options.dataDir);
          requireSameOptions(this.#plan.options, notice.options);
        } catch (thrown) {
          this.#fail(thrown);
        }
        break;
      case 'state':
        this.#state = notice.state;
        this.#hasState = true;
        this.#obstacle = '';
        this.emit('change');
        break;
      case 'membership':
        this.emit('membership', notice.change);
        break;
      case 'failed':
        this.#fail(unpackError(notice.error));
    }
  }

  #onDisconnected(): void {
    this.#connection = this.#hello = null;
    this.#hasState = false;
    this.#silentIntervals = 0;
    this.#setUnavailable(NOT_STARTED);
  }

  /** Marks the member as unavailable until it sends its next state. */
  #setUnavailable(obstacle: string): void {
    this.#obstacle = obstacle;
    this.#state &&= {
      ...this.#state,
      status: { ...this.#state.status, isStopped: true, role: 'follower', leader: null },
      isReady: false,
      whyNoLeader: obstacle,
    };
    this.emit('change');
  }

  #fail(thrown: unknown): void {
    if (this.isOver) return;
    this.#failure = asError(thrown);
    this.emit('failed', this.#failure);
    this.#end();
    // Log the failure in every process, because the application may have no `failed` listener. A
    // failed start is reported by `open` instead.
    if (this.#state !== null) this.#logger.error({ err: this.#failure }, 'the member has failed');
  }

  #end(): void {
    this.#over.abort(null);
    this.#connection?.close();
    this.#thread?.stop();
    this.#onDisconnected();
  }
}

function requireSameVersion(version: number, dataDir: string): void {
  if (version === PROTOCOL_VERSION) return;
  throw new ConfigError(
    `the member in ${dataDir} belongs to an incompatible release of raftkv; stop all processes ` +
      'that use the directory, and use one release for all of them and their bundles',
  );
}
