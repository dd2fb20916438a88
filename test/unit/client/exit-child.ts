/* Run by exit.test.ts: uses a cluster over the network, and ends without process.exit. */
import { connect } from '../../../src/client.js';
import { RemoteClient } from '../../../src/etcd.js';

/**
 * These timeouts are longer than the test waits, so the test fails if a call keeps the process
 * alive.
 */
const AN_HOUR_MS = 3_600_000;

const [how = '', ...endpoints] = process.argv.slice(2);

async function coordinate(): Promise<void> {
  const coordinator = await connect({
    endpoints,
    defaultTimeoutMs: AN_HOUR_MS,
    dialTimeoutMs: AN_HOUR_MS,
  });
  await coordinator.put('a', 'b');
  if (how === 'watched') {
    for await (const event of coordinator.watch({ key: 'w' }, { from: 'snapshot' })) {
      if (event.type === 'put') break;
      console.log(event.type);
    }
  } else if (how === 'closed') {
    const watching = coordinator.watch('a')[Symbol.asyncIterator]().next();
    const waiting = coordinator.lock('l', { ttlMs: AN_HOUR_MS }).then(() => coordinator.lock('l'));
    const ended = Promise.allSettled([watching, waiting]);
    await coordinator.close();
    await ended;
  } else {
    await coordinator.get('a');
  }
}

async function call(): Promise<void> {
  const client = new RemoteClient({
    endpoints,
    commandTimeoutMs: AN_HOUR_MS,
    dialTimeoutMs: AN_HOUR_MS,
  });
  await client.put('a', 'b');
  const watcher = client.watch('a');
  watcher.close();
  if (how === 'closed') client.close();
}

await coordinate();
await call();
console.log('done');
