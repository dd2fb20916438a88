import type { IncomingMessage, ServerResponse } from 'node:http';
import { unpooled } from '../../lib/buffer-pool.js';
import { GrowingBuffer } from '../../lib/growing-buffer.js';
import type { Logger } from '../../lib/logger.js';
import { type Gathered, Parts } from '../../lib/parts.js';
import type { CallMeters } from '../../rpc/call-meters.js';
import { METHODS } from '../../rpc/generated/methods.js';
import type {
  ServerStream,
  ServiceTable,
  StreamHandler,
  StreamListener,
  UnaryHandler,
} from '../../rpc/handlers.js';
import { EMPTY } from '../../rpc/message.js';
import { ReceiveLimit } from '../../rpc/receive-limit.js';
import type { Method } from '../../rpc/service.js';
import { Status } from '../../rpc/status.js';
import { StatusError, toStatus } from '../errors.js';
import { GatewayCall, sendFailure } from './call.js';
import {
  admitConsoleCall,
  type ConsoleMode,
  isFromConsole,
  TIMELINE_HEADER,
  withFiniteWatch,
} from './console-calls.js';
import { encodeJson, parseJson, PIECE_BYTES, toJson, toLine } from './json.js';

export interface GatewayOptions {
  /** The services that clients can call. */
  readonly table: ServiceTable;
  /** The size of the largest request that may be written to the Raft log. */
  readonly maxRequestBytes: number;
  readonly meters: CallMeters;
  readonly logger: Logger;
  /** Resolves when the member can serve calls. Calls wait until then. */
  readonly serving?: Promise<void>;
  /** What the web console may do. Default: `on`. */
  readonly console?: ConsoleMode;
  /** Returns the ID of the member's current timeline, for the web console. */
  readonly timelineId?: () => bigint;
}

/** Maps each HTTP path to its method. The paths come from the `http` option in the proto files. */
const ROUTES: ReadonlyMap<string, Method> = new Map(
  [...METHODS.values()].flatMap((method) => method.http.map((path) => [path, method] as const)),
);

const HEADERS = {
  'content-type': 'application/json',
  'grpc-metadata-content-type': 'application/grpc',
};

/**
 * How much larger the JSON may be than the encoded message. Base64 adds a third, and field names
 * and escape sequences account for the rest.
 */
const JSON_FACTOR = 2;
const JSON_OVERHEAD_BYTES = 64 * 1024;
/** If a request is larger than this, its credentials are checked before its body is read. */
const MAX_ANONYMOUS_BYTES = 64 * 1024;
/**
 * The size limit for one JSON object in the request body of a streaming call. The limit is small
 * because an incomplete object is parsed again each time another chunk arrives.
 */
