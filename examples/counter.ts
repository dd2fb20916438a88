/*
 * Several writers increment one key without a lock. Each writes only if the key has not changed
 * since it was read. Start a cluster with `npm start`.
 * Then run in a second terminal: npx tsx examples/counter.ts
 */
import { compare, opPut, RemoteClient } from 'raftkv/etcd';

const WRITERS = 5;
const STEPS = 20;
const endpoints = (
  process.env['RAFTKV_ENDPOINTS'] ?? '127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379'
).split(',');

const client = new RemoteClient({ endpoints });

/** Adds one to the number in `key`. Resolves to the number of retries because of other writers. */
async function increment(key: string): Promise<number> {
  for (let retries = 0; ; retries++) {
    const [current] = (await client.get(key)).kvs;
    const next = Number(current?.value.toString() ?? 0) + 1;
    const { succeeded } = await client.txn({
      // Revision 0 means that the key does not exist.
      compare: [compare(key, 'modRevision', '=', current?.modRevision ?? 0)],
      success: [opPut(key, String(next))],
    });
    if (succeeded) return retries;
  }
}

async function countUp(key: string): Promise<number> {
  let retries = 0;
  for (let step = 0; step < STEPS; step++) retries += await increment(key);
  return retries;
}

await client.del('examples/counter');
const retries = await Promise.all(
  Array.from({ length: WRITERS }, () => countUp('examples/counter')),
);
const [counted] = (await client.get('examples/counter')).kvs;
console.log(
  `${counted?.value.toString()} of ${WRITERS * STEPS} counted, ` +
    `${retries.reduce((a, b) => a + b)} retries`,
);
client.close();
