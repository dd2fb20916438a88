import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { test } from 'node:test';
import { ClassicLevel } from 'classic-level';
import { LevelDisk } from '../../../../src/storage/leveldb/level-disk.js';

const TABLES = 1000;
const options = { skip: process.platform !== 'linux' };

test(
  '19. the tables of two large key spaces and the log take no descriptors',
  options,
  async (t) => {
    // In memory, because LevelDB syncs each table.
    const disk = new LevelDisk(mkdtempSync('/dev/shm/raftkv-'));
    t.after(() => rmSync(disk.path, { recursive: true }));
    const keys = Array.from({ length: TABLES + 2 }, (_, table) => `key${TABLES + table}`);
    // Each value fills the write buffer, and is compressed to a small table.
    const first = new ClassicLevel(disk.describeLocation('kv-0'), { writeBufferSize: 64 * 1024 });
    for (const key of keys) await first.put(key, 'v'.repeat(70_000));
    await first.close();
    assert.ok(readdirSync(disk.describeLocation('kv-0')).length > TABLES);
    for (const name of ['kv-1', 'raft']) {
      cpSync(disk.describeLocation('kv-0'), disk.describeLocation(name), { recursive: true });
    }
    const databases = [
      await disk.open('raft', { create: false }),
      await disk.open('kv-0', { create: false }),
      // As for a snapshot that is being received.
      await disk.open('kv-1', { create: true }),
    ];
    const before = readdirSync('/proc/self/fd').length;
    for (const database of databases) for (const key of keys) database.get(Buffer.from(key));
    const opened = readdirSync('/proc/self/fd').length - before;
    for (const database of databases) await database.close();
    assert.ok(opened < 10, `${opened} descriptors were opened`);
  },
);
