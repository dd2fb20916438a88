import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import {
  Cluster,
  electionTimeoutMs,
  isInstalled,
  type MemberProcess,
  TEST_TIMEOUT_MS,
} from './harness.js';
import { release } from './releases.js';
import { assertMembersEqual, assertNothingLost, Writers } from './writers.js';

const LATER = '0.99.7';
let cluster: Cluster;

after(() => cluster.destroy());

async function clusterVersionAt(member: MemberProcess): Promise<string> {
  const page = await (await fetch(`http://127.0.0.1:${member.clientPort}/metrics`)).text();
  return /^raftkv_cluster_version\{version="([^"]+)"\}/m.exec(page)?.[1] ?? 'none';
}

test(
  'a rolling upgrade and downgrade under load loses no write, with snapshots from both versions',
  { timeout: TEST_TIMEOUT_MS, skip: !isInstalled('raftkv') && 'build it first: npm run build' },
  async (t) => {
    const extraArgs = ['--snapshot-count', '20', '--experimental-snapshot-catchup-entries', '5'];
    cluster = await Cluster.start({ program: 'raftkv', members: 3, electionTimeoutMs, extraArgs });
    const later = release(cluster.directory, LATER);
    const [first] = cluster.members as [MemberProcess];
    const earlier = first.executable;
    const own = await clusterVersionAt(first);
    const writers = new Writers(cluster, 4);
    t.after(() => writers.stop());
    const bring = async (member: MemberProcess, executable: string) => {
      await writers.progress(20);
      assert.equal(await member.terminate(), 0, member.log);
      await writers.progress(60); // afterwards it needs a snapshot from a leader of either version
      member.executable = executable;
      member.start();
      await cluster.ready();
    };
    await bring(first, later);
    for (const member of cluster.members) assert.equal(await clusterVersionAt(member), own);
    for (const member of cluster.members.slice(1)) await bring(member, later);
    await bring(await cluster.leader(), earlier);
    await writers.stop();
    await assertNothingLost(cluster, writers);
    await assertMembersEqual(cluster);
    // The first member that changed met peers with its former version, the others also one with the
    // new version.
    for (const member of cluster.members) {
      assert.match(
        member.log,
        new RegExp(
          `"version":"${member === first ? own : LATER}","msg":"a peer runs another version"`,
        ),
      );
    }
  },
);
