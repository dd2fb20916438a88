import { createServer, type RequestListener, type Server, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { IdleSockets } from '../../lib/listener.js';

/** A connection whose request makes no progress for this time is closed. Idle connections have no limit, as in etcd. */
const STALL_MS = 60_000;

/** Browsers send the cookies of all programs on this machine to localhost. */
const MAX_HEADER_BYTES = 64 * 1024;

/** Serves HTTP/1.1 on connections that a listener has accepted. */
export class HttpServer {
  readonly idle = new IdleSockets();
  readonly #server: Server;
  /** Connections with a request in progress. */
  readonly #busy = new Set<Socket>();
  #onIdle: (() => void) | null = null;

  constructor(listener: RequestListener) {
    // The body of a JSON stream may have no end. The timeout of the socket detects a stalled one.
    const limits = { keepAliveTimeout: 0, requestTimeout: 0, maxHeaderSize: MAX_HEADER_BYTES };
    this.#server = createServer(limits, (request, response) => {
      const { socket } = request;
      // Node does not report when a client that has sent several requests at once disconnects, so their calls would never end.
      if (this.#busy.has(socket)) {
        socket.destroy();
        return;
      }
      this.#busy.add(socket);
      this.idle.delete(socket);
      socket.setTimeout(STALL_MS);
      response.once('close', () => {
        socket.setTimeout(0);
        this.#busy.delete(socket);
        if (!socket.destroyed) this.idle.add(socket);
        if (this.#busy.size === 0) this.#onIdle?.();
      });
      if (this.#onIdle) response.setHeader('connection', 'close');
      listener(request, response);
    });
    // Node enforces the timeout for headers only after this event. The server itself does not listen.
    this.#server.emit('listening');
  }

  accept(socket: Socket): void {
    // A client may half-close the connection after its request.
    socket.allowHalfOpen = true;
    this.idle.add(socket);
    socket.once('close', () => this.idle.delete(socket));
    this.#server.emit('connection', socket);
  }

  /** Resolves when all requests have been answered. */
  drain(): Promise<void> {
    return new Promise((resolve) => {
      this.#onIdle = resolve;
      this.#server.close();
      if (this.#busy.size === 0) resolve();
    });
  }
}

export function sendText(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, {
    'content-type': 'text/plain; charset=utf-8',
    'content-length': Buffer.byteLength(text),
    'x-content-type-options': 'nosniff',
  });
  response.end(text);
}

export function sendContent(response: ServerResponse, status: number, contentType: string, text: string): void {
  response.writeHead(status, { 'content-type': contentType, 'content-length': Buffer.byteLength(text) });
  response.end(text);
}

export function sendJson(response: ServerResponse, status: number, content: object): void {
  sendContent(response, status, 'application/json', JSON.stringify(content));
}

export function sendNotFound(response: ServerResponse): void {
  sendText(response, 404, '404 page not found\n');
}
