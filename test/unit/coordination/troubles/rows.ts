/* The rows of the table. Recipes use the name `name`, and data use other keys. */
import assert from 'node:assert/strict';
import type * as api from '../../../../src/client.js';
import { UnrecoverableError } from '../../../../src/client.js';
import { permit } from '../../../../src/coordination/recipes/lock-kinds.js';
import { keyOf, KVService, opPut, type RemoteClient } from '../../../../src/etcd.js';
import { onAbort } from '../../../../src/lib/on-abort.js';
import type { Stage } from './stage.js';

type Send = (options: api.Call) => Promise<unknown>;

/** A call that has a timeout. */
export interface CallRow {
  readonly kind: 'call';
  prepare(stage: Stage): Send | Promise<Send>;
  /** How often the call has taken effect. Absent for a call that changes no key. */
  effects?(stage: Stage): number | Promise<number>;
  /** Whether the call's effect ends with its lease, or is the same if it is repeated. */
  readonly isRepeatable?: boolean;
  /** The time that the call may need after its timeout, to release a lock. */
  readonly releaseMs?: number;
}

/** Something that continues until it is closed. */
export interface BackgroundRow {
  readonly kind: 'background';
  start(stage: Stage): Running | Promise<Running>;
}

interface Running {
  /** Resolves when the work has shown that it runs, and that it agrees with the store. */
  verify(): Promise<void>;
  /** For a lease or a lock, which cannot recover from a loss. */
  readonly lost?: AbortSignal;
}

/** A call that ends a resource. It has no options, and never rejects. */
export interface EndRow {
  readonly kind: 'end';
  prepare(stage: Stage): Promise<() => Promise<void>>;
}

export type Row = CallRow | BackgroundRow | EndRow;

type MethodName<T> = {
  [Name in keyof T & string]: T[Name] extends (...args: never) => unknown ? Name : never;
}[keyof T & string];
/** Each method has a row, or several named rows, or a reason to have none. */
type Rows<T> = Record<MethodName<T>, Row | Record<string, Row> | typeof LOCAL | typeof INTERNAL>;

const LOCAL = 'sends no request';
const INTERNAL = 'is not public';
export const RELEASE_MS = 2_000;
const HOUR_MS = 3_600_000;

type Direct = (stage: Stage, options: api.Call) => Promise<unknown>;

const versionOf = async ({ store }: Stage, key = 'key') =>
  (await store.client.get(key)).kvs[0]?.version ?? 0;

function read(send: Direct): CallRow {
  return {
    kind: 'call',
    async prepare(stage) {
      for (const key of ['old/1', 'old/2']) await stage.store.client.put(key, '1');
      return (options) => send(stage, options);
    },
  };
}

const write = (send: Direct): CallRow => ({ ...read(send), effects: versionOf });
const isDeleted = async (stage: Stage) => 1 - (await versionOf(stage, 'old/1'));
const deletion = (send: Direct): CallRow => ({ ...read(send), effects: isDeleted });

function work(
  send: (stage: Stage, options: api.LockOptions, run: () => void) => Promise<unknown>,
): CallRow {
  return {
    kind: 'call',
    prepare: (stage) => (options) =>
      send(stage, { ...options, ttlMs: stage.ttlMs }, () => stage.runs++),
    effects: ({ runs }) => runs,
    releaseMs: RELEASE_MS,
  };
}

type Acquire<T> = (coordinator: api.Coordinator, options: api.TryLockOptions) => Promise<T>;

function acquisition(acquire: Acquire<AsyncDisposable | null>): CallRow {
  return {
    ...work(async ({ coordinator }, options, run) => {
      const resource = await acquire(coordinator, options);
      run();
      void resource?.[Symbol.asyncDispose]();
    }),
    releaseMs: 0,
  };
}

