import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { after, before, test, type TestContext } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import { GrpcConnection } from '../../support/wire/grpc-connection.js';
import { encode } from '../../support/wire/protobuf.js';
import {
  callOf,
  CONTINUATION,
  DATA,
  END_HEADERS,
  frame,
  HEADERS,
  headersOf,
  message,
  openCall,
  opening,
  RST_STREAM,
  uint32,
} from '../../unit/http2/raw-client.js';
import { call, callOnce, Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { freePort } from './ports.js';
import { Workload } from './workloads.js';

/*
 * Hostile clients. The memory and the file descriptors that they can use are limited, and the
 * member serves others meanwhile.
 */

const options = { timeout: TEST_TIMEOUT_MS };
/**
 * As in the image, but with a small heap, which gives clients a budget of 32 MiB. By default the
 * budget, and the garbage that V8 and the C library keep in addition, depend on the machine.
 */
const SMALL_HEAP = [
  'env',
  'MALLOC_ARENA_MAX=1',
  'NODE_OPTIONS=--max-old-space-size=128 --max-semi-space-size=8',
];
/** A member needs about 280 MiB. The unread replies to transactions alone have 760 MiB. */
const MAX_MIB = 512;
const FRAME = Buffer.alloc(16_000);
const LARGE = Buffer.alloc(1_000_000, 'v');
const WATCH = '/etcdserverpb.Watch/Watch';

let cluster: Cluster;
let member: MemberProcess;
const put = (key: string, value: string | Buffer = 'value') =>
  callOnce(member.clientPort, methods.put, { key, value }, TEST_TIMEOUT_MS);

before(async () => {
  // Requests time out after two election timeouts.
  cluster = await Cluster.prepare({ program: 'raftkv', members: 1, electionTimeoutMs: 50_000 });
  [member] = cluster.members as [MemberProcess];
  member.start([], SMALL_HEAP);
  await cluster.ready();
  for (let i = 0; i < 8; i++) await put(`large${i}`, LARGE);
});

after(() => cluster?.destroy());

/** A TCP connection that sends arbitrary bytes as fast as the member accepts them. */
class Attacker {
  isOpen = true;
  #wake: () => void = () => undefined;

  private constructor(private readonly socket: Socket) {
    socket.on('error', () => undefined).on('drain', () => this.#wake());
    socket.on('close', () => {
      this.isOpen = false;
      this.#wake();
    });
  }

  static async connect(t: TestContext, { reads = true } = {}): Promise<Attacker> {
    const socket = connect({ port: member.clientPort, host: '127.0.0.1', noDelay: true });
    t.after(() => socket.destroy());
    const attacker = new Attacker(socket);
    if (reads) socket.resume().on('end', () => socket.end());
    await new Promise((resolve) => socket.once('connect', resolve));
    return attacker;
  }

  /** Resolves when more can be sent, or the connection is closed. */
  async say(...parts: Buffer[]): Promise<void> {
    if (this.isOpen && !this.socket.write(Buffer.concat(parts))) {
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }
}

const oddNumbers = (count: number) => Array.from({ length: count }, (_, index) => 1 + 2 * index);
const LARGE_KEYS = { key: 'large', range_end: 'largf' };
const readLarge = (stream: number) =>
  callOf(stream, methods.range.path, encode(methods.range.request, LARGE_KEYS));

const attacks: Readonly<Record<string, (t: TestContext) => Promise<void>>> = {
  'messages that are never completed': async (t) => {
    const client = await Attacker.connect(t);
    const streams = oddNumbers(300);
    const begun = Buffer.concat([Buffer.from([0]), uint32(1_900_000)]);
    await client.say(
      opening,
      ...streams.flatMap((id) => [openCall(id, methods.put.path), frame(DATA, 0, id, begun)]),
    );
    // Each sends as much as its window allows, several times.
    for (let round = 0; round < 3; round++) {
      for (const id of streams) {
        await client.say(...Array.from({ length: 15 }, () => frame(DATA, 0, id, FRAME)));
      }
    }
  },
  'HTTP bodies that never end': async (t) => {
    const bodies = Array.from({ length: 80 }, async () => {
      const client = await Attacker.connect(t);
      await client.say(
        Buffer.from('POST /v3/kv/put HTTP/1.1\r\nhost: x\r\ncontent-length: 4000000\r\n\r\n'),
      );
      for (let sent = 0; sent < 3_900_000 && client.isOpen; sent += FRAME.length) {
        await client.say(FRAME);
      }
    });
    await Promise.all(bodies);
    const endless = await Attacker.connect(t);
    await endless.say(
      Buffer.from('POST /v3/kv/put HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n'),
    );
    while (endless.isOpen) await endless.say(Buffer.from('3e80\r\n'), FRAME, Buffer.from('\r\n'));
  },
  'streams that are reset at once': async (t) => {
    const client = await Attacker.connect(t);
    await client.say(opening);
    const key = encode(methods.range.request, { key: 'key' });
    const reset = (id: number) => [
      id < 100 ? readLarge(id) : callOf(id, methods.range.path, key),
      frame(RST_STREAM, 0, id, uint32(8)),
    ];
    // A member tolerates 1,000 resets per second, which may be all that a busy machine can do.
    for (let first = 0; client.isOpen && first < 100_000; first += 400) {
      await client.say(...oddNumbers(200).flatMap((id) => reset(first + id)));
      await new Promise(setImmediate);
    }
  },
  'endless headers': async (t) => {
    for (const part of [FRAME, Buffer.alloc(0)]) {
      const client = await Attacker.connect(t);
      await client.say(opening, frame(HEADERS, 0, 1, headersOf(methods.put.path)));
      while (client.isOpen) await client.say(frame(CONTINUATION, 0, 1, part));
    }
    // One entry of the header table, referenced many times.
    const bomb = await Attacker.connect(t);
    const entry = Buffer.concat([
      Buffer.from([0x40, 1, 0x78, 0x7f, 0x81, 0x1e]),
      Buffer.alloc(4000, 'v'),
    ]);
    await bomb.say(
      opening,
      frame(HEADERS, END_HEADERS, 1, Buffer.concat([headersOf(methods.put.path), entry])),
    );
    for (let id = 3; bomb.isOpen; id += 2) {
      await bomb.say(frame(HEADERS, END_HEADERS, id, Buffer.alloc(FRAME.length, 0xbe)));
    }
  },
  'clients that do not read their replies': async (t) => {
    const success = [{ request_put: { key: 'key' } }, { request_range: LARGE_KEYS }];
    const body = encode(methods.txn.request, { success });
    for (let connections = 0; connections < 100; connections++) {
      const client = await Attacker.connect(t, { reads: false });
      await client.say(opening, callOf(1, methods.txn.path, body), ...[3, 5].map(readLarge));
    }
    await (
      await Attacker.connect(t, { reads: false })
    ).say(opening, ...oddNumbers(1_000).map(readLarge));
    await put('key'); // the member has received all earlier requests
  },
  'clients that do not read watches and snapshots': async (t) => {
    for (let connections = 0; connections < 50; connections++) {
      const client = await Attacker.connect(t, { reads: false });
      const watch = message(encode(methods.watch.request, { create_request: { key: 'watched' } }));
      await client.say(
        opening,
        ...oddNumbers(20).flatMap((id) => [openCall(id, WATCH), frame(DATA, 0, id, watch)]),
        callOf(101, '/etcdserverpb.Maintenance/Snapshot'),
      );
    }
    for (let i = 0; i < 30; i++) await put('watched', LARGE);
  },
};

const peakMiB = () =>
  Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${member.pid}/status`, 'utf8'))![1]) / 1024;

for (const [what, attack] of Object.entries(attacks)) {
  test(`serves other clients in spite of ${what}`, options, async (t) => {
    const connection = await GrpcConnection.open('127.0.0.1', member.clientPort);
    t.after(() => connection.close());
    let served = 0;
    const others = new Workload('writes and reads of others', async () => {
      const value = String(served++);
      await call(connection, methods.put, { key: 'other', value }, TEST_TIMEOUT_MS);
      const { kvs } = await call(connection, methods.range, { key: 'other' }, TEST_TIMEOUT_MS);
      assert.equal(String((kvs as { value: Buffer }[])[0]?.value), value);
    });
    await attack(t);
    await others.progress(1);
    await others.stop();
    t.diagnostic(`${served} writes of others, ${peakMiB().toFixed()} MiB so far`);
    assert.ok(peakMiB() < MAX_MIB, `${peakMiB()} MiB`);
  });
}

test('starts with much data and a long log in little memory', options, async (t) => {
  for (let i = 0; i < 60; i++) await put(`large${i}`, LARGE);
  assert.equal(await member.terminate(), 0, member.log);
  member.start([], SMALL_HEAP);
  await cluster.ready();
  t.diagnostic(`${peakMiB().toFixed()} MiB`);
  assert.ok(peakMiB() < MAX_MIB, `${peakMiB()} MiB`);
  const { count } = await callOnce(member.clientPort, methods.range, {
    ...LARGE_KEYS,
    count_only: true,
  });
  assert.equal(count, 60n);
});

test(
  'idle connections leave file descriptors for clients, peers and databases',
  options,
  async (t) => {
    const [pair, metrics] = [
      await Cluster.prepare({ program: 'raftkv', members: 2 }),
      await freePort(),
    ];
    t.after(() => pair.destroy());
    const [limited, peer] = pair.members as [MemberProcess, MemberProcess];
    const underLimit = ['bash', '-c', 'ulimit -n 1024 && exec "$0" "$@"'];
    limited.start([`--listen-metrics-urls=http://127.0.0.1:${metrics}`], underLimit);
    peer.start();
    await pair.ready();
    const peerPort = Number(
      /--listen-peer-urls http:\/\/127\.0\.0\.1:(\d+)/.exec(limited.args.join(' '))?.[1],
    );
    for (const port of [peerPort, limited.clientPort, metrics]) {
      for (let opened = 0; opened < 1_200; opened += 100) {
        const sockets = Array.from({ length: 100 }, () =>
          connect(port, '127.0.0.1').on('error', () => undefined),
        );
        t.after(() => sockets.forEach((socket) => socket.destroy()));
        await Promise.all(
          sockets.map(
            (socket) =>
              new Promise((resolve) => socket.once('connect', resolve).once('close', resolve)),
          ),
        );
        // Half of them speak HTTP/2, and make no call.
        for (const socket of sockets.slice(50)) socket.write(opening);
      }
    }
    assert.ok(readdirSync(`/proc/${limited.pid}/fd`).length < 900);
    // Without a new connection from its peer, the member serves nothing.
    await peer.kill();
    peer.start();
    await pair.ready();
    for (let i = 0; i < 20; i++) {
      await callOnce(limited.clientPort, methods.put, { key: `${i % 4}`, value: LARGE });
    }
    await callOnce(limited.clientPort, methods.defragment, {});
    assert.equal((await fetch(`http://127.0.0.1:${metrics}/metrics`)).status, 200);
  },
);

test(
  'a member does not start with so few descriptors that clients could stop it',
  options,
  async (t) => {
    const single = await Cluster.prepare({ program: 'raftkv', members: 1 });
    t.after(() => single.destroy());
    const [limited] = single.members as [MemberProcess];
    limited.start([], ['prlimit', '--nofile=100']);
    await limited.logs(/can open only 100 files, but a member needs at least 256/);
    assert.notEqual(await limited.ended(), 0);
    limited.start([], ['prlimit', '--nofile=256']);
    await single.ready();
  },
);

test('a member without file descriptors stops, and loses nothing', options, async (t) => {
  const connection = await GrpcConnection.open('127.0.0.1', member.clientPort);
  t.after(() => connection.close());
  // The member keeps its open files, but cannot open another one.
  assert.equal(spawnSync('prlimit', ['--pid', String(member.pid), '--nofile=3:3']).status, 0);
  let acknowledged = 0;
  const fill = async () => {
    for (;;) await call(connection, methods.put, { key: `filled/${acknowledged++}`, value: LARGE });
  };
  await assert.rejects(fill());
  assert.equal(await member.ended(), 1);
  assert.match(member.log, /EMFILE|Too many open files/i);
  member.start();
  await cluster.ready();
  const range = { key: 'filled/', range_end: 'filled0', count_only: true };
  const { count } = await callOnce(member.clientPort, methods.range, range);
  assert.ok(Number(count ?? 0) >= acknowledged - 1);
});
