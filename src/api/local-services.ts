import type { Clock } from '../lib/clock.js';
import type { Logger } from '../lib/logger.js';
import {
  type CallBudget,
  type Credentials,
  type ServerStream,
  type ServiceTable,
  type StreamListener,
  TOO_MANY_REQUESTS,
  type UnaryContext,
  type UnaryReply,
} from '../rpc/handlers.js';
import { ReceiveLimit } from '../rpc/receive-limit.js';
import { Status } from '../rpc/status.js';
import { StatusError } from './errors.js';
import { HAS_LEADER } from './interceptors/leader-monitor.js';

/**
 * Gives in-process callers (embedded nodes, and the member's Lock and Election services) access to
 * the services without gRPC. Their requests are encoded and handled like those that arrive over the
 * network, so limits and errors are the same.
 */
export class LocalServices {
  readonly limit: ReceiveLimit;

  constructor(
    private readonly table: ServiceTable,
    maxRequestBytes: number,
    readonly logger: Logger,
  ) {
    this.limit = new ReceiveLimit(maxRequestBytes);
  }

  /**
   * Calls the handler in this turn of the event loop.
   * @throws StatusError if the method does not exist. Errors from the handler also propagate.
   */
  unary(path: string, request: Buffer, call: LocalCall, reply: UnaryReply): void {
    const refusal = this.limit.refusalOf(request);
    const admission = call.unreadMs > 0 ? this.table.earlyAdmission?.get(path) : undefined;
    if (refusal) return reply(refusal);
    if (admission?.refusesUnread(call.budget.owner, call.remainingMs, call.unreadMs)) {
      return reply(TOO_MANY_REQUESTS);
    }
    findHandler(this.table.unary, path)(request, call, reply);
  }

  /** @throws StatusError if the method does not exist. Errors from the handler also propagate. */
  stream(path: string, stream: ServerStream, call: LocalCall): StreamListener {
    return findHandler(this.table.streams, path)(stream, call);
  }
}

function findHandler<Handler>(handlers: ReadonlyMap<string, Handler>, path: string): Handler {
  const handler = handlers.get(path);
  if (handler) return handler;
  throw new StatusError({ code: Status.UNIMPLEMENTED, message: `unknown method ${path}` });
}

/**
 * A call in progress that was made through LocalServices. The caller is responsible for cancelling
 * the call when its deadline passes.
 */
export class LocalCall<Budget extends CallBudget = CallBudget> implements UnaryContext {
  readonly peerCommonName = null;
  readonly peerAddress = 'local';
  /** For a streaming call, this is the listener that the method's handler returned. */
  listener: StreamListener | null = null;
  onDrain: (() => void) | null = null;
  unreadMs = 0;
  readonly #deadline: number;
  #onCancel: (() => void) | null = null;

  constructor(
    private readonly clock: Clock,
    readonly budget: Budget,
    readonly caller: Credentials | null,
    timeoutMs = Infinity,
    private readonly requireLeader = false,
  ) {
    this.#deadline = clock.now() + timeoutMs;
  }

  get remainingMs(): number {
    return this.#deadline - this.clock.now();
  }

  metadata(key: string): string | undefined {
    return key === HAS_LEADER && this.requireLeader ? 'true' : undefined;
  }

  onCancel(listener: (() => void) | null): void {
    this.#onCancel = listener;
  }

  /** Notifies the handler that the call was cancelled. */
  cancel(): void {
    this.#onCancel?.();
    this.listener?.onCancel();
  }
}
