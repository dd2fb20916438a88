import { type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http';
import type { CallMeter } from '../../http2/call-meters.js';
import { type CallStatus, Status, type UnaryContext } from '../../http2/handlers.js';
import { addressOf } from '../../http2/peer-address.js';
import { asError } from '../../lib/errors.js';
import { SERVER_STOPPED } from '../errors.js';
import { sendJson } from '../http/http-server.js';

/** Headers with this prefix become gRPC metadata, as in grpc-gateway. */
const METADATA_PREFIX = 'grpc-metadata-';

/** A call over HTTP, as its handler sees it. */
export class GatewayCall implements UnaryContext {
  /** As in etcd, a client certificate does not authenticate calls of the gateway. */
  readonly peerCommonName = null;
  readonly peerAddress: string;
  readonly remainingMs = Infinity;
  isOver = false;
  readonly #begunAt: number;
  #onCancel: (() => void) | null = null;
  #heldBytes = 0;

  /** @param memory what all calls hold, and the limit for it */
  constructor(
    readonly request: IncomingMessage,
    readonly response: ServerResponse,
    readonly meter: CallMeter,
    private readonly memory: { bytes: number; readonly limit: number },
  ) {
    this.peerAddress = addressOf(request.socket);
    this.#begunAt = meter.begin();
    // Writing to a client that has disconnected is no error.
    response.on('error', () => undefined);
    response.once('close', () => {
      this.hold(0);
      if (this.setOver(Status.CANCELLED)) this.#onCancel?.();
    });
  }

  metadata(key: string): string | undefined {
    const { headers } = this.request;
    const found = headers[`${METADATA_PREFIX}${key}`] ?? (key === 'authorization' ? headers.authorization : undefined);
    return Array.isArray(found) ? found[0] : found;
  }

  onCancel(listener: (() => void) | null): void {
    this.#onCancel = listener;
  }

  /** Sets how many bytes of the call are in memory. Returns false if all calls together need too much. */
  hold(bytes: number): boolean {
    const held = this.response.destroyed ? 0 : bytes;
    this.memory.bytes += held - this.#heldBytes;
    this.#heldBytes = held;
    return held === 0 || this.memory.bytes <= this.memory.limit;
  }

  /** Passes on the parts of the body. Rejects when `take` throws; then the rest is ignored. */
  receive(take: (part: Buffer) => void): Promise<void> {
    const { request } = this;
    return new Promise((resolve, reject) => {
      request.once('end', resolve).on('data', (part: Buffer) => {
        try {
          take(part);
        } catch (thrown) {
          request.removeAllListeners('data').resume();
          reject(asError(thrown));
        }
      });
    });
  }

  /** Returns false if the call had ended before. */
  setOver(status: Status): boolean {
    if (this.isOver) return false;
    this.isOver = true;
    this.meter.end(status, this.#begunAt);
    return true;
  }

  fail(status: CallStatus): void {
    if (!this.setOver(status.code)) return;
    // The client may still be sending the body.
    if (!this.request.complete && !this.response.headersSent) this.response.setHeader('connection', 'close');
    sendFailure(this.response, status, this.meter.kind !== 'unary');
    this.#onCancel?.();
  }

  /** Called when the server stops. A call with a cancel listener waits for an event, so it may never end by itself. */
  drain(): void {
    if (this.#onCancel) this.fail(SERVER_STOPPED);
  }
}

/** The HTTP status for each gRPC status, as in the gateway of etcd. */
const HTTP_STATUSES: Readonly<Record<Status, number>> = {
  [Status.OK]: 200,
  [Status.CANCELLED]: 499,
  [Status.UNKNOWN]: 500,
  [Status.INVALID_ARGUMENT]: 400,
  [Status.DEADLINE_EXCEEDED]: 504,
  [Status.NOT_FOUND]: 404,
  [Status.ALREADY_EXISTS]: 409,
  [Status.PERMISSION_DENIED]: 403,
  [Status.RESOURCE_EXHAUSTED]: 429,
  [Status.FAILED_PRECONDITION]: 400,
  [Status.ABORTED]: 409,
  [Status.OUT_OF_RANGE]: 400,
  [Status.UNIMPLEMENTED]: 501,
  [Status.INTERNAL]: 500,
  [Status.UNAVAILABLE]: 503,
  [Status.DATA_LOSS]: 500,
  [Status.UNAUTHENTICATED]: 401,
};

/** Ends the response with the error, which for a stream is its last line. */
export function sendFailure(response: ServerResponse, { code, message }: CallStatus, isStream = false): void {
  const httpCode = HTTP_STATUSES[code];
  if (isStream || response.headersSent) {
    if (!response.headersSent) response.writeHead(httpCode, { 'content-type': 'application/json' });
    // Clients made for etcd before 3.6 read `grpc_code` and `http_code`.
    const older = { grpc_code: code, http_code: httpCode, http_status: STATUS_CODES[httpCode] ?? '' };
    response.end(`${JSON.stringify({ error: { code, message, ...older } })}\n`);
    return;
  }
  if (code === Status.UNAUTHENTICATED) response.setHeader('www-authenticate', message);
  // Clients made for etcd before 3.6, such as Patroni, read the text from `error`.
  sendJson(response, httpCode, { code, message, error: message });
}
