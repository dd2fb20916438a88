/*
 * The web console marks its requests with a header, and two rules apply to them. The header
 * restricts only the console: another client can omit it, so roles must restrict those.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { joined } from '../../lib/parts.js';
import { WatchRequest, WatchResponse, WatchService } from '../../rpc/generated/etcdserverpb.js';
import type { StreamHandler } from '../../rpc/handlers.js';
import type { Method } from '../../rpc/service.js';
import { Status } from '../../rpc/status.js';
import { StatusError } from '../errors.js';

/** The value of `--console`. */
export type ConsoleMode = 'on' | 'read-only' | 'off';

/** In a request, it marks the console. In a response, it holds the member's `ConsoleMode`. */
const HEADER = 'raftkv-console';

/**
 * Tells the console which timeline the data belongs to. Two clusters can have the same ID and the
 * same revision, so the body of a response does not show that one has replaced the other.
 */
export const TIMELINE_HEADER = 'raftkv-timeline';

export function isFromConsole({ headers }: IncomingMessage): boolean {
  return headers[HEADER] !== undefined;
}

/**
 * Applies `--console` to a call of the console, whose page may have been loaded while the member
 * had another mode. Also reports the mode to that page.
 *
 * @throws StatusError if the mode does not permit the method
 */
export function admitConsoleCall(
  mode: ConsoleMode,
  method: Method,
  response: ServerResponse,
): void {
  response.setHeader(HEADER, mode);
  if (mode === 'on' || (mode === 'read-only' && method.readOnly)) return;
  const message =
    mode === 'off'
      ? 'raftkv: the console of this member is turned off (--console off)'
      : 'raftkv: the console of this member is read-only (--console read-only)';
  throw new StatusError({ code: Status.FAILED_PRECONDITION, message });
}

const PROGRESS_REQUEST = Buffer.from(
  WatchRequest.encode({ requestUnion: { case: 'progressRequest', value: {} } }),
);
/**
 * The Watch service ignores a progress request while a watch is behind, so the request is repeated,
 * with a backoff up to this delay.
 */
const MAX_DELAY_MS = 500;
/** Only a response with events is larger than this, so such a response need not be decoded. */
const MAX_NOTICE_BYTES = 1024;

/**
 * Makes a watch of the console end as soon as it has delivered all past events, or is cancelled.
 * A browser opens only six connections to a member for all its windows, so the console must not
 * keep one. It also has no other way to learn that it has received all events, because a browser
 * cannot send a progress request once the response has begun.
 *
 * The handlers of other methods are returned unchanged.
 */
export function withFiniteWatch(method: Method, handler: StreamHandler): StreamHandler {
  if (method.path !== WatchService.Watch.path) return handler;
  return (stream, call) => {
    let isOver = false;
    const requestProgress = (delayMs: number): void => {
      if (isOver) return;
      listener.onMessage(PROGRESS_REQUEST);
      setTimeout(requestProgress, delayMs, Math.min(2 * delayMs, MAX_DELAY_MS)).unref();
    };
    const onCancel = (): void => {
      isOver = true;
      listener.onCancel();
    };
    const finish = (): void => {
      if (isOver) return;
      onCancel();
      stream.end(null);
    };
    const listener = handler(
      {
        ...stream,
        send(message) {
          // The handler must not be cancelled while it is sending.
          if (message.length <= MAX_NOTICE_BYTES && isLast(joined(message))) setImmediate(finish);
          return stream.send(message);
        },
        end(status) {
          isOver = true;
          stream.end(status);
        },
      },
      call,
    );
    return {
      onMessage: (message) => listener.onMessage(message),
      onEnd() {
        listener.onEnd();
        requestProgress(1);
      },
      onCancel,
    };
  };
}

/** Whether the response cancels the watch or answers a progress request. */
function isLast(response: Buffer): boolean {
  const { created, canceled, events } = WatchResponse.decode(response);
  return canceled || (!created && events.length === 0);
}
