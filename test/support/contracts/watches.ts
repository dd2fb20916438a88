import assert from 'node:assert/strict';
import type { WatchEvent } from '../../../src/coordination/index.js';
import { KVService } from '../../../src/rpc/generated/etcdserverpb.js';
import { type Cases, Collected } from './support.js';

/** An event in short: `+key=value`, `-key`, `synced`, `resync`. */
function short(event: WatchEvent<string>): string {
  if (event.type === 'put') return `+${event.key}=${event.value}`;
  return event.type === 'delete' ? `-${event.key}` : event.type;
}

/** The maximum size of a cluster under test. */
const MEMBERS_AT_MOST = 3;

/** Watches and mirrors. */
export const WATCHES: Cases = {
  async 'a watch from now returns `synced`, and then all changes in order'({ own }) {
    const seen = new Collected(own.watch('k', { withPrevious: true }));
    await seen.at(0);
    for (const key of ['k', 'other', 'ka', 'k']) await own.put(key, key);
    const previous = await own.get('k');
    const { revision } = await own.delete({ prefix: 'k' });
    await seen.at(5);
    assert.equal(seen.items.map(short).join(' '), 'synced +k=k +ka=ka +k=k -k -ka');
    assert.deepEqual(seen.items[4], { type: 'delete', key: 'k', revision, previous });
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

  async 'a mirror contains the existing keys and follows all changes'({ own, until }) {
    await own.put('a', '1');
    const { revision } = await own.put('b', '2');
    const map = await own.mirror('');
    assert.deepEqual(Object.fromEntries(map), { a: '1', b: '2' });
    assert.equal(map.entry('b')?.revision, revision);
    const events: string[] = [];
    const stop = map.onChange((event) => events.push(short(event)));
    await own.put('c', '3');
    await own.delete('a');
    await until('the events are there', () => events.length === 2);
    stop();
    await own.delete({ prefix: '' });
    await until('all is gone', () => map.size === 0);
    assert.deepEqual(events, ['+c=3', '-a']);
    await map.close();
    await assert.rejects(map.waitFor(revision + 100_000));
  },

  async 'the revision of a mirror increases even if none of its keys change'({
    coordinator,
    name,
  }) {
    await using map = await coordinator.mirror(`${name}/mine/`);
    const { revision } = await coordinator.put(`${name}/other`, 'x');
    // A server reports no progress on a stream that has such a watch.
    new Collected(coordinator.watch(name, { from: revision + 1_000 }));
    await new Collected(coordinator.watch(name)).at(0);
    await map.waitFor(revision, { timeoutMs: 20_000 });
    assert.ok(map.revision >= revision);
    await assert.rejects(map.waitFor(revision + 1_000_000, { timeoutMs: 300 }), {
      code: 'COORDINATION_TIMEOUT',
    });
  },
};
