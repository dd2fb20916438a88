import assert from 'node:assert/strict';
import { randomFillSync, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  CompactionRequest,
  PutRequest,
  RangeRequest,
  TxnRequest,
} from '../../src/rpc/generated/etcdserverpb.js';
import { callOnce, Cluster, type MemberProcess } from '../cluster/harness.js';
import { methods } from '../wire/etcd-messages.js';
import { framed, GrpcConnection } from '../wire/grpc-connection.js';
import { usageOf } from './process-usage.js';
import { median } from './report.js';
import type { Contestant, RoundResult } from './round.js';

const VALUE_BYTES = 256;
const TXN_PUTS = 100;
const TXNS_IN_FLIGHT = 8;
const PREFIX_KEYS = 500;
const LARGE_LIST_KEYS = 100_000;
const QUOTA_BYTES = 8 * 2 ** 30;
const TIMEOUT_MS = 600_000;
/** Both programs have written everything to their databases by then. */
const SETTLE_MS = 1000;
const PROBE_INTERVAL_MS = 10;

/** Keys like those of Kubernetes, in the order of their numbers. */
function keyOf(number: number): string {
  const namespace = String(Math.floor(number / PREFIX_KEYS)).padStart(5, '0');
  return `/registry/pods/ns${namespace}/pod-${String(number).padStart(8, '0')}`;
}

/**
 * Measures a single member with `count` keys, a multiple of 500. Does so twice: values that were
 * written in the order of their keys are neighbours on the disk, and others are not.
 */
export async function measureKeys(
  contestant: Contestant,
  count: number,
  only: string[],
): Promise<RoundResult> {
  assert.ok(count > 0 && count % PREFIX_KEYS === 0, `--keys must be a multiple of ${PREFIX_KEYS}`);
  const figures = new Map<string, number>();
  for (const order of only.length > 0 ? only : ['sorted', 'random']) {
    const extraArgs = [`--quota-backend-bytes=${QUOTA_BYTES}`];
    const cluster = await Cluster.prepare({ program: contestant.program, members: 1, extraArgs });
    try {
      const member = cluster.member('m1');
      member.executable = contestant.executable ?? member.executable;
      const numbers = Uint32Array.from({ length: count }, (_, number) => number);
      if (order === 'random') shuffle(numbers);
      await measure(member, numbers, (name, value) => figures.set(`${order}: ${name}`, value));
    } finally {
      await cluster.destroy();
    }
  }
  return { loads: new Map(), figures };
}

async function measure(
  member: MemberProcess,
  numbers: Uint32Array,
  report: (name: string, value: number) => void,
) {
  const count = numbers.length;
  const probed = async (name: string, run: () => Promise<unknown>) =>
    report(`slowest get during ${name}, ms`, await slowestGetDuring(member, run));
  const timed = async (name: string, run: () => Promise<unknown>) => {
    const cpuMs = member.isRunning ? usageOf(member.pid).cpuMs : 0;
    report(`${name}, ms`, median(await durationsOf(1, run)));
    report(`${name}, CPU ms`, usageOf(member.pid).cpuMs - cpuMs);
  };
  await start(member);
  let connection = await GrpcConnection.open('127.0.0.1', member.clientPort);
  await probed('the fill', () =>
    timed(`fill with transactions of ${TXN_PUTS} puts`, () => fill(connection, numbers)),
  );
  await sleep(SETTLE_MS);

  const read = (times: number, keys: number) =>
    durationsOf(times, () => list(connection, keys * randomInt(Math.floor(count / keys)), keys));
  const gets = await read(500, 1);
  report('get, p50 us', 1000 * median(gets));
  report('get, slowest of 500, ms', Math.max(...gets));
  report(`list ${PREFIX_KEYS} keys, p50 ms`, median(await read(200, PREFIX_KEYS)));
  const many = Math.min(count, LARGE_LIST_KEYS);
  await probed('these lists', async () =>
    report(`list ${many} keys, slowest of 3, ms`, Math.max(...(await read(3, many)))),
  );
  await probed('the backup', () =>
    timed('backup', async () => assert.ok((await backupBytes(member)) > count * VALUE_BYTES)),
  );

  connection.close();
  await member.terminate();
  await timed('restart until it serves', () => start(member));
  report('memory after the restart, MiB', usageOf(member.pid).residentBytes / 2 ** 20);

  connection = await GrpcConnection.open('127.0.0.1', member.clientPort);
  await fill(connection, numbers.subarray(0, many));
  const request = CompactionRequest.encode({
    revision: 1 + (count + many) / TXN_PUTS,
    physical: true,
  });
  await timed(`compact ${many} revisions`, () => send(connection, methods.compact.path, request));
  connection.close();
}

