import assert from 'node:assert/strict';
import { afterEach, beforeEach, test } from 'node:test';
import { ClusterClient } from '../../../src/client/cluster-client.js';
import { ClientError } from '../../../src/client/errors.js';
import type { Watcher, WatchRequestOptions, WatchResponse } from '../../../src/client/types.js';
import { ManualClock } from '../../support/manual-clock.js';
import { ScriptedChannel, type ScriptedStream } from './scripted-channel.js';

let clock: ManualClock;
let one: ScriptedChannel;
let other: ScriptedChannel;
let client: ClusterClient;

beforeEach(() => {
  clock = new ManualClock();
  [one, other] = [new ScriptedChannel('one'), new ScriptedChannel('other')];
  client = new ClusterClient([one, other], { clock });
});
afterEach(() => client.close());

/** Reads a watch until it ends. */
class Reader {
  /**
   * The events of each response, such as `1:a 2:b`. A progress notification is only its revision.
   */
  readonly told: string[] = [];
  error: unknown = null;
  isOver = false;

  constructor(readonly watch: Watcher) {
    void this.#read();
  }

  async #read(): Promise<void> {
    try {
      for await (const response of this.watch) this.told.push(textOf(response));
    } catch (thrown) {
      this.error = thrown;
    }
    this.isOver = true;
  }
}

function textOf({ events, header }: WatchResponse): string {
  if (events.length === 0) return String(header.revision);
  return events.map(({ kv }) => `${kv.modRevision}:${kv.value.toString()}`).join(' ');
}

async function watching(
  options: WatchRequestOptions = {},
  key = 'k',
): Promise<{ reader: Reader; stream: ScriptedStream }> {
  const reader = new Reader(client.watch(key, options));
  await clock.run(0);
  return { reader, stream: one.newest };
}

const events = (...texts: readonly string[]): object =>
  texts.map((text) => {
    const [revision = '', value = ''] = text.split(':');
    return {
      kv: { key: Buffer.from('k'), value: Buffer.from(value), mod_revision: Number(revision) },
    };
  });
const created = (watchId: number, revision: number): object => ({
  header: { revision },
  watch_id: watchId,
  created: true,
});
/** The start revision of the last create request. */
const startOf = (stream: ScriptedStream): unknown => {
  const { create_request: create } = stream.look().at(-1) as {
    create_request: { start_revision?: number };
  };
  return create.start_revision ?? 0;
};

test('resumes at another member after the last event', async () => {
  const { reader, stream } = await watching();
  assert.equal(startOf(stream), 0);
  stream.reply(created(1, 5));
  stream.reply({ header: { revision: 9 }, watch_id: 1, events: events('6:a', '7:b') });
  stream.break(14, 'etcdserver: no leader');
  await clock.run(0);
  assert.equal(startOf(other.newest), 8);
  other.newest.reply(created(1, 3));
  // Repeated events of a member are ignored.
  other.newest.reply({ header: { revision: 9 }, watch_id: 1, events: events('7:b', '8:c') });
  await clock.run(0);
  assert.deepEqual(reader.told, ['6:a 7:b', '8:c']);
  assert.equal(await reader.watch.created, 5);
});

test('resumes a watch without events after its create revision or last progress notification', async () => {
  const { reader, stream } = await watching();
  assert.match(JSON.stringify(stream.look()), /"progress_notify":true/);
  assert.equal(stream.call.requireLeader, true);
  stream.reply(created(1, 5));
  stream.break();
  await clock.run(0);
  assert.equal(startOf(other.newest), 6);
  other.newest.reply(created(1, 9));
  other.newest.reply({ header: { revision: 11 }, watch_id: 1 });
  other.newest.break();
  await clock.run(100);
  assert.equal(startOf(one.newest), 12);
  assert.deepEqual(reader.told, [], 'it did not ask for marks');
});

test('keeps a start revision in the future', async () => {
  const { reader, stream } = await watching({ startRevision: 50 });
  stream.reply(created(1, 5));
  stream.reply({ header: { revision: 20 }, watch_id: 1 });
  stream.break();
  await clock.run(0);
  assert.equal(startOf(other.newest), 50);
  assert.deepEqual(reader.told, []);
});

