/* The recipes of the client library. */
import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { type Coordinator, createCoordinator } from '../../src/etcd.js';
import { randomNames, randomPairs, store } from './data.js';
import { areStored } from './keys.js';
import { countTrue, each, equalsSize, type Setting, task } from './task.js';

const PERMITS = 5;
const READS_PER_WRITE = 10;

type Work = () => Promise<void>;

/** Starts all calls at once, and checks that at most `most` of them work at a time. */
function contention(
  name: string,
  most: number,
  call: (coordinator: Coordinator, name: string, work: Work, index: number) => Promise<unknown>,
) {
  return task({
    name,
    size: 20,
    prepare: (setting) => setting,
    async library(c, { prefix, size }) {
      let running = 0;
      let done = 0;
      const work = async (): Promise<void> => {
        assert.ok(++running <= most);
        await setImmediate();
        running--;
        done++;
      };
      await Promise.all(Array.from({ length: size }, (_, n) => call(c, `${prefix}name`, work, n)));
      return done;
    },
    check: equalsSize,
  });
}

/** Starts all calls at once. Each adds 1 to the same key. */
function increments(
  name: string,
  add: (coordinator: Coordinator, key: string) => Promise<unknown>,
) {
  return task({
    name,
    size: 20,
    prepare: (setting) => setting,
    async library(c, { prefix, size }) {
      await Promise.all(Array.from({ length: size }, () => add(c, prefix)));
      return Number((await c.get(prefix))?.value);
    },
    check: equalsSize,
  });
}

/** Resolves when `start` has caused a call of `report` with each of the names. */
function untilAll(
  names: readonly string[],
  start: (report: (name: string) => void) => unknown,
): Promise<number> {
  const reported = new Set<string>();
  return new Promise((resolve, reject) => {
    const report = (name: string): void => {
      if (reported.add(name).size === names.length) resolve(reported.size);
    };
    Promise.resolve(start(report)).catch(reject);
  });
}

/** Each job has an expression of its own, and no tick during the next weeks. */
function idleJob(coordinator: Coordinator, name: string, number: number, work = () => {}) {
  const month = ((new Date().getMonth() + 6) % 12) + 1;
  const cron = `${number % 60} ${Math.floor(number / 60) % 24} ${1 + (number % 28)} ${month} *`;
  return coordinator.job(name, { cron, timezone: 'Europe/Berlin' }, work);
}

const runJobs = (coordinator: Coordinator, names: readonly string[]): Promise<number> =>
  untilAll(names, (report) =>
    Promise.all(names.map((name, n) => idleJob(coordinator, name, n, () => report(name)).runNow())),
  );

async function leaveJobs(setting: Setting): Promise<string> {
  const coordinator = createCoordinator({ client: setting.member.admin });
  await runJobs(coordinator, randomNames(setting));
  await coordinator.close();
  return setting.prefix;
}

export const RECIPE_TASKS = [
  task({
    name: 'take and release # locks',
    size: 50,
    prepare: randomNames,
    library: async (c, names) =>
      countTrue(await each(names, (name) => c.withLock(name, ({ token }) => token > 0))),
    check: equalsSize,
  }),
  contention('# calls wait for one lock', 1, (c, name, work) => c.withLock(name, work)),
  contention('# calls wait for one semaphore', PERMITS, (c, name, work) =>
    c.semaphore(name, PERMITS).withPermit(work),
  ),
  task({
    name: '# coordinators wait for one semaphore',
    size: 50,
    prepare: (setting) => setting,
    async library(_, { member, prefix, size }) {
      const wait = async (): Promise<boolean> => {
        await using own = createCoordinator({ client: member.admin });
        return await own.semaphore(`${prefix}name`, PERMITS).withPermit(() => setImmediate(true));
      };
      return countTrue(await Promise.all(Array.from({ length: size }, wait)));
    },
    check: equalsSize,
  }),
  contention('# calls wait for one read-write lock', Infinity, (c, name, work, index) => {
    const lock = c.readWriteLock(name);
    return index % READS_PER_WRITE === 0 ? lock.withWrite(work) : lock.withRead(work);
  }),
  increments('# updates of one key', (c, key) => c.update(key, (old) => `${Number(old ?? 0) + 1}`)),
  increments('# additions to one counter', (c, key) => c.counter(key).add()),
  task({
    name: 'run # pieces of work once',
    size: 30,
    prepare: randomNames,
    async library(c, names) {
      const results = await each([...names, ...names], (name) => c.once(name, () => {}));
      return countTrue(results.map(({ ran }) => ran));
    },
    check: equalsSize,
  }),
  task({
    name: 'register and discover # services',
    size: 30,
    prepare: (setting) => ({ pairs: randomPairs(setting), prefix: setting.prefix }),
    async library(c, { pairs, prefix }) {
      const services = await c.mirror(prefix);
      await untilAll(
        pairs.map(([key]) => key),
        (report) => {
          services.onChange(({ key }) => report(key));
          return each(pairs, ([key, value]) => c.register(key, value));
        },
      );
    },
    check: (_, { pairs }, setting) => areStored(_, pairs, setting),
  }),
  task({
    name: 'open # mirrors',
    size: 30,
    prepare: ({ member, prefix, size }) => store(member.admin, prefix, size),
    library: (c, { pairs }) => Promise.all(pairs.map(([key]) => c.mirror(key))),
    check: (maps, { pairs }) =>
      assert.deepEqual(
        maps.flatMap((map) => [...map]),
        pairs,
      ),
  }),
  task({
    name: 'assign # items',
    size: 50,
    prepare: (setting) => ({ items: randomNames(setting), name: `${setting.prefix}name` }),
    library: (c, { items, name }) =>
      untilAll(items, (report) => c.assign(name, items, ({ item }) => report(item))),
    check: equalsSize,
  }),
  task({
    name: 'start # idle cron jobs',
    size: 50,
    prepare: randomNames,
    async library(c, names) {
      const jobs = names.map((name, number) => idleJob(c, name, number));
      return countTrue(
        await each(jobs, async (job) => (await job.status()).nextTick !== undefined),
      );
    },
    check: equalsSize,
  }),
  task({
    name: 'start # jobs, and run a tick of each',
    size: 15,
    prepare: randomNames,
    library: runJobs,
    check: equalsSize,
  }),
  task({
    name: 'list # jobs',
    size: 15,
    isOwn: true,
    prepare: leaveJobs,
    command: async (run, prefix) =>
      countTrue((await run(['job', 'list', prefix])).map((line) => line.includes(prefix))),
    check: equalsSize,
  }),
];
