import { once } from 'node:events';
import { type AddressInfo, createServer, Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { read } from '../../../src/net/handshake.js';
import { until } from '../../support/until.js';
import {
  DATA,
  END_HEADERS,
  END_STREAM,
  field,
  frame,
  HEADERS,
  PREFACE,
  RawClient,
  SETTINGS,
} from '../http2/raw-client.js';

export const OK_HEADERS = frame(
  HEADERS,
  END_HEADERS,
  1,
  Buffer.concat([field(':status', '200'), field('content-type', 'application/grpc')]),
);

export const trailers = (status: number, text = ''): Buffer =>
  frame(
    HEADERS,
    END_HEADERS | END_STREAM,
    1,
    Buffer.concat([field('grpc-status', String(status)), field('grpc-message', text)]),
  );

/** A peer port that sends the frames that a test wants. */
export async function rawServer(t: TestContext) {
  // These tests make only one attempt to connect, which must not time out on a busy machine.
  t.mock.method(Socket.prototype, 'setTimeout', () => undefined);
  const sockets: Socket[] = [];
  const listener = createServer({ noDelay: true }, (socket) => {
    sockets.push(socket.on('error', () => undefined));
    socket.write(frame(SETTINGS));
    t.after(() => socket.destroy());
  });
  t.after(() => listener.close());
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  /** Resolves to the server's end of the first connection, once a request begins to arrive. */
  const accept = async (): Promise<RawClient> => {
    await until('a member has connected', () => sockets.length > 0);
    await read(sockets[0]!, PREFACE.length);
    const server = new RawClient(sockets[0]!);
    await server.until(() => server.of(1, DATA).length > 0);
    return server;
  };
  return { url: `http://127.0.0.1:${(listener.address() as AddressInfo).port}`, sockets, accept };
}
