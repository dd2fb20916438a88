import assert from 'node:assert/strict';
import { once } from 'node:events';
import { afterEach, test } from 'node:test';
import type { Worker } from 'node:worker_threads';
import { Client, credentials, type StatusObject } from '@grpc/grpc-js';
import { nodeConfig } from '../../../src/embed/node-options.js';
import { NodeError } from '../../../src/index.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { Member } from '../../../src/member/member.js';
import { startServer } from '../../../src/server/server.js';
import { atEnd, cleanUp, folder, freeUrl, start } from './support.js';

afterEach(cleanUp);

const KEEP_ALIVE = '/etcdserverpb.Lease/LeaseKeepAlive';

test('the end of the thread is the event failed, and the directory can be used again', async () => {
  const dataDir = folder();
  const started = once(process, 'worker') as Promise<[Worker]>;
  const errors: string[] = [];
  const logger = { ...silentLogger, error: (_: object, line: string) => void errors.push(line) };
  const node = await start({ dataDir, logger, server: { 'election-timeout': 40_000 } });
  const client = node.client({ commandTimeoutMs: 60_000 });
  const waiting = assert.rejects(node.ready(), { code: 'NODE_FAILED' });

  const failed = once(node, 'failed') as Promise<[NodeError]>;
  const [thread] = await started;
  await thread.terminate();
  const [failure] = await failed;
  assert.ok(failure instanceof NodeError);
  assert.match(failure.message, /^member n1 has stopped: its thread has exited with code \d$/);
  assert.equal(node.status().isStopped, true);
  assert.deepEqual(errors, ['the member has failed']);
  await waiting;
  await assert.rejects(client.put('a', 'b'), { code: 'CLIENT_UNAVAILABLE' });
  await assert.rejects(node.metrics(), { code: 'NODE_FAILED' });

  const again = await start({ dataDir });
  assert.deepEqual([again === node, again.id], [false, node.id]);
});

test('ends idle streams and closes the client port when the member fails', async () => {
  const url = await freeUrl();
  const quick = { heartbeatIntervalMs: 50, electionTimeoutMs: 500 };
  const options = { name: 'n1', dataDir: folder(), listenClientUrls: [url], ...quick };
  const server = await startServer(nodeConfig(options).config, silentLogger, { onFailure() {} });
  atEnd(() => server.stop());
  await server.ready;

  const client = new Client(url.replace('http://', ''), credentials.createInsecure());
  atEnd(() => client.close());
  const remote = client.makeBidiStreamRequest(KEEP_ALIVE, asIs, asIs);
  remote.on('error', () => undefined);
  const renewed = new Promise((resolve) => remote.once('data', resolve));
  const ended = new Promise<StatusObject>((resolve) => remote.once('status', resolve));
  remote.write(Buffer.from([0x08, 0x01]));
  await renewed;

  Member.inspect(server.member).node.fail(new Error('input/output error'));
  const { code, details } = await ended;
  assert.deepEqual([code, details], [14, 'etcdserver: server stopped']);
  const again = client.makeBidiStreamRequest(KEEP_ALIVE, asIs, asIs);
  again.on('error', () => undefined);
  const refused = await new Promise<StatusObject>((resolve) => again.once('status', resolve));
  assert.equal(refused.code, 14);
  assert.match(refused.details, /ECONNREFUSED/);
});

function asIs(bytes: Buffer): Buffer {
  return bytes;
}