test('combines fragments, and delivers only complete revisions', async () => {
  const { reader, stream } = await watching();
  stream.reply(created(1, 5));
  const piece = { header: { revision: 8 }, watch_id: 1, fragment: true };
  stream.reply({ ...piece, events: events('6:a', '7:b') });
  stream.reply({ ...piece, events: events('7:c') });
  await clock.run(0);
  assert.deepEqual(reader.told, ['6:a']);
  stream.reply({ ...piece, fragment: false, events: events('7:d', '8:e') });
  stream.reply({ ...piece, events: events('9:f', '10:g') });
  stream.break();
  await clock.run(0);
  assert.deepEqual(reader.told, ['6:a', '7:b 7:c 7:d 8:e', '9:f']);
  // The received part of revision 10 is discarded, because the new stream sends it again.
  assert.equal(startOf(other.newest), 10);
  other.newest.reply(created(1, 10));
  other.newest.reply({ header: { revision: 10 }, watch_id: 1, events: events('10:g', '10:h') });
  await clock.run(0);
  assert.equal(reader.told.at(-1), '10:g 10:h');
});

test('delivers received events before it reports a compacted revision', async () => {
  const watch = client.watch('k');
  await clock.run(0);
  one.newest.reply(created(1, 5));
  one.newest.reply({ header: { revision: 6 }, watch_id: 1, events: events('6:a') });
  one.newest.reply({ watch_id: 1, canceled: true, compact_revision: 30 });
  const reader = new Reader(watch);
  await clock.run(0);
  assert.deepEqual(reader.told, ['6:a']);
  assert.equal((reader.error as ClientError).compactRevision, 30);
});

test('retries with increasing backoff while no member is reachable', async () => {
  const { reader, stream } = await watching();
  stream.reply(created(1, 5));
  one.state = other.state = 'refuses';
  const dials = one.dials;
  stream.break();
  await clock.run(20_000);
  const tries = one.dials - dials;
  assert.ok(tries > 10 && tries < 60, `${tries} tries in 20 s`);
  other.state = 'up';
  await clock.run(1_000);
  assert.equal(startOf(other.newest), 6);
  assert.equal(reader.isOver, false);
});

test('ends all watches if the server rejects the stream', async () => {
  const { reader, stream } = await watching();
  stream.break(12, 'unknown service etcdserverpb.Watch');
  await clock.run(0);
  assert.equal((reader.error as ClientError).code, 'CLIENT_REJECTED');
  assert.equal(other.streams.length, 0);
});

test('opens a new stream after an unreadable message', async () => {
  const { reader, stream } = await watching();
  stream.reply(created(1, 5));
  stream.garble();
  await clock.run(0);
  assert.equal(stream.isCanceled, true);
  assert.equal(startOf(other.newest), 6);
  assert.equal(reader.isOver, false);
});

test('a watch that the server rejects or cancels ends with the reason, without the prefix of gRPC', async () => {
  const { reader, stream } = await watching();
  const cancel_reason = 'rpc error: code = PermissionDenied desc = etcdserver: permission denied';
  stream.reply({ ...created(-1, 5), canceled: true, cancel_reason });
  await clock.run(0);
  assert.ok(reader.error instanceof ClientError);
  const { code, message, endpoint } = reader.error;
  assert.deepEqual(
    [code, message, endpoint],
    ['CLIENT_REJECTED', 'etcdserver: permission denied', 'one'],
  );
  await clock.run(500);
  assert.equal(stream.isCanceled, true);
  await assert.rejects(reader.watch.created, { code: 'CLIENT_REJECTED' });
});

test('creates a watch again if the server cancels it without a reason, or with an expired token', async () => {
  const { reader, stream } = await watching();
  stream.reply(created(1, 5));
  stream.reply({ header: { revision: 6 }, watch_id: 1, events: events('6:a') });
  stream.reply({ header: { revision: 6 }, watch_id: 1, canceled: true });
  await clock.run(1_000);
  assert.equal(startOf(other.newest), 7);
  assert.equal(reader.isOver, false);
});

test('pauses only the watch that the application does not read, and resumes without gaps', async () => {
  const value = 'x'.repeat(100_000);
  const slow = client.watch('k');
  const { reader: fast, stream } = await watching();
  stream.reply(created(1, 5));
  stream.reply(created(2, 5));
  stream.look();
  for (let revision = 6; revision < 100; revision++) {
    stream.reply({ header: { revision }, watch_id: 1, events: events(`${revision}:${value}`) });
  }
  stream.reply({ header: { revision: 99 }, watch_id: 2, events: events('99:a') });
  await clock.run(1_000);
  assert.deepEqual(fast.told, ['99:a']);
  assert.deepEqual(stream.look(), [{ cancel_request: { watch_id: 1 } }]);
  const reader = new Reader(slow);
  await clock.run(0);
  assert.equal(reader.told.length, 42);
  assert.equal(startOf(stream), 48);
  stream.reply(created(3, 99));
  stream.reply({ header: { revision: 99 }, watch_id: 3, events: events('48:again') });
  await clock.run(0);
  assert.equal(reader.told.at(-1), '48:again');
  assert.deepEqual([one.streams.length, other.streams.length], [1, 0]);
});

