import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import type { CallContext } from '../../../src/http2/handlers.js';
import { snapshotHandler } from '../../../src/api/services/maintenance.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { SnapshotResponse } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../until.js';
import { FakeMember } from '../fake-member.js';
import { FakeStream } from './watch-support.js';

const blobOf = (message: Buffer): Buffer => SnapshotResponse.decode(message).blob;

function ask(member: FakeMember, handler = snapshotHandler(member, silentLogger), stream = new FakeStream()) {
  const listener = handler(stream, {} as CallContext);
  listener.onMessage(Buffer.alloc(0));
  return { stream, listener };
}

test('sends chunks of up to 256 KiB', async () => {
  const member = new FakeMember();
  member.backupChunks = [Buffer.alloc(700_000, 1), Buffer.from('end')];
  const { stream } = ask(member);
  await until('the stream has ended', () => stream.ended !== undefined);
  assert.equal(stream.ended, null);
  const blobs = stream.sent.map(blobOf);
  assert.ok(blobs.every((blob) => blob.length <= 256 * 1024));
  assert.deepEqual(Buffer.concat(blobs), Buffer.concat(member.backupChunks));
  assert.equal(member.closedBackups, 1);
});

test('waits for a slow client, and closes the backup when the client cancels', async () => {
  const member = new FakeMember();
  member.backupChunks = [Buffer.alloc(100_000), Buffer.alloc(100_000)];
  const stream = new FakeStream();
  stream.isRead = false;
  const { listener } = ask(member, undefined, stream);
  await until('a part is sent', () => stream.sent.length > 0);
  for (let i = 0; i < 20; i++) await turn();
  assert.equal(stream.sent.length, 1);
  stream.drain(false);
  await until('both parts are sent', () => stream.sent.length === 2);
  listener.onCancel();
  await until('the backup is closed', () => member.closedBackups === 1);
  assert.equal(stream.sent.length, 2);
  assert.equal(stream.ended, undefined);
});

test('permits eight concurrent snapshots', async () => {
  const member = new FakeMember();
  member.backupChunks = [Buffer.alloc(1)];
  const handler = snapshotHandler(member, silentLogger);
  const full = Array.from({ length: 8 }, () => {
    const stream = new FakeStream();
    stream.isRead = false;
    return ask(member, handler, stream);
  });
  await until('all have begun', () => full.every(({ stream }) => stream.sent.length > 0));
  const refused = ask(member, handler).stream;
  await until('the refused one has ended', () => refused.ended !== undefined);
  assert.equal(refused.ended?.message, 'etcdserver: too many requests');
  full[0]?.listener.onCancel();
  await until('the backup is closed', () => member.closedBackups === 1);
  await turn();
  const welcome = ask(member, handler).stream;
  await until('the last one has ended', () => welcome.ended !== undefined);
  assert.equal(welcome.ended, null);
});

test('ends a call without a request', () => {
  const stream = new FakeStream();
  snapshotHandler(new FakeMember(), silentLogger)(stream, {} as CallContext).onEnd();
  assert.deepEqual(stream.ended, { code: 13, message: 'expected one request, found none' });
});
