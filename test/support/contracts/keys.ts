import assert from 'node:assert/strict';
import { json, type Transaction } from '../../../src/coordination/index.js';
import { LeaseService } from '../../../src/rpc/generated/etcdserverpb.js';
import { type Cases, keysUnder } from './support.js';

/** The key space: reading, writing, transactions, namespaces. */
export const KEYS: Cases = {
  async 'puts, reads and deletes a key'({ coordinator, name }) {
    assert.equal(await coordinator.get(name), undefined);
    const first = await coordinator.put(name, 'one');
    const second = await coordinator.put(name, 'zwei €');
    assert.deepEqual(await coordinator.get(name), {
      key: name,
      value: 'zwei €',
      revision: second.revision,
      createRevision: first.revision,
      version: 2,
    });
    assert.equal((await coordinator.get(name, { revision: first.revision }))?.value, 'one');
    assert.equal((await coordinator.get(name, { serializable: true }))?.key, name);
    assert.equal((await coordinator.delete(name)).deleted, 1);
    assert.equal((await coordinator.delete({ prefix: name })).deleted, 0);
  },

  async 'errors can be distinguished by their code and reason'({ coordinator, raw, name }) {
    const lease = await coordinator.lease(60_000);
    await raw.leaseRevoke(lease.leaseId);
    const lost = { code: 'COORDINATION_LEASE_LOST', maybeApplied: false };
    await assert.rejects(coordinator.put(name, '', { lease }), lost);
    await assert.rejects(coordinator.txn({ then: [{ put: name, value: '', lease }] }), lost);
    const rejected = (reason: string) => ({ code: 'CLIENT_REJECTED', reason });
    await assert.rejects(raw.leaseRevoke(lease.leaseId), rejected('LEASE_NOT_FOUND'));
    await assert.rejects(coordinator.get(name, { revision: 2 ** 52 }), rejected('FUTURE_REVISION'));
    const twice = coordinator.txn({ then: [{ put: name, value: '' }, { delete: name }] });
    await assert.rejects(twice, rejected('DUPLICATE_KEY'));
  },

  async 'a conditional put is applied only if its condition is true'({ coordinator, name }) {
    const { revision } = await coordinator.put(name, 'first', { ifAbsent: true });
    const conflict = { code: 'COORDINATION_CONFLICT', maybeApplied: false };
    await assert.rejects(coordinator.put(name, 'again', { ifAbsent: true }), conflict);
    await coordinator.put(name, 'second', { ifRevision: revision });
    await assert.rejects(coordinator.put(name, 'third', { ifRevision: revision }), conflict);
    assert.equal((await coordinator.get(name))?.value, 'second');
  },

  async 'a key with a TTL expires'({ coordinator, name, until }) {
    const { revision } = await coordinator.put(name, 'soon gone', { ttlMs: 1_000 });
    assert.match((await coordinator.get(name, { revision }))?.lease ?? '', /^[0-9a-f]{16}$/);
    await until('the key is gone', async () => (await coordinator.get(name)) === undefined);
  },

  async 'a put that conflicts leaves no lease behind'({ coordinator, raw, name, until }) {
    await coordinator.put(name, 'there');
    const leases = async () =>
      (await raw.call(LeaseService.LeaseLeases, {})).leases.map(({ ID }) => ID);
    const before = new Set(await leases());
    const put = coordinator.put(name, 'not', { ttlMs: 600_000, ifAbsent: true });
    await assert.rejects(put, { code: 'COORDINATION_CONFLICT' });
    await until('no lease is left', async () => (await leases()).every((id) => before.has(id)));
  },

  async 'a list reads all pages at the same revision'({ own }) {
    const keys = Array.from({ length: 25 }, (_, number) => `k${String(number).padStart(2, '0')}`);
    for (const key of keys) await own.put(key, `of ${key}`);
    const listed: string[] = [];
    for await (const { key } of own.scan('k', { pageSize: 10 })) {
      // The list does not contain these changes, because they follow the first page.
      if (listed.length === 5) await own.delete({ prefix: 'k1' });
      if (listed.length === 6) await own.put('k99', 'new');
      listed.push(key);
    }
    assert.deepEqual(listed, keys);
    const left = [...keys.filter((key) => !key.startsWith('k1')), 'k99'];
    const now = await own.list('', { pageSize: 4, order: 'descending' });
    assert.deepEqual(
      now.map(({ key }) => key),
      left.toReversed(),
    );
    assert.deepEqual(await own.keys('k', { pageSize: 3, limit: 7 }), left.slice(0, 7));
    assert.deepEqual(await own.list('none'), []);
  },

  async 'an update returns the new entry and keeps the lease'({ coordinator, name }) {
    await coordinator.put(name, 'a', { ttlMs: 60_000 });
    const entry = await coordinator.update(name, async (old) => `${old}b`);
    assert.equal(entry.value, 'ab');
    assert.deepEqual(await coordinator.get(name), entry);
    assert.ok(entry.lease !== undefined);
    await assert.rejects(
      coordinator.update(name, () => Promise.reject(new Error('of the change'))),
      /of the change/,
    );
  },

  async 'a transaction executes one of its branches'({ own }) {
    await own.put('a', '1');
    // Although it has `then`, it can be the result of a promise.
    const txn = await Promise.resolve<Transaction<string>>({
      if: [
        { key: 'a', value: '1' },
        { key: 'b', exists: false },
        { key: 'a', version: 1 },
      ],
      then: [{ put: 'b', value: '2' }, { get: { prefix: '' } }],
      else: [{ delete: 'a' }, { get: 'b' }],
    });
    const first = await own.txn(txn);
    assert.equal(first.succeeded, true);
    assert.deepEqual(first.results[1]?.entries, await own.list(''));
    const { succeeded, results } = await own.txn(txn);
    assert.deepEqual([succeeded, results[0]?.deleted, results[1]?.entries.length], [false, 1, 1]);
    const compared = await own.txn({
      if: [
        { key: 'b', revision: first.revision },
        { key: 'b', createRevision: 1, is: '>' },
      ],
    });
    assert.equal(compared.succeeded, true);
  },

  async 'a namespace isolates its keys, even when nested'({ join, raw, name }) {
    const coordinator = join({ namespace: `${name}/` });
    const inner = coordinator.namespace('in/', { codec: json<number[]>() });
    await inner.put('key', [1]);
    assert.deepEqual(await keysUnder(raw, `${name}/`), ['in/key']);
    assert.equal((await coordinator.get('in/key'))?.value, '[1]');
    assert.deepEqual(await inner.list(''), [await inner.get('key')]);
    await inner.withLock('lock', async () => {
      const [, key = ''] = await keysUnder(raw, `${name}/in/`);
      assert.match(key, /^lock\/[0-9a-f]+$/);
    });
    assert.equal((await inner.delete({ prefix: '' })).deleted, 1);
    await assert.rejects((inner as unknown as typeof coordinator).close(), /close its coordinator/);
    assert.equal(await inner.get('key'), undefined);
  },

  async 'returns the status of the cluster'({ isProxy, coordinator, name, until }) {
    const { revision } = await coordinator.put(name, '');
    const status = await coordinator.status();
    assert.match(status.clusterId, /^[0-9a-f]{16}$/);
    // etcd's proxy lists only itself.
    assert.equal(
      status.members.some(({ id }) => id === status.leader),
      !isProxy,
    );
    assert.ok(status.term >= 1);
    await until(
      'every member has heard of it',
      async () => (await coordinator.status()).revision >= revision,
    );
  },

  async 'an aborted call rejects with the reason of its signal'({ coordinator, name }) {
    const reason = new Error('given up');
    const signal = AbortSignal.abort(reason);
    await assert.rejects(coordinator.get(name, { signal }), reason);
    await assert.rejects(coordinator.put(name, '', { signal }), reason);
    await assert.rejects(coordinator.lock(name, { signal }), reason);
    await assert.rejects(coordinator.list(name, { signal }), reason);
    assert.equal(await coordinator.get(name), undefined);
  },
};
