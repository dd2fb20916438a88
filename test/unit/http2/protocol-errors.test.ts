import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ErrorCode } from '../../../src/http2/frames.js';
import {
  ACK,
  callOf,
  CONTINUATION,
  DATA,
  END_HEADERS,
  END_STREAM,
  field,
  frame,
  GOAWAY,
  HEADERS,
  headersOf,
  message,
  openCall,
  opening,
  PADDED,
  PING,
  PREFACE,
  PRIORITIZED,
  PRIORITY,
  PUSH_PROMISE,
  RST_STREAM,
  setting,
  SETTINGS,
  text,
  uint32,
  WINDOW_UPDATE,
} from './raw-client.js';
import { ECHO, serveTest, WAIT } from './served.js';

const { dial, seen } = await serveTest({ maxConcurrentStreams: 100 });
const {
  PROTOCOL_ERROR,
  FRAME_SIZE_ERROR,
  FLOW_CONTROL_ERROR,
  STREAM_CLOSED,
  COMPRESSION_ERROR,
  ENHANCE_YOUR_CALM,
} = ErrorCode;
const MAX_WINDOW = 2 ** 31 - 1;
const nothing = Buffer.alloc(0);
const repeat = (count: number, part: Buffer): Buffer =>
  Buffer.concat(Array.from({ length: count }, () => part));

/** Frames after the preface and SETTINGS, and the error that ends the connection. */
const connectionErrors: [string, Buffer | Buffer[], number][] = [
  ['DATA on no stream', frame(DATA, 0, 0), PROTOCOL_ERROR],
  ['HEADERS on no stream', frame(HEADERS, END_HEADERS, 0, headersOf(ECHO)), PROTOCOL_ERROR],
  ['HEADERS on an even stream', frame(HEADERS, END_HEADERS, 2, headersOf(ECHO)), PROTOCOL_ERROR],
  ['PRIORITY on no stream', frame(PRIORITY, 0, 0, Buffer.alloc(5)), PROTOCOL_ERROR],
  ['RST_STREAM on no stream', frame(RST_STREAM, 0, 0, uint32(8)), PROTOCOL_ERROR],
  ['SETTINGS on a stream', frame(SETTINGS, 0, 1), PROTOCOL_ERROR],
  ['PING on a stream', frame(PING, 0, 1, Buffer.alloc(8)), PROTOCOL_ERROR],
  ['GOAWAY on a stream', frame(GOAWAY, 0, 1, Buffer.alloc(8)), PROTOCOL_ERROR],
  ['DATA on a stream that was not opened', frame(DATA, 0, 1), PROTOCOL_ERROR],
  [
    'RST_STREAM of a stream that was not opened',
    frame(RST_STREAM, 0, 1, uint32(8)),
    PROTOCOL_ERROR,
  ],
  [
    'WINDOW_UPDATE of a stream that was not opened',
    frame(WINDOW_UPDATE, 0, 1, uint32(8)),
    PROTOCOL_ERROR,
  ],
  ['WINDOW_UPDATE of an even stream', frame(WINDOW_UPDATE, 0, 2, uint32(8)), PROTOCOL_ERROR],
  [
    'a stream id that is lower than the one before',
    [callOf(5, ECHO), callOf(3, ECHO)],
    STREAM_CLOSED,
  ],
  ['PUSH_PROMISE', frame(PUSH_PROMISE, END_HEADERS, 1, Buffer.alloc(4)), PROTOCOL_ERROR],
  ['CONTINUATION without HEADERS', frame(CONTINUATION, END_HEADERS, 1), PROTOCOL_ERROR],
  [
    'a frame within a header block',
    [frame(HEADERS, 0, 1), frame(PING, 0, 0, Buffer.alloc(8))],
    PROTOCOL_ERROR,
  ],
  [
    'a CONTINUATION on another stream',
    [frame(HEADERS, 0, 1), frame(CONTINUATION, 0, 3)],
    PROTOCOL_ERROR,
  ],
  ['more padding than DATA', frame(DATA, PADDED, 1, Buffer.from([1])), PROTOCOL_ERROR],
  ['padded DATA of no length', frame(DATA, PADDED, 1), PROTOCOL_ERROR],
  [
    'more padding than HEADERS',
    frame(HEADERS, PADDED | END_HEADERS, 1, Buffer.from([9, 0x83])),
    PROTOCOL_ERROR,
  ],
  [
    'HEADERS too short for a priority',
    frame(HEADERS, PRIORITIZED | END_HEADERS, 1, Buffer.alloc(4)),
    PROTOCOL_ERROR,
  ],
  ['PING of 7 bytes', frame(PING, 0, 0, Buffer.alloc(7)), FRAME_SIZE_ERROR],
  ['RST_STREAM of 3 bytes', frame(RST_STREAM, 0, 1, Buffer.alloc(3)), FRAME_SIZE_ERROR],
  ['PRIORITY of 4 bytes', frame(PRIORITY, 0, 1, Buffer.alloc(4)), FRAME_SIZE_ERROR],
  ['WINDOW_UPDATE of 5 bytes', frame(WINDOW_UPDATE, 0, 0, Buffer.alloc(5)), FRAME_SIZE_ERROR],
  ['GOAWAY of 7 bytes', frame(GOAWAY, 0, 0, Buffer.alloc(7)), FRAME_SIZE_ERROR],
  ['SETTINGS of 5 bytes', frame(SETTINGS, 0, 0, Buffer.alloc(5)), FRAME_SIZE_ERROR],
  ['SETTINGS that acknowledge and set', frame(SETTINGS, ACK, 0, setting(3, 1)), FRAME_SIZE_ERROR],
  ['a frame of more than 16 KiB', frame(DATA, 0, 1, Buffer.alloc(16_385)), FRAME_SIZE_ERROR],
  ['ENABLE_PUSH of 2', frame(SETTINGS, 0, 0, setting(2, 2)), PROTOCOL_ERROR],
  [
    'INITIAL_WINDOW_SIZE above the largest',
    frame(SETTINGS, 0, 0, setting(4, MAX_WINDOW + 1)),
    FLOW_CONTROL_ERROR,
  ],
  ['MAX_FRAME_SIZE below the smallest', frame(SETTINGS, 0, 0, setting(5, 16_383)), PROTOCOL_ERROR],
  ['MAX_FRAME_SIZE above the largest', frame(SETTINGS, 0, 0, setting(5, 2 ** 24)), PROTOCOL_ERROR],
  ['WINDOW_UPDATE by nothing', frame(WINDOW_UPDATE, 0, 0, uint32(0)), PROTOCOL_ERROR],
  [
    'a connection window that is too large',
    frame(WINDOW_UPDATE, 0, 0, uint32(MAX_WINDOW)),
    FLOW_CONTROL_ERROR,
  ],
  [
    'a setting that makes the window of a stream too large',
    Buffer.concat([
      openCall(1, WAIT),
      frame(WINDOW_UPDATE, 0, 1, uint32(MAX_WINDOW - 65_535)),
      frame(SETTINGS, 0, 0, setting(4, 65_536)),
    ]),
    FLOW_CONTROL_ERROR,
  ],
  [
    'a malformed header block',
    frame(HEADERS, END_HEADERS, 1, Buffer.from([0x80])),
    COMPRESSION_ERROR,
  ],
  [
    'a header block without an end',
    [frame(HEADERS, 0, 1), repeat(40_000, frame(CONTINUATION, 0, 1))],
    ENHANCE_YOUR_CALM,
  ],
  [
    'a header block of more than 64 KiB',
    [frame(HEADERS, 0, 1), repeat(5, frame(CONTINUATION, 0, 1, Buffer.alloc(16_384)))],
    ENHANCE_YOUR_CALM,
  ],
];

