import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import type { KvStore, KvWrite, Table } from '../../../src/kv/ports.js';
import { encodeRevision } from '../../../src/kv/revision-chunks.js';
import { joined } from '../../../src/lib/parts.js';
import { DamageError, SnapshotStreamError } from '../../../src/storage/errors.js';
import { KvStoreOnDisk, tableKey, TABLES } from '../../../src/storage/kv-store.js';
import { snapshotChunks, SnapshotWriter } from '../../../src/storage/snapshot.js';
import { flipped, rewrite, temporaryDisk } from './fixtures.js';

function change(table: Table, key: string, value: string | null): KvWrite {
  return { table, key: Buffer.from(key), value: value === null ? null : Buffer.from(value) };
}

const BATCHES = [
  [
    change('revision', '1', 'a'),
    change('auth', 'user', 'old password'),
    change('lease', '7', ''),
    change('member', '1', ''),
  ],
  // These two leave the number of records as it is.
  [change('revision', '2', 'b'), change('revision', '1', null)],
  [change('auth', 'user', 'new password')],
  [change('lease', '7', null), change('lease', 'never written', null)],
  [change('revision', '3', 'c'), change('revision', '3', null), change('meta', 'state', 'x')],
];
const CONTENT = ['revision 2,b', 'auth user,new password', 'member 1,', 'meta state,x'];

async function sample(t: TestContext) {
  const disk = await temporaryDisk(t);
  const store = await KvStoreOnDisk.open(disk, 'kv', { create: true });
  await Promise.all(BATCHES.map((batch) => store.write(batch)));
  await store.close();
  const withStore = async <T>(use: (store: KvStoreOnDisk) => Promise<T>, name = 'kv') => {
    const again = await KvStoreOnDisk.open(disk, name, { create: false });
    return use(again).finally(() => again.close());
  };
  return { disk, withStore, batches: disk.batches.splice(0) };
}

async function contentOf(store: Pick<KvStore, 'scan'>): Promise<string[]> {
  const found: string[] = [];
  for (const table of TABLES) {
    for await (const page of store.scan(table)) {
      found.push(...page.map((pair) => `${table} ${pair.join()}`));
    }
  }
  return found;
}

async function chunksOf(store: KvStoreOnDisk): Promise<Buffer[]> {
  const chunks: Buffer[] = [];
  for await (const chunk of snapshotChunks(store.view())) chunks.push(chunk);
  return chunks;
}

test('writes take effect in the order of the calls, and a view does not show later ones', async (t) => {
  const { withStore } = await sample(t);
  await withStore(async (store) => {
    const view = store.view();
    await store.write([change('meta', 'state', 'y')]);
    assert.deepEqual(await contentOf(view), CONTENT);
    assert.equal(store.get('meta', Buffer.from('state'))?.toString(), 'y');
  });
});

test('detects any lost write before the last one, and completes no snapshot then', async (t) => {
  const { disk, withStore, batches } = await sample(t);
  for (let lost = 0; lost < batches.length - 1; lost++) {
    await rewrite(disk, 'kv', batches.toSpliced(lost, 1));
    await assert.rejects(withStore(contentOf), /missing or outdated/);
    await assert.rejects(withStore(chunksOf), DamageError);
  }
});

test('detects a lost write that changes many regular keys in the same way', async (t) => {
  const disk = await temporaryDisk(t);
  const store = await KvStoreOnDisk.open(disk, 'kv', { create: true });
  const chunks = (count: number, value: Buffer | null) =>
    Array.from({ length: 64 }, (_, i): KvWrite => ({
      table: 'revision',
      key: Buffer.concat([encodeRevision(2 + 16 * i, 0), Buffer.of(count)]),
      value,
    }));
  await store.write(chunks(16, Buffer.of(1)));
  const before = store.sums();
  await store.write([...chunks(16, null), ...chunks(15, Buffer.of(1))]);
  assert.notDeepEqual(store.sums(), before);
  await store.close();
});

test('every read detects a value that is changed, cut off, or belongs to another key', async (t) => {
  const { disk, withStore, batches } = await sample(t);
  const key = Buffer.from('2');
  const written = joined(batches[1]![0]!.value!);
  for (const value of [flipped(written, 0), written.subarray(0, 3), batches[0]![0]!.value]) {
    await rewrite(disk, 'kv', [...batches, [{ key: tableKey('revision', key), value }]]);
    await withStore(async (store) => {
      assert.throws(() => store.get('revision', key), DamageError);
      await assert.rejects(contentOf(store), DamageError);
    });
  }
});

test('a snapshot is accepted only with all its chunks unchanged, and replaces an earlier one', async (t) => {
  const { disk, withStore } = await sample(t);
  const chunks = await withStore(chunksOf);
  const receive = async (received: readonly Buffer[]) => {
    const writer = await SnapshotWriter.open(disk, 'next');
    try {
      for (const chunk of received) await writer.write(chunk);
      await writer.finish();
    } catch (thrown) {
      await writer.abandon();
      throw thrown;
    }
  };
  for (const [position, chunk] of chunks.entries()) {
    await assert.rejects(receive(chunks.toSpliced(position, 1)), SnapshotStreamError);
    await assert.rejects(
      receive(chunks.with(position, flipped(chunk, chunk.length - 5))),
      SnapshotStreamError,
    );
  }
  assert.equal(await disk.exists('next'), false);
  await receive(chunks);
  await receive(chunks);
  assert.deepEqual(await withStore(contentOf, 'next'), CONTENT);
});

test('a snapshot has the blocks of an upload, and no checksum for that table while it is empty', async (t) => {
  const { disk, withStore } = await sample(t);
  const sums = await withStore(async (store) => store.sums());
  await withStore((store) => store.write([change('upload', '0', 'block')]));
  const writer = await SnapshotWriter.open(disk, 'next');
  for (const chunk of await withStore(chunksOf)) await writer.write(chunk);
  await writer.finish();
  await withStore(async (store) => {
    assert.deepEqual(await contentOf(store), [...CONTENT, 'upload 0,block']);
    await store.write([change('upload', '0', null)]);
    assert.deepEqual([store.sums(), sums.length], [sums, 24]);
  }, 'next');
});
