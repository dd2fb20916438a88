import assert from 'node:assert/strict';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { finishSettingAside, setAside } from '../../../src/storage/set-aside.js';

function directories(t: TestContext) {
  const root = fs.mkdtempSync(join(tmpdir(), 'raftkv-aside-'));
  t.after(() => fs.rmSync(root, { recursive: true }));
  const [dataDir, walDir] = [join(root, 'data'), join(root, 'wal')];
  const fill = (text: string): void => {
    for (const path of [join(dataDir, 'kv-0'), join(walDir, 'raft')]) {
      fs.mkdirSync(path, { recursive: true });
      fs.writeFileSync(join(path, text), '');
    }
    fs.writeFileSync(join(dataDir, 'member.meta'), text);
  };
  const files = (): string[] =>
    fs
      .readdirSync(root, { recursive: true, encoding: 'utf8' })
      .filter((path) => !path.includes('lock') && fs.statSync(join(root, path)).isFile())
      .sort();
  return { dataDir, walDir, fill, files };
}

const kept = (text: string) => [
  `data/set-aside/kv-0/${text}`,
  'data/set-aside/member.meta',
  `wal/set-aside/raft/${text}`,
];

test('keeps the latest data that are worth keeping', async (t) => {
  const place = directories(t);
  for (const text of ['first', 'second', 'worthless']) {
    place.fill(text);
    await setAside(place, text !== 'worthless');
  }
  assert.deepEqual(place.files(), kept('second'));
});

test('continues after a crash, and otherwise does not touch the data', async (t) => {
  const place = directories(t);
  place.fill('data');
  const before = place.files();
  await finishSettingAside(place);
  assert.deepEqual(place.files(), before);

  const partial = join(place.dataDir, 'set-aside.part');
  fs.mkdirSync(partial);
  fs.renameSync(join(place.dataDir, 'member.meta'), join(partial, 'member.meta'));
  await finishSettingAside(place);
  assert.deepEqual(place.files(), kept('data'));
});
