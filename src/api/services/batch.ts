import type { Owner } from '../../admission/callers.js';
import { CALL_BYTES } from '../../admission/connection-memory.js';
import type { Clock } from '../../lib/clock.js';
import { Deadlines } from '../../lib/deadlines.js';
import { MAX_BATCH_BYTES, MAX_SHARED_CALLS } from '../../lib/limits.js';
import type { Logger } from '../../lib/logger.js';
import { type Gathered, LARGE_PART_BYTES, partsOf } from '../../lib/parts.js';
import { revocable } from '../../lib/revocable.js';
import type { CallMeter, CallMeters } from '../../rpc/call-meters.js';
import { METHODS } from '../../rpc/generated/methods.js';
import { type BatchedResponse, BatchService } from '../../rpc/generated/raftkv.batch.js';
import {
  type CallBudget,
  type CallStatus,
  CANCELLED,
  type Credentials,
  DEADLINE_PASSED,
  type ServiceTable,
  type UnaryContext,
  type UnaryHandler,
  type UnaryReply,
} from '../../rpc/handlers.js';
import { EMPTY, type Input } from '../../rpc/message.js';
import { Status } from '../../rpc/status.js';
import { StatusError, toStatus } from '../errors.js';

/**
 * A call that hangs must not take the outcomes of the others with it. So a batch that has an
 * outcome answers this long before its deadline, or by this fraction of its timeout if that is
 * less.
 */
const MAX_MARGIN_MS = 250;
const MARGIN_FRACTION = 1 / 8;

const { path: PATH, request: REQUEST, response: RESPONSE } = BatchService.Execute;

/**
 * raftkv.batch.Batch. The batch itself passes no interceptor, because each of its calls passes all.
 * @param table the handlers with their interceptors
 */
export function batchHandler(
  table: ServiceTable,
  meters: CallMeters,
  clock: Clock,
  logger: Logger,
): [path: string, handler: UnaryHandler] {
  const deadlines = new Deadlines(clock);
  const routes = new Map(
    [...table.unary]
      .filter(([path]) => METHODS.get(path)?.batched)
      .map(([path, handler]) => [path, { handler, meter: meters.of(path, false) }]),
  );
  const refuse = (message: string): never => {
    throw new StatusError({ code: Status.INVALID_ARGUMENT, message: `raftkv: ${message}` });
  };

  const handler: UnaryHandler = (bytes, context, reply) => {
    if (bytes.length > MAX_BATCH_BYTES) {
      refuse(`a batch can have ${MAX_BATCH_BYTES} bytes, but this one has ${bytes.length}`);
    }
    const { requests } = REQUEST.decode(bytes);
    if (requests.length > MAX_SHARED_CALLS) {
      refuse(`a batch can have ${MAX_SHARED_CALLS} requests, but this one has ${requests.length}`);
    }
    const chosen = requests.map(
      ({ path }) =>
        routes.get(path) ?? refuse(`a batch can only call ${[...routes.keys()].join()}`),
    );
    if (requests.length === 0) return reply(null, RESPONSE.encode({ isServed: true }));
    const batch = new Batch(context, reply, deadlines);
    const calls = chosen.map(({ meter }, at) => batch.add(meter, requests[at]!.request.length));
    context.onCancel(() => batch.cancel(), true);
    context.budget.charge(requests.length * CALL_BYTES);
    for (const [at, call] of calls.entries()) {
      if (context.budget.isCancelled) return batch.cancel();
      try {
        chosen[at]!.handler(requests[at]!.request, call, call.reply);
      } catch (thrown) {
        call.reply(toStatus(thrown, logger));
      }
    }
  };
  return [PATH, handler];
}

/** Collects the outcomes of the calls, and sends them together. */
class Batch {
  readonly #calls: BatchedCall[] = [];
  #endedCount = 0;
  #timer = 0;
  readonly #answerBy: number;

  constructor(
    readonly context: UnaryContext,
    private readonly reply: UnaryReply,
    private readonly deadlines: Deadlines,
  ) {
    const { remainingMs } = context;
    const marginMs = Math.min(remainingMs * MARGIN_FRACTION, MAX_MARGIN_MS);
    this.#answerBy = deadlines.clock.now() + remainingMs - marginMs;
  }

  add(meter: CallMeter, requestBytes: number): BatchedCall {
    const call = new BatchedCall(this, meter, requestBytes);
    this.#calls.push(call);
    return call;
  }

