/* Tasks on a store with many keys. They share the keys, so those that delete them come last. */
import assert from 'node:assert/strict';
import { stat, writeFile } from 'node:fs/promises';
import type { Entry } from '../../src/client.js';
import { KVService, MaintenanceService } from '../../src/etcd.js';
import { sum } from '../contestants.js';
import { below, currentRevision, randomPairs, sorted } from './data.js';
import { areStored, countEvents, countPuts, list } from './keys.js';
import { equalsSize, type Pair, type Run, type Setting, type Stored, task } from './task.js';

const { Defragment, HashKV, Snapshot } = MaintenanceService;
const size = 3000;
const PAGE_KEYS = 100;
/** `watch` prints the type of an event, the key and the value. */
const LINES_PER_EVENT = 3;

const prepare = ({ stored }: Setting): Promise<Stored> => stored();
const pairsOf = (entries: readonly Entry<string>[]): Pair[] =>
  entries.map(({ key, value }) => [key, value]);

async function getPrefix(run: Run, prefix: string, ...flags: string[]): Promise<Pair[]> {
  const lines = await run(['get', '--prefix', prefix, ...flags]);
  return Array.from({ length: lines.length / 2 }, (_, n) => [lines[2 * n]!, lines[2 * n + 1]!]);
}

const keysOf = (pairs: readonly Pair[]): string[] => pairs.map(([key]) => key);
const areAll = (found: Pair[], { pairs }: Stored): void => assert.deepEqual(found, pairs);

const READ_TASKS = [
  task({
    name: 'list # keys',
    size,
    prepare,
    api: (api, { prefix }) => list(api, prefix),
    library: async (c, { prefix }) => pairsOf(await c.list(prefix)),
    command: (run, { prefix }) => getPrefix(run, prefix),
    check: areAll,
  }),
  task({
    name: 'list # keys without values',
    size,
    prepare,
    api: async (api, { prefix }) => keysOf(await list(api, prefix, { keysOnly: true })),
    library: (c, { prefix }) => c.keys(prefix),
    command: async (run, { prefix }) => keysOf(await getPrefix(run, prefix, '--keys-only')),
    check: (keys, { pairs }) => assert.deepEqual(keys, keysOf(pairs)),
  }),
  task({
    name: `list # keys in pages of ${PAGE_KEYS}`,
    size,
    prepare,
    api: (api, { prefix }) => list(api, prefix, {}, PAGE_KEYS),
    library: async (c, { prefix }) => pairsOf(await c.list(prefix, { pageSize: PAGE_KEYS })),
    check: areAll,
  }),
  task({
    name: 'list # keys in descending order',
    size,
    prepare,
    api: (api, { prefix }) => list(api, prefix, { sortOrder: 'DESCEND' }),
    library: async (c, { prefix }) => pairsOf(await c.list(prefix, { order: 'descending' })),
    command: (run, { prefix }) => getPrefix(run, prefix, '--order=DESCEND'),
    check: (found, stored) => areAll(found.reverse(), stored),
  }),
  task({
    name: `list # keys in descending pages of ${PAGE_KEYS}`,
    size,
    prepare,
    api: (api, { prefix }) => list(api, prefix, { sortOrder: 'DESCEND' }, PAGE_KEYS),
    library: async (c, { prefix }) =>
      pairsOf(await c.list(prefix, { order: 'descending', pageSize: PAGE_KEYS })),
    check: (found, stored) => areAll(found.reverse(), stored),
  }),
  task({
    name: 'find the least value of # keys',
    size,
    prepare,
    async api(api, { prefix }) {
      const sort = { sortTarget: 'VALUE', sortOrder: 'ASCEND', limit: 1 } as const;
      return (await api.get(prefix, { ...below(prefix), ...sort })).kvs[0]?.value.toString();
    },
    command: async (run, { prefix }) =>
      (await getPrefix(run, prefix, '--sort-by=VALUE', '--order=ASCEND', '--limit=1'))[0]?.[1],
    check: (least, { pairs }) => assert.equal(least, pairs.map(([, value]) => value).sort()[0]),
  }),
  task({
    name: 'watch # past events',
    size,
    prepare,
    api: (api, { prefix, pairs, revision }) =>
      countEvents(api.watch(prefix, { ...below(prefix), startRevision: revision }), pairs.length),
    library: (c, { prefix, pairs, revision }) =>
      countPuts(c.watch(prefix, { from: revision }), pairs.length),
    async command(run, { prefix, pairs, revision }) {
      const lineCount = LINES_PER_EVENT * pairs.length;
      const lines = await run(['watch', '--prefix', prefix, `--rev=${revision}`], { lineCount });
      return lines.length / LINES_PER_EVENT;
    },
    check: equalsSize,
  }),
  task({
    name: 'mirror # keys',
    size,
    prepare,
    library: async (c, { prefix }) => [...(await c.mirror(prefix))] as Pair[],
    check: (found, stored) => areAll(sorted(found), stored),
  }),
  task({
    name: 'export # keys',
    size,
    isOwn: true,
    prepare,
    command: (run, { prefix }) => run(['export', prefix]),
    check(lines, stored) {
      const found = Object.entries(JSON.parse(lines.join('')) as Record<string, string>);
      areAll(
        found.map(([key, value]) => [stored.prefix + key, value]),
        stored,
      );
    },
  }),
];

