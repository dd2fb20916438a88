import assert from 'node:assert/strict';
import { once } from 'node:events';
import { cpSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import type { NodeError } from '../../../src/index.js';
import { cleanUp, folder, start } from './support.js';

after(cleanUp);

const remove = (path: string) => rmSync(path, { recursive: true });
const filter = (path: string) => !statSync(path).isSocket();
const skip = process.platform === 'win32' && 'Windows neither deletes nor moves open files';

const LOSSES: Record<string, (dataDir: string, walDir: string) => void> = {
  'its data directory is deleted': remove,
  'its data directory is emptied': (dataDir) => {
    for (const name of readdirSync(dataDir)) remove(join(dataDir, name));
  },
  'its data directory is replaced by a copy': (dataDir) => {
    cpSync(dataDir, `${dataDir}.copy`, { recursive: true, filter });
    renameSync(dataDir, `${dataDir}.old`);
    renameSync(`${dataDir}.copy`, dataDir);
  },
  'the directory of its log is moved away': (_, walDir) => renameSync(walDir, `${walDir}.old`),
};

describe('an embedded member', { concurrency: true, skip, timeout: 60_000 }, () => {
  for (const [loss, lose] of Object.entries(LOSSES)) {
    test(`stops if ${loss}`, async () => {
      const [dataDir, walDir] = [join(folder(), 'data'), join(folder(), 'wal')];
      const node = await start({ dataDir, server: { 'wal-dir': walDir } });
      await node.ready();
      await node.client().put('a', 'b');
      const failed = once(node, 'failed') as Promise<[NodeError]>;
      lose(dataDir, walDir);
      const [{ message }] = await failed;
      assert.match(message, /was deleted, moved or replaced while the member was running/);
      await assert.rejects(node.client({ commandTimeoutMs: 500 }).put('a', 'c'));
    });
  }
});
