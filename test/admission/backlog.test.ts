import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryBudget } from '../../src/admission/memory-budget.js';
import { clientServices } from '../../src/api/services.js';
import { silentLogger } from '../../src/lib/logger.js';
import { defaultRaftOptions } from '../../src/raft/options.js';
import { KVService } from '../../src/rpc/generated/etcdserverpb.js';
import { serveTest } from '../http2/served.js';
import { stopTime } from '../manual-clock.js';
import { startLeader } from '../member/support.js';
import { GrpcConnection } from '../wire/grpc-connection.js';

test('slows down a burst of puts that exceeds the memory budget, and refuses none', async (t) => {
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

  const replies = await Promise.all(
    Array.from({ length: 100 }, () => connection.call(path, put, 300_000)),
  );
  connection.close();
  frozen.mock.restore();
  assert.deepEqual(new Set(replies.map(({ message }) => message)), new Set(['']));
});
