import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MEMBER } from '../../../../src/admission/callers.js';
import { MAX_UNREAD_NOTICE_BYTES } from '../../../../src/api/services/watch-sender.js';
import { partsOf } from '../../../../src/lib/parts.js';
import { TURN_CHANGES } from '../../../../src/member/watches/catch-up.js';
import { settle } from '../../../support/manual-clock.js';
import { until } from '../../../support/until.js';
import { assertLongKeysDoNotCollide, assertNoSlower, collidingIds } from '../../lib/collisions.js';
import { FRAGMENT_BYTES, PROGRESS_MS, watchedMember } from './watch-support.js';

const upTo = (end: string) => ({ range_end: Buffer.from(end) });

test('creates watches in the order of the requests, with ids from 0, before any event', async () => {
  const { member, create, stream } = await watchedMember();
  member.put('a');
  assert.deepEqual(create({}), ['0 created @2']);
  assert.deepEqual(create({ start_revision: 1 }), ['1 created @2']);
  member.catchUp();
  assert.deepEqual(stream.lines(), ['1 @2 2+a']);
  member.put('a');
  assert.deepEqual(stream.lines(), ['0 @3 3+a', '1 @3 3+a']);
});

test('does not reuse watch ids, and rejects an id of the client that is in use', async () => {
  const { create, cancel } = await watchedMember();
  assert.deepEqual(create({}), ['0 created @1']);
  assert.deepEqual(cancel(0), ['0 canceled @1']);
  assert.deepEqual(create({ watch_id: 2 }), ['2 created @1']);
  assert.deepEqual([...create({}), ...create({})], ['1 created @1', '3 created @1']);
  assert.deepEqual(create({ watch_id: 2 }), [
    '-1 created canceled (mvcc: duplicate watch ID provided on the WatchStream) @1',
  ]);
  assert.deepEqual(create({ watch_id: -7 }), ['-7 created @1']);
  assert.deepEqual(create({ watch_id: '9223372036854775807' }), ['9223372036854775807 created @1']);
});

test('ignores an empty request and the cancellation of an unknown id', async () => {
  const { stream, listener, ask, cancel, create } = await watchedMember();
  assert.deepEqual(cancel(3), []);
  ask({});
  assert.deepEqual(stream.lines(), []);
  listener.onEnd();
  assert.deepEqual(create({}), ['0 created @1']);
});

test('rejects an empty range and a negative start revision', async () => {
  const { create, member, stream } = await watchedMember();
  const empty = ['-1 created canceled (mvcc: watcher range is empty) @1'];
  assert.deepEqual(create(upTo('a')), empty);
  assert.deepEqual(create({ key: Buffer.from('b'), ...upTo('a') }), empty);
  assert.deepEqual(create({ start_revision: -1 }), [
    '-1 created canceled (etcdserver: mvcc: required revision has been compacted) @1',
  ]);
  member.put('a');
  assert.deepEqual(stream.lines(), []);
});

test('supports the empty key, and a zero byte as the range end for all keys', async () => {
  const { create, member, stream } = await watchedMember();
  create({ key: Buffer.alloc(0), ...upTo('\0') });
  create({ key: Buffer.alloc(0) });
  member.put('\xff');
  member.put('\0');
  assert.deepEqual(stream.lines().sort(), ['0 @2 2+\ufffd', '0 @3 3+\0', '1 @3 3+\0']);
});

test('applies filters and adds previous values for prev_kv', async () => {
  const { create, member, stream } = await watchedMember();
  create({ filters: ['NOPUT'] });
  create({ filters: ['NODELETE'], prev_kv: true });
  create({ filters: ['NOPUT', 'NODELETE'] });
  create({ prev_kv: true });
  member.put('a', '1');
  member.put('a', '2');
  member.remove('a');
  assert.deepEqual(stream.lines(), [
    '1 @2 2+a',
    '3 @2 2+a',
    '1 @3 3+a<1',
    '3 @3 3+a<1',
    '0 @4 4-a',
    '3 @4 4-a<2',
  ]);
});

