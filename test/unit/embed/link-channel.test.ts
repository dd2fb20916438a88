// The channel of embedded nodes and the member's end of it, with a pipe in memory.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ChannelError } from '../../../src/client/channel.js';
import type { ServerStream } from '../../../src/rpc/handlers.js';
import { mergeTables } from '../../../src/rpc/handlers.js';
import { Status } from '../../../src/rpc/status.js';
import { ManualClock, settle } from '../../support/manual-clock.js';
import { memoryChannel } from '../../support/memory-channel.js';
import { ECHO, STREAM, testTable, WAIT } from '../http2/served.js';

const hello = Buffer.from('hello');

/**
 * A channel with an open stream. `heard` has the messages that its caller has received, and then
 * the status.
 */
async function open() {
  const { table, seen } = testTable();
  const faulty = { unary: new Map([['/t/Throw', () => assert.fail('a bug')]]), streams: new Map() };
  const [clock, abort] = [new ManualClock(), new AbortController()];
  const { channel, link } = memoryChannel(mergeTables(table, faulty), clock);
  const options = { timeoutMs: 1000, signal: abort.signal, requireLeader: true };
  const heard: (string | number)[] = [];
  const listener = {
    onMessage: (message: Buffer) => heard.push(String(message)),
    onEnd: (error: ChannelError | null) => heard.push(error?.status ?? Status.OK),
  };
  const openStream = () => channel.stream({ ...options, path: STREAM }, listener);
  const stream = openStream();
  await settle();
  const call = (path: string, request = hello) => channel.unary({ ...options, path }, request);
  return {
    channel,
    clock,
    abort,
    link,
    seen,
    heard,
    call,
    openStream,
    stream,
    server: seen.streams[0] as ServerStream,
  };
}

test('a call reaches its handler with its metadata and deadline, and returns its reply or its error', async () => {
  const { call, seen } = await open();
  assert.deepEqual(await call(ECHO), hello);
  assert.deepEqual(
    [seen.contexts[1]?.metadata('hasleader'), seen.contexts[1]?.remainingMs],
    ['true', 1000],
  );
  const refused = call(WAIT);
  await settle();
  seen.replies[0]?.({ code: Status.NOT_FOUND, message: 'no such thing' });
  await assert.rejects(refused, { status: Status.NOT_FOUND, message: 'no such thing' });
  await assert.rejects(call('/t/Throw'), { status: Status.UNKNOWN, message: /a bug/ });
  await assert.rejects(call('/t/Nothing'), { status: Status.UNIMPLEMENTED });
});

test('rejects a message above the size limit with the gRPC error before it reaches the handler', async () => {
  const { call, stream, seen, heard } = await open();
  const tooLarge = Buffer.alloc(525_313);
  await assert.rejects(call(ECHO, tooLarge), {
    message: 'grpc: received message larger than max (525313 vs. 525312)',
  });
  stream.send(tooLarge);
  await settle();
  assert.deepEqual(
    [heard, seen.requests, seen.events],
    [[Status.RESOURCE_EXHAUSTED], [], ['cancel']],
  );
});

type Opened = Awaited<ReturnType<typeof open>>;

const endings: [
  when: string,
  end: (opened: Opened) => unknown,
  status: Status,
  codeOfLaterCalls?: string,
][] = [
  ['at their deadline', ({ clock }) => clock.run(1), Status.DEADLINE_EXCEEDED],
  ['with their signal', ({ abort }) => abort.abort(), Status.CANCELLED, 'CLIENT_ABORTED'],
  ['when the channel closes', ({ channel }) => channel.close(), Status.CANCELLED, 'CLIENT_ABORTED'],
  [
    'when the member stops',
    ({ link }) => link.disconnect(),
    Status.UNAVAILABLE,
    'CLIENT_UNREACHABLE',
  ],
];
for (const [when, end, status, code] of endings) {
  test(`calls and streams end ${when}, and notify their handlers`, async () => {
    const opened = await open();
    const { call, clock, seen, heard } = opened;
    const ended = assert.rejects(call(WAIT), { status });
    await clock.run(999);
    assert.deepEqual(seen.events, ['call']);
    await end(opened);
    await settle();
    seen.replies[0]?.(null, hello); // too late
    await Promise.all([ended, settle()]);
    assert.deepEqual([heard, seen.events], [[status], ['call', 'cancel', 'cancel']]);
    if (code === undefined) return;
    await assert.rejects(call(ECHO), { code, maybeApplied: false });
    assert.throws(opened.openStream, { code, maybeApplied: false });
  });
}

test('a stream delivers messages in order and in a later turn, and the handler can send after the half-close', async () => {
  const { stream, server, seen, heard } = await open();
  for (const end of [stream, server]) {
    for (const text of ['one', 'two']) end.send(Buffer.from(text));
  }
  stream.end();
  assert.deepEqual([seen.events, heard], [[], []]);
  await settle();
  assert.deepEqual([seen.requests.map(String), seen.events.at(-1)], [['one', 'two'], 'end']);
  server.send(hello);
  server.end(null);
  await settle();
  assert.deepEqual(heard, ['one', 'two', 'hello', Status.OK]);
});

test('a cancelled stream delivers no more messages to its caller, and none that it sends afterwards', async () => {
  const { stream, server, seen, heard } = await open();
  server.send(hello);
  stream.cancel();
  stream.cancel();
  stream.send(hello);
  await settle();
  server.end(null);
  await settle();
  assert.deepEqual([seen.events, heard], [['cancel'], []]);
});

test('pauses a handler that sends faster than the caller reads, and resumes it', async () => {
  const { server, heard } = await open();
  let drained = 0;
  server.onDrain(() => drained++);
  let sent = 1;
  while (server.send(Buffer.alloc(1024))) sent++;
  // The window has 256 KiB, including the prefixes of the frames.
  assert.deepEqual([sent, drained], [253, 0]);
  await settle();
  assert.deepEqual([heard.length, drained, server.send(hello)], [sent, 1, true]);
});
