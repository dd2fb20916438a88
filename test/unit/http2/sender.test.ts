import assert from 'node:assert/strict';
import { Duplex } from 'node:stream';
import { mock, test } from 'node:test';
import { Output, OutputPool } from '../../../src/http2/output.js';
import { ReplyHeaders } from '../../../src/http2/reply-headers.js';
import { type Outgoing, Sender, type SendingCall } from '../../../src/http2/sender.js';
import { bufferBytes, heapBytes } from '../api/heap.js';
import { duplexPair, message } from './raw-client.js';

test('a larger connection window does not visit calls that wait for the window of their own stream', () => {
  const [near] = duplexPair();
  const sender = new Sender(new Output(near, new OutputPool()), new ReplyHeaders());
  const finished: number[] = [];
  let looks = 0;
  const callOf = (id: number): SendingCall => {
    const outgoing: Outgoing = sender.open();
    return {
      id,
      isStream: false,
      get outgoing() {
        looks++;
        return outgoing;
      },
      onFlushed() {},
      onFinished: () => finished.push(id),
    };
  };
  sender.onInitialWindow(10, []);
  const calls = Array.from({ length: 1_000 }, (_, index) => callOf(2 * index + 1));
  for (const call of calls) {
    sender.send(call, Buffer.alloc(100));
    sender.end(call, null);
  }
  looks = 0;
  for (let update = 0; update < 100; update++) sender.onConnectionWindow(1);
  assert.equal(looks, 0);
  sender.onInitialWindow(105, calls);
  sender.onConnectionWindow(100_000);
  // The duplex stream buffers only a part before it is read, so not all calls can finish.
  assert.ok(finished.length > 100, String(finished.length));
  assert.deepEqual(
    finished,
    [...finished].sort((a, b) => a - b),
  );
  for (const call of calls) sender.discard(call);
  assert.equal(sender.queuedBytes, 0);
});

test('many small messages that the client does not read take little more memory than their content', () => {
  const [near, far] = duplexPair();
  const sender = new Sender(new Output(near, new OutputPool()), new ReplyHeaders());
  sender.onInitialWindow(0, []);
  const outgoing = sender.open();
  const call: SendingCall = { id: 1, isStream: true, outgoing, onFlushed() {}, onFinished() {} };
  const before = heapBytes();
  const count = 100_000;
  for (let i = 0; i < count; i++) sender.send(call, Buffer.from(`${i} `));
  const used = heapBytes() - before;
  assert.ok(used < 20 * count, `${used} bytes`);
  assert.ok(call.outgoing.bytes > 5 * count);
  const expected = Buffer.concat(Array.from({ length: 1_000 }, (_, i) => message(`${i} `)));
  const large = Buffer.alloc(5_000, 'l');

  const other = sender.open();
  const mixed: SendingCall = {
    id: 3,
    isStream: true,
    outgoing: other,
    onFlushed() {},
    onFinished() {},
  };
  for (let i = 0; i < 1_000; i++) sender.send(mixed, Buffer.from(`${i} `));
  sender.send(mixed, large);
  sender.send(mixed, Buffer.from('last'));
  const all = Buffer.concat([expected, message(large), message('last')]);
  assert.equal(other.bytes, all.length);
  const taken = Buffer.alloc(all.length);
  for (let at = 0; at < all.length; at += 777) {
    other.take(Math.min(777, all.length - at), taken, at);
  }
  assert.deepEqual(taken, all);
  far.destroy();
});

test('a queued message does not keep the larger buffer that it is a part of', () => {
  const sender = new Sender(new Output(duplexPair()[0], new OutputPool()), new ReplyHeaders());
  sender.onInitialWindow(0, []);
  const outgoing = sender.open();
  const call: SendingCall = { id: 1, isStream: true, outgoing, onFlushed() {}, onFinished() {} };
  const before = bufferBytes();
  for (let i = 0; i < 1_000; i++) sender.send(call, Buffer.alloc(65_536).subarray(0, 1_100));
  assert.ok(bufferBytes() - before < 2 * outgoing.bytes);
});

test('frames that wait in the socket do not keep the blocks that they were written to', () => {
  const stream = new Duplex({ read() {}, write() {} });
  stream.write('this write never ends');
  const write = mock.method(stream, 'write');
  const output = new Output(stream, new OutputPool());
  for (const size of [8, 5_000]) {
    output.frame(0, 0, 1, Buffer.alloc(size));
    output.flush();
  }
  const kept = write.mock.calls.map(
    ({ arguments: [frames] }) => (frames as Buffer).buffer.byteLength,
  );
  assert.deepEqual(kept, [17, 5_009]);
});

test('the pool reuses the blocks of many connections, and releases most of them later', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const pool = new OutputPool();
  const blocks = new Set(Array.from({ length: 200 }, () => pool.take()));
  const reusedAfter = (ms: number): number => {
    for (const block of blocks) pool.giveBack(block);
    t.mock.timers.tick(ms);
    return Array.from(blocks, () => pool.take()).filter((block) => blocks.has(block)).length;
  };
  assert.deepEqual([0, 5000, 0, 5000].map(reusedAfter), [200, 16, 200, 16]);
});
