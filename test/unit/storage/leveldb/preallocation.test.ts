import assert from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { FILLER } from '../../../../src/storage/leveldb/write-ahead-log.js';
import { readWritten, temporaryDisk } from '../fixtures.js';

const KIB = 1024;
const options = { skip: process.platform !== 'linux' && 'the log is preallocated only on Linux' };

const keyOf = (number: number) => Buffer.from(`key ${number}`);

/** Writes values of these sizes to a new log, one at a time. They look like filler. */
async function writeValues(t: TestContext, sizes: readonly number[]) {
  const disk = await temporaryDisk(t);
  const database = await disk.open('raft', { create: true });
  const location = disk.describeLocation('raft');
  const newestLog = () => {
    const logs = readdirSync(location).filter((name) => name.endsWith('.log'));
    return join(location, logs.sort().at(-1)!);
  };
  const fileSizes = new Set<number>();
  for (const [number, size] of sizes.entries()) {
    await database.write([{ key: keyOf(number), value: Buffer.alloc(size, FILLER) }]);
    fileSizes.add(statSync(newestLog()).size);
  }
  await database.close();
  const fillerBytes = statSync(newestLog()).size - readWritten(newestLog()).length;
  return { disk, fileSizes, fillerBytes };
}

test('small writes rarely change the size of the file', options, async (t) => {
  const { fileSizes, fillerBytes } = await writeValues(t, Array<number>(200).fill(3 * KIB));
  assert.equal(fileSizes.size, 3);
  assert.ok(fillerBytes < 256 * KIB, `${fillerBytes} bytes of filler`);
});

test('large writes get no filler', options, async (t) => {
  const { fillerBytes } = await writeValues(t, [100 * KIB, 100 * KIB, 100 * KIB]);
  assert.equal(fillerBytes, 0);
});

test(
  'keeps writes that end within and beyond the filler, and in a new file',
  options,
  async (t) => {
    const sizes = [1, 100 * KIB, 1, 300 * KIB, 1, 17 * KIB * KIB, 1, 100, 300 * KIB, 1];
    const { disk, fillerBytes } = await writeValues(t, sizes);
    assert.ok(fillerBytes > 0, 'the new file has filler');
    assert.deepEqual(await disk.unreadableEnds('raft'), []);
    const database = await disk.open('raft', { create: false });
    const values = sizes.map((_size, number) => database.get(keyOf(number)));
    await database.close();
    assert.deepEqual(
      values,
      sizes.map((size) => Buffer.alloc(size, FILLER)),
    );
  },
);
