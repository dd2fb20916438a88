import type { TestContext } from 'node:test';
import { freePort } from '../cluster/ports.js';
import { between } from '../cluster/relay.js';

/**
 * A TCP link in front of a peer that can swallow everything without closing anything, as a cut
 * cable does. Connections that begin while it is cut stay lost.
 */
export async function lossyProxy(t: TestContext, target: string) {
  const port = await freePort();
  const link = { url: `http://127.0.0.1:${port}`, isCut: false };
  await between(
    t,
    port,
    () => Number(new URL(target).port),
    (near, far) => {
      if (link.isCut) return;
      near.on('data', (bytes) => link.isCut || far.write(bytes));
      far.on('data', (bytes) => link.isCut || near.write(bytes));
      near.on('close', () => far.destroy());
    },
  );
  return link;
}
