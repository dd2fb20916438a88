import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { flipped, put, temporaryDisk } from '../fixtures.js';

const VALUE = 'value '.repeat(20);

/** A closed database with one table of several blocks. */
async function databaseWithTable(t: TestContext) {
  const disk = await temporaryDisk(t);
  const database = await disk.open('some', { create: true });
  await database.write(Array.from({ length: 200 }, (_, index) => put(`key ${index}`, VALUE)));
  await database.writeTables();
  await database.close();
  const location = disk.describeLocation('some');
  const name = readdirSync(location).find((file) => file.endsWith('.ldb'))!;
  return { disk, location, name, table: readFileSync(join(location, name)) };
}

test('a table with a sector of zeros is reported as damage, before LevelDB aborts on it', async (t) => {
  const { disk, location, name, table } = await databaseWithTable(t);
  for (const start of [0, 512, 8_192, table.length - 512]) {
    writeFileSync(join(location, name), Buffer.from(table).fill(0, start, start + 512));
    await assert.rejects(disk.open('some', { create: false }), {
      code: 'STORAGE_DAMAGE',
      message: new RegExp(`the table ${name} is malformed`),
    });
  }
});

test('a table with a key out of order is malformed, because LevelDB aborts when it merges it', async (t) => {
  const { disk, location, name, table } = await databaseWithTable(t);
  // The first key would reach into the table before it.
  for (const at of [table.indexOf('key'), table.indexOf('key', 4_096)]) {
    writeFileSync(join(location, name), Buffer.from(table).fill('a', at, at + 1));
    await assert.rejects(disk.open('some', { create: false }), /is malformed/);
  }
});

test('a table that a crash has left incomplete does not count as damage', async (t) => {
  const { disk, location, table } = await databaseWithTable(t);
  writeFileSync(join(location, '000900.ldb'), table.subarray(0, 5_000));
  await (await disk.open('some', { create: false })).close();
});

test('a changed value is left to the checksum of its record, because the record may be garbage', async (t) => {
  const { disk, location, name, table } = await databaseWithTable(t);
  writeFileSync(join(location, name), flipped(table, table.indexOf(VALUE)));
  await (await disk.open('some', { create: false })).close();
});
