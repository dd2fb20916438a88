import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { Client, credentials, type StatusObject } from '@grpc/grpc-js';
import { EmbeddedNode } from '../../src/embed/embedded-node.js';
import { nodeConfig, type NodeOptions } from '../../src/embed/node-options.js';
import { silentLogger } from '../../src/lib/logger.js';
import { Member } from '../../src/member/member.js';
import type { ServiceTable } from '../../src/rpc/handlers.js';
import { startServer } from '../../src/server/server.js';
import { atEnd, cleanUp, folder, freeUrl } from './support.js';

afterEach(cleanUp);

const KEEP_ALIVE = '/etcdserverpb.Lease/LeaseKeepAlive';

/** A node, ready, whose member a test can make fail. */
async function startedNode(
  options: Partial<NodeOptions> = {},
  tables: readonly ServiceTable[] = [],
) {
  const { config } = nodeConfig({ name: 'n1', dataDir: folder(), ...options });
  const started = await startServer(config, silentLogger, {
    onFailure: (error) => node.fail(error),
  });
  const server = { ...started, tables: [...started.tables, ...tables] };
  const { name, maxRequestBytes, shutdownGraceMs } = config;
  const node: EmbeddedNode = new EmbeddedNode({
    name,
    server,
    maxRequestBytes,
    shutdownGraceMs,
    logger: silentLogger,
  });
  atEnd(() => node.close());
  await node.ready();
  return { node, fail: (error: Error) => Member.inspect(server.member).node.fail(error) };
}

test('a failed member emits an event, rejects requests and can be closed', async () => {
  const { node, fail } = await startedNode();
  const client = node.client();

  const disk = new Error('input/output error');
  const failed = new Promise((resolve) => node.once('failed', resolve));
  fail(disk);
  const failure = await failed;
  assert.ok(failure instanceof Error);
  assert.match(failure.message, /member n1 has stopped: input\/output error/);
  assert.equal(failure.cause, disk);
  await assert.rejects(node.ready(), { code: 'NODE_FAILED' });
  await assert.rejects(client.put('a', 'b'), { code: 'CLIENT_UNAVAILABLE' });
  await node.close();
});

test('a failed member is not the leader and reports that it has stopped', async () => {
  const { node, fail } = await startedNode();
  const before = node.status();
  assert.deepEqual([before.isStopped, before.role, before.leader], [false, 'leader', node.id]);

  fail(new Error('input/output error'));
  const after = node.status();
  assert.deepEqual([after.isStopped, after.role, after.leader], [true, 'follower', null]);
});

test('ends idle streams and closes the client port when the member fails', async () => {
  const listenClientUrls = [await freeUrl()];
  let onOpened: (what: string) => void = () => undefined;
  const opened = new Promise((resolve) => (onOpened = resolve));
  const cancelled = new Promise<void>((resolve) => {
    const listener = {
      onMessage: () => onOpened('opened'),
      onEnd: () => undefined,
      onCancel: resolve,
    };
    silent.streams.set(KEEP_ALIVE, () => listener);
  });
  const { node, fail } = await startedNode({ listenClientUrls }, [silent]);
  const renewal = node.client().leaseKeepAlive(1n);
  renewal.catch(() => undefined);
  assert.equal(await opened, 'opened');

  const client = new Client(
    String(listenClientUrls[0]).replace('http://', ''),
    credentials.createInsecure(),
  );
  atEnd(() => client.close());
  const remote = client.makeBidiStreamRequest(KEEP_ALIVE, asIs, asIs);
  remote.on('error', () => undefined);
  const renewed = new Promise((resolve) => remote.once('data', resolve));
  const ended = new Promise<StatusObject>((resolve) => remote.once('status', resolve));
  remote.write(Buffer.from([0x08, 0x01]));
  await renewed;

  fail(new Error('input/output error'));
  const { code, details } = await ended;
  assert.deepEqual([code, details], [14, 'etcdserver: server stopped']);
  await cancelled;
  const again = client.makeBidiStreamRequest(KEEP_ALIVE, asIs, asIs);
  again.on('error', () => undefined);
  const refused = await new Promise<StatusObject>((resolve) => again.once('status', resolve));
  assert.equal(refused.code, 14);
  assert.match(refused.details, /ECONNREFUSED/);
});

const silent = { unary: new Map(), streams: new Map() };

function asIs(bytes: Buffer): Buffer {
  return bytes;
}
