/* Writing, reading and watching keys. */
import assert from 'node:assert/strict';
import {
  compare,
  type Coordinator,
  type GetRequestOptions,
  opPut,
  pagesOf,
} from '../../src/etcd.js';
import { sum } from '../contestants.js';
import {
  below,
  currentRevision,
  inTransactions,
  randomNames,
  randomPairs,
  randomText,
  sorted,
  store,
  write,
} from './data.js';
import {
  type Api,
  countTrue,
  each,
  equalsSize,
  type Pair,
  type Setting,
  task,
  type Watch,
} from './task.js';

const REVISIONS_PER_WATCH = 10;

/** Reads a range in pages, as the library and the command line do. */
export async function list(api: Api, prefix: string, options?: GetRequestOptions, most?: number) {
  const pairs: Pair[] = [];
  for await (const { kvs } of pagesOf(api, prefix, { ...below(prefix), ...options }, {}, most)) {
    for (const { key, value } of kvs) pairs.push([key.toString(), value.toString()]);
  }
  return pairs;
}

/** Checks that the task has written exactly these pairs. */
export async function areStored(_: unknown, pairs: readonly Pair[], { member, prefix }: Setting) {
  assert.deepEqual(await list(member.admin, prefix), sorted(pairs));
}

/** Reads a watch until it has delivered `wanted` events, and resolves to their number. */
export async function countEvents(watch: Watch, wanted: number): Promise<number> {
  let count = 0;
  for await (const { events } of watch) {
    count += events.length;
    if (count >= wanted) break;
  }
  return count;
}

/** Like `countEvents`, for a watch of the library. */
export async function countPuts(watch: AsyncIterable<{ type: string }>, wanted: number) {
  let count = 0;
  for await (const { type } of watch) {
    if (type === 'put' && ++count === wanted) break;
  }
  return count;
}

const puts = {
  api: (api: Api, pairs: Pair[]) => each(pairs, ([key, value]) => api.put(key, value)),
  library: (c: Coordinator, pairs: Pair[]) => each(pairs, ([key, value]) => c.put(key, value)),
  check: areStored,
};

const storePairs = async ({ member, prefix, size }: Setting) =>
  (await store(member.admin, prefix, size)).pairs;

export const KEY_TASKS = [
  task<Pair[], unknown>({ name: 'put # keys', size: 100, prepare: randomPairs, ...puts }),
  task<Pair[], unknown>({
    name: 'put # × 1 MB',
    size: 1,
    prepare: (setting) => randomNames(setting).map((key) => [key, randomText(1_000_000)]),
    ...puts,
  }),
  task({
    name: 'get # keys',
    size: 100,
    prepare: storePairs,
    api: (api, pairs) =>
      each(pairs, async ([key]) => (await api.get(key)).kvs[0]?.value.toString()),
    library: (c, pairs) => each(pairs, async ([key]) => (await c.get(key))?.value),
    check: (values, pairs) =>
      assert.deepEqual(
        values,
        pairs.map(([, value]) => value),
      ),
  }),
  task({
    name: 'delete # keys',
    size: 100,
    prepare: storePairs,
    api: (api, pairs) => each(pairs, async ([key]) => (await api.del(key)).deleted === 1),
    library: (c, pairs) => each(pairs, async ([key]) => (await c.delete(key)).deleted === 1),
    check: (results, pairs) => assert.equal(countTrue(results), pairs.length),
  }),
  task<readonly Pair[], unknown>({
    name: 'compare and swap # keys',
    size: 100,
    prepare: storePairs,
    api: (api, pairs) =>
      each(pairs, ([key, value]) =>
        api.txn({ compare: [compare(key, 'value', '=', value)], success: [opPut(key, 'new')] }),
      ),
    library: (c, pairs) =>
      each(pairs, ([key, value]) =>
        c.txn({ if: [{ key, value }], then: [{ put: key, value: 'new' }] }),
      ),
    check: (_, pairs, setting) =>
      areStored(
        _,
        pairs.map(([key]) => [key, 'new']),
        setting,
      ),
  }),
  task({
    name: 'write # keys in transactions',
    size: 500,
    prepare: randomPairs,
    api: write,
    library: (c, pairs) =>
      each(inTransactions(pairs), (part) =>
        c.txn({ then: part.map(([put, value]) => ({ put, value })) }),
      ),
    check: areStored,
  }),
  task({
    name: 'watch # keys, and change each',
    size: 50,
    prepare: async (setting) => ({
      pairs: randomPairs(setting),
      admin: setting.member.admin,
      from: (await currentRevision(setting.member.admin)) + 1,
    }),
    async api(api, { pairs, admin }) {
      const watches = pairs.map(([key]) => api.watch(key));
      await Promise.all(watches.map(({ created }) => created));
      await write(admin, pairs);
      return sum(await Promise.all(watches.map((watch) => countEvents(watch, 1))));
    },
    async library(c, { pairs, admin, from }) {
      const counts = Promise.all(pairs.map(([key]) => countPuts(c.watch({ key }, { from }), 1)));
      await write(admin, pairs);
      return sum(await counts);
    },
    check: equalsSize,
  }),
  task({
    name: 'resume # quiet watches',
    size: 20,
    async prepare(setting) {
      const { member, prefix, size } = setting;
      const from = (await currentRevision(member.admin)) + 1;
      const others = randomPairs({ prefix: `${prefix}busy/`, size: size * REVISIONS_PER_WATCH });
      await Promise.all(others.map(([key, value]) => member.admin.put(key, value)));
      const pairs = randomPairs(setting);
      await write(member.admin, pairs);
      return { from, prefixes: pairs.map(([key]) => key.slice(0, -1)) };
    },
    async api(api, { from, prefixes }) {
      const resume = (prefix: string) =>
        api.watch(prefix, { ...below(prefix), startRevision: from });
      return sum(await Promise.all(prefixes.map((prefix) => countEvents(resume(prefix), 1))));
    },
    library: async (c, { from, prefixes }) =>
      sum(await Promise.all(prefixes.map((prefix) => countPuts(c.watch(prefix, { from }), 1)))),
    check: equalsSize,
  }),
];
