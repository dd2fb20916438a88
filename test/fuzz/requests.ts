import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startNode } from '../../src/embed/embedded-node.js';
import { METHODS } from '../../src/rpc/generated/methods.js';
import type { TestRandom } from '../support/random.js';
import { until } from '../support/until.js';
import { methods } from '../support/wire/etcd-messages.js';
import { GrpcConnection, type Metadata } from '../support/wire/grpc-connection.js';
import { call } from '../system/cluster/harness.js';
import { largeWindow, message, openCall, opening, RawClient } from '../unit/http2/raw-client.js';
import { type LogLine, recordingLogger } from '../unit/lib/recording-logger.js';
import { damagedMessage } from '../unit/rpc/random-message.js';
import { dataFrames, mutate } from './frames.js';

/** An active alarm would reject the requests of the honest client. */
const API = [...METHODS.values()].filter(
  ({ path, service }) => !service.startsWith('raftkv.') && path !== methods.alarm.path,
);

const METADATA: Metadata = [
  ['token', 'x.1'],
  ['authorization', 'Bearer x'],
  ['hasleader', 'true'],
  ['grpc-timeout', '1m'],
  ['grpc-timeout', '5S'],
  ['grpc-encoding', 'gzip'],
];

/**
 * Sends random and damaged requests for all methods of the API to a real member, one connection per
 * seed. Another client writes and reads after each connection. Then the member may have no open
 * calls and watches.
 */
export async function startRequestsTarget() {
  const lines: LogLine[] = [];
  const dataDir = mkdtempSync(join(tmpdir(), 'raftkv-fuzz-'));
  const node = await startNode({
    name: 'n1',
    dataDir,
    listenClientUrls: ['http://127.0.0.1:0'],
    logger: recordingLogger(lines),
  });
  await node.ready();
  const url = new URL(node.clientUrls[0]!);
  const honest = await GrpcConnection.open(url.hostname, Number(url.port));
  return {
    async run(random: TestRandom) {
      await attack(url, random);
      const value = String(random.seed);
      await call(honest, methods.put, { key: 'honest', value });
      const { kvs } = await call(honest, methods.range, { key: 'honest' });
      const read = String((kvs as { value: Buffer }[])[0]?.value);
      assert.equal(read, value, 'another client read a wrong value');
      await until('the member has ended all calls and watches', () => isAtRest(url));
      const errors = lines.splice(0).filter(({ level }) => level === 'error' || level === 'fatal');
      assert.deepEqual(errors, [], 'the member logged an error');
    },
    async close() {
      honest.close();
      await node.close();
      rmSync(dataDir, { recursive: true });
    },
  };
}

async function attack(url: URL, random: TestRandom): Promise<void> {
  const client = await RawClient.connect(url.host);
  client.send(opening, largeWindow);
  const frames: Buffer[] = [];
  const answered: number[] = [];
  for (let stream = 1; stream < 2 + 2 * random.below(10); stream += 2) {
    const { path, request, clientStreams, serverStreams, blocking } = random.pick(API);
    const metadata = random.chance(0.3) ? [random.pick(METADATA)] : [];
    const messages = Array.from({ length: clientStreams ? random.below(4) : 1 }, () =>
      message(damagedMessage(random, request), Number(random.chance(0.05))),
    );
    const isEnded = random.chance(0.85);
    frames.push(
      openCall(stream, path, ...metadata),
      ...dataFrames(random, stream, messages, isEnded),
    );
    if (isEnded && !serverStreams && !blocking) answered.push(stream);
  }
  if (random.chance(0.25)) {
    client.send(mutate(frames, random));
    // The server has received the frames when it answers this request, or has closed the
    // connection.
    await fetch(`${url.origin}/version`);
  } else {
    client.send(...frames);
    for (const stream of answered) await client.outcome(stream);
  }
  client.socket.destroy();
}

/** Whether the metrics show no open calls and no watches. */
async function isAtRest({ origin }: URL): Promise<boolean> {
  const text = await (await fetch(`${origin}/metrics`)).text();
  const total = (metric: RegExp) =>
    [...text.matchAll(metric)].reduce((sum, [, count]) => sum + Number(count), 0);
  const started = total(/^grpc_server_started_total\{.*\} (\d+)$/gm);
  const handled = total(/^grpc_server_handled_total\{.*\} (\d+)$/gm);
  return started === handled && /^etcd_debugging_mvcc_watcher_total 0$/m.test(text);
}
