// The member's end of a connection, with a real socket and a node that does not read.
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { MemoryBudget } from '../../../src/admission/memory-budget.js';
import { TURN_MS } from '../../../src/admission/turn-scheduler.js';
import { LocalServices } from '../../../src/api/local-services.js';
import { FrameSocket } from '../../../src/embed/frames.js';
import { connectPrivately, listenPrivately } from '../../../src/embed/member-socket.js';
import {
  type CallHead,
  type MemberHead,
  type MemberState,
  NO_CALL,
  type NodeHead,
} from '../../../src/embed/protocol.js';
import { NodeServer } from '../../../src/embed/thread/node-server.js';
import { NodeSession } from '../../../src/embed/thread/session.js';
import { SystemClock } from '../../../src/lib/clock.js';
import { silentLogger } from '../../../src/lib/logger.js';
import type { ServerStream, StreamHandler, UnaryHandler } from '../../../src/rpc/handlers.js';
import { stopTime } from '../../support/manual-clock.js';
import { until } from '../../support/until.js';
import { atEnd, cleanUp, folder } from './support.js';

afterEach(cleanUp);

const MIB = 2 ** 20;
const clock = new SystemClock();

async function socketPair() {
  const path = join(folder(), 'socket');
  let accept: (socket: Socket) => void;
  const accepted = new Promise<Socket>((resolve) => (accept = resolve));
  atEnd(await listenPrivately(path, (socket) => accept(socket)));
  const nodeSocket = (await connectPrivately(path)) as Socket;
  const memberSocket = await accepted;
  atEnd(() => nodeSocket.destroy());
  return { nodeSocket, memberSocket };
}

async function connected(unary: UnaryHandler, stream: StreamHandler, budget = new MemoryBudget()) {
  const { nodeSocket, memberSocket } = await socketPair();
  const table = { unary: new Map([['/a', unary]]), streams: new Map([['/a', stream]]) };
  const services = new LocalServices(table, MIB, silentLogger);
  const session = new NodeSession(memberSocket, {
    clock,
    services: () => services,
    budget: () => budget,
  });
  const received: { id: number; head: MemberHead | null; body: Buffer }[] = [];
  const frames = new FrameSocket<NodeHead, MemberHead>(nodeSocket, clock, {
    onFrame: (id, head, body) => received.push({ id, head, body }),
    onClose: () => undefined,
  });
  return { session, frames, received, nodeSocket, memberSocket };
}

function call(kind: CallHead['kind']): CallHead {
  return { kind, path: '/a', timeoutMs: undefined, requireLeader: undefined, user: undefined };
}

const echo: UnaryHandler = (request, _call, reply) => reply(null, request);
const ignore = () => undefined;
const silent: StreamHandler = () => ({ onMessage: ignore, onEnd: ignore, onCancel: ignore });

test('requests and responses of all sizes arrive unchanged, and too large ones are refused', async () => {
  const { frames, received } = await connected(echo, silent);
  const sizes = [0, 1, 65_500, 3, MIB, ...Array.from({ length: 500 }, (_, at) => at * 7)];
  const requests = sizes.map((size, at) => Buffer.alloc(size, at));
  for (const [at, request] of requests.entries()) frames.send(2 ** 32 + at, call('unary'), request);
  frames.send(1, call('unary'), Buffer.alloc(2 * MIB));
  await until('all are answered', () => received.length > requests.length);
  assert.match(JSON.stringify(received.pop()?.head), /larger than max/);
  assert.deepEqual(
    received,
    requests.map((body, at) => ({ id: 2 ** 32 + at, head: null, body })),
  );
});

test('little data is queued for a node that does not read, and it gets the latest state later', async () => {
  let sent = 0;
  const flood: StreamHandler = (stream, context) => {
    const send = (): void => {
      while (sent < 2_000 && (sent++, stream.send(Buffer.alloc(10_000))));
    };
    stream.onDrain(send);
    send();
    return silent(stream, context);
  };
  const { session, frames, received, nodeSocket, memberSocket } = await connected(echo, flood);
  nodeSocket.pause();
  frames.send(1, call('stream'));
  await until('the buffer of the kernel is full', () => memberSocket.writableLength > 0);
  for (let number = 1; number <= 1_000; number++) {
    session.sendState({ whyNoLeader: String(number).padEnd(2_000) } as MemberState);
    await new Promise(setImmediate);
  }
  assert.ok(memberSocket.writableLength < MIB, `${memberSocket.writableLength} bytes wait`);

  nodeSocket.resume();
  await until('the stream continues', () => received.filter(({ id }) => id === 1).length === 2_000);
  const states = received.flatMap(({ head }) => (head?.kind === 'state' ? [head.state] : []));
  assert.equal(states.at(-1)?.whyNoLeader?.trim(), '1000');
});

test('cancels the calls of a node that cancels them or disconnects', async () => {
  const cancelled: string[] = [];
  let started = 0;
  const { frames } = await connected(
    (request, context) => {
      started++;
      context.onCancel(() => cancelled.push(request.toString()));
    },
    () => {
      started++;
      return { onMessage: ignore, onEnd: ignore, onCancel: () => cancelled.push('stream') };
    },
  );
  frames.send(1, call('unary'), Buffer.from('first'));
  frames.send(2, call('unary'), Buffer.from('second'));
  frames.send(3, call('stream'));
  // On a busy machine, a call can still wait for its turn. It would then never start.
  await until('all have started', () => started === 3);
  frames.send(2, { kind: 'cancel' });
  frames.close();
  await until('all are cancelled', () => cancelled.length === 3);
  assert.deepEqual(cancelled, ['second', 'first', 'stream']);
});

