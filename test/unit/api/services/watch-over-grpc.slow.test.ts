import assert from 'node:assert/strict';
import { type ClientHttp2Session, connect, constants } from 'node:http2';
import { test, type TestContext } from 'node:test';
import { clientServices } from '../../../../src/api/services.js';
import { silentLogger } from '../../../../src/lib/logger.js';
import { Member } from '../../../../src/member/member.js';
import { until } from '../../../support/until.js';
import { framed } from '../../../support/wire/grpc-connection.js';
import { put, startLeader } from '../../member/support.js';
import { heapBytes } from '../heap.js';
import { protoMethods, serve } from '../server.js';
import { encodeRequest, type Response } from './watch-support.js';

// Watches over gRPC on a real member.

const TIMEOUT = { timeout: 300_000 };
const WATCH = '/etcdserverpb.Watch/Watch';

async function served(t: TestContext) {
  const { member } = await startLeader(t);
  const { hostAndPort } = await serve({ table: clientServices(member, silentLogger).table });
  return { member, dialRaw: () => connect(`http://${hostAndPort}`).on('error', () => undefined) };
}

/** A watch stream over a plain HTTP/2 session, which the test can pause or destroy. */
function openRaw(session: ClientHttp2Session) {
  const stream = session.request({
    ':method': 'POST',
    ':path': WATCH,
    te: 'trailers',
    'content-type': 'application/grpc',
  });
  stream.on('error', () => undefined);
  const responses: Response[] = [];
  let rest = Buffer.alloc(0);
  stream.on('data', (chunk: Buffer) => {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 5 && rest.length >= 5 + rest.readUInt32BE(1)) {
      const end = 5 + rest.readUInt32BE(1);
      responses.push(decodeResponse(rest.subarray(5, end)));
      rest = rest.subarray(end);
    }
  });
  return {
    stream,
    create: (request: object) => {
      stream.write(
        framed(encodeRequest({ create_request: { key: Buffer.from('a'), ...request } })),
      );
    },
    responses,
  };
}

function decodeResponse(bytes: Buffer): Response {
  return protoMethods.get(WATCH)?.responseDeserialize(bytes) as Response;
}

test(
  'limits the memory for a client that does not read, and sends all events when it does',
  TIMEOUT,
  async (t) => {
    const { member, dialRaw } = await served(t);
    const { stream, create, responses } = openRaw(dialRaw());
    stream.pause();
    for (let i = 0; i < 10; i++) create({});
    stream.end(); // the watches continue on a half-closed stream
    await until('ten watches are open', () => Member.inspect(member).watches.size === 10);
    const values = 50;
    for (let i = 0; i < values; i++) await put(member, 'a', Buffer.alloc(20_000));
    // Ten watches with events of 1 MB each exceed the limit of the stream.
    assert.equal(Member.inspect(member).watches.slowCount, 10);
    stream.resume();
    const told = () => responses.reduce((sum, { events = [] }) => sum + events.length, 0);
    await until(
      'all events have arrived',
      () =>
        Member.inspect(member).watches.slowCount === 0 &&
        !Member.inspect(member).watches.hasWork &&
        told() >= 10 * values,
    );
    for (let id = 0; id < 10; id++) {
      const own = responses
        .filter(({ watch_id = '0' }) => watch_id === String(id))
        .flatMap(({ events = [] }) => events);
      assert.deepEqual(
        own.map(({ kv }) => Number(kv.mod_revision)),
        Array.from({ length: values }, (_, i) => i + 2),
      );
    }
  },
);

test(
  'thousands of cancelled or disconnected streams leave no watches, handles or memory',
  TIMEOUT,
  async (t) => {
    const { member, dialRaw } = await served(t);
    const cycle = async () => {
      const session = dialRaw();
      for (let round = 0; round < 10; round++) {
        const streams = Array.from({ length: 100 }, () => openRaw(session));
        for (const { create } of streams) create({ progress_notify: true });
        // Node.js 24 gives up a connection on which many frames arrive for cancelled streams.
        await until('all watches are confirmed', () =>
          streams.every(({ responses }) => responses.length > 0),
        );
        assert.equal(Member.inspect(member).watches.size, 100);
        if (round < 9) for (const { stream } of streams) stream.close(constants.NGHTTP2_CANCEL);
        else session.destroy();
        await until('no watch is left', () => Member.inspect(member).watches.size === 0);
      }
    };
    await cycle();
    await cycle();
    const before = { handles: handleCount(), heapBytes: heapBytes() };
    for (let i = 0; i < 4; i++) await cycle();
    await until('no handle is left', () => handleCount() <= before.handles);
    const grownBytes = heapBytes() - before.heapBytes;
    assert.ok(grownBytes < 4_000 * 1_000, `heap grew by ${grownBytes} bytes`);
  },
);

function handleCount(): number {
  return process.getActiveResourcesInfo().length;
}
