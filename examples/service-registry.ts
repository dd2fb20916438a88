/*
 * Instances of a service register while they run. A load balancer watches the registrations.
 * Run it: npx tsx examples/service-registry.ts
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json, startNode } from 'raftkv';

interface Instance {
  readonly url: string;
}

const dataDir = await mkdtemp(join(tmpdir(), 'raftkv-registry-'));
const node = await startNode({ name: 'example', dataDir });
await node.ready();

const registry = node.coordinator().namespace('services/', { codec: json<Instance>() });
const first = await registry.register('mail/1', { url: 'http://10.0.0.1:8025' }, { ttlMs: 5_000 });

const stop = new AbortController();
const instances = new Map<string, string>();
const gone = new Set<string>();
const balancing = (async () => {
  for await (const event of registry.watch('mail/', {
    from: 'snapshot',
    signal: stop.signal,
  })) {
    if (event.type === 'put') {
      instances.set(event.key, event.value.url);
    } else if (event.type === 'delete') {
      instances.delete(event.key);
      gone.add(event.key);
    } else if (event.type === 'resync') {
      instances.clear(); // the watch now delivers all current keys again
    }
    console.log(`${event.type.padEnd(6)} -> ${[...instances.values()].join(', ') || 'none'}`);
    if (gone.size === 2) return;
  }
})();

const second = await registry.register('mail/2', { url: 'http://10.0.0.2:8025' }, { ttlMs: 5_000 });
await second.update({ url: 'http://10.0.0.2:9025' });
// close() deletes the key at once. After a crash, the key is deleted when its TTL has passed.
await first.close();
await second.close();
await balancing;

await node.close();
await rm(dataDir, { recursive: true });
