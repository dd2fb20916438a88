import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type Http2Stream, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { PeerMessage, RaftService } from '../../../src/rpc/generated/raftkv.raft.js';
import { encodeArgs } from '../../../src/transport/messages.js';
import { until } from '../../support/until.js';
import { message } from '../http2/raw-client.js';
import { FakeHandler, knowing, testHandshake, TestMember } from './member.js';
import { PEER, sampleArgs } from './messages.js';

const ME = 0x8e9en;
const GRPC = { 'content-type': 'application/grpc' };
const REPLY_BYTES = 100_000;
const REQUESTS = 200;

const largeReplies = () => ({
  handler: new FakeHandler({ readIndex: () => Promise.reject(new Error('x'.repeat(REPLY_BYTES))) }),
});

async function askWithoutReading(stream: Http2Stream, member: TestMember): Promise<void> {
  const logged = (text: string) => member.lines.find((line) => line.message === text);
  stream.on('error', () => undefined);
  const introduction = testHandshake(ME).introduce(PEER, true);
  stream.write(message(PeerMessage.encode({ introduction })));
  await until('the member accepts the stream', () => !!logged('peer is reachable'));
  for (let number = 1; number <= REQUESTS; number++) {
    stream.write(message(encodeArgs('readIndex', sampleArgs(ME).readIndex, number)));
  }
  await until('the member closes the stream', () => stream.closed);
  assert.match(JSON.stringify(logged('peer is unreachable')), /does not read its replies/);
}

test('closes the connection from a peer that reads no replies', async (t) => {
  const member = new TestMember(t, PEER, largeReplies());
  const session = connect(await member.listen(knowing(ME))).on('error', () => undefined);
  t.after(() => session.destroy());
  const stream = session.request({ ':method': 'POST', ':path': RaftService.Stream.path, ...GRPC });
  await askWithoutReading(stream, member);
});

test('closes the connection to a peer that reads no replies', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const member = new TestMember(t, PEER, largeReplies());
  const { port } = server.address() as AddressInfo;
  member.transport.setPeers([{ id: ME, peerURLs: [`http://127.0.0.1:${port}`] }]);
  server.on('stream', (each) => each.on('error', () => undefined));
  const [stream] = (await once(server, 'stream')) as [ServerHttp2Stream];
  stream.respond(GRPC);
  await askWithoutReading(stream, member);
});