function lockRows(acquire: Acquire<api.Lock>): Record<string, Row> {
  return {
    call: acquisition(acquire),
    held: background(async (stage) => {
      const { key, signal } = stage.keep(await acquire(stage.coordinator, { ttlMs: stage.ttlMs }));
      return { lost: signal, verify: async () => assert.equal(await versionOf(stage, key), 1) };
    }),
  };
}

/** A call that waits behind the key of another client, with no limit. */
function waiting(
  key: string,
  value: string,
  call: (stage: Stage, options: api.LockOptions) => Promise<unknown>,
): BackgroundRow {
  return background(async (stage) => {
    const { client } = stage.store;
    const { signal } = keepController(stage);
    await client.leaseGrant(3_600, 1n);
    await client.put(key, value, { lease: 1n });
    const ended = call(stage, { signal, waitMs: Infinity, ttlMs: stage.ttlMs });
    const refused = new AbortController();
    ended.catch((thrown: unknown) => refused.abort(thrown));
    stage.keep({ [Symbol.asyncDispose]: async () => void (await client.del(key)) });
    let checks = 0;
    return {
      lost: refused.signal,
      async verify() {
        if (checks++ === 0) return stage.pass(0);
        await client.del(key);
        await stage.run(ended);
      },
    };
  });
}

const background = (start: BackgroundRow['start']): BackgroundRow => ({
  kind: 'background',
  start,
});

function closing(open: (stage: Stage) => Promise<{ close(): Promise<void> }>): EndRow {
  return { kind: 'end', prepare: (stage) => open(stage).then((handle) => () => handle.close()) };
}

function keepController(stage: Stage): AbortController {
  const controller = new AbortController();
  stage.keep({ [Symbol.asyncDispose]: async () => controller.abort() });
  return controller;
}

let lastValue = 0;

/** Verifies that the application sees a new value of `key`. */
function seesChanges(stage: Stage, current: () => unknown, key = 'key', lease = 0n): Running {
  const { client } = stage.store;
  return {
    async verify() {
      const value = String(++lastValue);
      if (lease !== 0n && !stage.store.leases.find(lease)) await client.leaseGrant(3_600, lease);
      await client.put(key, value, { lease });
      await stage.until('the application has the new value', () => current() === value);
    },
  };
}

/** Iterates in the background. The result returns the latest item, or throws the error. */
function latest<T>(
  stage: Stage,
  open: (signal: AbortSignal) => AsyncIterable<T>,
  isWanted: (item: T) => boolean = () => true,
) {
  let item: T | undefined;
  let error: unknown;
  const follow = async () => {
    for await (const next of open(keepController(stage).signal)) if (isWanted(next)) item = next;
  };
  follow().catch((thrown: unknown) => (error = thrown));
  return () => {
    assert.ifError(error);
    return item;
  };
}

function watchRow(from: api.WatchOptions['from']): BackgroundRow {
  return background(async (stage) => {
    let hasBegun = from !== 'now';
    const event = latest(
      stage,
      (signal) => stage.coordinator.watch('key', { from, signal }),
      ({ type }) => {
        hasBegun = true;
        return type === 'put';
      },
    );
    await stage.until('the watch has begun', () => hasBegun);
    return seesChanges(stage, () => (event() as api.PutEvent<string> | undefined)?.value);
  });
}

/** Work that runs until its signal fires, and whose token must be that of a stored key. */
function owner<T extends { readonly signal: AbortSignal; readonly token: number }>(stage: Stage) {
  const claims: T[] = [];
  const isOwner = async () => {
    const { kvs } = await stage.store.client.get('name/', { rangeEnd: 'name0' });
    const active = claims.filter(({ signal }) => !signal.aborted);
    return active.length === 1 && kvs.some((kv) => kv.createRevision === active[0]?.token);
  };
  return {
    claims,
    work: (claim: T) => {
      claims.push(claim);
      return new Promise<void>((resolve) => onAbort(claim.signal, resolve));
    },
    verify: () => stage.until('the work runs', isOwner),
  };
}