test('cancels a watch on compacted revisions after its creation, and keeps its id in use', async () => {
  const { create, cancel, progress, member, stream } = await watchedMember();
  for (let i = 0; i < 5; i++) member.put('a');
  member.compactAt(4);
  assert.deepEqual(create({ start_revision: 3, watch_id: 7 }), ['7 created @6']);
  member.catchUp();
  assert.deepEqual(stream.lines(), ['7 canceled compacted 4 @0']);
  assert.match(create({ watch_id: 7 })[0] ?? '', /duplicate/);
  assert.deepEqual(progress(), []);
  assert.deepEqual(cancel(7), ['7 canceled @6']);
  assert.deepEqual(create({ watch_id: 7 }), ['7 created @6']);
});

test('splits large responses only for watches with the option fragment', async () => {
  const { create, member, stream } = await watchedMember();
  for (let i = 0; i < 10; i++) member.put(`a${i}`, 'x'.repeat(300));
  member.put('b', 'x'.repeat(2 * FRAGMENT_BYTES));
  member.put('c');
  create({ ...upTo('z'), start_revision: 1, fragment: true });
  create({ ...upTo('z'), start_revision: 1 });
  member.catchUp();
  const sizes = stream.sent.map(({ length }) => length);
  const [whole, ...pieces] = stream.responses().reverse();
  assert.ok(
    whole &&
      sizes
        .slice(0, -1)
        .every(
          (size, index) => size < FRAGMENT_BYTES || pieces.at(-1 - index)?.events?.length === 1,
        ),
  );
  pieces.reverse();
  assert.ok(pieces.length > 4);
  assert.deepEqual(
    pieces.map(({ fragment }) => fragment ?? false),
    pieces.map((_piece, index) => index < pieces.length - 1),
  );
  assert.deepEqual(
    pieces.flatMap(({ events = [] }) => events),
    whole.events,
  );
  assert.ok(pieces.every(({ header }) => header.revision === whole.header.revision));
  member.put('b', 'x'.repeat(2 * FRAGMENT_BYTES));
  assert.deepEqual(stream.lines(), ['0 @14 14+b', '1 @14 14+b']);
});

test('reports progress only if there are watches and all are synced', async () => {
  const { create, progress, cancel, member, stream } = await watchedMember();
  assert.deepEqual(progress(), []);
  create({});
  assert.deepEqual(progress(), ['-1 @1']);
  create({ start_revision: 3 });
  assert.deepEqual(progress(), []);
  member.put('b');
  assert.deepEqual(progress(), []);
  member.put('b');
  assert.deepEqual(progress(), ['-1 @3']);
  create({ start_revision: 1, key: Buffer.from('b') });
  assert.deepEqual(progress(), []);
  member.catchUp();
  assert.deepEqual([...stream.lines(), ...progress()], ['2 @3 2+b 3+b', '-1 @3']);
  for (const id of [0, 1, 2]) cancel(id);
  assert.deepEqual(progress(), []);
});

test('repeated progress requests do not check all watches each time', async () => {
  const { create, progress, cancel, member } = await watchedMember();
  let looks = 0;
  const watch = member.watch.bind(member);
  member.watch = (request, listener) => {
    const opened = watch(request, listener);
    const isCaughtUp = (): boolean => ++looks > 0 && opened.isCaughtUp;
    return {
      syncedRevision: 0,
      get isCaughtUp() {
        return isCaughtUp();
      },
      resume: () => opened.resume(),
      cancel: () => opened.cancel(),
    };
  };
  for (let i = 0; i < 100; i++) create({});
  for (let i = 0; i < 50; i++) assert.deepEqual(progress(), ['-1 @1']);
  assert.equal(looks, 100);
  member.put('b');
  create({ start_revision: 4 });
  for (let i = 0; i < 50; i++) assert.deepEqual(progress(), []);
  assert.equal(looks, 150);
  cancel(100);
  assert.deepEqual(progress(), ['-1 @2']);
  assert.equal(looks, 250);
});

