import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { freePort } from './ports.js';

/**
 * One address in front of several, like a Service of Kubernetes. It forwards each TCP connection to
 * the next of `endpoints`, and knows nothing about their health.
 * @param onSent receives what the clients send
 */
export async function loadBalancer(endpoints: readonly string[], onSent?: (bytes: Buffer) => void) {
  const sockets = new Set<Socket>();
  let accepted = 0;
  const server = createServer({ noDelay: true }, (client) => {
    const { hostname: host, port } = new URL(`tcp://${endpoints[accepted++ % endpoints.length]}`);
    sockets.add(client);
    client.once('close', () => sockets.delete(client));
    if (onSent) client.on('data', onSent);
    pipeline(client, connect({ host, port: Number(port), noDelay: true }), client, () =>
      client.destroy(),
    );
  });
  const port = await freePort();
  await once(server.listen(port, '127.0.0.1'), 'listening');
  return {
    endpoint: `127.0.0.1:${port}`,
    /** The open connections. Closed ones are not kept, because they would look like a leak. */
    sockets,
    /** The number of connections so far. */
    accepted: () => accepted,
    close: async () => {
      for (const socket of sockets) socket.destroy();
      await once(server.close(), 'close');
    },
  };
}
