import assert from 'node:assert/strict';
import { randomFillSync, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { connect } from 'node:http2';
import { join } from 'node:path';
import { finished } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  CompactionRequest,
  PutRequest,
  RangeRequest,
  TxnRequest,
} from '../../src/rpc/generated/etcdserverpb.js';
import { nullIfMissing } from '../../src/storage/files.js';
import { callOnce, Cluster, type MemberProcess } from '../cluster/harness.js';
import { methods } from '../wire/etcd-messages.js';
import { framed, GrpcConnection } from '../wire/grpc-connection.js';
import { usageOf } from './process-usage.js';
import { median } from './report.js';
import { type Contestant, emptyResults, inTurns, type RoundResult, type Timing } from './round.js';

const VALUE_BYTES = 256;
const TXN_PUTS = 100;
const TXNS_IN_FLIGHT = 8;
const PREFIX_KEYS = 500;
const LARGE_LIST_KEYS = 100_000;
const GETS = 500;
const LISTS = 200;
const TURNS = 20;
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

/** The member of one contestant. */
interface Runner {
  readonly member: MemberProcess;
  readonly report: (name: string, value: number) => void;
}

/**
 * Measures one member of each contestant with `totalKeys` keys, a multiple of 500. The keys are
 * written in random order, so the values of a list are not neighbours on the disk.
 *
 * @returns the results by name of the contestant
 */
export async function measureKeys(
  contestants: readonly Contestant[],
  totalKeys: number,
  timing = { turns: TURNS, settleMs: SETTLE_MS },
): Promise<Map<string, RoundResult>> {
  assert.ok(
    totalKeys > 0 && totalKeys % PREFIX_KEYS === 0,
    `--keys must be a multiple of ${PREFIX_KEYS}`,
  );
  const results = emptyResults(contestants);
  const extraArgs = [`--quota-backend-bytes=${QUOTA_BYTES}`];
  const clusters: Cluster[] = [];
  try {
    const runners: Runner[] = [];
    for (const { name, program, executable } of contestants) {
      const cluster = await Cluster.prepare({ program, members: 1, extraArgs });
      clusters.push(cluster);
      const member = cluster.member('m1');
      member.executable = executable ?? member.executable;
      const { figures } = results.get(name)!;
      runners.push({ member, report: (row, value) => figures.set(row, value) });
    }
    const numbers = Uint32Array.from({ length: totalKeys }, (_, number) => number);
    shuffle(numbers);
    await measureMembers(runners, numbers, timing);
  } finally {
    for (const cluster of clusters) await cluster.destroy();
  }
  return results;
}

async function measureMembers(
  runners: readonly Runner[],
  numbers: Uint32Array,
  { turns, settleMs }: Pick<Timing, 'turns' | 'settleMs'>,
): Promise<void> {
  for (const runner of runners) {
    await measureFill(runner, numbers);
    await sleep(settleMs);
  }
  for (const { member } of runners) await warmPageCache(member);
  await measureReads(runners, numbers.length, turns);
  for (const measure of [measureLargeLists, measureBackup, measureRestart, measureCompaction]) {
    for (const runner of runners) {
      await warmPageCache(runner.member);
      await sleep(settleMs);
      await measure(runner, numbers);
    }
  }
}

async function measureFill(runner: Runner, numbers: Uint32Array): Promise<void> {
  await start(runner.member);
  const connection = await connectTo(runner.member);
  await probed(runner, 'the fill', () =>
    timed(runner, `fill with transactions of ${TXN_PUTS} puts`, () => fill(connection, numbers)),
  );
  connection.close();
}