function lead(stage: Stage) {
  const leader = owner<api.LeaderTerm>(stage);
  const resource = stage.coordinator.lead('name', leader.work, { ttlMs: stage.ttlMs });
  return { ...leader, resource: stage.keep(resource) };
}

function assign(stage: Stage) {
  const replica = owner<api.AssignedItem>(stage);
  const resource = stage.coordinator.assign('name', ['item'], replica.work, { ttlMs: stage.ttlMs });
  return { ...replica, resource: stage.keep(resource) };
}

async function verified<T extends Running>(running: T): Promise<T> {
  await running.verify();
  return running;
}

/** A job that must run each tick only once. */
function jobRow(outcome: () => unknown): BackgroundRow {
  return background((stage) => {
    const ticks: number[] = [];
    const schedule = { everyMs: stage.gateway ? 100 : 1_000 };
    const run = ({ tick }: api.JobRun) => {
      ticks.push(tick.getTime());
      return outcome();
    };
    stage.keep(stage.coordinator.job('name', schedule, run, { ttlMs: stage.ttlMs }));
    return {
      async verify() {
        const { length } = ticks;
        await stage.until('a tick runs', () => ticks.length > length);
        assert.deepEqual(ticks, [...new Set(ticks)]);
      },
    };
  });
}

const CURSOR = 'name/@raftkv/job/active/cursor';

async function idleJob(stage: Stage): Promise<api.Job> {
  const job = stage.keep(stage.coordinator.job('name', { cron: '0 * * * *' }, () => undefined));
  await stage.until('the job exists', async () => (await versionOf(stage, CURSOR)) > 0);
  return job;
}

/** The job is closed, so that its keys change only through the call. */
function jobCall(send: (job: api.Job, options: api.Call) => Promise<unknown>): CallRow {
  return {
    kind: 'call',
    async prepare(stage) {
      const job = await idleJob(stage);
      await job.close();
      return (options) => send(job, options);
    },
  };
}

const pendingTicks = async ({ store }: Stage) =>
  (await store.keys()).filter((key) => key.includes('/ticks/')).length;

async function hasNewValue({ store }: Stage): Promise<number> {
  const { kvs } = await store.client.get('name', { rangeEnd: 'namf' });
  return kvs.filter(({ value }) => value.toString() === 'new').length;
}

const register = async (stage: Stage) =>
  stage.keep(await stage.coordinator.register('name', 'old', { ttlMs: stage.ttlMs }));
const mirror = async (stage: Stage) => stage.keep(await stage.coordinator.mirror('key'));

async function leaseWithKey(stage: Stage): Promise<api.Lease> {
  const lease = stage.keep(await stage.coordinator.lease(stage.ttlMs));
  await stage.coordinator.put('name', '', { lease });
  return lease;
}