test('sends progress notifications to watches that request them and had no events', async () => {
  const { create, member, stream, listener, clock } = await watchedMember();
  create({ progress_notify: true });
  create({});
  create({ progress_notify: true, start_revision: 5 });
  const tick = async () => {
    await clock.run(PROGRESS_MS);
    return stream.lines();
  };
  assert.deepEqual(await tick(), ['0 @1']);
  member.put('a');
  stream.lines();
  assert.deepEqual(await tick(), []);
  member.put('b');
  assert.deepEqual(await tick(), ['0 @3']);
  member.put('b');
  member.put('b');
  assert.deepEqual(await tick(), ['0 @5', '2 @5']);
  listener.onCancel();
  assert.deepEqual(await tick(), []);
  assert.equal(clock.sleepers, 0);
});

test('sends nothing to a slow client until it has read, and then all events in order', async () => {
  const { create, progress, member, stream, listener } = await watchedMember();
  create({ progress_notify: true });
  create({ ...upTo('c') });
  stream.isRead = false;
  member.put('a');
  assert.deepEqual(stream.lines(), ['0 @2 2+a']);
  for (let i = 0; i < 1_000; i++) member.put('a', 'x'.repeat(100));
  member.put('b');
  assert.deepEqual(stream.sent, []);
  assert.deepEqual(progress(), []);
  stream.drain();
  member.catchUp();
  const responses = stream.responses();
  const of = (id: string | undefined) =>
    responses
      .filter(({ watch_id }) => watch_id === id)
      .flatMap(({ events = [] }) => events.map(({ kv }) => Number(kv.mod_revision)));
  const expected = Array.from({ length: 1_000 }, (_, i) => i + 3);
  assert.deepEqual(of(undefined), expected);
  assert.deepEqual(of('1'), [2, ...expected, 1_003]);
  assert.deepEqual(progress(), ['-1 @1003']);
  listener.onCancel();
  member.put('a');
  assert.deepEqual(stream.sent, []);
});

test('queues one response for a slow client, however many watches it has', async () => {
  const { create, member, stream } = await watchedMember();
  for (let i = 0; i < 100; i++) create({});
  stream.isRead = false;
  for (let i = 0; i < 10; i++) member.put('a', 'x'.repeat(1000));
  assert.equal(stream.sent.length, 1);
  stream.sent.length = 0;
  stream.isRead = true;
  stream.drain();
  member.catchUp();
  assert.equal(
    stream.responses().reduce((sum, { events = [] }) => sum + events.length, 0),
    10 * 100 - 1,
  );
});

test('ends the stream with UNAVAILABLE when the client does not read the responses to its requests', async () => {
  const { ask, member, stream } = await watchedMember();
  stream.isRead = false;
  let requests = 0;
  while (stream.ended === undefined) {
    ask({ create_request: { key: Buffer.from('a') } });
    requests++;
  }
  assert.equal(stream.ended?.code, 14);
  assert.ok(requests > 1000 && requests * 200 < 2 * MAX_UNREAD_NOTICE_BYTES);
  stream.sent.length = 0;
  member.put('a');
  ask({ create_request: { key: Buffer.from('a') } });
  assert.deepEqual(stream.sent, []);
});

test('a malformed request ends the stream and its watches', async () => {
  const { create, member, listener, stream } = await watchedMember();
  create({});
  listener.onMessage(Buffer.from([0x0a, 0x05, 0x01]));
  assert.deepEqual(
    [stream.ended?.code, stream.ended?.message],
    [13, 'grpc: error unmarshalling request: unexpected EOF'],
  );
  member.put('a');
  assert.deepEqual(stream.lines(), []);
});

test('streams with equal watches share the encoded responses', async () => {
  const { open, member } = await watchedMember();
  const streams = Array.from({ length: 10 }, () => open());
  for (const { create } of streams) create({ ...upTo('b') });
  streams[9]?.create({ ...upTo('b'), prev_kv: true });
  member.put('a', '1');
  member.put('a', '2');
  const [first, ...others] = streams.map(({ stream }) => stream.sent);
  assert.equal(first?.length, 2);
  for (const sent of others) {
    assert.equal(
      sent.find((bytes) => bytes === first[1]),
      first[1],
    );
  }
  assert.deepEqual(streams[9]?.stream.lines(), ['0 @2 2+a', '1 @2 2+a', '0 @3 3+a', '1 @3 3+a<1']);
});

