import { cpSync, readdirSync, rmSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { methods } from '../../support/wire/etcd-messages.js';
import { readWritten } from '../../unit/storage/fixtures.js';
import { callOnce, Cluster, isInstalled, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { assertMembersEqual } from './writers.js';

const options = {
  skip: !isInstalled('raftkv') && 'build it first: npm run build',
  timeout: TEST_TIMEOUT_MS,
};
const LOST_BYTES = 1_500;

let cluster: Cluster;

afterEach(() => cluster.destroy());

/** Removes the end of the newest log file, like a disk that did not keep synced data. */
function cutNewestLog(member: MemberProcess): void {
  const folder = join(member.dataDir, 'raft');
  const [newest] = readdirSync(folder)
    .filter((name) => name.endsWith('.log'))
    .sort()
    .reverse();
  const path = join(folder, newest as string);
  truncateSync(path, readWritten(path).length - LOST_BYTES);
}

test(
  'a follower whose disk lost acknowledged log entries recovers them, and counts for the majority again',
  options,
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 3 });
    const leader = await cluster.leader();
    const [member, third] = (await cluster.followers()) as [MemberProcess, MemberProcess];
    const put = (key: string) =>
      callOnce(leader.clientPort, methods.put, { key, value: 'v'.repeat(100) });
    await put('first');
    // A member refuses to start if its state machine has flushed an entry that the log has lost.
    // Keep the state from before these entries.
    const flushed = join(member.dataDir, 'kv-0');
    const older = join(member.dataDir, '..', 'older-kv');
    await member.kill();
    cpSync(flushed, older, { recursive: true });
    member.start();
    await cluster.memberReady(member);
    await Promise.all(Array.from({ length: 30 }, (_, i) => put(`key${i}`)));
    // The follower has all entries.
    await callOnce(member.clientPort, methods.range, { key: 'key0' });

    await member.kill();
    cutNewestLog(member);
    rmSync(flushed, { recursive: true });
    cpSync(older, flushed, { recursive: true });
    member.start();
    await cluster.memberReady(member);
    await third.kill();
    await put('written by the leader and the member that had lost entries');

    await leader.logs(/the disk of a peer has lost log entries that the peer had acknowledged/);
    third.start();
    await cluster.ready();
    await assertMembersEqual(cluster);
  },
);

test(
  'if the others continue without entries that a disk has lost, the member that has them logs it',
  options,
  async () => {
    cluster = await Cluster.start({ program: 'raftkv', members: 3 });
    const late = await cluster.leader();
    const [losing, behind] = (await cluster.followers()) as [MemberProcess, MemberProcess];
    const older = ({ name }: MemberProcess) => join(cluster.directory, `older-${name}`);
    await behind.kill();
    for (const member of [losing, late]) cpSync(member.dataDir, older(member), { recursive: true });
    await callOnce(late.clientPort, methods.put, { key: 'lost' });
    await Promise.all([losing.kill(), late.kill()]);
    // No member had flushed the key, and one disk has not kept its log entry.
    for (const [member, part] of [
      [late, 'kv-0'],
      [losing, 'kv-0'],
      [losing, 'raft'],
    ] as const) {
      rmSync(join(member.dataDir, part), { recursive: true });
      cpSync(join(older(member), part), join(member.dataDir, part), { recursive: true });
    }

    for (const member of [losing, behind]) member.start();
    await cluster.ready();
    late.start();
    await cluster.ready();
    await late.logs(/deleting log entries that conflict with the log of the leader/);
    await assertMembersEqual(cluster);
  },
);
