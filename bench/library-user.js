// An application that uses one library, and runs the loads that library.ts sends to it. Each
// library has its own process, so that it does not pay for the garbage of another.
import { createRequire } from 'node:module';
import { performance } from 'node:perf_hooks';
import process from 'node:process';
import { pathToFileURL } from 'node:url';

const VALUE = 'v'.repeat(100);
const TTL_MS = 10_000;
// `folder` is the working tree of a build of raftkv, or the folder in which redlock is installed.
const [library, address, folder] = process.argv.slice(2);
const importBuilt = (name) => import(pathToFileURL(`${folder}/dist/esm/${name}.js`).href);

const callsOf = (coordinator) => ({
  lock: (name) => coordinator.withLock(`locks/${name}`, () => {}),
  put: (key) => coordinator.put(key, VALUE),
  get: async (key) => (await coordinator.get(key))?.value,
  add: (name) => coordinator.counter(`counters/${name}`).add(1),
});

const LIBRARIES = {
  async embedded() {
    const { startNode } = await importBuilt('index');
    const node = await startNode({ dataDir: address });
    await node.ready();
    return callsOf(node.coordinator());
  },
  async client() {
    const { connect } = await importBuilt('client');
    return callsOf(await connect({ endpoints: [address] }));
  },
  async etcd3() {
    const { Etcd3 } = await import('etcd3');
    const client = new Etcd3({ hosts: address });
    return {
      lock: (name) => client.lock(`etcd3-locks/${name}`).do(() => {}),
      put: (key) => client.put(key).value(VALUE).exec(),
      get: (key) => client.get(key).string(),
      add: (name) =>
        client.stm().transact(async (transaction) => {
          const key = `etcd3-counters/${name}`;
          await transaction.put(key).value((await transaction.get(key).number()) + 1);
        }),
    };
  },
  redlock() {
    const load = createRequire(`${folder}/`);
    const [Redis, Redlock] = [load('ioredis'), load('redlock')];
    const redis = new Redis(address);
    const redlock = new Redlock([redis]);
    return {
      lock: async (name) => (await redlock.lock(`locks/${name}`, TTL_MS)).unlock(),
      put: (key) => redis.set(key, VALUE),
      get: (key) => redis.get(key),
      add: (name) => redis.incr(`counters/${name}`),
    };
  },
};

const calls = await LIBRARIES[library]();

process.on('message', async ({ call, concurrency, ms }) => {
  const begunAt = performance.now();
  let count = 0;
  const loop = async (_, index) => {
    do {
      const result = await calls[call](`name-${index}`);
      if (call === 'get' && result !== VALUE) throw new Error(`${library} has read ${result}`);
      count++;
    } while (performance.now() - begunAt < ms);
  };
  await Promise.all(Array.from({ length: concurrency }, loop));
  process.send((performance.now() - begunAt) / count);
});
process.on('disconnect', () => process.exit());
process.send(0);
