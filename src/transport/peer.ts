import { GrpcClient } from '../http2/client.js';
import { backoffMs } from '../lib/backoff.js';
import { SystemClock } from '../lib/clock.js';
import { Condition } from '../lib/condition.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import { MAX_MESSAGE_BYTES } from '../lib/limits.js';
import { LimitedLog, type Logger, RoutineWarning } from '../lib/logger.js';
import { isLoopback } from '../lib/names.js';
import { VERSION } from '../lib/version.js';
import { parseEndpoint } from '../net/urls.js';
import { within } from '../net/within.js';
import { type MemberId, statusRequest } from '../raft/messages.js';
import { type Introduction, type PeerMessage, RaftService } from '../rpc/generated/raftkv.raft.js';
import type { CallStatus } from '../rpc/handlers.js';
import { ProtocolText, Status } from '../rpc/status.js';
import { MalformedMessageError } from '../rpc/wire.js';
import { dial, type PeerSecurity, PortClosedError, RejectedError } from './dial.js';
import type { Handshake } from './handshake.js';
import {
  type Args,
  claimedSender,
  receivedArgs,
  type Reply,
  type RequestHandler,
  type RpcName,
  toResponse,
} from './messages.js';
import type { PeerMeter } from './peer-meters.js';
import { PeerStream } from './stream.js';

const MAX_REDIAL_MS = 1_000;
/** The backoff between connection attempts. It doubles with each failure. */
const BACKOFF = { firstMs: 50, maxMs: MAX_REDIAL_MS };
/** The longest backoff for a closed port on this machine, where an attempt costs almost nothing. */
const LOOPBACK_REDIAL_MS = 100;
const LOOPBACK_BACKOFF = { ...BACKOFF, maxMs: LOOPBACK_REDIAL_MS };
/**
 * How long connection attempts may fail before a warning is logged. The first failures are not
 * reported because the peer may just be restarting.
 */
const QUIET_MS = 1_500;
/**
 * The interval between keepalive pings. It is short enough to detect a dead connection within four
 * seconds, for example when the peer's machine has lost power.
 */
const KEEPALIVE_MS = 2_000;
/** After a graceful shutdown, a peer may be absent for this long before a warning is logged. */
const RESTART_MS = 60_000;

/**
 * How long a port that was closed must be open until every member that expects a peer there, and
 * can reach it, has called. This is 0 if no member can know the address.
 */
export function calledWithinMs(listenUrls: readonly string[], electionTimeoutMs: number): number {
  if (listenUrls.every((url) => url.endsWith(':0'))) return 0;
  if (listenUrls.every(isLoopbackUrl)) return 3 * LOOPBACK_REDIAL_MS;
  return 2 * Math.max(MAX_REDIAL_MS, electionTimeoutMs);
}

function isLoopbackUrl(url: string): boolean {
  return isLoopback(parseEndpoint(url)?.host ?? '');
}

export interface PeerOptions extends PeerSecurity {
  readonly memberId: MemberId;
  readonly handshake: Handshake;
  readonly logger: Logger;
  /**
   * Whether it is normal for this peer not to be running, as with a learner that is starting or
   * stopping. If so, its absence is not logged as a warning.
   */
  readonly mayBeAbsent?: (id: MemberId) => boolean;
}

/**
 * A pair of connections that carry one kind of message. This member opens one of them, and the peer
 * opens the other.
 */
class Line {
  /** The connection that this member has opened. */
  own: PeerStream | null = null;
  /**
   * The connection that the peer has opened. This member sends its requests over it while `own` is
   * null. This fallback is needed because the network may allow connections in only one direction.
   */
  incoming: PeerStream | null = null;
  /** Whether a connection attempt is in progress. */
  isConnecting = false;

  constructor(readonly isForEntries: boolean) {}

  get stream(): PeerStream | null {
    return this.own ?? this.incoming;
  }
}

/** A peer and the connections to it. This member reconnects whenever a connection closes. */
export class Peer {
  readonly #messages = new Line(false);
  /**
   * Entries, snapshots and forwarded proposals can be large. They use these separate connections,
   * so that other messages never have to wait behind them.
   */
  readonly #entries = new Line(true);
  readonly #lines = [this.#messages, this.#entries];
  readonly #closing = new AbortController();
  /**
   * Notified when a connection opens or closes, and when a connection attempt fails.
   */
  readonly #changed = new Condition();
  /** The URLs at which nothing listens. */
  readonly #closedUrls = new Set<string>();
  readonly #logger: Logger;
  readonly #limitedLog: LimitedLog;
  #stoppedAt = -Infinity;
  /** Identifies the process of the peer that has connected most recently. */
  #incarnationId: bigint | undefined;

