import { performance } from 'node:perf_hooks';
import { CallMemory, type ChargedConnection } from '../../admission/call-memory.js';
import {
  CALL_BYTES,
  type ConnectionMemory,
  STREAM_BYTES,
} from '../../admission/connection-memory.js';
import type { MemoryBudget } from '../../admission/memory-budget.js';
import { toStatus } from '../../api/errors.js';
import { LocalCall, type LocalServices } from '../../api/local-services.js';
import type { Clock } from '../../lib/clock.js';
import { asError } from '../../lib/errors.js';
import { SeededMap } from '../../lib/seeded-map.js';
import { TRUSTED } from '../../member/api.js';
import { type CallStatus, type ServerStream, TOO_MANY_REQUESTS } from '../../rpc/handlers.js';
import { EtcdError, Status } from '../../rpc/status.js';
import { type ByteSocket, FrameSocket } from '../frames.js';
import {
  type CallHead,
  type MemberHead,
  type MemberState,
  NO_CALL,
  type NodeHead,
} from '../protocol.js';

/**
 * The status with which a node's calls end when the node is evicted to free memory in the budget.
 * The code is UNAVAILABLE because the outcome of these calls is unknown, just as it is after a
 * connection is lost.
 */
const EVICTED: CallStatus = {
  code: Status.UNAVAILABLE,
  message: 'the memory budget for clients is exhausted, and this process is its largest consumer',
};

type NodeCall = LocalCall<CallMemory>;

interface SessionParts {
  readonly clock: Clock;
  /**
   * Returns the member's services. It is never called before the member is running, because nodes
   * send no calls until they have received the member's state.
   */
  services(): LocalServices;
  /** The memory budget of the current member. */
  budget(): MemoryBudget;
  whyNoLeader?(): string | null | undefined;
  /** Called when the node has answered, or `phase` or `canTakeOver` has changed. */
  onChange?(): void;
}

/**
 * The member's end of the connection to one node. A session passes calls to the same handlers as a
 * network connection does, and its memory is charged to the same budget.
 *
 * If a node stops reading, the output that is queued for it is not charged. That output is bounded
 * for three reasons: the node's streams and reads are paused, only the latest unsent `state` frame
 * is kept, and a node that does not read starts no new calls.
 */
export class NodeSession {
  /** The node enters `closing`, `finished` and `drained` by sending the frame of that name. */
  phase: 'open' | 'closing' | 'finished' | 'drained' | 'closed' = 'open';
  /** The number of `askWork` frames that the node has not answered yet. */
  unanswered = 0;
  /** The node's latest answer to `askWork`. */
  isWorking = false;
  /** False for the `raftkv` command-line tool, and for a node that has sent `finished`. */
  canTakeOver = true;
  readonly frames: FrameSocket<MemberHead, NodeHead>;
  readonly #calls = new SeededMap<number, NodeCall>();
  /** Streams whose `send` has returned false. */
  readonly #paused = new Set<NodeCall>();
  #charged: ChargedConnection | null = null;
  #clockOffsetMs = Infinity;
  #unsentState: MemberState | null = null;

