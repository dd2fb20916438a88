import type {
  CallContext,
  CallStatus,
  UnaryContext,
  UnaryHandler,
  UnaryReply,
} from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';

/** A unary call on its way to its handler. */
interface Exchange {
  request: Buffer;
  readonly call: UnaryContext;
  /** See `afterReply`. */
  reply: UnaryReply;
}

type Step = (exchange: Exchange) => void;

/** Returns `next` itself if it has nothing to do for the method, because this is a hot path. */
export type Interceptor = (method: Method, next: Step) => Step;

/** Returns the status with which to refuse a call, or null. A stream has no request yet. */
export type Check = (method: Method, call: CallContext, request?: Buffer) => CallStatus | null;

export function refusing(check: Check): Interceptor {
  return (method, next) => (exchange) => {
    const refusal = check(method, exchange.call, exchange.request);
    if (refusal) exchange.reply(refusal);
    else next(exchange);
  };
}

/** Calls `listener` when the call has been answered. */
export function afterReply(exchange: Exchange, listener: UnaryReply): void {
  const { reply } = exchange;
  // V8 puts a function literal that is assigned to a property into the old generation. There it
  // would keep the whole call in memory until a full collection, so it is a constant first.
  const replyAndNotify: UnaryReply = (failure, response) => {
    reply(failure, response);
    listener(failure, response);
  };
  exchange.reply = replyAndNotify;
}

export function chain(
  method: Method,
  interceptors: readonly Interceptor[],
  handle: UnaryHandler,
): UnaryHandler {
  const last: Step = ({ request, call, reply }) => handle(request, call, reply);
  const first = interceptors.reduceRight((next, interceptor) => interceptor(method, next), last);
  return (request, call, reply) => first({ request, call, reply });
}