/** Stores the keys, and saves a snapshot of the member. */
async function saveSnapshot({ member, stored, path }: Setting) {
  const keys = await stored();
  const blobs: Buffer[] = [];
  await member.admin.receive(Snapshot, {}, ({ blob }) => blobs.push(blob));
  const file = path('snapshot.db');
  await writeFile(file, blobs);
  return { ...keys, file, path };
}

const BACKUP_TASKS = [
  task({
    name: 'hash # keys',
    size,
    prepare,
    api: async (api) => (await api.call(HashKV, {})).hash,
    command: async (run) => Number((await run(['endpoint', 'hashkv']))[0]?.split(', ')[1]),
    check: async (hash, _, { member }) =>
      assert.equal(hash, (await member.admin.call(HashKV, {})).hash),
  }),
  task({
    name: 'save a snapshot of # keys',
    size,
    prepare: async ({ stored, path }) => ({ ...(await stored()), file: path('snapshot.db') }),
    async api(api) {
      let bytes = 0;
      await api.receive(Snapshot, {}, ({ blob }) => (bytes += blob.length));
      return bytes;
    },
    async command(run, { file }) {
      await run(['snapshot', 'save', file]);
      return (await stat(file)).size;
    },
    check: (bytes, { pairs }) => assert.ok(bytes > sum(pairs.map(([, value]) => value.length))),
  }),
  task({
    name: 'verify a snapshot of # keys',
    size,
    prepare: saveSnapshot,
    command: (run, { file }) => run(['snapshot', 'status', file, '--write-out=json']),
    check: ([line], _, setting) =>
      assert.ok((JSON.parse(line!) as { totalKey: number }).totalKey >= setting.size),
  }),
  task({
    name: 'restore # keys into a directory',
    size,
    prepare: saveSnapshot,
    command: (run, { file, path }) =>
      run(['snapshot', 'restore', file, '--data-dir', path('data')]),
    check: async (_, { path }) => assert.ok((await stat(path('data'))).isDirectory()),
  }),
];

const hasAllKeys = async (_: unknown, stored: Stored, { member }: Setting) =>
  areAll(await list(member.admin, stored.prefix), stored);

/** Afterwards, the keys exist only in a snapshot. */
async function loseKeys(setting: Setting) {
  const saved = await saveSnapshot(setting);
  await setting.member.admin.del(saved.prefix, below(saved.prefix));
  return saved;
}

