import { revocable } from '../lib/revocable.js';
import type { Owner } from './callers.js';
import { type ConnectionMemory, SMALL_RESPONSE_BYTES } from './connection-memory.js';

/** What CallMemory needs from the call's connection. */
export interface ChargedConnection {
  readonly memory: ConnectionMemory;
  /** Whether there is room for a reply of this size. If not, the read request has to wait. */
  hasRoom(bytes: number): boolean;
  onAuthenticated(user: string): void;
}

/** Implements `CallBudget` for one client call. All protocols use this class. */
export class CallMemory {
  #chargedBytes = 0;
  /** The part of `#chargedBytes` that `hold` has charged. */
  requestBytes = 0;
  /** The reply size that the handler last passed to `hasRoom`. */
  #wantedBytes = 0;
  #isOver = false;
  #stopWaiting: (() => void) | null = null;
  #revoke: ((value: undefined) => void) | null = null;
  #removeFromQueue: (() => void) | null = null;
  /** This call's part of `ConnectionMemory.backlogBytes`. */
  #backlogBytes = 0;

  constructor(private readonly connection: ChargedConnection) {}

  get owner(): Owner {
    return this.connection.memory.owner;
  }

  get isCancelled(): boolean {
    return this.#isOver || this.connection.memory.isClosed;
  }

  get mayGrow(): boolean {
    return this.connection.memory.mayGrow;
  }

  /** Whether the handler called `hasRoom` for a large response before it built the response. */
  get hadRoom(): boolean {
    return this.#wantedBytes > SMALL_RESPONSE_BYTES;
  }

  get isWaitingForRoom(): boolean {
    return this.#stopWaiting !== null;
  }

  onAuthenticated(user: string): void {
    this.connection.onAuthenticated(user);
  }

  charge(bytes: number): void {
    if (this.#isOver) return;
    this.#chargedBytes += bytes;
    this.connection.memory.add(bytes);
  }

  /**
   * Sets the number of bytes that are charged for the request. If the charge exceeds the memory
   * budget, the call may be rejected.
   */
  hold(bytes: number): void {
    const more = bytes - this.requestBytes;
    this.requestBytes = bytes;
    if (more !== 0) this.charge(more);
  }

  hasRoom(bytes: number): boolean {
    this.#wantedBytes = bytes;
    return this.connection.hasRoom(bytes);
  }

  whenRoom(run: () => void): void {
    if (this.#isOver) return;
    this.#stopWaiting ??= this.connection.memory.whenRoom(
      () => this.connection.hasRoom(this.#wantedBytes),
      () => {
        this.#stopWaiting = null;
        run();
      },
    );
  }

  whenReserve(run: () => void): void {
    const { memory } = this.connection;
    const isOver = (): boolean => this.isCancelled || memory.budget.hasReserve;
    if (isOver()) run();
    else memory.whenRoom(isOver, run);
  }

  untilCancelled<T>(callback: (value: T | undefined) => void): (value: T) => void {
    return (this.#revoke = revocable(callback));
  }

  onQueued(remove: () => void, mayPause: boolean): void {
    this.#removeFromQueue = remove;
    if (mayPause && !this.#isOver) this.#setBacklog(this.#chargedBytes);
  }

  #setBacklog(bytes: number): void {
    this.connection.memory.backlogBytes += bytes - this.#backlogBytes;
    this.#backlogBytes = bytes;
  }

  /** Cancels the handler's pending waits. Any charges that the handler makes later are ignored. */
  end(): void {
    this.#isOver = true;
    this.#stopWaiting?.();
    this.#revoke?.(undefined);
    this.#removeFromQueue?.();
    this.#setBacklog(0);
  }

  /** Releases all charges. Call it once, when nothing keeps the call in memory any more. */
  release(): void {
    this.#isOver = true;
    this.connection.memory.add(-this.#chargedBytes);
  }
}