for (const [name, said, code] of connectionErrors) {
  test(`${name} ends the connection with ${code}`, async () => {
    const client = await dial();
    client.send(opening, ...[said].flat());
    assert.equal(await client.goAway(), code);
  });
}

test('ends a connection whose first frame is not SETTINGS', async () => {
  for (const first of [frame(PING, 0, 0, Buffer.alloc(8)), frame(SETTINGS, ACK), callOf(1, ECHO)]) {
    const client = await dial();
    client.send(PREFACE, first);
    assert.equal(await client.goAway(), PROTOCOL_ERROR);
  }
});

test('GOAWAY contains the id of the last stream that was processed', async () => {
  const client = await dial();
  client.send(opening, callOf(1, ECHO), callOf(7, ECHO), frame(DATA, 0, 0));
  await client.goAway();
  assert.equal(client.frames.find(({ type }) => type === GOAWAY)?.payload.readUInt32BE(0), 7);
});

const withHeaders = (...fields: Buffer[]): Buffer =>
  frame(HEADERS, END_HEADERS, 1, Buffer.concat(fields));
/** 3 KiB for the header table. The byte 0xbe repeats it. */
const largeField = Buffer.from([0x40, ...text('k'), 0x7f, 0x81, 0x17, ...Buffer.alloc(3_072, 'v')]);
const withTrailers = (block: Buffer): Buffer =>
  Buffer.concat([
    openCall(1, WAIT),
    frame(DATA, 0, 1, message('')),
    frame(HEADERS, END_HEADERS | END_STREAM, 1, block),
  ]);

