// Between zones, round trips are most of the time of a request. Here nothing else takes time.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { snapshotHandler } from '../../src/api/services/maintenance.js';
import { AuthOperation, CommandKind, encodeAuthCommand } from '../../src/kv/commands.js';
import { silentLogger } from '../../src/lib/logger.js';
import { promised } from '../../src/member/api.js';
import { AS_ROOT } from '../../src/member/auth.js';
import { Member } from '../../src/member/member.js';
import {
  AuthUserAddRequest,
  AuthUserDeleteRequest,
  AuthUserGrantRoleRequest,
  SnapshotResponse,
} from '../../src/rpc/generated/etcdserverpb.js';
import {
  RestoreRequest,
  RestoreRequest_Step as Step,
} from '../../src/rpc/generated/raftkv.status.js';
import { TestCall } from '../unit/api/auth/support.js';
import { FakeStream } from '../unit/api/services/watch-support.js';
import { Deployment, PERSISTENT } from '../unit/member/self-managed-cluster.js';
import type { Host } from './cluster.js';
import { raftOf } from './inspect.js';
import type { Simulation } from './simulation.js';

const ROUND_TRIP_MS = 40;
const FAST_DISK = { disk: { writeMs: 0.001, syncMs: 0.001 } };

/** A leader, a follower and a learner, with the same distance between all members. */
async function apart(voters: number) {
  const deployment = await Deployment.start({ ...PERSISTENT, voters }, voters, 1, FAST_DISK);
  const { sim } = deployment;
  const [learner] = (await deployment.add(1)) as [Host];
  const [leader, follower] = deployment.voters as [Host, Host];
  assert.equal(deployment.voters.length, voters);
  await sim.settle();
  sim.cluster.links.fate = () => [ROUND_TRIP_MS / 2];
  return { sim, leader, follower, learner };
}

async function roundTripsOf(sim: Simulation, request: () => Promise<unknown>): Promise<number> {
  await sim.pass(5 * ROUND_TRIP_MS);
  const startMs = sim.scheduler.nowMs;
  await sim.finish('the request', request());
  return Math.round((2 * (sim.scheduler.nowMs - startMs)) / ROUND_TRIP_MS) / 2;
}

async function countRoundTrips(voters: number) {
  const { sim, ...hosts } = await apart(voters);
  const counts: Record<string, { read: number; write: number }> = {};
  for (const [kind, host] of Object.entries(hosts)) {
    counts[kind] = {
      read: await roundTripsOf(sim, () => sim.oracle.read(sim.member(host), { key: 'key' })),
      write: await roundTripsOf(sim, () => sim.propose(host, 'key', 'value')),
    };
  }
  return counts;
}

test('among three voters, a read and a write take one round trip at each voter', async () => {
  assert.deepEqual(await countRoundTrips(3), {
    leader: { read: 1, write: 1 },
    follower: { read: 1, write: 1 },
    learner: { read: 2, write: 2 },
  });
});

test('among five voters, a read and a write take two round trips at a follower', async () => {
  assert.deepEqual(await countRoundTrips(5), {
    leader: { read: 1, write: 1 },
    follower: { read: 2, write: 2 },
    learner: { read: 2, write: 2 },
  });
});

function applyLate(sim: Simulation, host: Host): void {
  const { applier } = Member.inspect(sim.member(host));
  const apply = applier.apply.bind(applier);
  applier.apply = (entries) => sim.sleep(5 * ROUND_TRIP_MS).then(() => apply(entries));
}

test('the leader renews no lease whose revocation a follower has answered', async () => {
  const { sim, leader, follower } = await apart(3);
  const { id } = await sim.finish('the grant', sim.member(leader).leases.grant(60, 0n));
  applyLate(sim, leader);

  await sim.finish('the revocation', sim.member(follower).leases.revoke(id));
  const { ttlSeconds } = await sim.finish('the renewal', sim.member(leader).leases.keepAlive(id));
  assert.equal(ttlSeconds, 0);
});