const MAX_OBJECT_BYTES = 16 * 1024;
const BETWEEN_OBJECTS = /(?<=\})\s*(?=\{)/;

/** A client is disconnected if it reads no part of its response for this long. */
const UNREAD_MS = 60_000;

/** etcd's JSON API over HTTP. It calls the same handlers as the gRPC server. */
export class Gateway {
  readonly #limit: ReceiveLimit;
  readonly #open = new Set<GatewayCall>();

  constructor(private readonly options: GatewayOptions) {
    this.#limit = new ReceiveLimit(options.maxRequestBytes);
  }

  /** Handles a request. @returns false when the path does not belong to the gateway */
  handle(pathname: string, request: IncomingMessage, response: ServerResponse): boolean {
    // Accept both `/v3` and `/v3beta`, as etcd 3.4 does.
    const [, path] = /^\/v3(?:beta)?(\/.*)/.exec(pathname) ?? [];
    if (path === undefined) return false;
    const method = ROUTES.get(`/v3${path}`);
    if (!method) sendFailure(response, { code: Status.NOT_FOUND, message: 'Not Found' });
    else if (request.method === 'POST') void this.#call(method, request, response);
    else sendFailure(response, { code: Status.UNIMPLEMENTED, message: 'Method Not Allowed' });
    return true;
  }

  /**
   * Ends all streams, and all calls that are waiting for an event, so that their clients connect to
   * another member.
   */
  drain(): void {
    for (const call of this.#open) call.drain();
  }

  async #call(method: Method, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { table, meters, logger } = this.options;
    const stream = table.streams.get(method.path);
    const unary = table.unary.get(method.path);
    const call = new GatewayCall(request, response, meters.of(method.path, !unary), (err) =>
      logger.error({ err, method: method.path }, 'failed to convert a response to JSON'),
    );
    this.#open.add(call);
    response.once('close', () => this.#open.delete(call));
    try {
      // If the server stops during the following wait, `drain` must end this call. `drain` ends
      // only calls that have a cancel listener, so set a listener that does nothing.
      call.onCancel(() => undefined);
      await this.options.serving;
      call.onCancel(null);
      if (call.budget.isCancelled) return;
      const isConsole = isFromConsole(request);
      if (isConsole) {
        admitConsoleCall(this.options.console ?? 'on', method, response);
        response.setHeader(TIMELINE_HEADER, String(this.options.timelineId?.() ?? 0n));
      }
      if (stream) {
        await this.#callStream(method, isConsole ? withFiniteWatch(method, stream) : stream, call);
      } else if (unary) {
        await this.#callUnary(method, unary, call);
      }
    } catch (thrown) {
      call.fail(toStatus(thrown, logger));
    }
  }

  async #callUnary(method: Method, handler: UnaryHandler, call: GatewayCall): Promise<void> {
    call.setRejectable(true);
    await this.#receiveMessage(method, call, (message) => {
      call.setRejectable(false);
      // Disable the socket's timeout, because the call may take long, for example to wait for a
      // lock.
      call.request.socket.setTimeout(0);
      handler(message, call, (failure, reply = EMPTY) => {
        call.onCancel(null);
        if (failure) return call.fail(failure);
        // This callback must not throw, because its caller may be the state machine.
        try {
          sendReply(method, call, reply);
        } catch (thrown) {
          call.fail(toStatus(thrown, this.options.logger));
        }
      });
    });
  }

  /** Runs a streaming call. Each message is sent as one line of the response. */
  async #callStream(method: Method, handler: StreamHandler, call: GatewayCall): Promise<void> {
    call.request.socket.setTimeout(0);
    const listener = handler(toServerStream(method, call), call);
    call.onCancel(() => listener.onCancel());
    if (method.clientStreams) await this.#receiveObjects(method, call, listener);
    else await this.#receiveMessage(method, call, (message) => listener.onMessage(message));
    if (!call.budget.isCancelled) listener.onEnd();
  }

  /**
   * Authenticates the caller before the body is read, so that the memory of a large body is charged
   * to the authenticated user. This matters because unauthenticated clients are evicted first when
   * memory runs short.
   */
  #authenticateEarly(call: GatewayCall): void {
    if (call.memory.isAuthenticated) return;
    const cancel = this.options.table.authenticate?.(call);
    if (cancel) call.response.once('close', cancel);
  }

  /**
   * Reads a body that contains one message. An empty body counts as a message with no fields set.
   */
  async #receiveMessage(
    method: Method,
    call: GatewayCall,
    onMessage: (message: Buffer) => void,
  ): Promise<void> {
    const maxBytes = JSON_FACTOR * this.#limit.bytes + JSON_OVERHEAD_BYTES;
    const announcedBytes = Number(call.request.headers['content-length'] ?? maxBytes);
    if (announcedBytes > MAX_ANONYMOUS_BYTES) this.#authenticateEarly(call);
    const body = new GrowingBuffer();
    const encode = (json: unknown): Buffer => this.#encode(method, json, call);
    function* append(part: Buffer): Generator<void, void> {
      if (body.length + part.length > maxBytes) throw tooLarge(maxBytes);
      body.append(part, Math.min(announcedBytes, maxBytes));
      call.budget.hold(body.capacity);
      if (call.memory.budget.scheduler.isOver) yield;
    }
    function* pass(): Generator<void, void> {
      if (call.budget.isCancelled) return;
      const message = encode(body.length === 0 ? {} : parseJson(body.take()));
      call.budget.hold(message.length);
      if (call.memory.budget.scheduler.isOver) yield;
      if (!call.budget.isCancelled) onMessage(message);
    }
    // Free the body when the response closes. Otherwise the body of a rejected call would stay in
    // memory until the client sends more data.
    call.response.once('close', () => body.take());
    await call.receive(append);
    await call.memory.finish(pass());
  }

  /**
   * Reads a body with any number of messages. The body may never end, so each message is passed on
   * as soon as it is complete.
   */
  async #receiveObjects(
    method: Method,
    call: GatewayCall,
    listener: StreamListener,
  ): Promise<void> {
    let rest = '';
    const pass = (text: string): void => {
      const message = this.#encode(method, parseJson(Buffer.from(text, 'latin1')), call);
      if (!call.budget.isCancelled) listener.onMessage(message);
    };
    await call.receive(function* (part) {
      const text = rest + part.toString('latin1');
      const objects = text.split(BETWEEN_OBJECTS);
      call.budget.hold(text.length);
      // Copy the text, because a substring keeps the whole original string in memory.
      rest = Buffer.from(objects.pop() ?? '', 'latin1').toString('latin1');
      for (const object of objects) {
        if (call.budget.isCancelled) return;
        pass(object);
        if (call.memory.budget.scheduler.isOver) yield;
      }
      if (rest.length > MAX_OBJECT_BYTES) throw tooLarge(MAX_OBJECT_BYTES);
      if (isJson(rest)) {
        pass(rest);
        rest = '';
      }
      call.budget.hold(rest.length);
    });
    if (rest.trim() !== '' && !call.budget.isCancelled) pass(rest);
  }

  /** @throws StatusError */
  #encode(method: Method, json: unknown, call: GatewayCall): Buffer {
    const message = encodeJson(method.request, json);
    const refusal = this.#limit.refusalOf(message);
    if (refusal) throw new StatusError(refusal);
    call.meter.onReceived(message.length);
    return message;
  }
}