  constructor(
    socket: ByteSocket,
    private readonly parts: SessionParts,
  ) {
    this.frames = new FrameSocket(socket, parts.clock, {
      onFrame: (id, head, body) => this.#onFrame(id, head, body),
      schedule: (read) => {
        const { memory } = this.#connection;
        memory.run(() => read(memory.budget.scheduler));
      },
      onDrain: () => this.#onDrain(),
      onClose: () => {
        const { memory } = this.#connection;
        void memory.finish(this.#endCalls(memory, null)).then(() => memory.close());
        this.#enter('closed');
      },
    });
  }

  notify(head: MemberHead): void {
    this.frames.send(NO_CALL, head);
  }

  askWork(): void {
    this.unanswered++;
    this.notify({ kind: 'askWork' });
  }

  sendState(state: MemberState): void {
    this.#unsentState = state;
    this.#sendUnsent();
  }

  /** Ends all open calls with `status`. */
  cutOff(status: CallStatus): void {
    for (const [id] of this.#calls) this.#end(id, status)?.cancel();
  }

  /**
   * The object that represents this connection in the memory budget. It is replaced if the budget
   * has evicted it, or if the member has restarted and therefore has a new budget.
   */
  get #connection(): ChargedConnection {
    const budget = this.parts.budget();
    if (this.#charged?.memory.budget === budget && !this.#charged.memory.isClosed) {
      return this.#charged;
    }
    const evict = (): void =>
      this.parts.clock.defer(() => void memory.finish(this.#endCalls(memory, EVICTED)));
    const memory = budget.open({ peerAddress: 'local', rejectRequests() {}, evict }, true);
    const hasRoom = (bytes: number): boolean =>
      !memory.isSlow(this.frames.queuedBytes) && memory.hasRoom(bytes);
    return (this.#charged = { memory, hasRoom, onAuthenticated() {} });
  }

  /**
   * Ends the calls that the memory budget has evicted, or all calls if `status` is null.
   * @param status the status with which the calls end, or null if the node has disconnected
   */
  *#endCalls({ budget }: ConnectionMemory, status: CallStatus | null): Generator<void, void> {
    for (const [id, call] of this.#calls) {
      if (!status || call.budget.isCancelled) this.#end(id, status)?.cancel();
      if (budget.scheduler.isOver) yield;
    }
  }

  #onFrame(id: number, head: NodeHead | null, body: Buffer): void {
    if (head?.kind === 'closing' || head?.kind === 'drained') return this.#enter(head.kind);
    if (head?.kind === 'finished') {
      this.canTakeOver = false;
      return this.#enter(head.kind);
    }
    if (head?.kind === 'work') {
      this.unanswered--;
      this.isWorking = head.isWorking;
      return this.parts.onChange?.();
    }
    if (head?.kind === 'command') {
      this.canTakeOver = false;
      return this.parts.onChange?.();
    }
    const services = this.parts.services();
    try {
      if (head === null) this.#onMessage(id, body, services);
      else if (head.kind === 'unary') this.#startUnary(id, head, body, services);
      else if (head.kind === 'stream') this.#startStream(id, head, services);
      else if (head.kind === 'halfClose') this.#calls.get(id)?.listener?.onEnd();
      else this.#remove(id)?.cancel();
    } catch (thrown) {
      this.#end(id, toStatus(asError(thrown), services.logger))?.cancel();
    }
  }

  #add(id: number, head: CallHead, bytes: number): NodeCall {
    const { user, timeoutMs = Infinity, sentAt, requireLeader } = head;
    const unreadMs = sentAt === undefined ? 0 : this.#measureWait(sentAt);
    const caller = user === undefined ? TRUSTED : { user, revision: null };
    const budget = new CallMemory(this.#connection);
    const call = new LocalCall(
      this.parts.clock,
      budget,
      caller,
      timeoutMs - unreadMs,
      requireLeader,
    );
    call.unreadMs = unreadMs;
    this.#calls.set(id, call);
    budget.charge(bytes);
    return call;
  }

  /**
   * Returns how long a call has waited since the node sent it. The node's clock and the member's
   * clock start at different times. To estimate the offset, this method subtracts each call's
   * `sentAt` from its arrival time, and keeps the smallest result.
   */
  #measureWait(sentAt: number): number {
    const differenceMs = performance.now() - sentAt;
    this.#clockOffsetMs = Math.min(this.#clockOffsetMs, differenceMs);
    return differenceMs - this.#clockOffsetMs;
  }

  #startUnary(id: number, head: CallHead, request: Buffer, services: LocalServices): void {
    const { memory } = this.#connection;
    const call = this.#add(id, head, CALL_BYTES);
    call.budget.hold(request.length);
    if (!memory.mayExecute || memory.isClosed) return void this.#end(id, TOO_MANY_REQUESTS);
    services.unary(head.path, request, call, (failure, response) => {
      if (failure) this.#end(id, this.#explained(failure));
      else if (this.#remove(id)) this.frames.send(id, null, response);
    });
  }

  #startStream(id: number, head: CallHead, services: LocalServices): void {
    const call = this.#add(id, head, STREAM_BYTES);
    const { memory } = this.#connection;
    const wake = (): unknown => call.budget.isCancelled || call.onDrain?.();
    let stopWaiting: (() => void) | undefined;
    const stream: ServerStream = {
      send: (message) => {
        if (!this.#calls.get(id)) return true;
        this.frames.send(id, null, message);
        if (this.frames.isFull) this.#paused.add(call);
        return !this.frames.isFull;
      },
      hasRoom: (bytes) => {
        if (call.budget.hasRoom(bytes)) return true;
        // Wait for room in the memory budget. If the node is already behind in reading its
        // responses, also wait for it to catch up. Whether the node is behind is checked only once,
        // when the wait begins. If the node falls behind later, the stream is still woken as soon
        // as the budget has room.
        const needsNode = memory.isSlow(this.frames.queuedBytes);
        const isOver = (): boolean =>
          call.budget.isCancelled || (needsNode ? call.budget : memory).hasRoom(bytes);
        stopWaiting?.();
        stopWaiting = memory.whenRoom(isOver, wake);
        return false;
      },
      onDrain: (listener) => (call.onDrain = listener),
      end: (status) => void this.#end(id, status),
    };
    call.listener = services.stream(head.path, stream, call);
  }

  #onMessage(id: number, message: Buffer, services: LocalServices): void {
    const refusal = services.limit.refusalOf(message);
    if (refusal) this.#end(id, refusal)?.cancel();
    else this.#calls.get(id)?.listener?.onMessage(message);
  }

  #explained(status: CallStatus): CallStatus {
    const why = status.message === EtcdError.noLeader && this.parts.whyNoLeader?.();
    return why ? { ...status, message: `${status.message}: ${why}` } : status;
  }

  /** Ends a call and returns it, or returns undefined if it had already ended. */
  #end(id: number, status: CallStatus | null): NodeCall | undefined {
    const call = this.#remove(id);
    if (call === undefined) return undefined;
    // Copy the message, because the status can be an Error, and JSON omits the message of an Error.
    const plain = status && { ...status, message: status.message };
    this.frames.send(id, { kind: 'end', status: plain });
    return call;
  }

  #remove(id: number): NodeCall | undefined {
    const call = this.#calls.get(id);
    this.#calls.delete(id);
    if (call?.onDrain) this.#paused.delete(call);
    call?.budget.end();
    call?.budget.release();
    return call;
  }

  #onDrain(): void {
    this.#sendUnsent();
    this.parts.budget().wake();
    // A stream that pauses again moves to the end of the set, so every stream gets a turn.
    for (const call of this.#paused) {
      if (this.frames.isFull) return;
      this.#paused.delete(call);
      call.onDrain?.();
    }
  }

  #sendUnsent(): void {
    if (this.frames.isFull) return;
    if (this.#unsentState) this.notify({ kind: 'state', state: this.#unsentState });
    this.#unsentState = null;
  }

  #enter(phase: NodeSession['phase']): void {
    this.phase = phase;
    this.parts.onChange?.();
  }
}
