import assert from 'node:assert/strict';
import { test } from 'node:test';
import { opDelete } from '../../../src/client/messages.js';
import type { Txn, TxnResponse } from '../../../src/client/types.js';
import {
  enqueue,
  exclusive,
  type QueueStore,
  waitForOwnership,
} from '../../../src/coordination/recipes/lock-queue.js';
import { CommandKind } from '../../../src/kv/commands.js';
import { joined } from '../../../src/lib/parts.js';
import { KVService, LeaseGrantRequest } from '../../../src/rpc/generated/etcdserverpb.js';
import { startLeader, write } from '../member/support.js';

test('a new waiter watches the previous key without a read, and reads after each deletion', async (t) => {
  const { member } = await startLeader(t);
  const { request, response } = KVService.Txn;
  const execute = async (txn: Txn) => {
    const { revision, body } = await write(member, CommandKind.txn, request.encode(txn));
    return { ...response.decode(joined(body)), header: { revision } } as TxnResponse;
  };
  const calls: string[] = [];
  const store: QueueStore = {
    isUpToDate: true,
    txn(txn) {
      calls.push('txn');
      return execute(txn);
    },
    async untilDeleted({ key }, startRevision) {
      calls.push(`watch ${String(key)} from ${startRevision}`);
      await execute({ success: [opDelete(key)] });
    },
  };
  const rule = exclusive('job');
  const join = async (lease: bigint) => {
    await write(member, CommandKind.leaseGrant, LeaseGrantRequest.encode({ ID: lease, TTL: 60 }));
    return enqueue(store, rule, lease, '');
  };
  const queue = [await join(3n), await join(1n), await join(2n)] as const;
  assert.deepEqual(
    queue.map(({ isOwner }) => isOwner),
    [true, false, false],
  );
  // A repeated call finds its key, even behind newer ones.
  assert.equal((await enqueue(store, rule, 3n, '')).isOwner, true);
  assert.equal((await enqueue(store, rule, 1n, '')).isOwner, false);

  calls.length = 0;
  const { revision } = queue[2];
  assert.equal(await waitForOwnership(store, rule, queue[2]), revision + 2);
  assert.deepEqual(calls, [
    `watch job/1 from ${revision + 1}`,
    'txn',
    `watch job/3 from ${revision + 2}`,
    'txn',
  ]);
});