const coordinator: Rows<api.Coordinator> = {
  get: {
    single: read(({ coordinator }, options) => coordinator.get('old/1', options)),
    shared: read(async ({ coordinator }, options) => {
      const gets = ['old/1', 'old/2', 'old/1'].map((key) => coordinator.get(key, options));
      await Promise.allSettled(gets);
      // The first get is sent alone.
      assert.notEqual((await gets[1])?.key, 'old/1');
    }),
  },
  list: read(({ coordinator }, options) => coordinator.list('old/', { ...options, pageSize: 1 })),
  keys: read(({ coordinator }, options) => coordinator.keys('old/', { ...options, pageSize: 1 })),
  scan: read(async ({ coordinator }, options) => {
    for await (const { value } of coordinator.scan('old/', options)) assert.equal(value, '1');
  }),
  put: {
    plain: write(({ coordinator }, options) => coordinator.put('key', '', options)),
    ifAbsent: write(({ coordinator }, options) =>
      coordinator.put('key', '', { ...options, ifAbsent: true }),
    ),
    ttlMs: write(({ coordinator }, options) =>
      coordinator.put('key', '', { ...options, ttlMs: HOUR_MS }),
    ),
  },
  delete: {
    plain: deletion(({ coordinator }, options) => coordinator.delete('old/1', options)),
    ifRevision: {
      kind: 'call',
      effects: isDeleted,
      async prepare({ coordinator, store }) {
        const ifRevision = (await store.client.put('old/1', '1')).header.revision;
        return (options) => coordinator.delete('old/1', { ...options, ifRevision });
      },
    },
  },
  update: write(({ coordinator }, options) => coordinator.update('key', () => '', options)),
  txn: {
    write: write(({ coordinator }, options) =>
      coordinator.txn({ then: [{ put: 'key', value: '' }] }, options),
    ),
    read: read(({ coordinator }, options) =>
      coordinator.txn({ then: [{ get: 'old/1' }] }, options),
    ),
  },
  watch: { snapshot: watchRow('snapshot'), revision: watchRow(1), now: watchRow('now') },
  mirror: {
    call: read(async ({ coordinator }, options) =>
      (await coordinator.mirror('old/', options)).close(),
    ),
    open: background(async (stage) => {
      const map = await mirror(stage);
      return seesChanges(stage, () => !map.isStale && map.get('key'));
    }),
  },
  lease: {
    call: read(
      async ({ coordinator, ttlMs }, options) =>
        void (await coordinator.lease(ttlMs, options)).close(),
    ),
    held: background(async (stage) => ({
      lost: (await leaseWithKey(stage)).signal,
      verify: async () => assert.equal(await versionOf(stage, 'name'), 1),
    })),
  },
  register: {
    call: acquisition((caller, options) => caller.register('name', '', options)),
    open: background(async (stage) => {
      const registration = await register(stage);
      let value = 'old';
      const isStored = async () => (await stage.store.valueOf('name')) === value;
      return {
        async verify() {
          await stage.until('the key is registered', isStored);
          await stage.run(registration.update((value = String(++lastValue))));
        },
      };
    }),
  },
  lock: lockRows((caller, options) => caller.lock('name', options)),
  tryLock: acquisition((caller, options) => caller.tryLock('name', options)),
  withLock: {
    call: work(({ coordinator }, options, run) => coordinator.withLock('name', run, options)),
    waiting: waiting('name/1', '', ({ coordinator }, options) =>
      coordinator.withLock('name', () => 0, options),
    ),
  },
  once: {
    call: work(({ coordinator }, options, run) => coordinator.once('name', run, options)),
    keepMs: work(({ coordinator }, options, run) =>
      coordinator.once('key', run, { ...options, keepMs: HOUR_MS }),
    ),
    waiting: waiting('name', 'running', ({ coordinator }, options) =>
      coordinator.once('name', () => 0, options),
    ),
  },
  job: {
    succeeding: jobRow(() => undefined),
    unrecoverable: jobRow(() => Promise.reject(new UnrecoverableError('no account'))),
  },
  assign: background(assign),
  lead: background((stage) => {
    const { verify, claims, resource } = lead(stage);
    assert.equal(resource.isLeader, false);
    return {
      async verify() {
        assert.equal(resource.isLeader, claims.at(-1)?.signal.aborted === false);
        await verify();
        const { key, token } = claims.at(-1)!;
        assert.equal(resource.isLeader, true);
        assert.equal((await stage.store.client.get(key)).kvs[0]?.createRevision, token);
      },
    };
  }),
  leader: background((stage) => {
    const leader = latest(stage, (signal) => stage.coordinator.leader('election', { signal }));
    return seesChanges(stage, () => leader()?.value, 'election/1', 1n);
  }),
  holder: {
    free: read(({ coordinator }, options) => coordinator.holder('name', options)),
    semaphore: {
      kind: 'call',
      async prepare(stage) {
        const { coordinator } = stage;
        const { client } = stage.store;
        for (const lease of [1n, 2n]) {
          await client.leaseGrant(3_600, lease);
          await client.put(`name/${lease}`, permit('name', 2).value, { lease });
          stage.keep({
            async [Symbol.asyncDispose]() {
              // A trouble may have ended the lease.
              if (stage.store.leases.find(lease)) await client.leaseRevoke(lease);
            },
          });
        }
        return (options) => coordinator.holder('name', options);
      },
    },
  },
  status: read(({ coordinator }, options) => coordinator.status(options)),
  namespace: write(({ coordinator }, options) =>
    coordinator.namespace('k').update('ey', () => '', options),
  ),
  close: closing((stage) => register(stage).then(() => stage.coordinator)),
  counter: LOCAL,
  semaphore: LOCAL,
  readWriteLock: LOCAL,
};