test('the leader renews no lease that has ended because its user was deleted', async () => {
  const { sim, leader, follower } = await apart(3);
  const [member, asRoot] = [sim.member(follower), { caller: AS_ROOT }];
  const change = (operation: AuthOperation, request: Uint8Array) => {
    const command = encodeAuthCommand(operation, request);
    const applied = promised((done) => member.propose(CommandKind.auth, command, asRoot, done));
    return sim.finish('the change', applied);
  };
  for (const name of ['root', 'user']) {
    const request = AuthUserAddRequest.encode({ name, options: { noPassword: true } });
    await change(AuthOperation.userAdd, request);
  }
  const role = AuthUserGrantRoleRequest.encode({ user: 'root', role: 'root' });
  await change(AuthOperation.userGrantRole, role);
  await change(AuthOperation.enable, Buffer.alloc(0));
  const asUser = { caller: { user: 'user', revision: null } };
  const { id } = await sim.finish('the grant', member.leases.grant(60, 0n, asUser));
  await sim.pass(ROUND_TRIP_MS);
  applyLate(sim, leader);

  await change(AuthOperation.userDelete, AuthUserDeleteRequest.encode({ name: 'user' }));
  const { ttlSeconds } = await sim.finish('the renewal', member.leases.keepAlive(id, asRoot));
  assert.equal(ttlSeconds, 0);
});

/** The answer of a member to the method Snapshot. */
async function backupAt(sim: Simulation, host: Host): Promise<Buffer> {
  const stream = new FakeStream();
  snapshotHandler(sim.member(host), silentLogger)(stream, new TestCall()).onMessage(
    Buffer.alloc(0),
  );
  await sim.until('the backup is sent', () => stream.ended !== undefined);
  assert.equal(stream.ended, null);
  return Buffer.concat(stream.sent.map((message) => SnapshotResponse.decode(message).blob));
}

function sendRestoreStep(sim: Simulation, host: Host, step: Step, data: Buffer) {
  const request = RestoreRequest.encode({ step, id: 1n, sizeBytes: data.length, data });
  const member = sim.member(host);
  return sim.finish(
    'the step',
    promised((done) => member.propose(CommandKind.restore, request, {}, done)),
  );
}

test('the leader renews no lease that a restore has ended', async () => {
  const { sim, leader, follower } = await apart(3);
  const backup = await backupAt(sim, leader);
  const { id } = await sim.finish('the grant', sim.member(leader).leases.grant(60, 0n));
  for (const step of [Step.BEGIN, Step.UPLOAD]) await sendRestoreStep(sim, leader, step, backup);
  applyLate(sim, leader);

  await sendRestoreStep(sim, follower, Step.FINISH, backup);
  const { ttlSeconds } = await sim.finish('the renewal', sim.member(leader).leases.keepAlive(id));
  assert.equal(ttlSeconds, 0);
});

test('a backup of the leader has the write that a follower has just answered', async () => {
  const { sim, leader, follower } = await apart(3);
  await sim.put(follower, 'key', 'acknowledged');
  assert.ok((await backupAt(sim, leader)).includes('acknowledged'));
});

test('the leader does not hand over a lock from its own data while a follower is ahead', async () => {
  const { sim, leader, follower } = await apart(3);
  await sim.put(follower, 'key', 'value');
  assert.equal(sim.member(leader).isUpToDate, false);
  await sim.pass(ROUND_TRIP_MS);
  assert.equal(sim.member(leader).isUpToDate, true);
});

test('a read does not wait for announced entries that the next leader lacks', async () => {
  const { sim, leader, follower } = await apart(3);
  const { links } = sim.cluster;
  // The entries wait on their own connection, and the leader dies before they arrive.
  links.fate = (from, _to, _now, _bytes, isForEntries) =>
    from === leader.index && isForEntries ? [] : [ROUND_TRIP_MS / 2];
  for (const progress of raftOf(sim.member(leader)).progress.values()) progress.isWatched = true;
  for (let count = 0; count < 50; count++) void sim.propose(leader, 'key', 'lost');
  await sim.pass(1);
  const read = sim.spawn(sim.oracle.read(sim.member(follower), { key: 'key' }));
  await sim.pass(1.5 * ROUND_TRIP_MS);
  assert.equal(Member.inspect(sim.member(follower)).applier.waiters.size, 1);

  sim.cluster.crash(leader, 'kill');
  await sim.finish('the read', read);
});