  onCallEnded(): void {
    if (++this.#endedCount < this.#calls.length) {
      this.#timer ||= this.deadlines.add({
        deadline: this.#answerBy,
        onDeadline: () => this.cancel(DEADLINE_PASSED),
      });
      return;
    }
    this.deadlines.delete(this.#timer);
    if (this.context.budget.isCancelled) return;
    this.reply(null, RESPONSE.encode({ responses: this.#calls.map(({ outcome }) => outcome!) }));
  }

  /** Ends the calls that have no outcome yet. */
  cancel(status = this.context.remainingMs > 0 ? CANCELLED : DEADLINE_PASSED): void {
    for (const call of this.#calls) call.abandon(status);
  }
}

/** One call of a batch. It is its own budget, and charges its memory to the batch. */
class BatchedCall implements UnaryContext, CallBudget {
  readonly budget: CallBudget = this;
  outcome: Input<BatchedResponse> | undefined;
  caller?: Credentials | null;
  logIndex: number | undefined;
  confirmedAt: number | undefined;
  appliedAt: number | undefined;
  readonly peerAddress: string;
  readonly peerCommonName: string | null;
  readonly unreadMs: number;
  readonly isFlooding: boolean;
  readonly #shared: CallBudget;
  readonly #begunAt: number;
  #onCancel: (() => void) | null = null;
  #removeFromQueue: (() => void) | undefined;
  #revoke: ((value: undefined) => void) | undefined;

  constructor(
    private readonly batch: Batch,
    private readonly meter: CallMeter,
    readonly requestBytes: number,
  ) {
    const { context } = batch;
    if (context.caller !== undefined) this.caller = context.caller;
    this.peerAddress = context.peerAddress;
    this.peerCommonName = context.peerCommonName;
    this.unreadMs = context.unreadMs ?? 0;
    this.isFlooding = context.isFlooding ?? false;
    this.#shared = context.budget;
    this.#begunAt = meter.begin();
    meter.onReceived(requestBytes);
  }

  readonly reply = (failure: CallStatus | null, response: Gathered = EMPTY): void => {
    if (this.outcome) return;
    if (failure) return this.#end(failure.code, failure);
    this.meter.onSent(response.length);
    this.charge(response.length);
    this.#end(Status.OK, { response: partsOf(response) });
  };

  /** Ends the call without waiting for its handler. */
  abandon(status: CallStatus, outcome: Input<BatchedResponse> = status): void {
    if (this.outcome) return;
    this.#end(status.code, outcome);
    this.#revoke?.(undefined);
    this.#removeFromQueue?.();
    this.#onCancel?.();
  }

  #end(code: Status, outcome: Input<BatchedResponse>): void {
    // A charge can have ended the call.
    if (this.outcome) return;
    this.outcome = outcome;
    this.meter.end(code, this.#begunAt);
    this.batch.onCallEnded();
  }

  metadata(key: string): string | undefined {
    return this.batch.context.metadata(key);
  }

  get remainingMs(): number {
    return this.batch.context.remainingMs;
  }

  onCancel(listener: (() => void) | null): void {
    this.#onCancel = listener;
  }

  get owner(): Owner {
    return this.#shared.owner;
  }

  get isCancelled(): boolean {
    return this.outcome !== undefined || this.#shared.isCancelled;
  }

  get mayGrow(): boolean {
    return this.#shared.mayGrow;
  }

  onAuthenticated(user: string): void {
    this.#shared.onAuthenticated(user);
  }

  charge(bytes: number): void {
    this.#shared.charge(bytes);
  }

  hasRoom(bytes: number): boolean {
    return bytes < LARGE_PART_BYTES && this.#shared.hasRoom(bytes);
  }

  /** Only reads wait for room. Such a read would delay the other calls, so it is returned. */
  whenRoom(): void {
    this.abandon(CANCELLED, { isTooLong: true });
  }

  whenReserve(run: () => void): void {
    this.#shared.whenReserve(run);
  }

  untilCancelled<T>(callback: (value: T | undefined) => void): (value: T) => void {
    return (this.#revoke = revocable(callback));
  }

  onQueued(remove: () => void, mayPause: boolean): void {
    this.#removeFromQueue = remove;
    this.#shared.onQueued(() => undefined, mayPause);
  }
}