const counter: Rows<api.Counter> = {
  get: read(({ coordinator }, options) => coordinator.counter('key').get(options)),
  add: {
    plain: write(({ coordinator }, options) => coordinator.counter('key').add(1, options)),
    ttlMs: write(({ coordinator }, options) =>
      coordinator.counter('key').add(1, { ...options, ttlMs: HOUR_MS }),
    ),
  },
};

const semaphore: Rows<api.Semaphore> = {
  acquire: lockRows((caller, options) => caller.semaphore('name', 5).acquire(options)),
  withPermit: work(({ coordinator }, options, run) =>
    coordinator.semaphore('name', 5).withPermit(run, options),
  ),
};

const readWriteLock: Rows<api.ReadWriteLock> = {
  read: lockRows((caller, options) => caller.readWriteLock('name').read(options)),
  write: lockRows((caller, options) => caller.readWriteLock('name').write(options)),
  withRead: work(({ coordinator }, options, run) =>
    coordinator.readWriteLock('name').withRead(run, options),
  ),
  withWrite: work(({ coordinator }, options, run) =>
    coordinator.readWriteLock('name').withWrite(run, options),
  ),
};

const lock: Rows<api.Lock> = {
  release: closing(async ({ coordinator, ttlMs }) => {
    const held = await coordinator.lock('name', { ttlMs });
    return { close: () => held.release() };
  }),
  throwIfLost: LOCAL,
  releaseAndCheck: INTERNAL,
};

const lease: Rows<api.Lease> = {
  close: closing(leaseWithKey),
  throwIfLost: LOCAL,
  attach: INTERNAL,
  release: INTERNAL,
  onDeadline: INTERNAL,
  lose: INTERNAL,
  loseIfNotFound: INTERNAL,
  reportLoss: INTERNAL,
};

const map: Rows<Omit<api.LiveMap<string>, keyof ReadonlyMap<string, string>>> = {
  waitFor: {
    kind: 'call',
    async prepare(stage) {
      const open = await mirror(stage);
      const { header } = await stage.store.client.put('other', '');
      return (options) => open.waitFor(header.revision, options);
    },
  },
  close: closing(mirror),
  entry: LOCAL,
  onChange: LOCAL,
};

const registration: Rows<api.Registration> = {
  update: {
    kind: 'call',
    prepare: (stage) =>
      register(stage).then((registered) => (options) => registered.update('new', options)),
    effects: hasNewValue,
    isRepeatable: true,
  },
  close: closing(register),
};

const job: Rows<api.Job> = {
  status: jobCall((handle, options) => handle.status(options)),
  runNow: { ...jobCall((handle, options) => handle.runNow(options)), effects: pendingTicks },
  retry: {
    ...jobCall((handle, options) => handle.retry(new Date(0), options)),
    effects: pendingTicks,
  },
  remove: {
    ...jobCall((handle, options) => handle.remove(options)),
    effects: async (stage) => Number((await versionOf(stage, CURSOR)) === 0),
  },
  close: closing(idleJob),
};

const assignment: Rows<api.Assignment> = {
  update: background((stage) => {
    const { resource } = assign(stage);
    return {
      verify() {
        const item = String(++lastValue);
        resource.update([item]);
        return stage.until('the new item is owned', () => resource.owned.join() === item);
      },
    };
  }),
  close: closing(async (stage) => (await verified(assign(stage))).resource),
};

