import assert from 'node:assert/strict';
import { after, before, test, type TestContext } from 'node:test';
import type { ClusterClient } from '../../src/client/cluster-client.js';
import { ClientError, type ClientErrorCode } from '../../src/client/errors.js';
import {
  compare,
  keyOf,
  opDelete,
  opGet,
  opPut,
  opTxn,
  rangeResult,
} from '../../src/client/messages.js';
import { prefixEnd } from '../../src/client/ranges.js';
import type { KeyValueEvent, Watcher, WatchResponse } from '../../src/client/types.js';
import { KVService, LeaseService } from '../../src/rpc/generated/etcdserverpb.js';
import { ElectionService } from '../../src/rpc/generated/v3electionpb.js';
import { LockService } from '../../src/rpc/generated/v3lockpb.js';
import { until } from '../until.js';

/** A cluster under test. It can contain keys of earlier tests. */
export interface ClientFixture {
  connect(options?: { readonly commandTimeoutMs?: number }): ClusterClient;
  dispose(): Promise<void>;
}

const TIMEOUT_MS = 60_000;
let prefixes = 0;

/** The behaviour of every Client, over any channel. */
export function clientContract(
  kind: string,
  {
    open,
    skip = false,
  }: { readonly open: () => Promise<ClientFixture>; readonly skip?: string | false },
): void {
  let fixture: ClientFixture | undefined;
  before(async () => {
    if (skip === false) fixture = await open();
  });
  after(() => fixture?.dispose());

  const behaves = (
    title: string,
    body: (client: ClusterClient, key: string, context: TestContext) => Promise<void>,
  ) => {
    void test(`${kind}: ${title}`, { skip, timeout: TIMEOUT_MS }, async (context) => {
      assert.ok(fixture);
      const client = fixture.connect();
      try {
        await body(client, `contract/${process.pid}-${++prefixes}/`, context);
      } finally {
        client.close();
      }
    });
  };

  behaves('reads a written key with its revisions', async (client, key) => {
    const first = await client.put(key, 'one');
    const second = await client.put(key, Buffer.from('two'), { prevKv: true });
    assert.equal(second.header.revision, first.header.revision + 1);
    assert.equal(second.prevKv?.value.toString(), 'one');
    const { kvs, count, more } = await client.get(key);
    assert.deepEqual([count, more], [1, false]);
    assert.deepEqual(kvs[0], {
      key: Buffer.from(key),
      value: Buffer.from('two'),
      createRevision: first.header.revision,
      modRevision: second.header.revision,
      version: 2,
      lease: 0n,
    });
    const old = await client.get(key, { revision: first.header.revision });
    assert.equal(old.kvs[0]?.value.toString(), 'one');
    const { deleted, prevKvs } = await client.del(key, { prevKv: true });
    assert.deepEqual([deleted, prevKvs[0]?.value.toString()], [1, 'two']);
    assert.equal((await client.get(key)).count, 0);
  });

  behaves('applies limit, order and revision bounds to ranges', async (client, key) => {
    const revisions: number[] = [];
    for (const name of ['a', 'b', 'c']) {
      revisions.push((await client.put(key + name, name)).header.revision);
    }
    const range = { rangeEnd: prefixEnd(key) };
    const names = async (options: object): Promise<string> => {
      const { kvs } = await client.get(key, { ...range, ...options });
      return kvs.map((kv) => kv.key.toString().slice(key.length)).join('');
    };
    assert.equal(await names({}), 'abc');
    assert.equal(await names({ limit: 2 }), 'ab');
    assert.equal(await names({ sortOrder: 'DESCEND' }), 'cba');
    assert.equal(await names({ sortOrder: 'DESCEND', sortTarget: 'CREATE', limit: 1 }), 'c');
    assert.equal(await names({ maxCreateRevision: revisions[1] }), 'ab');
    assert.equal(await names({ minModRevision: revisions[1] }), 'bc');
    assert.equal(await names({ serializable: true, keysOnly: true }), 'abc');
    const counted = await client.get(key, { ...range, countOnly: true });
    assert.deepEqual([counted.count, counted.kvs.length], [3, 0]);
    assert.equal((await client.get(key, { ...range, limit: 1 })).more, true);
    const { header, deleted, prevKvs } = await client.del(key, { ...range, prevKv: true });
    assert.deepEqual([header.revision, deleted], [(revisions[2] ?? 0) + 1, 3]);
    assert.deepEqual(
      prevKvs.map((kv) => kv.value.toString()),
      ['a', 'b', 'c'],
    );
  });

  behaves('a transaction executes one of its two branches', async (client, key) => {
    const isNew = compare(key, 'createRevision', '=', 0);
    const txn = {
      compare: [isNew],
      success: [opPut(key, 'x'), opGet(key)],
      failure: [opGet(key), opDelete(key)],
    };
    const done = await client.txn(txn);
    assert.equal(done.succeeded, true);
    assert.equal(rangeResult(done.responses[1])[0]?.value.toString(), 'x');
    // An empty value differs from an absent one.
    assert.equal(
      (await client.txn({ compare: [compare(key, 'value', '=', '')] })).succeeded,
      false,
    );
    const [read, removed] = (await client.txn(txn)).responses;
    assert.equal(rangeResult(read)[0]?.value.toString(), 'x');
    assert.ok(
      removed?.response?.case === 'responseDeleteRange' && removed.response.value.deleted === 1,
    );
    const [inner] = (
      await client.txn({ success: [opTxn({ compare: [isNew], success: [opPut(key, 'y')] })] })
    ).responses;
    assert.ok(inner?.response?.case === 'responseTxn' && inner.response.value.succeeded);
  });

  behaves('a rejected request reports the text of etcd and is not retryable', async (client) => {
    const error = await failure(client.put('', 'v'), 'CLIENT_REJECTED');
    assert.equal(error.message, 'etcdserver: key is not provided');
    assert.deepEqual([error.maybeApplied, error.retryable], [false, false]);
    await failure(client.get('k', { revision: Number.MAX_SAFE_INTEGER }), 'CLIENT_REJECTED');
  });

  behaves(
    'a watch returns every change after its creation once and in order',
    async (client, key) => {
      const watch = client.watch(key, { rangeEnd: prefixEnd(key) });
      const created = await watch.created;
      for (let count = 1; count <= 50; count++) await client.put(key + (count % 7), String(count));
      const { header } = await client.del(key, { rangeEnd: prefixEnd(key) });
      const events = await eventsThrough(watch, header.revision);
      assert.deepEqual(
        events.slice(0, 50).map(({ kv }) => kv.value.toString()),
        Array.from({ length: 50 }, (_, position) => String(position + 1)),
      );
      assert.deepEqual(
        events.slice(50).map(({ type, kv }) => [type, kv.modRevision, kv.createRevision]),
        Array.from({ length: 7 }, () => ['delete', header.revision, 0]),
      );
      assert.ok((events[0]?.kv.modRevision ?? 0) > created);
    },
  );

  behaves(
    'a watch returns history from its start revision, in complete revisions',
    async (client, key) => {
      const first = await client.put(`${key}0`, '0');
      const puts = ['a', 'b', 'c'].map((name) => opPut(key + name, name));
      const { header } = await client.txn({ success: puts });
      await client.put(`${key}1`, '1');
      const watch = client.watch(key, {
        rangeEnd: prefixEnd(key),
        startRevision: first.header.revision + 1,
      });
      for await (const { events } of watch) {
        const together = events.filter(({ kv }) => kv.modRevision === header.revision);
        assert.deepEqual(
          together.map(({ kv }) => kv.value.toString()),
          ['a', 'b', 'c'],
        );
        break;
      }
    },
  );

  behaves('applies filters and returns previous values', async (client, key) => {
    const plain = client.watch(key);
    const withPrevious = client.watch(key, { prevKv: true });
    const deletes = client.watch(key, { noPut: true });
    const puts = client.watch(key, { noDelete: true });
    await Promise.all([plain.created, withPrevious.created, deletes.created, puts.created]);
    const first = await client.put(key, 'one');
    await client.put(key, 'two');
    const removed = await client.del(key);
    const last = await client.put(key, 'three');
    const told = (events: readonly KeyValueEvent[]): unknown[] =>
      events.map(({ type, kv, prevKv }) => [type, kv.value.toString(), prevKv?.value.toString()]);
    assert.deepEqual(told(await eventsThrough(plain, first.header.revision)), [
      ['put', 'one', undefined],
    ]);
    assert.deepEqual(told(await eventsThrough(withPrevious, last.header.revision)), [
      ['put', 'one', undefined],
      ['put', 'two', 'one'],
      ['delete', '', 'two'],
      ['put', 'three', undefined],
    ]);
    assert.deepEqual(told(await eventsThrough(deletes, removed.header.revision)), [
      ['delete', '', undefined],
    ]);
    assert.equal((await eventsThrough(puts, last.header.revision)).length, 3);
  });

  behaves(
    'returns a progress notification on request, after all earlier events',
    async (client, key) => {
      const watch = client.watch(key);
      await watch.created;
      const { header } = await client.put(key, 'v');
      const elsewhere = await client.put(`${key}elsewhere`, 'v');
      await eventsThrough(watch, header.revision);
      watch.requestProgress();
      for await (const { events, header: mark } of watch) {
        assert.deepEqual(events, []);
        assert.ok(mark.revision >= elsewhere.header.revision);
        break;
      }
    },
  );

  behaves(
    'a watch from a compacted revision reports the first available one',
    async (client, key) => {
      const first = await client.put(key, 'one');
      const second = await client.put(key, 'two');
      await client.call(KVService.Compact, { revision: second.header.revision });
      const late = client.watch(key, { startRevision: first.header.revision });
      const error = await failure(readAll(late), 'CLIENT_COMPACTED');
      assert.equal(error.compactRevision, second.header.revision);
      const inTime = client.watch(key, { startRevision: second.header.revision });
      assert.equal((await eventsThrough(inTime, second.header.revision)).length, 1);
      await failure(client.get(key, { revision: first.header.revision }), 'CLIENT_REJECTED');
    },
  );

  behaves('a rejected watch does not affect other watches', async (client, key) => {
    const good = client.watch(key);
    const error = await failure(readAll(client.watch('z', { rangeEnd: 'a' })), 'CLIENT_REJECTED');
    assert.equal(error.message, 'mvcc: watcher range is empty');
    await good.created;
    const { header } = await client.put(key, 'v');
    assert.equal((await eventsThrough(good, header.revision)).length, 1);
  });

  behaves('many watches receive their events concurrently', async (client, key) => {
    const watches = Array.from({ length: 200 }, (_, position) => client.watch(`${key}${position}`));
    await Promise.all(watches.map(({ created }) => created));
    const puts = await Promise.all(
      watches.map((_, position) => client.put(`${key}${position}`, String(position))),
    );
    const told = await Promise.all(
      watches.map((watch, position) => eventsThrough(watch, puts[position]?.header.revision ?? 0)),
    );
    assert.deepEqual(
      told.map((events) => events.map(({ kv }) => kv.value.toString())),
      watches.map((_, position) => [String(position)]),
    );
  });

  behaves('a slow reader receives all events, with limited memory', async (client, key) => {
    const value = Buffer.alloc(100_000, 'x');
    const watch = client.watch(key);
    await watch.created;
    let last = 0;
    // More than the client buffers for an unread watch.
    for (let count = 0; count < 100; count++) last = (await client.put(key, value)).header.revision;
    const events = await eventsThrough(watch, last);
    const revisions = events.map(({ kv }) => kv.modRevision);
    assert.equal(events.length, 100);
    assert.deepEqual(
      revisions,
      [...new Set(revisions)].sort((a, b) => a - b),
    );
  });

  behaves(
    'close(), its signal, leaving the loop or closing the client ends a watch',
    async (client, key) => {
      const closed = client.watch(key);
      const stop = new AbortController();
      const aborted = client.watch(key, { signal: stop.signal });
      const early = client.watch(key, { signal: AbortSignal.abort() });
      const left = client.watch(key);
      const last = client.watch(key);
      assert.deepEqual(await readAll(early), []);
      await failure(early.created, 'CLIENT_ABORTED');
      const ends = Promise.all([readAll(closed), readAll(aborted), readAll(last)]);
      await Promise.all([closed.created, aborted.created, left.created]);
      await client.put(key, 'v');
      for await (const { events } of left) {
        assert.equal(events.length, 1);
        break;
      }
      assert.deepEqual(await left[Symbol.asyncIterator]().next(), { done: true, value: undefined });
      closed.close();
      closed.close();
      stop.abort();
      client.close();
      await ends;
    },
  );

  behaves('grants, renews, queries and revokes leases with their keys', async (client, key) => {
    const { ID, TTL } = await client.leaseGrant(60);
    assert.equal(TTL, 60);
    await client.put(`${key}a`, '1', { lease: ID });
    await client.put(`${key}b`, '2', { lease: ID });
    assert.equal((await client.get(`${key}a`)).kvs[0]?.lease, ID);
    const renewed = await client.leaseKeepAlive(ID);
    assert.deepEqual([renewed.ID, renewed.TTL], [ID, 60]);
    const {
      keys,
      grantedTTL,
      TTL: left,
    } = await client.call(LeaseService.LeaseTimeToLive, { ID, keys: true });
    assert.deepEqual(keys.map(String).sort(), [`${key}a`, `${key}b`]);
    assert.equal(grantedTTL, 60);
    assert.ok(left > 0 && left <= 60);
    assert.ok(
      (await client.call(LeaseService.LeaseLeases, {})).leases.some((lease) => lease.ID === ID),
    );
    const watch = client.watch(key, { rangeEnd: prefixEnd(key) });
    await watch.created;
    const { header } = await client.leaseRevoke(ID);
    const events = await eventsThrough(watch, header.revision);
    assert.deepEqual(
      events.map(({ type, kv }) => [type, kv.key.toString()]),
      [
        ['delete', `${key}a`],
        ['delete', `${key}b`],
      ],
    );
  });

  behaves('accepts any 64-bit lease ID, but only once', async (client, key) => {
    for (const id of [
      -9_223_372_036_854_775_808n + BigInt(process.pid),
      BigInt(process.pid) << 32n,
    ]) {
      assert.equal((await client.leaseGrant(60, id)).ID, id);
      const error = await failure(client.leaseGrant(60, id), 'CLIENT_REJECTED');
      assert.equal(error.message, 'etcdserver: lease already exists');
      await client.put(key, 'v', { lease: id });
      assert.equal((await client.get(key)).kvs[0]?.lease, id);
      assert.equal((await client.leaseKeepAlive(id)).ID, id);
      await client.leaseRevoke(id);
      // Unlike a renewal, this request waits until the leader has applied the revocation too.
      assert.equal((await client.call(LeaseService.LeaseTimeToLive, { ID: id })).TTL, -1);
      assert.equal((await client.leaseKeepAlive(id)).TTL, 0);
      const gone = await failure(client.put(key, 'v', { lease: id }), 'CLIENT_REJECTED');
      assert.equal(gone.message, 'etcdserver: requested lease not found');
    }
  });

  behaves('the Lock service gives a lock to one client at a time', async (client, key) => {
    const name = keyOf(key);
    const [one, two] = await Promise.all([client.leaseGrant(60), client.leaseGrant(60)]);
    const held = await client.call(LockService.Lock, { name, lease: one.ID });
    assert.equal(held.key.toString(), `${key}/${one.ID.toString(16)}`);
    await failure(
      client.call(LockService.Lock, { name, lease: two.ID }, { timeoutMs: 200 }),
      'CLIENT_TIMEOUT',
    );
    const next = client.call(LockService.Lock, { name, lease: two.ID }, { timeoutMs: Infinity });
    await client.call(LockService.Unlock, { key: keyOf(held.key) });
    assert.notDeepEqual((await next).key, held.key);
    await client.leaseRevoke(two.ID);
  });

  behaves('the Election service has one leader, which observers see', async (client, key) => {
    const name = keyOf(key);
    const { ID: lease } = await client.leaseGrant(60);
    const nobody = await failure(client.call(ElectionService.Leader, { name }), 'CLIENT_REJECTED');
    assert.equal(nobody.message, 'election: no leader');
    const stop = new AbortController();
    const seen: (string | undefined)[] = [];
    const observing = client.receive(
      ElectionService.Observe,
      { name },
      ({ kv }) => seen.push(kv?.value.toString()),
      {
        signal: stop.signal,
      },
    );
    const { leader } = await client.call(ElectionService.Campaign, {
      name,
      lease,
      value: Buffer.from('one'),
    });
    await until('the observer sees the leader', () => seen.includes('one'));
    await client.call(ElectionService.Proclaim, { leader, value: Buffer.from('more') });
    await until('the observer sees the new value', () => seen.includes('more'));
    stop.abort();
    await failure(observing, 'CLIENT_ABORTED');
    await client.call(ElectionService.Resign, { leader });
    const late = await failure(
      client.call(ElectionService.Proclaim, { leader }),
      'CLIENT_REJECTED',
    );
    assert.equal(late.message, 'election: not leader');
  });

  behaves('close() ends all calls and watches, and can be called twice', async (client, key) => {
    await client.put(key, 'v');
    const watch = client.watch(key);
    const calls = [
      ...Array.from({ length: 20 }, () => client.put(key, 'w')),
      ...Array.from({ length: 20 }, () => client.get(key)),
      ...Array.from({ length: 20 }, () => client.leaseKeepAlive(1n)),
      readAll(watch),
      watch.created,
    ];
    client.close();
    client.close();
    for (const result of await Promise.allSettled(calls)) {
      if (result.status === 'fulfilled') continue;
      assert.ok(result.reason instanceof ClientError, String(result.reason));
      assert.equal(result.reason.code, 'CLIENT_ABORTED');
    }
    await failure(client.get(key), 'CLIENT_ABORTED');
    await failure(client.leaseKeepAlive(1n), 'CLIENT_ABORTED');
    assert.throws(() => client.watch(key), { code: 'CLIENT_ABORTED' });
  });
}

async function failure(call: Promise<unknown>, code: ClientErrorCode): Promise<ClientError> {
  try {
    await call;
  } catch (thrown) {
    assert.ok(thrown instanceof ClientError, String(thrown));
    assert.equal(thrown.code, code, thrown.message);
    return thrown;
  }
  assert.fail(`the call succeeded, and should have failed with ${code}`);
}

async function readAll(watch: Watcher): Promise<WatchResponse[]> {
  const responses: WatchResponse[] = [];
  for await (const response of watch) responses.push(response);
  return responses;
}

/** Reads until the watch has returned the events of this revision. */
async function eventsThrough(watch: Watcher, revision: number): Promise<KeyValueEvent[]> {
  const events: KeyValueEvent[] = [];
  const iterator = watch[Symbol.asyncIterator]();
  while ((events.at(-1)?.kv.modRevision ?? 0) < revision) {
    const result = await iterator.next();
    if (result.done === true) assert.fail(`the watch ended before revision ${revision}`);
    events.push(...result.value.events);
  }
  return events;
}
