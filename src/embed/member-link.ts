import { EventEmitter } from 'node:events';
import { every, SystemClock } from '../lib/clock.js';
import { Condition } from '../lib/condition.js';
import { asError } from '../lib/errors.js';
import { MAX_UNREACHABLE_MS } from '../lib/limits.js';
import { LimitedLog, type Logger } from '../lib/logger.js';
import { NodeError, unpackError } from './errors.js';
import { type Link, MemberConnection, type Notice } from './link-channel.js';
import { connectPrivately, memberSocket } from './member-socket.js';
import { MemberThread } from './member-thread.js';
import type { MemberPlan } from './node-options.js';
import { type MemberState, NO_CALL, STATE_INTERVAL_MS } from './protocol.js';
import { requireSameMember } from './shared-nodes.js';

/** The delay between connection attempts. */
const RETRY_MS = 10;
/**
 * A member is considered unresponsive if it has sent nothing for this many periods of
 * STATE_INTERVAL_MS.
 */
const SILENT_INTERVALS = 3;
const WAITING = 'waiting for the member';
const NOT_STARTED = 'the member has stopped, and no process has started it again yet';

interface LinkEvents {
  /** `state`, `connection` or `isOver` may have changed. */
  change: [];
  failed: [error: Error];
}

/**
 * Keeps a node connected to the member of its data directory. Whenever no member listens, the link
 * starts a thread that tries to run the member. The same code therefore starts the member for the
 * first time and takes it over from another process.
 *
 * A link has at most one connection and one thread. Once the link has ended, it creates no new
 * connection or thread.
 */
export class MemberLink extends EventEmitter<LinkEvents> implements Link {
  readonly #log: LimitedLog;
  readonly #clock = new SystemClock();
  /**
   * Aborted when the link ends. If the link failed, the abort reason is the error. If the link was
   * closed, the reason is null.
   */
  readonly #over = new AbortController();
  readonly #changed = new Condition();
  #connection: MemberConnection | null = null;
  /** The id of the process that runs the member at the other end of the connection. */
  #pid: number | undefined;
  /** The member has sent `hello`, but no state yet. */
  #isStarting = false;
  #silentIntervals = 0;
  /**
   * The reason why the node cannot call the member at the moment. It becomes undefined when the
   * member sends its state, and is set again when the member disconnects or falls silent.
   */
  obstacle: string | undefined = NOT_STARTED;
  #thread: MemberThread | null = null;
  #state: MemberState | null = null;
  #isClosing = false;
  /** True once `close` has been called. The link then ends with its connection. */
  #isFinished = false;
  /** Whether the node runs work that ends by itself. */
  isWorking = (): boolean => false;

