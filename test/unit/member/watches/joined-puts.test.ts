import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { CommandKind } from '../../../../src/kv/commands.js';
import { Member } from '../../../../src/member/member.js';
import { WatchHub } from '../../../../src/member/watches/hub.js';
import { CompactionRequest, PutRequest } from '../../../../src/rpc/generated/etcdserverpb.js';
import { Event } from '../../../../src/rpc/generated/mvccpb.js';
import { until } from '../../../support/until.js';
import { Driver } from '../../kv/support.js';
import { put, startLeader, write } from '../support.js';
import { RecordingListener, watchOf } from './support.js';

const MANY = 100;

async function watched(t: TestContext, count: number) {
  const { member } = await startLeader(t);
  const listeners = Array.from({ length: count }, () => new RecordingListener());
  for (const listener of listeners) member.watch(watchOf({ key: 'k', prevKv: true }), listener);
  return { member, listeners };
}

test('many watches receive concurrent small puts together, and a few one by one', async (t) => {
  for (const count of [2, MANY]) {
    const { member, listeners } = await watched(t, count);
    await Promise.all(Array.from({ length: 100 }, () => put(member, 'k')));
    await until('all have arrived', () =>
      listeners.every(({ received }) => received.length >= 100),
    );
    for (const { received, batches } of listeners) {
      assert.deepEqual(
        received,
        Array.from({ length: 100 }, (_, index) => `${index + 2}+k`),
      );
      assert.ok(count === MANY ? batches.length < 50 : batches.length === 100, `${batches.length}`);
    }
  }
});

test('puts are delivered with their previous values before a compaction is applied', async (t) => {
  const { member } = await watched(t, MANY);
  const previous: (string | undefined)[] = [];
  const listener = Object.assign(new RecordingListener(), {
    onEvents(events: Parameters<RecordingListener['onEvents']>[0]): boolean {
      for (const event of events) {
        previous.push(Event.decode(event.encoded(true)).prevKv?.value.toString());
      }
      return true;
    },
  });
  member.watch(watchOf({ key: 'k', prevKv: true }), listener);
  await Promise.all([
    ...['a', 'b', 'c'].map((value) => put(member, 'k', Buffer.from(value))),
    write(member, CommandKind.compact, CompactionRequest.encode({ revision: 4 })),
  ]);
  assert.deepEqual(previous, [undefined, 'a', 'b']);
});

test('a watch that begins or is slow among joined puts receives each of its events once', async () => {
  const driver = await Driver.start();
  const hub = new WatchHub(driver.machine);
  const open = (startRevision = 0) => {
    const listener = new RecordingListener();
    return { listener, watch: hub.watch(watchOf({ key: 'k', startRevision }), listener) };
  };
  const apply = (isBetweenSmallPuts: boolean): void => {
    driver.put('k', '');
    hub.onApplied(isBetweenSmallPuts);
  };
  const all = Array.from({ length: MANY }, () => open());
  const [slow, future] = [open(), open(4)];
  slow.listener.isSlow = true;
  apply(true);
  const late = open();
  // A progress notification must not overtake the delayed event.
  assert.equal(all[0]?.watch.isCaughtUp, false);
  apply(true);
  apply(false);
  slow.listener.isSlow = false;
  slow.watch.resume();
  while (hub.hasWork) hub.catchUp();
  for (const { listener } of [...all, slow]) assert.equal(listener.take(), '2+k 3+k 4+k');
  assert.deepEqual([late.listener.take(), future.listener.take()], ['3+k 4+k', '4+k']);
});

test('large values and large previous values do not add up in one notification', async (t) => {
  const { member } = await watched(t, MANY);
  const keys = Array.from({ length: 12 }, (_, index) => `large/${index}`);
  for (const key of keys) await put(member, key, Buffer.alloc(300_000));
  const sizes: number[] = [];
  let count = 0;
  for (const prevKv of [false, true]) {
    const listener = Object.assign(new RecordingListener(), {
      onEvents(events: Parameters<RecordingListener['onEvents']>[0]): boolean {
        sizes.push(events.reduce((sum, event) => sum + event.encoded(prevKv).length, 0));
        count += events.length;
        return true;
      },
    });
    member.watch(watchOf({ key: 'large/', rangeEnd: 'large0', prevKv }), listener);
  }
  // These requests are small, but their events have the whole value.
  const keeping = keys.map((key) => PutRequest.encode({ key, ignoreValue: true }));
  await Promise.all(keeping.map((request) => write(member, CommandKind.put, request)));
  await Promise.all(keys.map((key) => put(member, key)));
  await until('all have arrived', () => count === 4 * keys.length);
  assert.ok(Math.max(...sizes) < 2 ** 21, `${Math.max(...sizes)} bytes`);
});

test('no event stays undelivered when the applier pauses between two puts', async (t) => {
  // Each entry fills the buffer, so the applier waits for the disk after it.
  const { member } = await startLeader(t, { tuning: { maxUnflushedBytes: 1 } });
  const watches = Array.from({ length: MANY }, () =>
    member.watch(watchOf({ key: 'idle' }), new RecordingListener()),
  );
  const { applier } = Member.inspect(member);
  const flush = applier.flush.bind(applier);
  const caughtUp: boolean[] = [];
  applier.flush = () => {
    caughtUp.push(watches.every(({ isCaughtUp }) => isCaughtUp));
    return flush();
  };
  await Promise.all(Array.from({ length: 10 }, () => put(member, 'k')));
  assert.deepEqual(new Set(caughtUp), new Set([true]));
});
