import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { CommandKind } from '../../../src/kv/commands.js';
import type { KvWrite } from '../../../src/kv/ports.js';
import { RevisionCache } from '../../../src/kv/revision-cache.js';
import { chunkWrites, decodeChunk, RevisionChunks } from '../../../src/kv/revision-chunks.js';
import { joined } from '../../../src/lib/parts.js';
import {
  CompactionRequest,
  RangeResponse,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { MemoryKvStore } from './memory-kv-store.js';
import { del, Driver, put } from './support.js';

/** What ranges and watches can read from the history. */
function historyOf(driver: Driver): Buffer {
  const { machine } = driver;
  const found: Uint8Array[] = [];
  for (
    let revision = Math.max(1, machine.compactRevision);
    revision <= machine.revision;
    revision++
  ) {
    found.push(joined(driver.range({ key: '\0', rangeEnd: '\0', revision }).body));
    for (const { key, kv } of machine.changes.at(revision)) {
      found.push(kv, machine.changes.before(key, revision) ?? Buffer.of());
    }
  }
  return Buffer.concat(found);
}

test('the history is the same as in memory, across chunks and through flushes, compactions and restarts', async () => {
  const change = fc.record({
    key: fc.nat(30),
    bytes: fc.constantFrom(null, 0, 1, 1, 100, 100, 900, 3000),
  });
  const step = fc.record({
    changes: fc.uniqueArray(change, { selector: ({ key }) => key, maxLength: 25, size: 'max' }),
    keptRevisions: fc.nat(6),
    compactedKeys: fc.integer({ min: 1, max: 40 }),
    end: fc.constantFrom('nothing', 'begin a flush', 'flush', 'flush', 'restart'),
  });
  const options = { cacheBytes: 5000 };
  const property = fc.asyncProperty(
    fc.array(step, { minLength: 20, maxLength: 20 }),
    async (steps) => {
      const neverFlushed = await Driver.start();
      let driver = await Driver.start(options);
      for (const { changes, keptRevisions, compactedKeys, end } of steps) {
        const { revision } = driver.machine;
        const success = changes.map(({ key, bytes }) =>
          bytes === null ? del(`${key}`) : put(`${key}`, { value: Buffer.alloc(bytes, revision) }),
        );
        for (const target of [neverFlushed, driver]) {
          target.done(CommandKind.txn, TxnRequest.encode({ success }));
          target.apply(
            CommandKind.compact,
            CompactionRequest.encode({ revision: revision + 1 - keptRevisions }),
          );
        }
        driver.machine.compactionStep(compactedKeys);
        if (end === 'begin a flush') void driver.machine.flush();
        else if (end !== 'nothing') await driver.machine.flush();
        if (end === 'restart') {
          const { bytes } = driver.machine;
          driver = await driver.restart(options);
          assert.equal(driver.machine.bytes, bytes);
        }
        assert.ok(historyOf(driver).equals(historyOf(neverFlushed)));
      }
    },
  );
  await fc.assert(property, { numRuns: 25, unbiased: true });
});

const changeOf = (main: number, bytes = 1) => ({ main, sub: 0, kv: Buffer.alloc(bytes, main) });

test('finds a change whenever the write that replaces its chunk takes effect', async () => {
  for (const readsBefore of [0, 1, 2]) {
    const store = new MemoryKvStore();
    let pending: KvWrite[] = [];
    const chunks = new RevisionChunks({
      get(table, key) {
        if (store.gets === readsBefore) {
          for (const write of pending) store.set(table, write.key, write.value);
        }
        return store.get(table, key);
      },
    });
    await store.write(chunks.writes([changeOf(2), changeOf(3)], []));
    pending = [...chunks.writes([], [changeOf(2)])];
    store.gets = 0;
    assert.deepEqual(chunks.find(3, 0), changeOf(3).kv);
  }
});

test('reads neighbours together, and removes large values without reading them', async () => {
  const store = new MemoryKvStore();
  const chunks = new RevisionChunks(store);
  const large = [changeOf(4, 5000), changeOf(5, 5000), changeOf(6, 5000)];
  await store.write(chunks.writes([changeOf(2), changeOf(3), ...large], []));
  await store.write(chunks.writes([], large));
  assert.deepEqual(
    [chunks.find(2, 0), chunks.find(3, 0), chunks.find(4, 0)],
    [Buffer.of(2), Buffer.of(3), null],
  );
  assert.deepEqual([store.gets, store.keys('revision').length], [1, 1]);
});

test('finds a change in a chunk that has taken the position of a deleted one', async () => {
  const store = new MemoryKvStore();
  const chunks = new RevisionChunks(store);
  await store.write(chunks.writes([changeOf(2)], []));
  assert.ok(chunks.find(2, 0));
  await store.write(chunks.writes([], [changeOf(2)]));
  await store.write(chunks.writes([changeOf(3)], []));
  assert.deepEqual(chunks.find(3, 0), changeOf(3).kv);
});

test('stores revisions above 32 bits', () => {
  const changes = [2 ** 31, 2 ** 32 + 1, Number.MAX_SAFE_INTEGER].map((main) => changeOf(main));
  assert.deepEqual(
    [...chunkWrites(changes)].flatMap(({ value }) => decodeChunk(joined(value!))),
    changes,
  );
});

test('the cache discards its oldest records without changing their views, and takes no large ones', () => {
  const cache = new RevisionCache(32_000);
  const mains = Array.from({ length: 200 }, (_, index) => index + 2);
  const views = mains.map((main) => cache.add(main, 0, changeOf(main, 400).kv));
  cache.add(1000, 0, Buffer.alloc(5000));
  assert.equal(cache.get(1000, 0), undefined);
  for (const [index, main] of mains.entries()) {
    assert.deepEqual(views[index], changeOf(main, 400).kv);
    assert.deepEqual(cache.get(main, 0), index < mains.length - 64 ? undefined : views[index]);
    // One of these has the same hash.
    for (let sub = 1; sub < 300; sub++) assert.equal(cache.get(main, sub), undefined);
  }
});

test('a list reads each chunk once and caches one of its revisions, until the cache has all', async () => {
  let driver = await Driver.start();
  for (let key = 10; key < 42; key++) driver.put(`${key}`, 'value'); // two chunks
  await driver.machine.flush();
  driver = await driver.restart();
  const reads = Array.from({ length: 17 }, () => {
    const before = driver.store.gets;
    driver.range({ key: '1', rangeEnd: '5' });
    return driver.store.gets - before;
  });
  assert.deepEqual(reads, [...Array<number>(16).fill(2), 0]);
});

/** A store with 20 large values below `a` and 400 below `b`. The cache can hold about 100. */
async function withLargeValues() {
  const driver = await Driver.start({ cacheBytes: 1024 * 1024 });
  for (let i = 0; i < 420; i++) driver.put(`${i < 20 ? 'a' : 'b'}${i}`, `${i}`.padEnd(5000));
  await driver.machine.flush();
  /** Lists a prefix, and returns how many values were read from the store. */
  const loadsOf = (key: string): number => {
    const before = driver.store.gets;
    const { kvs } = RangeResponse.decode(joined(driver.range({ key, rangeEnd: `${key}~` }).body));
    for (const kv of kvs) assert.equal(`${key}${kv.value.toString().trim()}`, kv.key.toString());
    return driver.store.gets - before;
  };
  return { machine: driver.machine, loadsOf };
}

test('caches large values from their second list on, until the member empties the cache', async () => {
  const { machine, loadsOf } = await withLargeValues();
  assert.deepEqual([...'aaa'].map(loadsOf), [20, 20, 0]);
  machine.forgetListed();
  assert.deepEqual([...'aaa'].map(loadsOf), [20, 20, 0]);
});

test('a list that is larger than the cache evicts nothing', async () => {
  const { loadsOf } = await withLargeValues();
  const loads = [...'aabbbba'].map(loadsOf);
  assert.ok(loads[5]! > 300 && loads[5]! < 400, String(loads));
  assert.equal(loads[6], 0);
});
