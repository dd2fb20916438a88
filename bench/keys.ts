import assert from 'node:assert/strict';
import { randomBytes, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { connect } from 'node:http2';
import { join } from 'node:path';
import { finished } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { opPut } from '../src/client/messages.js';
import { KVService, MaintenanceService } from '../src/rpc/generated/etcdserverpb.js';
import { nullIfMissing } from '../src/storage/files.js';
import { methods } from '../test/support/wire/etcd-messages.js';
import { framed, type GrpcConnection } from '../test/support/wire/grpc-connection.js';
import { callOnce, type Cluster, type MemberProcess } from '../test/system/cluster/harness.js';
import {
  connectTo,
  type Contestant,
  cpuMs,
  inTurns,
  residentMebibytes,
  type Runner,
  startCluster,
  withClusters,
} from './contestants.js';
import { always, median, repeat, send } from './load.js';

const { Compact, Range, Txn } = KVService;
const VALUE_BYTES = 256;
const TXN_PUTS = 100;
const PREFIX_KEYS = 500;
const LARGE_LIST_KEYS = 100_000;
const READS_PER_TURN = 15;

/** Keys like those of Kubernetes, in the order of their numbers. */
function keyName(number: number): string {
  const namespace = String(Math.floor(number / PREFIX_KEYS)).padStart(5, '0');
  return `/registry/pods/ns${namespace}/pod-${String(number).padStart(8, '0')}`;
}

/**
 * Measures one member of each contestant with `totalKeys` keys. The keys are written in random
 * order, so the values of a list are not neighbors on the disk.
 *
 * @param settleMs the time in which both programs write everything to their databases
 */
export async function measureKeys(
  contestants: readonly Contestant[],
  totalKeys: number,
  { turns, settleMs } = { turns: 20, settleMs: 1000 },
): Promise<void> {
  assert.equal(totalKeys % PREFIX_KEYS, 0, `--keys must be a multiple of ${PREFIX_KEYS}`);
  const numbers = shuffled(totalKeys);
  const some = numbers.slice(0, LARGE_LIST_KEYS);
  const read = (connection: GrpcConnection, keys: number, calls: number) =>
    repeat({ calls }, () => readRandomRange(connection, keys, totalKeys));

  const measure = async (runners: readonly Runner[]) => {
    const step = async (row: string, run: Step) => {
      for (const runner of runners) {
        await warmPageCache(runner.cluster.member('m1'));
        await sleep(settleMs);
        await measureStep(runner, row, run);
      }
    };
    await step(`fill with transactions of ${TXN_PUTS} puts`, (to) => fill(to, numbers));
    for (const { cluster } of runners) await warmPageCache(cluster.member('m1'));
    for (const keys of [1, PREFIX_KEYS]) {
      const results = await inTurns(runners, turns, (cluster) =>
        connected(cluster, (connection) => read(connection, keys, READS_PER_TURN)),
      );
      for (const [contestant, loads] of results) {
        const latencies = loads.flatMap((load) => load.latencies);
        contestant.report(`range of ${keys}, p50 ms`, median(latencies));
      }
    }
    await step(`three lists of ${some.length} keys`, (to) => read(to, some.length, 3));
    await step('backup', async (_, member) =>
      assert.ok((await backupBytes(member)) > totalKeys * VALUE_BYTES),
    );
    for (const runner of runners) await measureRestart(runner);
    await step(`rewrite ${some.length} keys`, (to) => fill(to, some));
    const revision = 1 + (totalKeys + some.length) / TXN_PUTS;
    const compact = always(Compact.path, Compact.request.encode({ revision, physical: true }));
    await step(`compact ${some.length} revisions`, (to) => send(to, compact));
  };
  await withClusters(contestants, measure, (contestant) => startCluster(contestant, 1));
}

type Step = (connection: GrpcConnection, member: MemberProcess) => Promise<unknown>;

async function connected<T>(cluster: Cluster, use: (connection: GrpcConnection) => Promise<T>) {
  const connection = await connectTo(cluster.member('m1'));
  return use(connection).finally(() => connection.close());
}

/**
 * Serializable gets wait for no disk, so during a step they show long turns of the event loop and
 * garbage collections, including those of this process.
 */
async function measureStep({ contestant, cluster }: Runner, row: string, run: Step): Promise<void> {
  const get = always(Range.path, Range.request.encode({ key: keyName(0), serializable: true }));
  const usedBefore = cpuMs(cluster);
  let isRunning = true;
  let slowestMs = 0;
  const [{ totalMs }] = await Promise.all([
    connected(cluster, (to) => repeat({ calls: 1 }, () => run(to, cluster.member('m1')))).finally(
      () => (isRunning = false),
    ),
    connected(cluster, async (to) => {
      for (; isRunning; await sleep(10)) {
        slowestMs = Math.max(slowestMs, (await repeat({ calls: 1 }, () => send(to, get))).totalMs);
      }
    }),
  ]);
  contestant.report(`${row}, ms`, totalMs);
  contestant.report(`${row}, CPU ms`, cpuMs(cluster) - usedBefore);
  contestant.report(`${row}, slowest get ms`, slowestMs);
}

async function measureRestart({ contestant, cluster }: Runner): Promise<void> {
  const member = cluster.member('m1');
  await member.terminate();
  await warmPageCache(member);
  const startedAt = performance.now();
  member.start();
  while (!(await callOnce(member.clientPort, methods.range, { key: 'ready' }).catch(() => null))) {
    assert.ok(member.isRunning, member.log);
    await sleep(20);
  }
  contestant.report('restart until it serves, ms', performance.now() - startedAt);
  contestant.report('memory after the restart, MiB', residentMebibytes(member));
}

/** Some virtual machines drop the files of a member from memory while it waits for its turn. */
async function warmPageCache({ dataDir }: MemberProcess): Promise<void> {
  for (const entry of await readdir(dataDir, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const content = createReadStream(join(entry.parentPath, entry.name));
    await finished(content.resume()).catch(nullIfMissing);
  }
}

function shuffled(count: number): number[] {
  const numbers: number[] = [];
  for (let number = 0; number < count; number++) {
    const index = randomInt(number + 1);
    numbers.push(numbers[index] ?? number);
    numbers[index] = number;
  }
  return numbers;
}

function fill(connection: GrpcConnection, numbers: readonly number[]): Promise<unknown> {
  let written = 0;
  return repeat({ concurrency: 8, calls: numbers.length / TXN_PUTS }, () => {
    const values = randomBytes(TXN_PUTS * VALUE_BYTES);
    const success = numbers
      .slice(written, (written += TXN_PUTS))
      .map((number, at) =>
        opPut(keyName(number), values.subarray(at * VALUE_BYTES, (at + 1) * VALUE_BYTES)),
      );
    return send(connection, always(Txn.path, Txn.request.encode({ success })));
  });
}

/** Checks only the size and the last key, because decoding would take longer than the request. */
async function readRandomRange(connection: GrpcConnection, keys: number, totalKeys: number) {
  const first = keys * randomInt(Math.floor(totalKeys / keys));
  const range = { key: keyName(first), rangeEnd: keys > 1 ? keyName(first + keys) : '' };
  const body = await send(connection, always(Range.path, Range.request.encode(range)));
  assert.ok(body.length > keys * VALUE_BYTES);
  assert.ok(body.includes(keyName(first + keys - 1), -2 * VALUE_BYTES));
}

/** Receives a backup and discards it. GrpcConnection would keep it in memory. */
async function backupBytes({ clientPort }: MemberProcess): Promise<number> {
  const initialWindowSize = 16 * 2 ** 20;
  const session = connect(`http://127.0.0.1:${clientPort}`, { settings: { initialWindowSize } });
  await once(session, 'connect');
  session.setLocalWindowSize(initialWindowSize);
  const stream = session.request({
    ':method': 'POST',
    ':path': MaintenanceService.Snapshot.path,
    'content-type': 'application/grpc',
  });
  let bytes = 0;
  stream.on('data', (data: Buffer) => (bytes += data.length));
  const [trailers] = (await once(stream.end(framed(Buffer.alloc(0))), 'trailers')) as [
    Record<string, string>,
  ];
  session.destroy();
  assert.equal(trailers['grpc-status'], '0');
  return bytes;
}
