import { toStatus } from '../../../src/api/errors.js';
import type { ClientListenerOptions } from '../../../src/api/http/listen.js';
import { GrpcServer } from '../../../src/http2/server.js';
import type { GrpcServerOptions } from '../../../src/http2/server-options.js';
import { silentLogger } from '../../../src/lib/logger.js';
import {
  type CallContext,
  mergeTables,
  type ServerStream,
  type StreamHandler,
  type UnaryHandler,
  type UnaryReply,
} from '../../../src/rpc/handlers.js';
import { atEnd, MAX_REQUEST_BYTES, serve } from '../api/server.js';
import { RawClient } from './raw-client.js';

export const ECHO = '/test.T/Echo';
export const WAIT = '/test.T/Wait';
export const STREAM = '/test.T/Stream';

/** Echo returns the request. Wait and Stream let the test reply through `seen`. */
export function testTable() {
  /** What the handlers received. */
  const seen = {
    requests: [] as Buffer[],
    events: [] as string[],
    contexts: [] as CallContext[],
    replies: [] as UnaryReply[],
    streams: [] as ServerStream[],
  };
  const { requests, events, contexts, replies, streams } = seen;
  const echo: UnaryHandler = (request, context, reply) => {
    requests.push(Buffer.from(request));
    contexts.push(context);
    reply(null, request);
  };
  const wait: UnaryHandler = (request, context, reply) => {
    echo(request, context, () => replies.push(reply));
    events.push('call');
    context.onCancel(() => events.push('cancel'));
  };
  const onMessage = (message: Buffer): void => {
    requests.push(Buffer.from(message));
    events.push('message');
  };
  const open: StreamHandler = (stream, context) => {
    streams.push(stream);
    contexts.push(context);
    return { onMessage, onEnd: () => events.push('end'), onCancel: () => events.push('cancel') };
  };
  const unary = new Map([
    [ECHO, echo],
    [WAIT, wait],
  ]);
  return { table: { unary, streams: new Map([[STREAM, open]]) }, seen };
}

export type Seen = ReturnType<typeof testTable>['seen'];

/** Connects a client that is disconnected after all tests of the file. */
export async function connectRaw(hostAndPort: string): Promise<RawClient> {
  const client = await RawClient.connect(hostAndPort);
  atEnd(() => client.socket.destroy());
  return client;
}

/** A server with these methods. */
export async function serveTest(options: Partial<ClientListenerOptions> = {}) {
  const { table, seen } = testTable();
  const served = await serve({ table, ...options });
  return { ...served, seen, dial: () => connectRaw(served.hostAndPort) };
}

/** A gRPC server without a listener. */
export function grpcServer(options: Partial<GrpcServerOptions>): GrpcServer {
  const { logger = silentLogger } = options;
  return new GrpcServer({
    table: mergeTables(),
    maxRequestBytes: MAX_REQUEST_BYTES,
    logger,
    toStatus: (error) => toStatus(error, logger),
    ...options,
  });
}
