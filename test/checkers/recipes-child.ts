// An application that uses the recipes, and records what it sees. It runs until it is killed.
import { randomInt, randomUUID } from 'node:crypto';
import { appendFileSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import type * as library from '../../src/client.js';
import type * as etcd from '../../src/etcd.js';
import { now, type Operation, PERMITS, type Service } from './history.js';
import { Session } from './session.js';

export interface Settings {
  readonly endpoints: string[];
  readonly file: string;
  /** While this file contains a number, owners keep their claims. Each hold has a new number. */
  readonly holdFile: string;
  readonly index: number;
  readonly ttlMs: number;
  /** After SIGUSR2, the next work of the job blocks the event loop for this long. */
  readonly blockMs: number;
}

/** Several, because callers in one process must exclude each other too. */
const CALLERS = 2;
const MAX_READERS = 1_000;
const POLL_MS = 30;
const MAX_PAUSE_MS = 400;
/** How long all processes use the same key. */
const ONCE_PERIOD_MS = 500;
/** Each addition with an unknown outcome can double the time to check its counter. */
const COUNTER_PERIOD_MS = 15_000;
const TICK_MS = 500;
const ITEMS = ['a', 'b', 'c'];
const ITEM_PERIOD_MS = 1_500;
const WORK_FAILED = new Error('the work has failed on purpose');

// The built library, in the format in which plant.cjs can change it.
const require = createRequire(import.meta.url);
const { connect } = require('../../dist/commonjs/client.js') as typeof library;
const { RemoteClient } = require('../../dist/commonjs/etcd.js') as typeof etcd;
const settings = JSON.parse(process.argv[2]!) as Settings;
const { endpoints, file, holdFile, index, ttlMs, blockMs } = settings;
const c = await connect({ endpoints, logger: console, defaultTimeoutMs: 15_000 });

/** 0 outside of a hold. */
let currentHold = 0;
setInterval(() => (currentHold = Number(readFileSync(holdFile, 'utf8'))), POLL_MS);

async function waitWhile(condition: () => boolean): Promise<void> {
  while (condition()) await sleep(POLL_MS);
}

const current = (name: string, periodMs: number) => `${name}-${Math.floor(Date.now() / periodMs)}`;
/** Some callers give up while they wait, which must not disturb the others. */
const lockOptions = () => ({ ttlMs, ...(randomInt(4) === 0 && { waitMs: randomInt(200) }) });

/** Uses one system call, so that a kill does not separate the operations. */
function record(...operations: Operation[]): void {
  appendFileSync(file, operations.map((operation) => `${JSON.stringify(operation)}\n`).join(''));
}

type Begun = Omit<Operation, 'id' | 'kind' | 'return'>;
const begin = (object: string, client: number): Begun => ({ object, client, call: now() });
const pending = (begun: Begun, kind: Operation['kind']) => ({ ...begun, kind, id: randomUUID() });
const ended = (begun: Begun, kind: Operation['kind']) => ({
  ...pending(begun, kind),
  return: now(),
});

function ignoreExpected(error: unknown): void {
  const expected = /^(CLIENT_|COORDINATION_(LEASE_LOST|TIMEOUT|GAVE_UP))/;
  if (error !== WORK_FAILED && !expected.test((error as library.ClientError).code)) throw error;
}

/**
 * Acts as an owner until `work` has ended or the signal fires. The work needs the cluster, so an
 * owner that is cut off keeps its claim for as long as the library allows. The recorded ownership
 * ends at the last moment at which the signal had not fired. A hold prolongs the work.
 */
async function own(
  begun: Begun,
  claim: Pick<library.Claim, 'key' | 'token'> & { readonly signal: { readonly aborted: boolean } },
  permits = 1,
  work: () => Promise<unknown> = () => c.get('work'),
): Promise<void> {
  const { key, token } = claim;
  const lease = /\/([0-9a-f]{8,})$/.exec(key)?.[1];
  const release = { ...ended(begun, 'release'), token };
  record({ ...release, id: randomUUID(), kind: 'acquire', permits, lease }, release);
  const working = sleep(randomInt(3 * POLL_MS))
    .then(work)
    .catch(ignoreExpected)
    .then(() => waitWhile(() => currentHold > 0 && !claim.signal.aborted))
    .then(() => false);
  for (let isWorking = true; ; isWorking = await Promise.race([working, sleep(POLL_MS, true)])) {
    const at = now();
    if (claim.signal.aborted) return;
    record({ ...release, call: at, return: at });
    if (!isWorking) return;
  }
}

/** Holds a shared lock for as long as the callers pause, so that they compete for the permits. */
async function hold(begun: Begun, lock: library.Lock, permits: number): Promise<void> {
  await own(begun, lock, permits, () => sleep(randomInt(MAX_PAUSE_MS)).then(() => c.get('work')));
  await lock.release();
}

/** Ignores the claim's signal, like an owner that was paused just after checking it. */
async function writeFenced({ key, token }: library.Claim, owner: Begun): Promise<void> {
  const begun = begin(owner.object, owner.client);
  const { succeeded } = await c.txn({
    if: [{ key, createRevision: token }],
    then: [{ put: 'protected', value: String(token) }],
  });
  if (succeeded) record({ ...ended(begun, 'fenced-write'), token });
}

let earlierLock: library.Lock | undefined;

async function useLock(client: number): Promise<void> {
  const begun = begin('lock', client);
  const write = async (lock: library.Lock) => {
    await writeFenced(lock, begun);
    // This write has an outdated token, so it must fail.
    if (earlierLock) await writeFenced(earlierLock, begun);
    earlierLock = lock;
  };
  await c.withLock('lock', (lock) => own(begun, lock, 1, () => write(lock)), lockOptions());
}

/** The operator keeps a key below the name of this lock, which the recipe must read past. */
async function useParentLock(client: number): Promise<void> {
  const begun = begin('parentLock', client);
  await c.withLock('parentLock', (lock) => own(begun, lock), lockOptions());
}

async function useSemaphore(client: number): Promise<void> {
  const begun = begin('semaphore', client);
  await hold(begun, await c.semaphore('semaphore', PERMITS).acquire(lockOptions()), PERMITS);
}

async function useReadWriteLock(client: number): Promise<void> {
  const begun = begin('readWriteLock', client);
  const lock = c.readWriteLock('readWriteLock');
  // If all callers could be readers, a hold might never have a waiter.
  if (client === 1 || randomInt(3) === 0) await hold(begun, await lock.write(lockOptions()), 1);
  else await hold(begun, await lock.read(lockOptions()), MAX_READERS);
}

/** From one SIGHUP to the next, the application does not resign. */
let mustLead = false;
process.on('SIGHUP', () => (mustLead = !mustLead));

async function useElection(client: number): Promise<void> {
  const begun = begin('election', client);
  const candidate = await new Promise<library.Candidate>((resolve, reject) => {
    const work = async (term: library.LeaderTerm) => {
      await own(begun, term, 1, async () => {
        await waitWhile(() => mustLead);
        await c.get('work');
      });
      // After a lost term, the candidate must campaign again by itself.
      if (!term.signal.aborted) resolve(campaign);
    };
    const campaign = c.lead('election', work, { ttlMs, onError: reject });
  });
  await candidate.close();
}

const remote = new RemoteClient({ endpoints });

/** Competes with the library for the lock or the election, through a service of the server. */
function serviceCaller(service: Service, object: string): (client: number) => Promise<void> {
  let session: Session | undefined;
  return async (client) => {
    // It sits out every other hold, so that its lease can be in a backup, and idle at the restore.
    await waitWhile(() => currentHold > 0 && (currentHold + client) % 2 === 0);
    session ??= await Session.open(remote, ttlMs);
    try {
      const begun = { ...begin(object, client), service };
      const grant = await session.acquire(service, object);
      await own(begun, grant);
      await grant.release();
    } catch (error) {
      await session.close();
      session = undefined;
      throw error;
    }
  };
}

async function useOnce(client: number): Promise<void> {
  const key = currentHold > 0 ? `once-${currentHold}` : current('once', ONCE_PERIOD_MS);
  const begun = begin(key, client);
  const work = async (claim: Parameters<typeof own>[1]) => {
    await own(begun, claim);
    if (randomInt(3) === 0) throw WORK_FAILED;
    const completion = pending(begin(begun.object, client), 'complete');
    record(completion);
    return completion;
  };
  const result = await c.once(begun.object, work, { ttlMs });
  record(result.ran ? { ...result.value, return: now() } : ended(begun, 'skip'));
}

async function useCounter(client: number): Promise<void> {
  const begun = begin(current('counter', COUNTER_PERIOD_MS), client);
  const counter = c.counter(begun.object);
  if (randomInt(3) === 0) {
    const value = await counter.get();
    return record({ ...ended(begun, 'get'), value });
  }
  const addition = { ...pending(begun, 'add'), amount: randomInt(1, 1_000_000) };
  record(addition);
  try {
    const value = await counter.add(addition.amount, { timeoutMs: ttlMs });
    record({ ...addition, return: now(), value });
  } catch (error) {
    if (!(error as library.ClientError).maybeApplied) record({ ...addition, kind: 'refused' });
    throw error;
  }
}

/** Deletes the key of a claim, as the expiry of its lease would. Faults do that too rarely. */
async function forfeit({ key, token }: library.Claim): Promise<void> {
  const deletion = c.txn({ if: [{ key, createRevision: token }], then: [{ delete: key }] });
  await deletion.catch(ignoreExpected);
}

/** Continues the work after its claim was lost, while another process takes over. */
async function outlive(begun: Begun, claim: library.Claim): Promise<void> {
  await sleep(randomInt(MAX_PAUSE_MS));
  await writeFenced(claim, begun).catch(ignoreExpected);
}

/** The library only logs the errors of background work. This ends the process instead. */
const onError = (error: Error) => process.nextTick(ignoreExpected, error);

function startJob(client: number): void {
  let mustBlock = false;
  process.on('SIGUSR2', () => (mustBlock = true));
  const numberOf = (tick?: Date) => Math.floor(Number(tick ?? 0) / TICK_MS);
  // The application makes no call for a claim, so it counts from the start of the previous work.
  let waiting = begin('job', client);
  const work = async (run: library.JobRun) => {
    const { token, attempt } = run;
    const tick = numberOf(run.tick);
    const begun = { ...waiting, tick, attempt, lastCompleted: numberOf(run.lastCompletedTick) };
    waiting = begin('job', client);
    await own(begun, run, 1, () => {
      if (mustBlock) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockMs);
      mustBlock = false;
      return writeFenced(run, begun);
    });
    const isForfeited = randomInt(4) === 0;
    if (isForfeited) await forfeit(run);
    if (isForfeited || run.signal.aborted) await outlive(begun, run);
    if (randomInt(3) === 0) throw WORK_FAILED;
    record({ ...ended(begin('job', client), 'succeed'), token, tick, attempt });
  };
  const schedule = (after: Date) => new Date((numberOf(after) + 1) * TICK_MS);
  // With these options, the job may leave out no tick.
  const options = { catchUp: 'all', maxAttempts: 1_000, backoffMs: 1 } as const;
  c.job('job', schedule, work, { ...options, ttlMs, onError });
}

