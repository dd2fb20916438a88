// The events that need a real member. simulated-events.slow.test.ts has the others.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '../../../src/client.js';
import { keyOf } from '../../../src/client/messages.js';
import { startNode } from '../../../src/index.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { Permission_Type } from '../../../src/rpc/generated/authpb.js';
import { AuthService } from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { Cluster, isInstalled } from '../../system/cluster/harness.js';
import { BEGUN, refused, Replica, type Row, UNDISTURBED } from './events.js';
import { Log } from './support.js';

/** No lease expires, however slow the machine is. */
const ttlMs = 600_000;
const skip = !isInstalled('raftkv') && 'needs npm run build';

async function untilRow(replica: Replica, row: Row): Promise<void> {
  await until('the row is complete', () => replica.has(row)).catch(() =>
    assert.deepEqual(replica.row, row),
  );
}

test('what a repair does to each recipe', { skip }, async (t) => {
  const cluster = await Cluster.start({ program: 'raftkv', members: 1 });
  t.after(() => cluster.destroy());
  const options = { endpoints: cluster.endpoints, defaultTimeoutMs: 60_000, logger: new Log() };
  await using coordinator = await connect(options);
  const replica = new Replica(coordinator, { ttlMs });
  await untilRow(replica, BEGUN);
  const member = cluster.member('m1');
  await member.terminate();
  member.start(['--force-new-cluster']);
  await until('the job has noticed it', () => replica.row.job.includes('LEASE_LOST'));
  await until('the watch has noticed it', () => replica.row.watch.endsWith('resync, synced'));
  replica.finish();
  await coordinator.put('data', '');
  const job = 'runs 1, reports GAVE_UP, LEASE_LOST, reports LEASE_LOST';
  await untilRow(replica, { ...UNDISTURBED, job, watch: 'synced, resync, synced, put' });
  assert.ok(await coordinator.get('registered'));
});

test('what the limit of leases does to each recipe', async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'raftkv-events-'));
  t.after(() => rmSync(dataDir, { recursive: true }));
  const log = new Log();
  const logger = { ...silentLogger, warn: log.warn.bind(log) };
  // One for each recipe but the watch.
  await using node = await startNode({ dataDir, server: { 'max-leases-per-user': 6 }, logger });
  await node.ready();
  const root = node.client();
  for (const name of ['root', 'app']) {
    await root.call(AuthService.UserAdd, { name, options: { noPassword: true } });
    await root.call(AuthService.RoleAdd, { name });
    await root.call(AuthService.UserGrantRole, { user: name, role: name });
  }
  const perm = { permType: Permission_Type.READWRITE, key: keyOf('a'), rangeEnd: keyOf('z') };
  await root.call(AuthService.RoleGrantPermission, { name: 'app', perm });
  await root.call(AuthService.AuthEnable, {});

  const coordinator = node.coordinator({ user: 'app', defaultTimeoutMs: 60_000 });
  const replica = new Replica(coordinator, { ttlMs });
  await untilRow(replica, BEGUN);
  const late = new Replica(coordinator.namespace('late/'), { ttlMs });
  await untilRow(late, refused('too many leases'));
  assert.equal(log.with('a job cannot continue for now')[0]?.['job'], 'late/job');
  replica.finish();
  await coordinator.put('data', '');
  await untilRow(replica, UNDISTURBED);
  // The lock, the claim and the ticks have ended, so there is room again.
  await until(
    'the late replica works',
    () => /runs/.test(late.row.job) && /runs/.test(late.row.assign),
  );
});
