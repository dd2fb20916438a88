import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, resolve, sep } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

const root = resolve(dirname(fileURLToPath(import.meta.url)), '..', '..');

/** The TypeScript files in `folder` whose text matches, as paths from the root. */
function filesWith(pattern: RegExp, folder: string): string[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .map((name) => `${folder}/${name.split(sep).join('/')}`)
    .filter((path) => path.endsWith('.ts') && pattern.test(readFileSync(join(root, path), 'utf8')));
}

test('no part of the member imports Member or the wiring', () => {
  assert.deepEqual(filesWith(/\/(member|wiring)\.js'/, 'src/member'), ['src/member/member.ts']);
});

test('the interface of the member imports none of its parts', () => {
  assert.doesNotMatch(readFileSync(join(root, 'src/member/api.ts'), 'utf8'), /from '\.\//);
});

test('the program inspects neither a member nor consensus', () => {
  assert.deepEqual(filesWith(/\b(Member|RaftNode)\.inspect\(/, 'src'), []);
});

test('only src/raft, its tests and the simulator see the inside of consensus', () => {
  const open = 'node|status|ports|messages|options|errors|entry-codec|log';
  const inside = new RegExp(`\\.\\./(src/)?raft/(?!support/|(${open})\\.js)|RaftNode\\.inspect\\(`);
  const files = [...filesWith(inside, 'src'), ...filesWith(inside, 'test')];
  assert.ok(files.includes('test/simulation/raft-of.ts'));
  assert.deepEqual(
    files.filter((path) => !/^(src\/raft|test\/raft|test\/simulation)\//.test(path)),
    [],
  );
});