/** A member's server with one node, which answers `askWork` unless `isBlocked` is set. */
async function served() {
  const { nodeSocket, memberSocket } = await socketPair();
  const nodes = new NodeServer({}, { name: 'n1', maxRequestBytes: MIB }, silentLogger);
  atEnd(() => nodes.close());
  nodes.accept(memberSocket);
  const node = { isBlocked: false, questions: 0 };
  const frames = new FrameSocket<NodeHead, MemberHead>(nodeSocket, clock, {
    onFrame: (_id, head) => {
      if (head?.kind !== 'askWork') return;
      node.questions++;
      if (!node.isBlocked) answer();
    },
    onClose: ignore,
  });
  const answer = () => frames.send(NO_CALL, { kind: 'work', isWorking: false });
  // More than the member can receive with one read.
  const sendBacklog = () => frames.send(1, { kind: 'cancel' }, Buffer.alloc(8 * MIB));
  return { nodes, node, frames, answer, sendBacklog };
}

test('a node does not count as a successor if it announces its stop just before its connection ends', async () => {
  const { nodes, frames } = await served();
  assert.equal(await nodes.hasSuccessor(), true);
  frames.send(NO_CALL, { kind: 'closing' });
  frames.close();
  assert.equal(await nodes.hasSuccessor(), false);
});

test('a stopping member reads the whole backlog of a node, and so sees that it is closing', async () => {
  const { nodes, frames, sendBacklog } = await served();
  sendBacklog();
  assert.equal(await nodes.hasSuccessor(), true);
  sendBacklog();
  frames.send(NO_CALL, { kind: 'closing' });
  frames.send(NO_CALL, { kind: 'finished' });
  assert.equal(await nodes.hasSuccessor(), false);
});

test('a late answer to an earlier question does not hide that a node is closing', async () => {
  const { nodes, node, frames, answer, sendBacklog } = await served();
  node.isBlocked = true;
  assert.equal(await nodes.isWorking(1), true);
  await until('the node has been asked', () => node.questions === 1);
  node.isBlocked = false;
  answer();
  sendBacklog();
  frames.send(NO_CALL, { kind: 'closing' });
  frames.send(NO_CALL, { kind: 'finished' });
  assert.equal(await nodes.hasSuccessor(), false);
});

test('each process is a connection of the memory budget, and only the largest is evicted', async () => {
  const budget = new MemoryBudget({ limitBytes: 4 * MIB });
  let cancelled = 0;
  const growing: StreamHandler = (_stream, context) => ({
    onMessage: () => context.budget.charge(MIB),
    onEnd: ignore,
    onCancel: () => cancelled++,
  });
  const modest = await connected(echo, growing, budget);
  const greedy = await connected(echo, growing, budget);
  modest.frames.send(1, call('stream'));
  modest.frames.send(1, null);
  await until('the first process is charged', () => budget.bytes > MIB);
  greedy.frames.send(1, call('stream'));
  for (let count = 0; count < 2; count++) greedy.frames.send(1, null);
  await until('a stream ends', () => greedy.received.length > 0);
  assert.match(JSON.stringify(greedy.received[0]?.head), /memory budget for clients is exhausted/);
  assert.deepEqual([cancelled, modest.received], [1, []]);
  greedy.frames.send(2, call('unary'), Buffer.from('again'));
  await until('the evicted process is served again', () => greedy.received[1]?.head === null);
  modest.nodeSocket.destroy();
  await until('all is released', () => budget.bytes === 0 && cancelled === 2);
});

test('the calls of a process take turns, and so does the cleanup when it ends', async (t) => {
  const time = stopTime(t);
  let handled = 0;
  const work = (): void => {
    time.jump(1);
    handled++;
  };
  const { frames, nodeSocket } = await connected(echo, () => {
    work();
    return { onMessage: ignore, onEnd: ignore, onCancel: work };
  });
  const runUntil = async (count: number): Promise<void> => {
    for (let last = handled; last < count; last = handled) {
      await turn();
      assert.ok(handled - last <= 2 * TURN_MS + 2, `${handled - last} calls of 1 ms in one turn`);
    }
  };
  for (let id = 1; id <= 200; id++) frames.send(id, call('stream'));
  await runUntil(200);
  nodeSocket.destroy();
  await runUntil(400);
});

test('a stream that waits for the budget learns when its node has stopped reading', async () => {
  const budget = new MemoryBudget({ limitBytes: 16 * MIB });
  const other = budget.open({ peerAddress: '10.0.0.7:1', rejectRequests() {}, evict() {} });
  other.addUnread(5 * MIB, true);
  const streams: ServerStream[] = [];
  const open: StreamHandler = (stream, context) => (streams.push(stream), silent(stream, context));
  const { frames, nodeSocket, memberSocket } = await connected(echo, open, budget);
  nodeSocket.pause();
  for (const id of [1, 2]) frames.send(id, call('stream'));
  await until('both streams are open', () => streams.length === 2);
  const [waiting, sending] = streams as [ServerStream, ServerStream];
  const answers = [waiting.hasRoom(MIB)];
  waiting.onDrain(() => answers.push(waiting.hasRoom(0)));
  sending.send(Buffer.alloc(4 * MIB));
  await until('the message waits in the socket', () => memberSocket.writableLength > MIB);
  other.close();
  await until('the stream is notified', () => answers.length === 2);
  nodeSocket.resume();
  await until('it is notified again', () => answers.length === 3);
  assert.deepEqual(answers, [false, false, true]);
});
