import assert from 'node:assert/strict';
import { json, type WatchEvent } from '../../src/coordination/index.js';
import { KVService } from '../../src/rpc/generated/etcdserverpb.js';
import { type Cases, Collected } from './support.js';

/** An event in short: `+key=value`, `-key`, `synced`, `resync`. */
function short(event: WatchEvent<string>): string {
  if (event.type === 'put') return `+${event.key}=${event.value}`;
  return event.type === 'delete' ? `-${event.key}` : event.type;
}

/** Of a cluster under test. */
const MEMBERS_AT_MOST = 3;

/** Watches and mirrors. */
export const WATCHES: Cases = {
  async 'a watch from now returns `synced`, and then all changes in order'({ own }) {
    const seen = new Collected(own.watch('k', { withPrevious: true }));
    const begun = await seen.at(0);
    assert.equal(begun.type, 'synced');
    await own.put('other', 'x');
    for (let number = 1; number <= 20; number++) await own.put('k', String(number));
    await own.txn({
      then: [
        { put: 'ka', value: '1' },
        { put: 'kb', value: '2' },
      ],
    });
    const { revision } = await own.delete('k');
    const last = await seen.at(23);
    assert.deepEqual(seen.items.slice(1).map(short), [
      ...Array.from({ length: 20 }, (_, number) => `+k=${number + 1}`),
      '+ka=1',
      '+kb=2',
      '-k',
    ]);
    assert.ok(last.type === 'delete');
    assert.equal(last.revision, revision);
    assert.equal(last.previous?.value, '20');
    const second = seen.items[2];
    assert.ok(second?.type === 'put');
    assert.equal(second.entry.version, 2);
    assert.equal(second.previous?.value, '1');
  },

  async 'a watch from a revision returns the changes since then'({ own }) {
    await own.put('a', '1');
    const { revision } = await own.put('a', '2');
    await own.delete('a');
    const seen = new Collected(own.watch({ key: 'a' }, { from: revision }));
    await own.put('ab', 'of another key');
    await own.put('a', '3');
    await seen.at(2);
    assert.deepEqual(seen.items.map(short), ['+a=2', '-a', '+a=3']);
  },

  async 'a watch from a compacted revision returns `resync` and a snapshot'({ own, raw }) {
    const { revision } = await own.put('a', '1');
    await own.put('b', '2');
    const { revision: last } = await own.delete('a');
    await raw.call(KVService.Compact, { revision: last });
    // The member of the watch may not have applied the compaction yet, so read from all members.
    for (let read = 0; read < MEMBERS_AT_MOST; read++) await own.get('b');
    const seen = new Collected(own.watch('', { from: revision }));
    const synced = await seen.at(2);
    await own.put('c', '3');
    await seen.at(3);
    assert.deepEqual(seen.items.map(short), ['resync', '+b=2', 'synced', '+c=3']);
    assert.ok(synced.type === 'synced' && synced.revision >= last);
  },

  async 'its signal, closing the coordinator or leaving the loop ends a watch'({
    coordinator,
    name,
  }) {
    const abort = new AbortController();
    const aborted = new Collected(coordinator.watch(name, { signal: abort.signal }));
    const closed = new Collected(coordinator.watch(name));
    await Promise.all([aborted.at(0), closed.at(0)]);
    const reason = new Error('enough');
    abort.abort(reason);
    assert.equal(await aborted.ended, reason);
    for await (const event of coordinator.watch(name)) {
      assert.equal(event.type, 'synced');
      break;
    }
    const iterator = coordinator.watch(name)[Symbol.asyncIterator]();
    await iterator.next();
    const pending = iterator.next();
    await iterator.return?.();
    assert.equal((await pending).done, true);
    await coordinator.close();
    assert.equal(await closed.ended, null);
    assert.equal(await new Collected(coordinator.watch(name)).ended, null);
  },

  async 'a mirror contains the existing keys and follows all changes'({ join, name, until }) {
    const coordinator = join().namespace(`${name}/`, { codec: json() });
    await coordinator.put('a', 1);
    const { revision } = await coordinator.put('b', { n: 2 });
    const map = await coordinator.mirror('');
    assert.ok(map.revision >= revision);
    assert.deepEqual(Object.fromEntries(map), { a: 1, b: { n: 2 } });
    assert.equal(map.entry('b')?.revision, revision);
    const events: WatchEvent<unknown>[] = [];
    const stop = map.onChange((event) => events.push(event));
    await coordinator.put('c', 3);
    const { revision: gone } = await coordinator.delete('a');
    await map.waitFor(gone);
    // etcd before 3.5.8 can send progress notifications too early.
    await until('the events are there', () => events.length === 2);
    assert.deepEqual([...map.keys()].sort(), ['b', 'c']);
    assert.deepEqual(
      events.map((event) => [event.type, 'key' in event ? event.key : '']),
      [
        ['put', 'c'],
        ['delete', 'a'],
      ],
    );
    stop();
    await coordinator.delete({ prefix: '' });
    await until('all is gone', () => map.size === 0);
    assert.equal(events.length, 2);
    await map.close();
    assert.equal(map.signal.aborted, true);
    await assert.rejects(map.waitFor(gone + 100_000));
  },

  async 'the revision of a mirror increases even if none of its keys change'({
    coordinator,
    name,
  }) {
    await using map = await coordinator.mirror(`${name}/mine/`);
    const { revision } = await coordinator.put(`${name}/other`, 'x');
    await map.waitFor(revision, { timeoutMs: 20_000 });
    assert.ok(map.revision >= revision);
    await assert.rejects(map.waitFor(revision + 1_000_000, { timeoutMs: 300 }), {
      code: 'COORDINATION_TIMEOUT',
    });
  },
};
