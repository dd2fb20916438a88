// Three members behind proxies that cut their connections. The arguments are `none`, `secret` or
// `TLS`, and three peer ports.
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import process from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from 'raftkv';

const [security, ...ports] = process.argv.slice(2);
const urlOf = (port) => `${security === 'TLS' ? 'https' : 'http'}://127.0.0.1:${port}`;
let cutsLeft = 2_000;
let connections = 0;

async function proxyTo(port) {
  const proxy = createServer((near) => {
    const far = connect(Number(port), '127.0.0.1');
    for (const [from, to] of [
      [near, far],
      [far, near],
    ]) {
      from.on('error', () => undefined).on('close', () => to.destroy());
      from.setNoDelay().pipe(to, { end: false });
    }
    const cut = () => {
      if (!near.destroyed && cutsLeft-- > 0) near.destroy();
    };
    // Some connections end during their handshakes, some during traffic, and some when idle.
    let chunksLeft = connections++ % 16;
    far.on('data', () => chunksLeft-- > 0 || cut());
    far.setTimeout(500, cut);
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  return urlOf(proxy.address().port);
}

const initialCluster = {};
for (const port of ports) initialCluster[port] = await proxyTo(port);
mkdirSync('data', { recursive: true });
writeFileSync('data/secret', 's'.repeat(32), { mode: 0o600 });
const servers = { secret: { 'peer-secret-file': 'data/secret' }, TLS: { 'peer-auto-tls': true } };
const nodes = await Promise.all(
  ports.map((port) =>
    startNode({
      name: port,
      dataDir: `data/${port}`,
      initialCluster,
      listenPeerUrls: [urlOf(port)],
      server: servers[security],
    }),
  ),
);
await Promise.all(
  nodes.map(async (node) => {
    const coordinator = node.coordinator();
    const put = () =>
      coordinator.put('key', 'v'.repeat(100_000)).then(
        () => true,
        () => false,
      );
    while (cutsLeft > 0) await put().then(() => sleep(100));
    while (!(await put())) await sleep(100);
  }),
);
await Promise.all(nodes.map((node) => node.close()));
console.log('all members serve');
process.exit(0);