/**
 * Serializable gets wait for no disk, so they show long turns of the event loop and garbage
 * collection, also of this process. In ms.
 */
async function slowestGetDuring(
  member: MemberProcess,
  run: () => Promise<unknown>,
): Promise<number> {
  const connection = await GrpcConnection.open('127.0.0.1', member.clientPort);
  const get = () =>
    send(
      connection,
      methods.range.path,
      RangeRequest.encode({ key: keyOf(0), serializable: true }),
    );
  let isRunning = true;
  let slowestMs = 0;
  const probe = async () => {
    for (; isRunning; await sleep(PROBE_INTERVAL_MS)) {
      slowestMs = Math.max(slowestMs, ...(await durationsOf(1, get)));
    }
  };
  await Promise.all([probe(), run().finally(() => (isRunning = false))]).finally(() =>
    connection.close(),
  );
  return slowestMs;
}

function shuffle(numbers: Uint32Array): void {
  for (let last = numbers.length - 1; last > 0; last--) {
    const other = randomInt(last + 1);
    [numbers[last], numbers[other]] = [numbers[other]!, numbers[last]!];
  }
}

/** Runs one call after the other. In milliseconds. */
async function durationsOf(times: number, run: () => Promise<unknown>): Promise<number[]> {
  const durations: number[] = [];
  while (durations.length < times) {
    const startedAt = performance.now();
    await run();
    durations.push(performance.now() - startedAt);
  }
  return durations;
}

/** Resolves when the member answers a linearizable read, however long that takes. */
async function start(member: MemberProcess): Promise<void> {
  member.start();
  while (!(await callOnce(member.clientPort, methods.range, { key: 'ready' }).catch(() => null))) {
    assert.ok(member.isRunning, member.log);
    await sleep(20);
  }
}

async function send(connection: GrpcConnection, path: string, request: Buffer): Promise<Buffer> {
  const { status, message, body } = await connection.call(path, request, TIMEOUT_MS);
  assert.equal(status, 0, message);
  return body;
}

async function fill(connection: GrpcConnection, numbers: Uint32Array): Promise<void> {
  const defaults = PutRequest.decode(Buffer.alloc(0));
  const random = Buffer.alloc(TXN_PUTS * VALUE_BYTES);
  const puts = Array.from({ length: TXN_PUTS }, (_, place) => ({
    ...defaults,
    value: random.subarray(place * VALUE_BYTES, (place + 1) * VALUE_BYTES),
  }));
  const success = puts.map((value) => ({ request: { case: 'requestPut' as const, value } }));
  let next = 0;
  const write = async () => {
    while (next < numbers.length) {
      randomFillSync(random);
      for (const put of puts) put.key = keyOf(numbers[next++]!);
      await send(connection, methods.txn.path, TxnRequest.encode({ success }));
    }
  };
  await Promise.all(Array.from({ length: TXNS_IN_FLIGHT }, write));
}

/**
 * Checks the size and the last key of the response. Decoding it would take longer than the request.
 */
async function list(connection: GrpcConnection, first: number, keys: number): Promise<void> {
  const request = RangeRequest.encode({
    key: keyOf(first),
    rangeEnd: keys > 1 ? keyOf(first + keys) : '',
  });
  const body = await send(connection, methods.range.path, request);
  assert.ok(
    body.length > keys * VALUE_BYTES && body.includes(keyOf(first + keys - 1), -2 * VALUE_BYTES),
  );
}

/** Receives a backup and discards it. GrpcConnection would keep it in memory. */
async function backupBytes({ clientPort }: MemberProcess): Promise<number> {
  const initialWindowSize = 16 * 2 ** 20;
  const session = connect(`http://127.0.0.1:${clientPort}`, { settings: { initialWindowSize } });
  try {
    await once(session, 'connect');
    session.setLocalWindowSize(initialWindowSize);
    const path = '/etcdserverpb.Maintenance/Snapshot';
    const stream = session.request({
      ':method': 'POST',
      ':path': path,
      'content-type': 'application/grpc',
    });
    let bytes = 0;
    let status: unknown;
    stream.on('data', (data: Buffer) => (bytes += data.length));
    stream.on(
      'trailers',
      (trailers: Record<string, unknown>) => (status = trailers['grpc-status']),
    );
    await once(stream.end(framed(Buffer.alloc(0))), 'close');
    assert.equal(status, '0');
    return bytes;
  } finally {
    session.destroy();
  }
}