test('creates watches one at a time only if the server chooses their IDs', async () => {
  const readers = ['a', 'b', 'c'].map((key) => new Reader(client.watch(key)));
  await clock.run(0);
  for (const watchId of [0, 1, 2]) {
    assert.equal(one.newest.look().length, 1);
    one.newest.reply(created(watchId, 5));
  }
  one.newest.reply({ header: { revision: 6 }, watch_id: 1, events: events('6:b') });
  one.newest.break();
  await clock.run(0);
  assert.deepEqual(
    readers.map(({ told }) => told),
    [[], ['6:b'], []],
  );
  other.newest.reply(created(1, 6));
  assert.equal(other.newest.look().length, 3);
});

test('a watch that is rejected, or closed before it is created, does not affect the others', async () => {
  const { reader, stream } = await watching();
  stream.reply(created(1, 5));
  client.watch('closed').close();
  const rejected = client.watch('secret');
  stream.look();
  stream.reply(created(2, 5));
  stream.reply({
    ...created(-1, 5),
    canceled: true,
    cancel_reason: 'etcdserver: permission denied',
  });
  stream.reply({ header: { revision: 6 }, watch_id: 1, events: events('6:a') });
  await assert.rejects(rejected.created, { reason: 'PERMISSION_DENIED' });
  await clock.run(1_000);
  assert.deepEqual(stream.look(), [{ cancel_request: { watch_id: 2 } }]);
  assert.deepEqual(reader.told, ['6:a']);
});

test('only new watches move to a new stream when the token of the old one has expired', async () => {
  const { reader, stream } = await watching();
  stream.reply(created(1, 5));
  const later = client.watch('later');
  stream.reply({
    ...created(-1, 5),
    canceled: true,
    cancel_reason: 'etcdserver: invalid auth token',
  });
  await clock.run(0);
  other.newest.reply(created(1, 6));
  assert.equal(stream.isCanceled, false);
  assert.equal(await later.created, 6);
  assert.equal(reader.isOver, false);
});

test('returns a requested progress notification, and ignores outdated ones', async () => {
  const { reader, stream } = await watching();
  stream.reply(created(1, 5));
  stream.look();
  reader.watch.requestProgress();
  assert.deepEqual(stream.look(), [{ progress_request: {} }]);
  stream.reply({ header: { revision: 4 }, watch_id: -1 });
  reader.watch.requestProgress();
  stream.reply({ header: { revision: 7 }, watch_id: -1 });
  await clock.run(0);
  assert.deepEqual(reader.told, ['7']);
  // etcd sends these notifications too early.
  stream.break();
  await clock.run(0);
  assert.equal(startOf(other.newest), 6);
});

test('ignores progress that may have been reported before the watch was created', async () => {
  const { reader, stream } = await watching({ startRevision: 3 });
  stream.reply(created(1, 5));
  reader.watch.requestProgress();
  stream.reply({ header: { revision: 5 }, watch_id: -1 });
  stream.reply({ header: { revision: 5 }, watch_id: 1, events: events('4:a') });
  await clock.run(0);
  assert.deepEqual(reader.told, ['4:a']);
});

test('a watch that breaks the stream, or has an empty range, does not end the others', async () => {
  const { reader, stream } = await watching();
  stream.reply(created(1, 5));
  await assert.rejects(client.watch('z', { rangeEnd: 'a' }).created, /range is empty/);
  const huge = client.watch('huge');
  stream.break(8, 'grpc: received message larger than max');
  await assert.rejects(huge.created, { code: 'CLIENT_REJECTED' });
  await clock.run(0);
  assert.deepEqual([reader.isOver, startOf(other.newest)], [false, 6]);
});

test('requestProgress() does nothing after the watch was closed', async () => {
  const { reader, stream } = await watching();
  reader.watch.close();
  await clock.run(0);
  stream.look();
  reader.watch.requestProgress();
  assert.deepEqual(stream.look(), []);
});
