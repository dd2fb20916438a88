import assert from 'node:assert/strict';
import { keyOf } from '../../../src/client/messages.js';
import { prefixEnd } from '../../../src/client/ranges.js';
import { ElectionService } from '../../../src/rpc/generated/v3electionpb.js';
import { type Cases, Collected } from './support.js';

/** The parts of the client for etcd's API that the coordinator does not use. */
export const CLIENT: Cases = {
  async 'a range has an order, bounds and a count'({ raw, own, name }) {
    await own.put('a', '');
    const { revision } = await own.put('b', '');
    await own.put('c', '');
    const get = (options: object) =>
      raw.get(`${name}/`, { rangeEnd: prefixEnd(`${name}/`), ...options });
    const keys = async (options: object) =>
      (await get(options)).kvs.map(({ key }) => String(key).at(-1)).join('');
    assert.equal(await keys({ sortOrder: 'DESCEND', sortTarget: 'CREATE', limit: 2 }), 'cb');
    assert.equal(await keys({ maxCreateRevision: revision, minModRevision: revision }), 'b');
    const { count, kvs } = await get({ countOnly: true });
    assert.deepEqual([count, kvs], [3, []]);
  },

  async 'a watch applies its filters, and waits for a slow reader'({ raw, name }) {
    const puts = raw.watch(name, { noDelete: true });
    const deletes = raw.watch(name, { noPut: true });
    await Promise.all([puts.created, deletes.created]);
    // More than the client buffers for an unread watch.
    for (let count = 0; count < 100; count++) {
      await raw.put(name, Buffer.alloc(100_000, count));
      if (count === 50) await raw.del(name);
    }
    assert.equal((await new Collected(deletes).at(0)).events[0]?.type, 'delete');
    let next = 0;
    for await (const { events } of puts) {
      for (const { kv } of events) assert.equal(kv.value[0], next++);
      if (next === 100) break;
    }
  },

  async 'a lease can have any 64-bit ID'({ raw, name }) {
    const id = -(2n ** 63n) + 1n;
    await raw.leaseGrant(60, id);
    await raw.put(name, '', { lease: id });
    assert.equal((await raw.get(name)).kvs[0]?.lease, id);
    assert.equal((await raw.leaseKeepAlive(id)).ID, id);
    await raw.leaseRevoke(id);
  },

  async 'the Election service has a leader, which observers see'({ raw, name, until }) {
    const election = { name: keyOf(name), lease: (await raw.leaseGrant(60)).ID };
    const stop = new AbortController();
    let value = '';
    const observing = raw.receive(
      ElectionService.Observe,
      election,
      ({ kv }) => (value = String(kv?.value)),
      { signal: stop.signal },
    );
    await raw.call(ElectionService.Campaign, { ...election, value: Buffer.from('one') });
    await until('the observer sees the leader', () => value === 'one');
    stop.abort();
    await assert.rejects(observing, { code: 'CLIENT_ABORTED' });
  },

  async 'closing a client ends its calls and watches'({ raw, name }) {
    const aborted = { code: 'CLIENT_ABORTED' };
    await assert.rejects(raw.watch(name, { signal: AbortSignal.abort() }).created, aborted);
    const watch = new Collected(raw.watch(name));
    const calls = [raw.put(name, ''), raw.get(name), raw.leaseKeepAlive(1n)];
    raw.close();
    await Promise.all([...calls, raw.get(name)].map((call) => assert.rejects(call, aborted)));
    assert.equal(await watch.ended, null);
    assert.throws(() => raw.watch(name), aborted);
  },
};