/**
 * Sends the reply of a unary call.
 *
 * @throws if a small reply cannot be converted to JSON. In that case the call stays open.
 */
function sendReply(method: Method, call: GatewayCall, reply: Gathered): void {
  const { request, response, writer } = call;
  const json = toJson(method.response, reply);
  const text = reply.length <= PIECE_BYTES ? [...json].join('') : null;
  if (!call.setOver(Status.OK)) return;
  call.meter.onSent(reply.length);
  request.socket.setTimeout(UNREAD_MS);
  for (const [name, value] of Object.entries(HEADERS)) response.setHeader(name, value);
  if (text !== null) {
    response.end(text);
    return;
  }
  writer.write(reply.length, json, call.budget.hadRoom);
  writer.afterMessages(() => response.end());
}

function toServerStream(method: Method, call: GatewayCall): ServerStream {
  const { response, writer } = call;
  return {
    send(message) {
      if (call.isOver) return true;
      call.meter.onSent(message.length);
      if (!response.headersSent) response.writeHead(200, HEADERS);
      return writer.write(
        message.length,
        toLine(method.response, message instanceof Parts ? message : unpooled(message)),
        call.budget.hadRoom,
      );
    },
    hasRoom(bytes) {
      if (call.isOver || call.budget.hasRoom(bytes)) return true;
      call.budget.whenRoom(() => writer.onDrain?.());
      return false;
    },
    onDrain(listener) {
      writer.onDrain = listener;
    },
    end(status) {
      call.onCancel(null);
      if (status) call.fail(status);
      else if (call.setOver(Status.OK)) writer.afterMessages(() => response.end());
    },
  };
}

function tooLarge(maxBytes: number): StatusError {
  return new StatusError({
    code: Status.RESOURCE_EXHAUSTED,
    message: `the body is larger than ${maxBytes} bytes`,
  });
}

function isJson(text: string): boolean {
  try {
    parseJson(Buffer.from(text, 'latin1'));
    return true;
  } catch {
    return false;
  }
}
