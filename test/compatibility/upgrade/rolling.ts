// Clusters that start with --initial-cluster.
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { FIRST_COMMAND_VERSION } from '../../../src/kv/commands.js';
import { Cluster, type MemberProcess } from '../../system/cluster/harness.js';
import { versionsAt } from '../../system/cluster/releases.js';
import { keysOf, put } from '../../system/cluster/restore.js';
import { assertMembersEqual, assertNothingLost, Writers } from '../../system/cluster/writers.js';
import { Authority } from '../../unit/tls/certificates.js';
import { describeData, fill } from '../content.js';

export type Build = 'earlier' | 'later';
/** The paths of the programs. */
export type Builds = Readonly<Record<Build, string>>;
type Security = 'none' | 'secret' | 'TLS';

/** The leader keeps so few entries that a member which was down needs a snapshot. */
const SHORT_LOG = ['--snapshot-count=20', '--snapshot-catchup-entries=5'];
const WRITES_FOR_A_SNAPSHOT = 60;
const UNUSABLE_DATA = 3;

export function upgradeStatic(builds: Builds, isShort: boolean): void {
  test('the last member of a new cluster starts late, with the later build', (t) =>
    startLate(t, builds.earlier, builds.later));
  test('the last member of a new cluster starts late, with the earlier build', (t) =>
    startLate(t, builds.later, builds.earlier));
  test('upgrade and rollback with a peer secret', (t) => upgradeAndRollBack(t, builds, 'secret'));
  if (isShort) return;
  test('upgrade and rollback without a peer secret', (t) => upgradeAndRollBack(t, builds, 'none'));
  test('upgrade and rollback with TLS', (t) => upgradeAndRollBack(t, builds, 'TLS'));
}

function peerTlsArgs(t: TestContext): string[] {
  const authority = new Authority();
  t.after(() => authority.remove());
  const { cert, key } = authority.issue('member');
  return [
    `--peer-cert-file=${cert}`,
    `--peer-key-file=${key}`,
    `--peer-trusted-ca-file=${authority.ca}`,
    '--peer-client-cert-auth',
  ];
}

async function prepare(t: TestContext, security: Security) {
  const cluster = await Cluster.prepare({
    program: 'raftkv',
    members: 3,
    extraArgs: [...SHORT_LOG, ...(security === 'TLS' ? peerTlsArgs(t) : [])],
    peerScheme: security === 'TLS' ? 'https' : 'http',
    hasSecret: security === 'secret',
  });
  t.after(() => cluster.destroy());
  const [first, second, third] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
  const start = (executable: string, ...members: MemberProcess[]) => {
    for (const member of members) {
      member.executable = executable;
      member.start();
    }
    return cluster.ready();
  };
  return { cluster, first, second, third, start };
}

const commandVersionAt = async (member: MemberProcess) => (await versionsAt(member)).commands;

/**
 * A new cluster has the first command version until all its members have started. In that state,
 * one member changes to the other program, and the last one starts with it.
 */
async function startLate(t: TestContext, program: string, otherProgram: string): Promise<void> {
  const { cluster, first, second, third, start } = await prepare(t, 'none');
  await start(program, first, second);
  await put(first, 'key');
  assert.equal(await second.terminate(), 0, second.log);
  await start(otherProgram, second);
  assert.equal(await commandVersionAt(second), FIRST_COMMAND_VERSION);
  await start(otherProgram, third);
  for (const member of cluster.members) {
    const isLater = async () => (await commandVersionAt(member)) > FIRST_COMMAND_VERSION;
    await member.until('has a later command version', isLater);
    assert.deepEqual(await keysOf(member), ['key']);
  }
}

/** Changes the builds of the members, while clients write to all of them. */
async function upgradeAndRollBack(t: TestContext, builds: Builds, security: Security) {
  const { cluster, first, second, third, start } = await prepare(t, security);
  const clientOf = ({ endpoint }: MemberProcess) => {
    const client = new RemoteClient({ endpoints: [endpoint], commandTimeoutMs: 60_000 });
    t.after(() => client.close());
    return client;
  };
  await start(builds.earlier, first, second, third);
  await fill(clientOf(first), 'before/');
  const writers = new Writers(cluster, 4);
  await writers.progress(20);
  const versionBefore = await commandVersionAt(first);

  /** SIGKILL leaves entries in the log that the other build has to apply. */
  const replace = async (
    member: MemberProcess,
    build: Build,
    signal: NodeJS.Signals = 'SIGTERM',
  ) => {
    t.diagnostic(`${member.name} gets ${signal}, and starts with the ${build} build`);
    assert.equal(await member.signal(signal), signal === 'SIGTERM' ? 0 : signal, member.log);
    await writers.progress(WRITES_FOR_A_SNAPSHOT);
    await start(builds[build], member);
    await writers.progress(20);
  };
  const lead = async (member: MemberProcess) => (await cluster.leader()).moveLeaderTo(member);

  // An upgrade that is given up.
  await lead(third);
  await replace(first, 'later');
  await lead(first);
  await fill(clientOf(third), 'later-leads/');
  await replace(second, 'later', 'SIGKILL');
  await replace(second, 'earlier', 'SIGKILL');
  await lead(second);
  await fill(clientOf(first), 'earlier-leads/');
  await replace(first, 'earlier');

  // A complete upgrade, and a rollback.
  for (const member of cluster.members) await replace(member, 'later');
  await fill(clientOf(first), 'upgraded/');
  if ((await commandVersionAt(third)) === versionBefore) {
    for (const member of cluster.members) await replace(member, 'earlier');
  } else {
    t.diagnostic('the cluster now uses later commands, so the earlier build must refuse to start');
    await assert.rejects(replace(third, 'earlier'), /ended before it answers/);
    assert.equal(await third.ended(), UNUSABLE_DATA, third.log);
    await start(builds.later, third);
  }

  await writers.stop();
  await assertNothingLost(cluster, writers);
  await assertMembersEqual(cluster);
  const data = await describeData(clientOf(first));
  for (const other of [second, third]) assert.deepEqual(await describeData(clientOf(other)), data);
  for (const prefix of ['before/', 'later-leads/', 'earlier-leads/', 'upgraded/']) {
    assert.ok(data.leases.some(({ keys }) => keys.includes(`${prefix}leased`)));
    assert.ok(data.users.some(({ name }) => name === `${prefix}alice`));
  }
}