/** In short turns, because the speed of a virtual machine can change by half within a second. */
async function measureReads(
  runners: readonly Runner[],
  totalKeys: number,
  turns: number,
): Promise<void> {
  const readers = await Promise.all(
    runners.map(async ({ member, report }) => ({
      report,
      connection: await connectTo(member),
      gets: [] as number[],
      lists: [] as number[],
    })),
  );
  await inTurns(readers, turns, async ({ connection, gets }) => {
    gets.push(
      ...(await durationsOf(GETS / turns, () => readRandomRange(connection, 1, totalKeys))),
    );
  });
  await inTurns(readers, turns, async ({ connection, lists }) => {
    lists.push(
      ...(await durationsOf(LISTS / turns, () =>
        readRandomRange(connection, PREFIX_KEYS, totalKeys),
      )),
    );
  });
  for (const { report, connection, gets, lists } of readers) {
    connection.close();
    report('get, p50 us', 1000 * median(gets));
    report(`get, slowest of ${GETS}, ms`, Math.max(...gets));
    report(`list ${PREFIX_KEYS} keys, p50 ms`, median(lists));
  }
}

async function measureLargeLists(
  runner: Runner,
  { length: totalKeys }: Uint32Array,
): Promise<void> {
  const keys = Math.min(totalKeys, LARGE_LIST_KEYS);
  const connection = await connectTo(runner.member);
  await probed(runner, 'these lists', async () => {
    const durations = await durationsOf(3, () => readRandomRange(connection, keys, totalKeys));
    runner.report(`list ${keys} keys, slowest of 3, ms`, Math.max(...durations));
  });
  connection.close();
}

async function measureBackup(runner: Runner, { length: totalKeys }: Uint32Array): Promise<void> {
  const backUp = async () =>
    assert.ok((await backupBytes(runner.member)) > totalKeys * VALUE_BYTES);
  await probed(runner, 'the backup', () => timed(runner, 'backup', backUp));
}

async function measureRestart(runner: Runner): Promise<void> {
  const { member, report } = runner;
  await member.terminate();
  await timed(runner, 'restart until it serves', () => start(member));
  report('memory after the restart, MiB', usageOf(member.pid).residentBytes / 2 ** 20);
}

async function measureCompaction(runner: Runner, numbers: Uint32Array): Promise<void> {
  const rewritten = numbers.subarray(0, LARGE_LIST_KEYS);
  const connection = await connectTo(runner.member);
  await fill(connection, rewritten);
  const request = CompactionRequest.encode({
    revision: 1 + (numbers.length + rewritten.length) / TXN_PUTS,
    physical: true,
  });
  await timed(runner, `compact ${rewritten.length} revisions`, () =>
    send(connection, methods.compact.path, request),
  );
  connection.close();
}

/** Some virtual machines drop the files of a member from memory while it waits for its turn. */
async function warmPageCache({ dataDir }: MemberProcess): Promise<void> {
  for (const entry of await readdir(dataDir, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const content = createReadStream(join(entry.parentPath, entry.name));
    await finished(content.resume()).catch(nullIfMissing);
  }
}

const connectTo = ({ clientPort }: MemberProcess) => GrpcConnection.open('127.0.0.1', clientPort);

async function timed({ member, report }: Runner, name: string, run: () => Promise<unknown>) {
  const cpuMs = member.isRunning ? usageOf(member.pid).cpuMs : 0;
  report(`${name}, ms`, median(await durationsOf(1, run)));
  report(`${name}, CPU ms`, usageOf(member.pid).cpuMs - cpuMs);
}

async function probed({ member, report }: Runner, name: string, run: () => Promise<unknown>) {
  report(`slowest get during ${name}, ms`, await slowestGetDuring(member, run));
}

/**
 * Serializable gets wait for no disk, so they show long turns of the event loop and garbage
 * collection, also of this process. In ms.
 */
async function slowestGetDuring(
  member: MemberProcess,
  run: () => Promise<unknown>,
): Promise<number> {
  const connection = await connectTo(member);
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
 * Reads a range of `keys` keys at a random place. Checks the size and the last key of the
 * response. Decoding it would take longer than the request.
 */
async function readRandomRange(
  connection: GrpcConnection,
  keys: number,
  totalKeys: number,
): Promise<void> {
  const first = keys * randomInt(Math.floor(totalKeys / keys));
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