/** Frames on stream 1, and the error with which that stream is reset. Stream 3 continues. */
const streamErrors: [string, Buffer | Buffer[], number][] = [
  [
    'WINDOW_UPDATE by nothing',
    [openCall(1, WAIT), frame(WINDOW_UPDATE, 0, 1, uint32(0))],
    PROTOCOL_ERROR,
  ],
  [
    'a window that is too large',
    [openCall(1, WAIT), frame(WINDOW_UPDATE, 0, 1, uint32(MAX_WINDOW))],
    FLOW_CONTROL_ERROR,
  ],
  ['DATA after the end', [callOf(1, WAIT), frame(DATA, 0, 1)], STREAM_CLOSED],
  ['HEADERS after the end', [callOf(1, WAIT), openCall(1, WAIT)], STREAM_CLOSED],
  [
    'HEADERS without END_STREAM on an open stream',
    [openCall(1, WAIT), openCall(1, WAIT)],
    PROTOCOL_ERROR,
  ],
  ['less DATA than announced', callOf(1, WAIT, 'abc', ['content-length', '9']), PROTOCOL_ERROR],
  ['more DATA than announced', callOf(1, WAIT, 'abc', ['content-length', '7']), PROTOCOL_ERROR],
  [
    'a content-length that is not a number',
    callOf(1, WAIT, 'abc', ['content-length', '+8']),
    PROTOCOL_ERROR,
  ],
  ['a header in upper case', callOf(1, WAIT, '', ['Key', 'v']), PROTOCOL_ERROR],
  ['a header with a line feed', callOf(1, WAIT, '', ['key', 'a\nb']), PROTOCOL_ERROR],
  ['a header without a name', callOf(1, WAIT, '', ['', 'v']), PROTOCOL_ERROR],
  ['a connection-specific header', callOf(1, WAIT, '', ['connection', 'close']), PROTOCOL_ERROR],
  ['a pseudo-header in trailers', withTrailers(field(':path', WAIT)), PROTOCOL_ERROR],
  ['an :authority in trailers', withTrailers(field(':authority', 'a')), PROTOCOL_ERROR],
  ['a trailer in upper case', withTrailers(field('Key', 'v')), PROTOCOL_ERROR],
  [
    'a connection-specific trailer',
    withTrailers(field('transfer-encoding', 'chunked')),
    PROTOCOL_ERROR,
  ],
  ['a te other than trailers', callOf(1, WAIT, '', ['te', 'gzip']), PROTOCOL_ERROR],
  ['a pseudo-header after other headers', callOf(1, WAIT, '', [':authority', 'a']), PROTOCOL_ERROR],
  ['an unknown pseudo-header', withHeaders(field(':a', 'b'), headersOf(WAIT)), PROTOCOL_ERROR],
  [
    'a repeated :path',
    withHeaders(Buffer.from([0x04]), text(WAIT), headersOf(WAIT)),
    PROTOCOL_ERROR,
  ],
  ['no path', withHeaders(Buffer.from([0x83, 0x86]), field('a', 'b')), PROTOCOL_ERROR],
  ['no scheme', withHeaders(Buffer.from([0x83, 0x04]), text(WAIT)), PROTOCOL_ERROR],
  ['no method', withHeaders(Buffer.from([0x86, 0x04]), text(WAIT)), PROTOCOL_ERROR],
  ['no headers at all', frame(HEADERS, END_HEADERS, 1, nothing), PROTOCOL_ERROR],
  [
    'headers of more than 64 KiB in all',
    withHeaders(headersOf(WAIT), largeField, Buffer.alloc(30, 0xbe)),
    ENHANCE_YOUR_CALM,
  ],
];

for (const [name, said, code] of streamErrors) {
  test(`${name} resets the stream with ${code}, and other streams continue`, async () => {
    const client = await dial();
    client.send(opening, ...[said].flat(), callOf(3, ECHO, 'other'));
    const { reset, http } = await client.outcome(1);
    assert.deepEqual([reset, http], [code, undefined]);
    assert.equal((await client.outcome(3)).body.subarray(5).toString(), 'other');
  });
}

test('a call beyond the limit is refused and can be retried', async () => {
  const { dial: dialOwn, seen: own } = await serveTest({ maxConcurrentStreams: 2 });
  const client = await dialOwn();
  client.send(opening, callOf(1, WAIT), callOf(3, WAIT), callOf(5, WAIT));
  assert.equal((await client.outcome(5)).reset, ErrorCode.REFUSED_STREAM);
  assert.equal(
    client.frames[0]?.payload.includes(setting(3, 2)),
    true,
    'the limit is not in the SETTINGS',
  );
  own.replies[0]?.(null, nothing);
  await client.outcome(1);
  client.send(callOf(7, ECHO));
  assert.equal((await client.outcome(7)).status, 0);
});

test('no handler has received a request from these connections', () => {
  assert.deepEqual(
    seen.requests
      .filter((request) => request.length > 0 && request.toString() !== 'other')
      .map(String),
    [],
  );
});