const candidate: Rows<api.Candidate> = {
  close: closing(async (stage) => (await verified(lead(stage))).resource),
};

const term: Rows<api.LeaderTerm> = {
  proclaim: {
    kind: 'call',
    async prepare(stage) {
      const { claims } = await verified(lead(stage));
      return (options) => claims[0]!.proclaim('new', options);
    },
    effects: hasNewValue,
    isRepeatable: true,
  },
  throwIfLost: LOCAL,
};

/** Unlike the coordinator, the client of `raftkv/etcd` waits for a member only on request. */
const patient = (options: api.Call) => ({ ...options, waitForReady: true });

const client: Rows<RemoteClient> = {
  get: read(({ client }, options) => client.get('old/1', {}, patient(options))),
  put: write(({ client }, options) => client.put('key', '', {}, patient(options))),
  del: deletion(({ client }, options) => client.del('old/1', {}, patient(options))),
  txn: write(({ client }, options) =>
    client.txn({ success: [opPut('key', '')] }, patient(options)),
  ),
  call: write(({ client }, options) =>
    client.call(KVService.Put, { key: keyOf('key') }, patient(options)),
  ),
  leaseGrant: {
    ...read(({ client }, options) => client.leaseGrant(3_600, 0n, patient(options))),
    effects: ({ store }) => store.leases.size,
  },
  leaseRevoke: {
    kind: 'call',
    async prepare({ client }) {
      const { ID } = await client.leaseGrant(3_600);
      return (options) => client.leaseRevoke(ID, patient(options));
    },
    effects: ({ store }) => 1 - store.leases.size,
  },
  leaseKeepAlive: read(({ client }, options) => client.leaseKeepAlive(1n, patient(options))),
  memberList: read(({ client }, options) => client.memberList(patient(options))),
  status: read(({ client }, options) => client.status(patient(options))),
  receive: read(({ client }, options) =>
    client.receive(KVService.RangeStream, { key: keyOf('old/1') }, () => undefined, options),
  ),
  watch: background((stage) => {
    const response = latest(stage, (signal) =>
      stage.client.watch('key', { startRevision: 1, signal }),
    );
    return seesChanges(stage, () => response()?.events.at(-1)?.kv.value.toString());
  }),
  close: LOCAL,
};

function flatten(name: string, tree: object | string): [string, Row][] {
  if (typeof tree === 'string') return [];
  if ('kind' in tree) return [[name, tree as Row]];
  return Object.entries(tree).flatMap(([part, subtree]) =>
    flatten(name ? `${name}.${part}` : part, subtree as object | string),
  );
}

/** All rows by name, such as `coordinator.put.ttlMs`. */
export const ROWS = flatten('', {
  coordinator,
  counter,
  semaphore,
  readWriteLock,
  lock,
  lease,
  map,
  registration,
  job,
  assignment,
  candidate,
  term,
  client,
});

/**
 * Gives each request of the row that can be part of a batch two companions. The first goes alone.
 */
function inBatches(row: CallRow): CallRow {
  return {
    ...row,
    async prepare(stage) {
      const { client, channel } = stage;
      const send = await row.prepare(stage);
      await stage.until('the client sends batches', async () => {
        await Promise.all([1, 2, 3].map(() => client.put('companion', '')));
        return channel.methods.filter((method) => method === 'Execute').length > 1;
      });
      const call = client.call.bind(client);
      client.call = (method, request, options) => {
        const same = { ...options, onUnknownOutcome: () => undefined };
        for (let count = method.batched ? 2 : 0; count > 0; count--) {
          call(KVService.Put, { key: 'companion' }, same).catch(() => undefined);
        }
        return call(method, request, options);
      };
      return send;
    },
  };
}

/** The calls that write, once more. */
export const BATCHED_ROWS = ROWS.flatMap(([name, row]): [string, Row][] =>
  row.kind === 'call' && row.effects ? [[`${name}.batched`, inBatches(row)]] : [],
);
