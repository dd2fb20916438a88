import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { TestContext } from 'node:test';
import { freePort } from '../../system/cluster/ports.js';

/**
 * A TCP link in front of a peer that can swallow everything without closing anything, as a cut
 * cable does. Connections that begin while it is cut stay lost.
 */
export async function lossyProxy(t: TestContext, target: string) {
  const port = await freePort();
  const link = { url: `http://127.0.0.1:${port}`, isCut: false };
  const server = createServer((near) => {
    const far = connect(Number(new URL(target).port), '127.0.0.1');
    for (const socket of [near, far]) {
      socket.on('error', () => socket.destroy());
      t.after(() => socket.destroy());
    }
    far.on('close', () => near.destroy());
    if (link.isCut) return;
    near.on('data', (bytes) => link.isCut || far.write(bytes));
    far.on('data', (bytes) => link.isCut || near.write(bytes));
    near.on('close', () => far.destroy());
  });
  t.after(() => server.close());
  await once(server.listen(port, '127.0.0.1'), 'listening');
  return link;
}