  /**
   * @param urls the URLs at which the peer listens. The list is empty if this member lags behind
   *   and does not know the peer yet
   * @param requests returns the request handler, or null if this member has not yet started to
   *   answer requests from its peers
   */
  constructor(
    readonly id: MemberId,
    readonly urls: readonly string[],
    readonly meter: PeerMeter,
    private readonly options: PeerOptions,
    private readonly requests: () => RequestHandler | null,
  ) {
    this.#logger = options.logger.child({ peer: formatId(id) });
    this.#limitedLog = new LimitedLog(this.#logger);
    if (urls.length > 0) {
      for (const line of this.#lines) void this.#keepConnected(line);
    }
  }

  /**
   * Whether the peer's process has exited. This is assumed if there is no connection to the peer
   * and the peer's machine refuses new connections.
   */
  get isDown(): boolean {
    return !this.isConnected && this.urls.length > 0 && this.#closedUrls.size === this.urls.length;
  }

  get isConnected(): boolean {
    return this.#lines.some(({ stream }) => stream);
  }

  get #mayBeAbsent(): boolean {
    return (
      performance.now() - this.#stoppedAt < RESTART_MS || !!this.options.mayBeAbsent?.(this.id)
    );
  }

  close(): void {
    this.#closing.abort();
    const status = { code: Status.CANCELLED, message: 'closed by this member' };
    for (const { incoming } of this.#lines) incoming?.close(status);
  }

  /** Sends a request. Resolves to null when there is no reply. */
  call<N extends RpcName>(name: N, args: Args<N>): Promise<Reply<N> | null> {
    const line = isForEntries(name, args) ? this.#entries : this.#messages;
    return line.stream?.call(name, args) ?? this.#callLater(line, name, args);
  }

  /** Waits for the connection attempt in progress, if any, and then sends the request. */
  async #callLater<N extends RpcName>(line: Line, name: N, args: Args<N>) {
    while (line.stream === null && line.isConnecting) await this.#changed.wait();
    if (line.stream) return line.stream.call(name, args);
    this.meter.sentFailures++;
    return null;
  }

  /**
   * Starts using a connection that the peer has opened. It replaces the previous incoming
   * connection of the same kind, because the previous connection may have closed without this
   * member noticing.
   */
  accept(stream: PeerStream, introduction: Introduction): void {
    const line = introduction.isForEntries ? this.#entries : this.#messages;
    line.incoming?.close({ code: Status.CANCELLED, message: 'replaced by a later connection' });
    line.incoming = stream;
    this.#begin(stream, introduction);
  }

  /** Whether the process with this incarnation ID still answers on its connection. */
  async isRunning(incarnationId: bigint): Promise<boolean> {
    const { stream } = this.#messages;
    if (stream?.incarnationId !== incarnationId) return false;
    const reply = stream.call('callPeer', {
      originId: this.options.memberId,
      request: statusRequest(),
    });
    return (await within(2 * KEEPALIVE_MS, reply)) !== null;
  }

  /** Called when both ends have introduced themselves. */
  #begin(stream: PeerStream, { version, incarnation }: Introduction): void {
    stream.begin(this);
    // Warn if the peer runs a different version than this member. Mixed versions are normal during
    // an upgrade, but should not last long.
    if (version !== this.meter.version && version !== VERSION) {
      this.#logger.warn({ version }, 'a peer runs another version');
    }
    this.meter.version = version;
    if (!this.meter.isActive) this.#logger.info({}, 'peer is reachable');
    // A process that has announced its stop can still connect again before it exits.
    if (incarnation?.id !== this.#incarnationId) this.#stoppedAt = -Infinity;
    this.#incarnationId = incarnation?.id;
    this.meter.isActive = true;
    this.#changed.notifyAll();
  }

  // Callbacks for the streams.

  onEnd(stream: PeerStream, reason: string): void {
    for (const line of this.#lines) {
      if (line.own === stream) line.own = null;
      if (line.incoming === stream) line.incoming = null;
    }
    this.#changed.notifyAll();
    if (this.isConnected || this.#closing.signal.aborted) return;
    this.meter.isActive = false;
    this.meter.disconnections++;
    const level = this.#mayBeAbsent ? 'info' : 'warn';
    this.#logger[level]({ reason }, RoutineWarning.peerUnreachable);
  }

  onMalformed(reason: string): void {
    this.meter.receivedFailures++;
    this.#limitedLog.warn(
      'malformed',
      { reason },
      'closed the connection of a peer after a malformed message',
    );
  }

