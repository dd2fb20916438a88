// `node scripts/tool.js test/compatibility` runs a cluster of this build, and writes the fixtures
// of its version.
import assert from 'node:assert/strict';
import { cpSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { mock } from 'node:test';
import { gzipSync } from 'node:zlib';
import type { RemoteClient } from '../../src/client/remote-client.js';
import { CommandKind } from '../../src/kv/commands.js';
import { VERSION } from '../../src/lib/version.js';
import { Member } from '../../src/member/member.js';
import {
  AlarmRequest_AlarmAction,
  AlarmType,
  AuthService,
  ClusterService,
  MaintenanceService,
} from '../../src/rpc/generated/etcdserverpb.js';
import {
  LeaseCheckpoints,
  SetTimeline,
  SetVoterCount,
} from '../../src/rpc/generated/raftkv.commands.js';
import {
  RestoreRequest_Step as Step,
  RestoreService,
} from '../../src/rpc/generated/raftkv.status.js';
import type { Server } from '../../src/server/server.js';
import { LOCK_NAME } from '../../src/storage/leveldb/directory-lock.js';
import { shell, workFolder } from '../support/programs.js';
import { until } from '../support/until.js';
import { write } from '../unit/member/support.js';
import { describeData, fill } from './content.js';
import { clientOf, describeCluster, type Expected, filesOf, ROOT, serve } from './fixtures.js';
import { recordedMessages, sendPeerRequests, startRecording } from './recorder.js';
import { formatRecorded, schemaLines } from './wire.js';

/** The fixtures contain these URLs and members dial them later, so no other test may use them. */
const peerUrlOf = (name: string): string => `http://127.0.0.1:938${name.slice(1)}`;
/** These files belong to a process, and not to the data. */
const NOT_COPIED = [LOCK_NAME, 'LOCK', 'LOG', 'LOG.old'];

assert.equal(
  await shell(`git tag --list v${VERSION}`),
  '',
  `${VERSION} is released, so its fixtures must not change. Set a new version first`,
);
const home = workFolder('fixtures');
startRecording();

await letReplicaJoin();
const m1 = await found();
const client = clientOf(m1);
const m2 = await add('m2', ['m1', 'm2']);
const m3 = await add('m3', ['m1', 'm2', 'm3']);
// Only embedded members send a WorkResponse, so let these servers answer as if they were embedded.
for (const { member } of [m1, m2, m3]) {
  member.reporter.describeWork = async () => ({ isWorking: true, isStopping: true });
}
await sendPeerRequests();
await restoreOwnBackup(1n, Step.FINISH);
// From here on, the key space of m1 on disk does not change: the rest is the tail of its log.
const { applier } = Member.inspect(m1.member);
await applier.flush();
const noFlush = mock.method(applier, 'flush', () => Promise.resolve());
await fill(clientOf(m3), 'tail/');
// A restore that finishes would write the key space.
await restoreOwnBackup(2n, Step.CANCEL);
await proposeOwnCommands();
await moveLeader(m1, m3);
await moveLeader(m3, m1);
await shrink();
await raiseAlarm();
await enableAuth();
await save();
// The members and their clients still run.
process.exit(0);

function start(name: string, args: readonly string[]): Promise<Server> {
  return serve([
    `--name=${name}`,
    `--data-dir=${join(home, name)}`,
    `--listen-peer-urls=${peerUrlOf(name)}`,
    `--initial-advertise-peer-urls=${peerUrlOf(name)}`,
    ...args,
  ]);
}

/** Only the replicas of a self-managed cluster call the service Join. */
async function letReplicaJoin(): Promise<void> {
  const args = [`--join=${new URL(peerUrlOf('r8')).host}`, '--voters=1'];
  const replicas = [await start('r8', args), await start('r9', args)];
  for (const replica of replicas.reverse()) await replica.stop();
}

function clusterOf(names: readonly string[]): string[] {
  const members = names.map((name) => `${name}=${peerUrlOf(name)}`);
  return [`--initial-cluster=${members.join()}`, '--strict-reconfig-check=false'];
}

/** Starts m1 twice, because LevelDB then moves the first data to tables. */
async function found(): Promise<Server> {
  const first = await start('m1', clusterOf(['m1']));
  const client = clientOf(first);
  await fill(client, 'snapshot/');
  client.close();
  await first.stop();
  return start('m1', clusterOf(['m1']));
}

/** Adds a learner, starts it and promotes it. */
async function add(name: string, all: readonly string[]): Promise<Server> {
  await client.call(ClusterService.MemberAdd, { peerURLs: [peerUrlOf(name)], isLearner: true });
  const server = await start(name, [...clusterOf(all), '--initial-cluster-state=existing']);
  await client.call(ClusterService.MemberPromote, { ID: server.member.memberId });
  return server;
}

async function takeBackup(client: RemoteClient): Promise<Buffer> {
  const chunks: Buffer[] = [];
  await client.receive(MaintenanceService.Snapshot, {}, ({ blob }) => {
    chunks.push(Buffer.from(blob));
  });
  return Buffer.concat(chunks);
}

async function restoreOwnBackup(id: bigint, lastStep: Step): Promise<void> {
  const ofFollower = clientOf(m3);
  const data = await takeBackup(ofFollower);
  await ofFollower.call(RestoreService.Restore, { id, step: Step.BEGIN, sizeBytes: data.length });
  await ofFollower.call(RestoreService.Upload, { id, step: Step.UPLOAD, data });
  await ofFollower.call(RestoreService.Restore, { id, step: lastStep });
  await m1.member.linearizableRead();
}

/** The commands that no client can ask for. */
async function proposeOwnCommands(): Promise<void> {
  const { member } = m1;
  const { ID } = await client.leaseGrant(1);
  await client.put('expired', '', { lease: ID });
  await until('the lease expires', async () => (await client.get('expired')).count === 0);

  const [lease] = applier.kv.leases.all();
  assert.ok(lease);
  const checkpoints = [{ id: lease.id, grantIndex: lease.grantIndex, remainingSeconds: 7200 }];
  const request = LeaseCheckpoints.encode({ term: member.term, checkpoints });
  await write(member, CommandKind.leaseCheckpoint, request);
  // The first one is part of the snapshot. This one must have no effect.
  await write(member, CommandKind.setTimeline, SetTimeline.encode({ id: 1n }));
  await write(member, CommandKind.setVoterCount, SetVoterCount.encode({ voters: 1 }));
}

async function moveLeader(from: Server, to: Server): Promise<void> {
  await clientOf(from).call(MaintenanceService.MoveLeader, { targetID: to.member.memberId });
  await to.member.linearizableRead();
}

/** Leaves m1 as the only voter, so that its data directory can start alone. */
async function shrink(): Promise<void> {
  const id = m2.member.memberId;
  const peerURLs = [peerUrlOf('m2'), peerUrlOf('m4')];
  await clientOf(m3).call(ClusterService.MemberUpdate, { ID: id, peerURLs });
  await m3.stop();
  await client.call(ClusterService.MemberRemove, { ID: m3.member.memberId });
  const { membership, memberId } = m1.member;
  const management = { isTemporary: false, isStopping: false };
  await membership.change({ kind: 'announce', id, management });
  await membership.change({ kind: 'moveVotes', voters: [memberId] });
  await membership.change({ kind: 'promote', id });
  await membership.change({ kind: 'demote', id });
}

async function raiseAlarm(): Promise<void> {
  await client.call(MaintenanceService.Alarm, {
    action: AlarmRequest_AlarmAction.ACTIVATE,
    memberID: m2.member.memberId,
    alarm: AlarmType.NOSPACE,
  });
}

async function enableAuth(): Promise<void> {
  await client.call(AuthService.UserAdd, { name: ROOT.username, password: ROOT.password });
  await client.call(AuthService.UserGrantRole, { user: ROOT.username, role: 'root' });
  await client.call(AuthService.AuthEnable, {});
  await clientOf(m1, ROOT).call(AuthService.AuthDisable, {});
  await client.call(AuthService.AuthEnable, {});
}

async function save(): Promise<void> {
  const { commitIndex } = m1.member.consensus;
  await until('m2 has applied all', () => m2.member.consensus.lastApplied >= commitIndex);
  const names = new Map([m1, m2, m3].map(({ member }) => [member.memberId, member.options.name]));
  const messages = recordedMessages(names).map(formatRecorded);

  const files = filesOf(VERSION);
  rmSync(files.folder, { recursive: true, force: true });
  // As after a crash: m1 runs, and nothing is closed.
  const filter = (path: string) => !NOT_COPIED.includes(basename(path));
  cpSync(join(home, 'm1'), files.data, { recursive: true, filter });
  noFlush.mock.restore();

  const root = clientOf(m1, ROOT);
  const backup = await takeBackup(root);
  const expected: Expected = {
    data: await describeData(root),
    cluster: describeCluster(m1.member),
  };
  writeFileSync(files.backup, gzipSync(backup));
  writeFileSync(files.expected, `${JSON.stringify(expected, null, 2)}\n`);
  writeFileSync(files.messages, `${messages.join('\n')}\n`);
  writeFileSync(files.schema, `${schemaLines().join('\n')}\n`);
  console.log(`wrote ${files.folder}`);
}