const MANY_KEYS = 3 * TURN_CHANGES;
const ALL_KEYS = { key: Buffer.from('k'), range_end: Buffer.from('l') };

async function withKeys(count = MANY_KEYS, value = '') {
  const watched = await watchedMember();
  for (let i = 0; i < count; i++) watched.member.put(`k${i}`, value);
  return watched;
}

test('sends the fragments of a large revision as the client reads, with nothing between them', async () => {
  const { member, stream, create, ask } = await withKeys();
  create({ ...ALL_KEYS, fragment: true });
  create({ ...ALL_KEYS, fragment: true });
  create({});
  stream.isRead = false;
  member.remove('k', 'l');
  member.catchUp();
  const responses = stream.responses();
  assert.equal(responses.flatMap(({ events = [] }) => events).length, TURN_CHANGES);
  stream.drain();
  member.put('a');
  ask({ create_request: { key: Buffer.from('b') } });
  ask({ progress_request: {} });
  member.catchUp();
  responses.push(...stream.responses());
  for (const [index, { fragment, watch_id }] of responses.entries()) {
    if (fragment) {
      assert.deepEqual(
        [responses[index + 1]?.watch_id, responses[index + 1]?.created],
        [watch_id, undefined],
      );
    }
  }
  const eventsOf = (id?: string) =>
    responses.flatMap(({ watch_id, events = [] }) => (watch_id === id ? events : []));
  assert.deepEqual(
    [undefined, '1', '2'].map((id) => eventsOf(id).length),
    [MANY_KEYS, MANY_KEYS, 1],
  );
  assert.equal(responses.filter(({ created }) => created).length, 1);
});

for (const ending of ['cancelled', 'compacted']) {
  test(`a stream continues when a watch is ${ending} between two fragments`, async () => {
    const { member, stream, create, ask } = await withKeys();
    member.remove('k', 'l');
    // The watch starts at a past revision, because a watch that was up to date would keep its
    // history.
    create({ ...ALL_KEYS, fragment: true, start_revision: 3002 });
    create({});
    stream.isRead = false;
    member.catchUp();
    member.put('a');
    stream.responses();
    if (ending === 'cancelled') ask({ cancel_request: {} });
    else member.compactAt(3003);
    stream.drain();
    member.catchUp();
    const notice = ending === 'cancelled' ? '0 canceled @3003' : '0 canceled compacted 3003 @0';
    assert.deepEqual(stream.lines(), [notice, '1 @3003 3003+a']);
  });
}

test('without fragment a large revision is one response, before later events and progress', async () => {
  const { member, stream, create, progress } = await withKeys();
  create(ALL_KEYS);
  member.remove('k', 'l');
  member.catchUp();
  assert.deepEqual(progress(), []);
  member.put('k');
  await settle();
  member.catchUp();
  assert.deepEqual(
    stream.responses().map(({ events }) => events?.length),
    [MANY_KEYS, 1],
  );
});

test('identical watches share the memory of a large unfragmented response', async (t) => {
  const { member, open } = await withKeys(MANY_KEYS, 'v'.repeat(100));
  const sends = [open(), open()].map(({ create, stream }) => {
    create({ ...ALL_KEYS, prev_kv: true });
    return t.mock.method(stream, 'send').mock;
  });
  member.remove('k', 'l');
  member.catchUp();
  await until('both responses are sent', () => sends.every((send) => send.callCount() === 1));
  const [first, second] = sends.map(({ calls }) => partsOf(calls[0]!.arguments[0]));
  const ownParts = first!.filter((part) => !second!.includes(part));
  assert.ok(Buffer.concat(ownParts).length < 100, 'only the header is not shared');
});

test('builds an unfragmented response when the budget has room for it', async () => {
  const { member, open } = await withKeys(17, 'v'.repeat(1024 * 1024));
  const [first, gone, last] = [0, 0, Infinity].map((roomBytes) => {
    const opened = open();
    opened.create({ ...ALL_KEYS, prev_kv: true });
    opened.stream.roomBytes = roomBytes;
    return opened;
  });
  assert.ok(first && gone && last);
  member.remove('k', 'l');
  member.catchUp();
  for (let turns = 0; turns < 50; turns++) await settle();
  assert.equal(first.stream.sent.length, 0);
  gone.listener.onCancel();
  first.stream.roomBytes = Infinity;
  first.stream.drain();
  await until(
    'both are served',
    () => first.stream.sent.length === 1 && last.stream.sent.length === 1,
  );
});