  /**
   * Checks a request and passes it to its handler. `request` is undefined if this version of raftkv
   * does not know the type of the request. Rejects with MalformedMessageError if the request is
   * malformed.
   */
  async answer(request: PeerMessage['request']): Promise<PeerMessage['response']> {
    const requests = this.requests();
    if (!requests) return failure('the member is starting');
    const refusal = this.options.handshake.checkRequest(this.id);
    if (refusal !== null) return failure(refusal);
    if (!request) return failure('this version of raftkv does not know this type of request');
    try {
      const { case: name, value } = request;
      const args = receivedArgs(name, value);
      const sender = claimedSender(args);
      if (sender !== this.id) {
        throw new MalformedMessageError(
          `member ${formatId(this.id)} sent a request on behalf of ${formatId(sender)}`,
        );
      }
      const call = name === 'callPeer' ? value.request : undefined;
      if (call?.case === 'status' && call.value.isStopping) this.#stoppedAt = performance.now();
      const reply = await handle(requests, name, args);
      return reply ? toResponse(name, reply) : failure('the member did not reply');
    } catch (thrown) {
      if (thrown instanceof MalformedMessageError) throw thrown;
      this.meter.receivedFailures++;
      this.#logger.error({ rpc: request.case, err: thrown }, 'request from a peer failed');
      return failure(asError(thrown).message);
    }
  }

  // The connections that this member opens.

  /**
   * Connects to the peer, and reconnects whenever the connection closes, until `close` is called.
   */
  async #keepConnected(line: Line): Promise<void> {
    const { signal } = this.#closing;
    const clock = new SystemClock();
    let failures = 0;
    /** When to warn if the attempts keep failing. Null unless the peer is unexpectedly absent. */
    let warnAt: number | null = null;
    while (!signal.aborted) {
      const url = this.urls[failures % this.urls.length] as string;
      const wasDown = this.isDown;
      line.isConnecting = true;
      try {
        await this.#connect(line, url);
        failures = 0;
        warnAt = null;
      } catch (thrown) {
        failures++;
        const error = asError(thrown);
        const isRejected = error instanceof RejectedError;
        // A stopping process rejects connections too. Only a port that was closed in between
        // shows that the peer has restarted.
        if (isRejected && wasDown) this.#stoppedAt = -Infinity;
        // A joining peer first rejects connections, and then closes its port for a moment when it
        // becomes a member. A rejection shows that the peer is running, so start the time again.
        if (isRejected || this.#mayBeAbsent) warnAt = null;
        else warnAt ??= clock.now() + QUIET_MS;
        const isOverdue = warnAt !== null && clock.now() >= warnAt;
        if (isOverdue) warnAt = Infinity;
        if (!signal.aborted) this.#onUnconnected(url, error, isOverdue);
      }
      line.isConnecting = false;
      this.#changed.notifyAll();
      const backoff = this.#closedUrls.has(url) && isLoopbackUrl(url) ? LOOPBACK_BACKOFF : BACKOFF;
      await clock.sleep(backoffMs(backoff, failures), signal);
    }
  }

  /** Resolves when the connection has closed. Rejects if it could not be established. */
  async #connect(line: Line, url: string): Promise<void> {
    const { id, options } = this;
    const dialed = await dial(url, options, this.#closing.signal);
    this.#closedUrls.clear();
    const client = new GrpcClient({
      dial: () => Promise.resolve(dialed),
      keepaliveMs: KEEPALIVE_MS,
      maxMessageBytes: MAX_MESSAGE_BYTES,
    });
    let wasOpen = false;
    const status = await new Promise<CallStatus>((onEnd) => {
      const onMessage = (bytes: Buffer): void => stream.onMessage(bytes);
      const call = client.stream(RaftService.Stream.path, { onMessage, onEnd });
      const stream = new PeerStream(call, (introduction) => {
        const refusal = options.handshake.checkAnswer(introduction);
        if (refusal) return stream.close(refusal);
        wasOpen = true;
        line.isConnecting = false;
        line.own = stream;
        this.#begin(stream, introduction);
      });
      stream.introduce(options.handshake.introduce(id, line.isForEntries));
    });
    line.own?.onEnd(status.message);
    client.close();
    if (wasOpen) return;
    options.handshake.onRefused(id, status.message);
    throw new RejectedError(status.message);
  }

  #onUnconnected(url: string, error: Error, isOverdue: boolean): void {
    if (error instanceof PortClosedError) this.#closedUrls.add(url);
    else this.#closedUrls.delete(url);
    const { message: reason } = error;
    const isFirstStart = reason === ProtocolText.notMemberYet && this.#incarnationId === undefined;
    if (isOverdue || (error instanceof RejectedError && !this.#mayBeAbsent && !isFirstStart)) {
      this.#limitedLog.warn(reason, { url, reason }, RoutineWarning.dialFailed);
    } else {
      this.#logger.debug({ url, reason }, RoutineWarning.dialFailed);
    }
  }
}

export function isForEntries<N extends RpcName>(name: N, args: Args<N>): boolean {
  if (name === 'appendEntries') return (args as Args<'appendEntries'>).entries.length > 0;
  return name === 'installSnapshot' || name === 'forwardProposals';
}

function handle<N extends RpcName>(methods: RequestHandler, name: N, args: Args<N>) {
  return methods[name](args);
}

function failure(reason: string): PeerMessage['response'] {
  return { case: 'failure', value: reason };
}