/** An item that must move still belongs to its owner until the work has ended. */
function isLost(assigned: library.AssignedItem): boolean {
  if (!assigned.signal.aborted) return false;
  try {
    assigned.throwIfLost();
    return false;
  } catch {
    return true;
  }
}

function startAssignment(client: number): void {
  const waiting = new Map(ITEMS.map((item) => [item, begin(`assign-${item}`, client)]));
  const work = async (assigned: library.AssignedItem) => {
    const { item, key, token } = assigned;
    const begun = waiting.get(item)!;
    waiting.set(item, begin(begun.object, client));
    const isForfeited = randomInt(4) === 0;
    const signal = {
      get aborted() {
        return isLost(assigned);
      },
    };
    await own(begun, { key, token, signal }, 1, async () => {
      await writeFenced(assigned, begun);
      while (!isForfeited && !assigned.signal.aborted) await sleep(POLL_MS);
      // Some work stops so slowly that the next owner is already waiting for the item.
      await sleep(randomInt(3) === 0 ? 2 * ITEM_PERIOD_MS : randomInt(MAX_PAUSE_MS));
    });
    if (isForfeited) await forfeit(assigned);
    if (isForfeited || signal.aborted) await outlive(begun, assigned);
  };
  const assignment = c.assign('assign', ITEMS, work, { ttlMs, onError });
  // The processes pass the items around. Sometimes one of them competes for all items.
  setInterval(() => {
    const turn = (Math.floor(Date.now() / ITEM_PERIOD_MS) + index) % ITEMS.length;
    assignment.update(randomInt(4) === 0 ? ITEMS : [ITEMS[turn]!]);
  }, ITEM_PERIOD_MS);
}

async function repeat(use: (client: number) => Promise<void>, client: number): Promise<never> {
  for (;;) {
    await use(client).catch(ignoreExpected);
    await sleep(randomInt(MAX_PAUSE_MS));
  }
}

for (let caller = 0; caller < CALLERS; caller++) {
  const recipes = [useLock, useParentLock, useSemaphore, useReadWriteLock, useOnce, useCounter];
  const services = [serviceCaller('Lock', 'lock'), serviceCaller('Election', 'election')];
  for (const use of [...recipes, ...services]) void repeat(use, index * CALLERS + caller);
}
// A coordinator has only one candidate for an election.
void repeat(useElection, index * CALLERS);
startJob(index * CALLERS);
startAssignment(index * CALLERS);
