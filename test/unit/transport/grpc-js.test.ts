import assert from 'node:assert/strict';
import { on } from 'node:events';
import { test, type TestContext } from 'node:test';
import {
  Client,
  type ClientDuplexStream,
  credentials,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServiceError,
  status,
} from '@grpc/grpc-js';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import { PeerMessage, RaftService } from '../../../src/rpc/generated/raftkv.raft.js';
import { encodeArgs, type RpcName, toResponse } from '../../../src/transport/messages.js';
import { FakeHandler, knowing, testHandshake, TestMember } from './member.js';
import { PEER, sampleArgs, sampleReplies } from './messages.js';

/*
 * Members speak gRPC: each end works with another implementation of gRPC at the other.
 */

const ME = 0x8e9en;
const options = { timeout: 60_000 };
const asIs = (bytes: Buffer): Buffer => bytes;

const introductionOf = (from: bigint, to: bigint): Buffer =>
  PeerMessage.encode({ introduction: testHandshake(from).introduce(to, true) });

/** A stream of grpc-js to the peer port of a member. */
async function callMember(
  t: TestContext,
): Promise<{ stream: ClientDuplexStream<Buffer, Buffer>; member: TestMember }> {
  const member = new TestMember(t, PEER);
  const url = await member.listen(knowing(ME));
  const client = new Client(url.slice('http://'.length), credentials.createInsecure());
  t.after(() => client.close());
  const stream = client.makeBidiStreamRequest(RaftService.Stream.path, asIs, asIs);
  t.after(() => stream.cancel());
  return { stream, member };
}

test('grpc-js calls the peer port', options, async (t) => {
  const { stream, member } = await callMember(t);
  stream.on('error', () => undefined);
  const messages = on(stream, 'data');
  const next = async () => PeerMessage.decode(((await messages.next()).value as [Buffer])[0]);
  stream.write(introductionOf(ME, PEER));
  assert.equal((await next()).introduction?.fromId, PEER);
  const args = {
    ...sampleArgs(ME).appendEntries,
    entries: [makeEntry(42, 7, Buffer.alloc(12 << 20, 1))],
  };
  stream.write(encodeArgs('appendEntries', args, 1));
  assert.deepEqual(
    (await next()).response,
    toResponse('appendEntries', sampleReplies.appendEntries),
  );
  assert.deepEqual(member.handler.asked[0]?.args, args);
  const laterKind = Buffer.from([0xc2, 0x02, 3, 1, 2, 3]); // field 40
  stream.write(Buffer.concat([PeerMessage.encode({ number: 2 }), laterKind]));
  const { number, response } = await next();
  assert.deepEqual(
    { number, response },
    { number: 2, response: { case: 'failure', value: UNKNOWN } },
  );
});

const UNKNOWN = 'this version of raftkv does not know this type of request';

test('ends a stream that breaks the rules, and says why', options, async (t) => {
  const request = encodeArgs('readIndex', sampleArgs(ME).readIndex, 1);
  const introduction = introductionOf(ME, PEER);
  for (const [messages, expected] of [
    [[request], /a message before both ends had introduced themselves/],
    [[introduction, request], /a message before both ends had introduced themselves/],
    [[Buffer.from([0xff, 0xff])], /unexpected EOF/],
  ] as const) {
    const { stream, member } = await callMember(t);
    const failure = new Promise<ServiceError>((resolve) => stream.on('error', resolve));
    stream.resume();
    for (const message of messages) stream.write(message);
    const { code, details } = await failure;
    assert.equal(code, status.INVALID_ARGUMENT);
    assert.match(details, expected);
    assert.deepEqual(member.handler.asked, []);
  }
});

test('a member calls a peer port that grpc-js serves', options, async (t) => {
  const handler = new FakeHandler();
  const server = new Server({ 'grpc.max_receive_message_length': -1 });
  const onMessage = async (
    stream: ServerDuplexStream<Buffer, Buffer>,
    bytes: Buffer,
  ): Promise<void> => {
    const { number, introduction, request } = PeerMessage.decode(bytes);
    if (introduction) return void stream.write(introductionOf(PEER, ME));
    const name = request?.case as RpcName;
    const reply = await (handler[name] as (args: unknown) => Promise<object>)(request?.value);
    stream.write(PeerMessage.encode({ number, response: toResponse(name, reply as never) }));
  };
  const onStream = (stream: ServerDuplexStream<Buffer, Buffer>): unknown =>
    stream
      .on('error', () => undefined)
      .on('data', (bytes: Buffer) => void onMessage(stream, bytes));
  server.register(RaftService.Stream.path, onStream, asIs, asIs, 'bidi');
  t.after(() => server.forceShutdown());
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, bound) =>
      error ? reject(error) : resolve(bound),
    );
  });
  const me = new TestMember(t, ME);
  me.transport.setPeers([{ id: PEER, peerURLs: [`http://127.0.0.1:${port}`] }]);
  const args = sampleArgs(ME);
  assert.deepEqual(
    await me.transport.requestVote(PEER, args.requestVote),
    sampleReplies.requestVote,
  );
  // More than the flow control windows of the server.
  const chunk = { ...args.installSnapshot, data: Buffer.alloc(12 << 20, 1) };
  assert.deepEqual(await me.transport.installSnapshot(PEER, chunk), sampleReplies.installSnapshot);
});
