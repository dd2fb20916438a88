import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import type { TestContext } from 'node:test';

/** Listens until the end of the test. `onCaller` also gets a connection to the port `target`. */
export async function between(
  t: TestContext,
  port: number,
  target: () => number,
  onCaller: (caller: Socket, listener: Socket) => void,
): Promise<void> {
  const server = createServer((caller) => {
    const listener = connect(target(), '127.0.0.1');
    for (const socket of [caller, listener]) {
      socket.on('error', () => socket.destroy());
      t.after(() => socket.destroy());
    }
    listener.on('close', () => caller.destroy());
    onCaller(caller, listener);
  });
  t.after(() => server.close());
  await once(server.listen(port, '127.0.0.1'), 'listening');
}
