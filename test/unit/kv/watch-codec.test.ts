import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeEvent, encodeWatchId, encodeWatchNotice } from '../../../src/kv/wire/watch.js';
import { root } from '../../support/wire/etcd-messages.js';

test('protobufjs decodes events and notices correctly', () => {
  const response = root.lookupType('etcdserverpb.WatchResponse');
  const kv = root.lookupType('mvccpb.KeyValue');
  const encodeKv = (value: string) =>
    Buffer.from(
      kv.encode(kv.fromObject({ key: Buffer.from('k'), value: Buffer.from(value) })).finish(),
    );
  const event = root.lookupType('mvccpb.Event');
  const decoded = event.toObject(event.decode(encodeEvent(true, encodeKv('1'), encodeKv('0'))));
  const {
    type,
    kv: now,
    prev_kv,
  } = decoded as { type: number; kv: { value: Buffer }; prev_kv: { value: Buffer } };
  assert.deepEqual([type, String(now.value), String(prev_kv.value)], [1, '1', '0']);
  const put = event.toObject(event.decode(encodeEvent(false, encodeKv('1'), null)));
  assert.deepEqual(Object.keys(put), ['kv']);
  const notice = { created: true, canceled: true, compactRevision: -1, cancelReason: 'why' };
  assert.deepEqual(
    response.toObject(response.decode(encodeWatchNotice(-1n, notice)), { longs: String }),
    {
      watch_id: '-1',
      created: true,
      canceled: true,
      compact_revision: '-1',
      cancel_reason: 'why',
    },
  );
  assert.equal(encodeWatchId(0n).length, 0);
});
