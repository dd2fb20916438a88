import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { ElectionService, keyOf } from '../../../src/etcd.js';
import { codeOf, leadOnce } from '../../unit/coordination/support.js';
import { type Cases, repeat, type Scene } from './repeat.js';

const nothing = () => undefined;

/** Cancels a call just after it was sent, so that its response is usually on its way. */
async function cancel(call: (signal: AbortSignal) => Promise<unknown>): Promise<void> {
  const controller = new AbortController();
  const reason = new Error('cancelled');
  const ended = call(controller.signal).catch((thrown: Error) => {
    if (thrown !== reason && thrown.cause !== reason) throw thrown;
  });
  await setImmediate();
  controller.abort(reason);
  await ended;
}

function allowTimeout(thrown: unknown): void {
  assert.match(codeOf(thrown), /TIMEOUT/, String(thrown));
}

async function first<T>(values: AsyncIterable<T>): Promise<T> {
  for await (const value of values) return value;
  assert.fail('the iteration has ended');
}

/** With Node.js 24, these once broke the connection after about 550 repetitions. */
export const FRAGILE: Cases = {
  withLock: ({ coordinator, name, signal }) => coordinator.withLock(name, nothing, { signal }),
  'a cancelled watch': ({ coordinator, name }) =>
    cancel((signal) => first(coordinator.watch(name, { signal }))),
};

export const CANCELLABLE = {
  get: ({ coordinator, name, signal }) => coordinator.get(name, { signal }),
  put: ({ coordinator, name, signal }) => coordinator.put(name, '', { signal }),
  renewal: ({ client, signal }) => client.leaseKeepAlive(1n, { signal }),
  lock: ({ coordinator, name, signal }) => coordinator.withLock(name, nothing, { signal }),
} satisfies Cases;

/** Repeats the cancellation of each call, both as fast as possible and at the member's pace. */
export function repeatCancelled(times: number, calls: Cases): void {
  for (const [title, call] of Object.entries(calls)) {
    const cancelled = (scene: Scene) => cancel((signal) => call({ ...scene, signal }));
    // These callers can outrun the member. The client then resets the calls that stay unanswered.
    repeat(times, { [`a cancelled ${title}`]: cancelled }, true);
    const paced = (scene: Scene) => cancelled(scene).then(() => call(scene));
    repeat(times, { [`a cancelled ${title}, and then a completed one`]: paced });
  }
}

/** A stream can be cancelled only by a reset, and a timeout can look like a failed member. */
export const INTERRUPTED: Cases = {
  'a cancelled stream': ({ client, name }) =>
    cancel((signal) =>
      client.receive(ElectionService.Observe, { name: keyOf(name) }, nothing, { signal }),
    ),
  'a get that times out': ({ coordinator, name }) =>
    coordinator.get(name, { timeoutMs: 2 }).catch(allowTimeout),
  'a put that times out': ({ coordinator, name }) =>
    coordinator.put(name, '', { timeoutMs: 2 }).catch(allowTimeout),
};

export const CALLS: Cases = {
  async 'put, get and delete'({ coordinator, name, signal }) {
    await coordinator.put(name, 'value', { signal });
    await coordinator.get(name, { signal });
    await coordinator.delete(name, { signal });
  },
  async 'list, keys and scan'({ coordinator, name, signal }) {
    await coordinator.list(name, { signal });
    await coordinator.keys(name, { signal });
    for await (const { key } of coordinator.scan(name, { signal })) assert.fail(key);
  },
  update: ({ coordinator, name, signal }) => coordinator.update(name, () => '', { signal }),
  'txn in a namespace': ({ coordinator, name, signal }) =>
    coordinator.namespace(name).txn({ then: [{ put: 'key', value: '' }] }, { signal }),
  async counter({ coordinator, name, signal }) {
    const counter = coordinator.counter(name);
    assert.equal(await counter.add(1, { signal }), await counter.get({ signal }));
  },
  watch: ({ coordinator, name, signal }) => first(coordinator.watch(name, { signal })),
  async mirror({ coordinator, name, signal }) {
    await using mirror = await coordinator.mirror(name, { signal });
    await mirror.waitFor((await coordinator.put(name, '')).revision, { signal });
  },
  async lease({ coordinator, client, signal }) {
    await using lease = await coordinator.lease(10_000, { signal });
    await client.leaseKeepAlive(BigInt(`0x${lease.id}`), { signal });
  },
  async register({ coordinator, name, signal }) {
    await using registration = await coordinator.register(name, 'a', { signal });
    await registration.update('b', { signal });
  },
  status: ({ coordinator, signal }) => coordinator.status({ signal }),
};

export const RECIPES: Cases = {
  'a contended lock': ({ coordinator, signal }) => coordinator.withLock('all', nothing, { signal }),
  async 'lock, tryLock, holder and a wait that times out'({ coordinator, name, signal }) {
    await using lock = await coordinator.lock(name, { signal });
    assert.equal(await coordinator.tryLock(name, { signal }), null);
    assert.equal((await coordinator.holder(name, { signal }))?.token, lock.token);
    await assert.rejects(coordinator.lock(name, { signal, waitMs: 10 }), { code: /TIMEOUT/ });
  },
  async 'semaphore and readWriteLock'({ coordinator, name, signal }) {
    await (await coordinator.semaphore(name, 2).acquire({ signal })).release();
    await (await coordinator.readWriteLock(name).read({ signal })).release();
    await (await coordinator.readWriteLock(name).write({ signal })).release();
  },
  leader: ({ coordinator, name, signal }) => first(coordinator.leader(name, { signal })),
};

export const WORK: Cases = {
  async once({ coordinator, name, signal }) {
    assert.ok((await coordinator.once(name, nothing, { signal })).ran);
    await coordinator.delete(name);
  },
  lead: ({ coordinator, name }) => leadOnce(coordinator, name, (term) => term.proclaim('a')),
  async 'job, runNow, status and remove'({ coordinator, name, signal }) {
    let onRun = nothing as () => void;
    const job = coordinator.job(
      name,
      () => null,
      () => onRun(),
    );
    await Promise.all([new Promise<void>((resolve) => (onRun = resolve)), job.runNow({ signal })]);
    await job.status({ signal });
    await job.remove({ signal });
  },
  assign: ({ coordinator, name }) =>
    new Promise<void>((resolve) => {
      const assignment = coordinator.assign(name, ['item'], () => resolve(assignment.close()));
    }),
};