test('a client without room for a small unfragmented response does not delay the responses of other clients', async () => {
  const { member, open } = await withKeys(TURN_CHANGES + 1, 'v');
  const streams = [0, Infinity].map((roomBytes) => {
    const { stream, create } = open();
    create(ALL_KEYS);
    stream.roomBytes = roomBytes;
    return stream;
  });
  member.remove('k', 'l');
  member.catchUp();
  await until('the other client is served', () => streams[1]?.sent.length === 1);
});

test('a client that has not read its responses does not delay the unfragmented responses of other clients', async () => {
  const { member, open } = await withKeys(MANY_KEYS, 'v'.repeat(100));
  const [blocked, other] = [open(), open()];
  for (const { create } of [blocked, other]) create({ ...ALL_KEYS, prev_kv: true });
  member.remove('k', 'l');
  blocked.stream.roomBytes = 0;
  member.catchUp();
  await settle();
  // This client acts like a blocked embedded node, which is never evicted for not reading.
  blocked.stream.roomBytes = -1;
  blocked.stream.drain();
  await until('the other client is served', () => other.stream.sent.length === 1);
  assert.equal(blocked.stream.sent.length, 0);
  blocked.stream.roomBytes = Infinity;
  blocked.stream.drain();
  await until('the first client is served', () => blocked.stream.sent.length === 1);
  assert.equal(blocked.stream.responses()[0]?.events?.length, MANY_KEYS);
});

test('a stream that has ended does not delay others while its watches wait for their end', async () => {
  const { member, open } = await withKeys(MANY_KEYS, 'v'.repeat(100));
  const [gone, other] = [open(), open()];
  for (const { create } of [gone, other]) create({ ...ALL_KEYS, prev_kv: true });
  member.remove('k', 'l');
  member.scheduler.defer('watches', MEMBER, () => {
    member.catchUp();
    return false;
  });
  gone.stream.roomBytes = 0;
  gone.listener.onCancel();
  await until('the other client is served', () => {
    if (member.hub.size === 1) member.catchUp();
    return other.stream.sent.length === 1;
  });
  assert.deepEqual(gone.stream.sent, []);
});

test('events wait until the budget has room for them', async () => {
  const { member, create, stream } = await watchedMember();
  create({});
  stream.roomBytes = 0;
  member.put('a');
  assert.deepEqual(stream.lines(), []);
  stream.roomBytes = Infinity;
  stream.drain();
  member.catchUp();
  assert.deepEqual(stream.lines(), ['0 @2 2+a']);
});

test('cancels a watch without fragment if a revision is too large for one response', async () => {
  const { member, stream, create } = await withKeys(13, 'v'.repeat(10 * 1024 * 1024));
  create({ ...ALL_KEYS, prev_kv: true });
  member.remove('k', 'l');
  member.catchUp();
  assert.match(
    stream.lines().join(),
    /^0 canceled .*revision 15 .*watch with the fragment option, or raise --max-response-bytes.* @15$/,
  );
});

test('watch ids that collide in a Map take no more time than others', () =>
  assertNoSlower(
    collidingIds(12_000),
    (index) => BigInt(index + 1),
    async (ids) => {
      const { member, create } = await watchedMember();
      for (const id of ids) create({ watch_id: String(id) });
      assert.equal(member.hub.size, ids.length);
    },
  ));

test('watches of long keys of equal length do not collide', (t) =>
  assertLongKeysDoNotCollide(t, async (keys) => {
    const { member, open } = await watchedMember();
    const { create, stream } = open();
    for (const key of keys) create({ key: Buffer.from(key) });
    member.put(keys[5] as string);
    assert.deepEqual([member.hub.size, stream.sent.length], [keys.length, 1]);
  }));
