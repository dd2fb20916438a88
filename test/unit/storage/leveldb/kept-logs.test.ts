import assert from 'node:assert/strict';
import { promises, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { ClassicLevel } from 'classic-level';
import { joined } from '../../../../src/lib/parts.js';
import { operationsOf } from '../../../../src/storage/leveldb/formats.js';
import { LevelDatabase } from '../../../../src/storage/leveldb/level-database.js';
import { LevelDisk } from '../../../../src/storage/leveldb/level-disk.js';
import { FILLER, recoverableBatches } from '../../../../src/storage/leveldb/write-ahead-log.js';
import { temporaryDirectory } from '../fixtures.js';

/* failing-start.nightly.test.ts fails real system calls, and power-failure cuts the power. */

const WRITTEN = [undefined, 'second', 'first'];

const pathsIn = (location: string, ending: string) =>
  readdirSync(location)
    .filter((name) => name.endsWith(ending))
    .sort()
    .map((name) => join(location, name));

/** A closed database with a table and two write-ahead logs, as after a crash during a flush. */
async function crashedDatabase(t: TestContext) {
  const disk = new LevelDisk(await temporaryDirectory(t));
  const location = disk.describeLocation('kv');
  const level = new ClassicLevel(location);
  await level.put('a', 'old');
  await level.compactRange('\0', '\0');
  await level.batch().del('a').put('b', 'first').put('c', 'first').write();
  const [log = ''] = pathsIn(location, '.log');
  const first = readFileSync(log);
  await level.put('b', 'second');
  await level.close();
  writeFileSync(join(location, '000020.log'), readFileSync(log).subarray(first.length));
  writeFileSync(log, first);

  const native = ClassicLevel.prototype as unknown as { _open: (options: object) => Promise<void> };
  const { _open: open } = native;
  const { mock } = t.mock.method(native, '_open');
  /** LevelDB treats a log that it cannot read like an empty one. */
  const dropAtNextOpen = (index: number) =>
    mock.mockImplementationOnce(function (this: unknown, options) {
      const path = pathsIn(location, '.log')[index]!;
      rmSync(path);
      writeFileSync(path, '');
      return open.call(this, options);
    });
  const values = async () => {
    const database = await disk.open('kv', { create: false });
    const found = [...'abc'].map((key) => database.get(Buffer.from(key))?.toString());
    await database.close();
    assert.deepEqual(pathsIn(location, '.kept'), []);
    return found;
  };
  const interruptRecovery = async () => {
    const get = t.mock.method(LevelDatabase.prototype, 'get', () => assert.fail('interrupted'));
    await assert.rejects(values(), /interrupted/);
    get.mock.restore();
  };
  /** LevelDB ignores a failure to list the directory, and then misses its tables. */
  const failNextListing = () =>
    mock.mockImplementationOnce(() =>
      Promise.reject(Object.assign(new Error('1 missing files'), { code: 'LEVEL_CORRUPTION' })),
    );
  return { level, failNextListing, dropAtNextOpen, values, interruptRecovery };
}

for (const index of [0, 1]) {
  test(`keeps the writes of log ${index + 1} of 2 if LevelDB cannot read it`, async (t) => {
    const { dropAtNextOpen, values } = await crashedDatabase(t);
    dropAtNextOpen(index);
    assert.deepEqual(await values(), WRITTEN);
    assert.deepEqual(await values(), WRITTEN);
  });

  test(`completes an interrupted recovery of log ${index + 1} without hard links`, async (t) => {
    const { dropAtNextOpen, values, interruptRecovery } = await crashedDatabase(t);
    const link = t.mock.method(promises, 'link', () => Promise.reject(new Error('EPERM')));
    syncBuiltinESMExports();
    t.after(() => {
      link.mock.restore();
      syncBuiltinESMExports();
    });
    dropAtNextOpen(index);
    await interruptRecovery();
    await interruptRecovery();
    assert.deepEqual(await values(), WRITTEN);
    assert.ok(link.mock.callCount() > 0);
  });
}

for (const file of ['log', 'table']) {
  test(`kept logs do not undo what another program has since written to a ${file}`, async (t) => {
    const { level, values, interruptRecovery } = await crashedDatabase(t);
    await interruptRecovery();
    await level.open();
    await level.put('b', 'third');
    if (file === 'table') await level.compactRange('\0', '\0');
    await level.close();
    assert.deepEqual(await values(), WRITTEN.with(1, 'third'));
  });
}

test('a passing error does not bring back a MANIFEST that LevelDB has failed to remove', async (t) => {
  const { level, failNextListing, values } = await crashedDatabase(t);
  const name = readFileSync(join(level.location, 'CURRENT'), 'utf8').trim();
  const outdated = readFileSync(join(level.location, name));
  await values();
  writeFileSync(join(level.location, name), outdated);
  failNextListing();
  await assert.rejects(values(), /missing files/);
  assert.deepEqual(await values(), WRITTEN);
});

test('24. LevelDB recovers the expected batches from a damaged log', async (t) => {
  for (const at of [0, 4, 9_000, 32_768, 32_772, 70_000, 140_000]) {
    for (const byte of [0, FILLER]) {
      const level = new ClassicLevel(await temporaryDirectory(t));
      for (const [key, bytes] of [9, 8_000, 30_000, 9, 80_000, 9, 30_000, 9].entries()) {
        await level.put(String(key), 'v'.repeat(bytes));
      }
      await level.close();
      const [log = ''] = pathsIn(level.location, '.log');
      const damaged = readFileSync(log).fill(byte, at, at + 7);
      writeFileSync(log, damaged);
      await level.open();
      const recovered = await level.iterator().all();
      await level.close();
      const expected = [...recoverableBatches(damaged)]
        .flatMap((batch) => [...operationsOf(batch)])
        .map(({ key, value }) => [String(key), String(value && joined(value))]);
      assert.deepEqual(recovered, expected);
    }
  }
});