const CHANGE_TASKS = [
  task({
    name: 'recover # keys from a snapshot',
    size,
    isOwn: true,
    prepare: loseKeys,
    command: (run, { file, prefix }) => run(['snapshot', 'recover', file, prefix]),
    check: hasAllKeys,
  }),
  task({
    name: 'restore # keys into a running member',
    size,
    isOwn: true,
    prepare: loseKeys,
    command: (run, { file }) => run(['snapshot', 'restore', file, '--yes']),
    check: hasAllKeys,
  }),
  task<Stored, unknown>({
    name: 'defragment # keys',
    size,
    prepare,
    api: (api) => api.call(Defragment, {}),
    command: (run) => run(['defrag']),
    check: hasAllKeys,
  }),
  task({
    name: 'delete a prefix with # keys',
    size,
    prepare,
    api: async (api, { prefix }) => (await api.del(prefix, below(prefix))).deleted,
    library: async (c, { prefix }) => (await c.delete({ prefix })).deleted,
    command: async (run, { prefix }) => Number(await run(['del', '--prefix', prefix])),
    check: equalsSize,
  }),
  task<number, unknown>({
    name: 'compact # deleted keys',
    size,
    async prepare({ member, stored }) {
      const { prefix } = await stored();
      await member.admin.del(prefix, below(prefix));
      return currentRevision(member.admin);
    },
    api: (api, revision) => api.call(KVService.Compact, { revision, physical: true }),
    command: (run, revision) => run(['compaction', '--physical', String(revision)]),
    check: (_, revision, { member }) =>
      assert.rejects(member.admin.get('key', { revision: revision - 1 }), { reason: 'COMPACTED' }),
  }),
];

async function writeImport({ path }: Setting, pairs: readonly Pair[]) {
  await writeFile(path('keys.json'), JSON.stringify(Object.fromEntries(pairs)));
  return { pairs, file: path('keys.json') };
}

const UNCHANGED_IMPORT = task({
  name: 'import # keys that are unchanged',
  size,
  isOwn: true,
  prepare: async (setting) => ({
    ...(await writeImport(setting, (await setting.stored()).pairs)),
    revision: await currentRevision(setting.member.admin),
  }),
  command: (run, { file }) => run(['import', file]),
  check: async (_, { revision }, { member }) =>
    assert.equal(await currentRevision(member.admin), revision),
});

const IMPORT = task({
  name: 'import # keys',
  size,
  isOwn: true,
  prepare: (setting) => writeImport(setting, randomPairs(setting)),
  command: (run, { file }) => run(['import', file]),
  check: (_, { pairs }, setting) => areStored(_, pairs, setting),
});

/** A command whose time should not depend on the number of keys. */
function shortCommand(words: string, expected: RegExp, input?: string) {
  return task({
    name: `\`raftkv ${words}\` beside # keys`,
    size,
    prepare: ({ stored, member }) => Promise.all([stored(), member.admin.put('a', 'b')]),
    command: (run) => run(words.split(' '), input === undefined ? {} : { input }),
    check: (lines) => assert.match(lines.join('\n'), expected),
  });
}

const SHORT_COMMANDS = [
  shortCommand('version', /\d\.\d/),
  shortCommand('put a b', /^OK$/),
  shortCommand('get a', /^a\nb$/),
  shortCommand('txn', /^SUCCESS/, '\nput a c\n\n\n'),
  shortCommand('lock b echo held', /^held$/),
  shortCommand('member list', /started, m1/),
  shortCommand('endpoint status', /true/),
];

export const STORE_TASKS = [
  ...READ_TASKS,
  ...BACKUP_TASKS,
  ...SHORT_COMMANDS,
  UNCHANGED_IMPORT,
  ...CHANGE_TASKS,
  IMPORT,
];

export const RESTART_TASKS = [
  task({
    name: 'restart a member with # keys',
    size,
    async prepare(setting) {
      const stored = await setting.stored();
      await setting.member.stop();
      return { ...setting, ...stored };
    },
    command: (_, { member }) => member.start(),
    embedded: ({ member }) => member.start(),
    check: hasAllKeys,
  }),
];
