import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { MAX_WEIGHT } from '../../../src/admission/admission.js';
import { Owner } from '../../../src/admission/callers.js';
import { MemoryBudget } from '../../../src/admission/memory-budget.js';
import { clientServices } from '../../../src/api/services.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { defaultRaftOptions } from '../../../src/raft/options.js';
import { KVService, LeaseService } from '../../../src/rpc/generated/etcdserverpb.js';
import { MEMBER_BUDGET } from '../../../src/rpc/handlers.js';
import { stopTime } from '../../support/manual-clock.js';
import { GrpcConnection } from '../../support/wire/grpc-connection.js';
import { serveTest } from '../http2/served.js';
import { startLeader } from '../member/support.js';

/** Connects to a member with a small memory budget, at which no request times out. */
async function connect(t: TestContext) {
  const raft = { ...defaultRaftOptions, maxUncommittedBytes: 400_000 };
  const { member, clock } = await startLeader(t, { raft });
  stopTime(t);
  const frozen = t.mock.method(clock, 'jump', () => undefined);
  const { table } = clientServices(member, silentLogger);
  const budget = new MemoryBudget({ limitBytes: 2_000_000 });
  const { hostAndPort } = await serveTest({ table, budget });
  const connection = await GrpcConnection.open('127.0.0.1', Number(hostAndPort.split(':')[1]));
  const { path, request } = KVService.Put;
  const put = request.encode({ key: 'k', value: Buffer.alloc(50_000) });
  return {
    connection,
    burst: (length: number) =>
      Promise.all(Array.from({ length }, () => connection.call(path, put, 300_000))),
    /** Fills the lane with another client's write that never ends. */
    stallWrites: () => {
      const call = { budget: { ...MEMBER_BUDGET, owner: new Owner('', 'other', 0) } };
      assert.ok(member.admission.lanes.writes.tryEnter(call, 2 * MAX_WEIGHT, clock.now()));
    },
    close: () => {
      connection.close();
      frozen.mock.restore();
    },
  };
}

test('slows down a burst of puts that exceeds the memory budget, and refuses none', async (t) => {
  const { burst, close } = await connect(t);
  const replies = await burst(100);
  close();
  assert.deepEqual(new Set(replies.map(({ message }) => message)), new Set(['']));
});

test('keeps reading slowly from a connection whose writes are stalled', async (t) => {
  const { connection, burst, stallWrites, close } = await connect(t);
  stallWrites();
  void burst(12);
  const { path, request } = KVService.Range;
  const reply = await connection.call(path, request.encode({ key: 'k', serializable: true }));
  close();
  assert.equal(reply.status, 0, reply.message);
});

for (const first of [LeaseService.LeaseGrant, LeaseService.LeaseKeepAlive]) {
  test(`answers a renewal behind stalled puts after a call of ${first.path}`, async (t) => {
    const { connection, burst, stallWrites, close } = await connect(t);
    const lease = { ID: 1n, TTL: 60 };
    await connection.call(first.path, first.request.encode(lease));
    stallWrites();
    void burst(100);
    const { path, request } = LeaseService.LeaseKeepAlive;
    const reply = await connection.call(path, request.encode(lease));
    close();
    assert.equal(reply.status, 0, reply.message);
  });
}