  private constructor(
    private readonly plan: MemberPlan,
    readonly logger: Logger,
  ) {
    super();
    this.on('change', () => this.#changed.notifyAll());
    this.#log = new LimitedLog(logger);
    this.#stayConnected().catch((thrown: unknown) => this.#fail(thrown));
  }

  /**
   * Creates a link, and resolves when the member accepts calls. On failure, this method rejects
   * only after the link's worker thread, if any, has ended.
   * @throws the startup error, or the reason of `signal`
   */
  static async open(
    plan: MemberPlan,
    logger: Logger,
    signal: AbortSignal | undefined,
  ): Promise<MemberLink> {
    const link = new MemberLink(plan, logger);
    await link.until(() => link.#state !== null, Infinity, signal);
    if (!link.isOver && !signal?.aborted) return link;
    await link.close(Infinity);
    throw link.#over.signal.reason ?? signal?.reason;
  }

  /** The last state that the member has reported. */
  get state(): MemberState {
    return this.#state as MemberState;
  }

  get connection(): MemberConnection | null {
    return !this.obstacle && this.#connection?.acceptsCalls ? this.#connection : null;
  }

  get isOver(): boolean {
    return this.#over.signal.aborted;
  }

  until(
    isDone: () => boolean,
    timeoutMs: number,
    ...signals: (AbortSignal | undefined)[]
  ): Promise<void> {
    return this.#changed.waitUntil(isDone, this.#clock, timeoutMs, this.#over.signal, ...signals);
  }

  /**
   * Tells the member that this node is closing. Before a member stops, it waits up to
   * CLOSING_WAIT_MS for closing nodes to disconnect.
   */
  announceClose(): void {
    this.#isClosing = true;
    this.#connection?.frames.send(NO_CALL, { kind: 'closing' });
  }

  /**
   * Disconnects from the member. If this link started the worker thread that runs the member, this
   * method first stops the member, which answers calls until then.
   * @returns false if the member has not stopped in time
   * @throws the worker thread's error, unless the link has already emitted `failed`
   */
  async close(timeoutMs: number): Promise<boolean> {
    const thread = this.#thread;
    const frames = this.connection?.frames;
    this.#isFinished = true;
    if (thread && frames && this.#isClosing) {
      thread.stop();
      frames.send(NO_CALL, { kind: 'finished' });
    } else {
      this.#end(null);
    }
    if (thread === null) return true;
    const stopped = new AbortController();
    const ended = thread.ended.catch((thrown: unknown) => {
      if (this.#over.signal.reason === null) throw thrown;
    });
    const hasStopped = await Promise.race([
      ended.then(() => true),
      this.#clock.sleep(timeoutMs, stopped.signal).then(() => false),
    ]).finally(() => {
      stopped.abort(null);
      this.#end(null);
    });
    if (!hasStopped) thread.abandon();
    return hasStopped;
  }

  async #stayConnected(): Promise<void> {
    while (!this.isOver) {
      const socket = await connectPrivately(memberSocket(this.plan.options.dataDir));
      if (this.isOver) {
        socket?.destroy();
      } else if (socket === null) {
        this.#thread ??= this.#startThread();
      } else {
        this.#connection = new MemberConnection(socket, this.#clock, (notice) =>
          this.#onNotice(notice),
        );
        if (this.#isClosing) this.announceClose();
        const stopChecks = every(this.#clock, STATE_INTERVAL_MS, () => this.#checkMember());
        await this.#connection.closed;
        stopChecks();
        if (this.#isFinished) this.#end(null);
        else this.#onDisconnected();
      }
      await this.#clock.sleep(RETRY_MS, this.#over.signal);
    }
  }

  /**
   * Checks whether the member still sends its state. Called once per interval while connected. It
   * counts silent intervals instead of measuring time, so that a long pause of this process counts
   * as only one interval. The frames that arrived during such a pause are read before the next
   * check.
   */
  #checkMember(): void {
    const { dataDir } = this.plan.options;
    const pid = this.#pid;
    const isOwn = this.#thread !== null;
    // A member does not send its state while it starts. If the member runs in this process, do not
    // warn about the silence, because the member's log lines already appear in this process's log.
    if (this.#isStarting && isOwn) return;
    const intervals = ++this.#silentIntervals;
    if (intervals < SILENT_INTERVALS) return;
    if (this.#isStarting) {
      const reason = `process ${pid} is starting the member; that process logs why it is waiting`;
      return this.#log.warn('start', { dataDir, reason }, WAITING);
    }
    const who = pid ? `process ${pid}, which runs the member,` : 'the process that runs the member';
    const reason = `${who} does not answer; if it is suspended or hangs, resume or kill it`;
    this.#log.warn('silent', { dataDir, reason }, WAITING);
    this.#setUnavailable(reason);
    if (this.#state !== null || isOwn || intervals * STATE_INTERVAL_MS < MAX_UNREACHABLE_MS) return;
    const message = `could not reach the member in ${dataDir} within ${MAX_UNREACHABLE_MS} ms`;
    this.#fail(new NodeError('NODE_NOT_READY', `${message}: ${reason}`));
  }

  #startThread(): MemberThread {
    const thread = new MemberThread(this.plan, this.logger);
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
        this.#pid = notice.pid;
        this.#isStarting = true;
        try {
          requireSameMember(this.plan.options, notice.options, notice.version);
        } catch (thrown) {
          this.#fail(thrown);
        }
        break;
      case 'state':
        this.#state = notice.state;
        this.#isStarting = false;
        this.obstacle = undefined;
        this.emit('change');
        break;
      case 'askWork':
        this.#connection?.frames.send(NO_CALL, { kind: 'work', isWorking: this.isWorking() });
        break;
      case 'failed':
        this.#fail(unpackError(notice.error));
    }
  }

  #onDisconnected(): void {
    this.#connection = null;
    this.#pid = undefined;
    this.#isStarting = false;
    this.#silentIntervals = 0;
    this.#setUnavailable(NOT_STARTED);
  }

  /** Marks the member as unavailable until it sends its next state. */
  #setUnavailable(obstacle: string): void {
    this.obstacle = obstacle;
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
    // Do not emit `failed`, because `close` throws the thread's error.
    if (this.#isFinished) return this.#end(null);
    const err = asError(thrown);
    this.emit('failed', err);
    this.#end(err);
    // Log the failure too, because a `failed` listener may just exit. A failed start is reported
    // by `open` instead.
    if (this.#state !== null) this.logger.error({ err }, 'the member has failed');
  }

  #end(failure: Error | null): void {
    this.#over.abort(failure);
    this.#connection?.close();
    this.#thread?.stop();
    this.#onDisconnected();
  }
}
