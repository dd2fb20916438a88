import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { RemoteClient } from '../../src/client/remote-client.js';
import { MaintenanceService } from '../../src/rpc/generated/etcdserverpb.js';
import { Cluster, electionTimeoutMs, type MemberProcess } from '../cluster/harness.js';
import { versionsAt } from '../cluster/releases.js';
import { assertMembersEqual, assertNothingLost, Writers } from '../cluster/writers.js';
import { describeData, fill } from '../compatibility/content.js';

/** The paths of two programs. */
export interface Builds {
  readonly earlier: string;
  readonly later: string;
}
type Build = keyof Builds;

/** The leader keeps so few entries that a member which was down needs a snapshot. */
const SHORT_LOG = ['--snapshot-count=20', '--snapshot-catchup-entries=5'];
const WRITES_FOR_A_SNAPSHOT = 60;
const UNUSABLE_DATA = 3;

/** Rejects with the first broken promise. */
export async function upgradeAndRollBack(builds: Builds, hasSecret: boolean): Promise<void> {
  console.log(hasSecret ? 'with a peer secret' : 'without a peer secret');
  for (const build of ['earlier', 'later'] as const) {
    const version = execFileSync(builds[build], ['version'], { encoding: 'utf8' });
    console.log(`${build} build: ${version.trim().replaceAll('\n', ', ')}`);
  }
  const options = { members: 3, electionTimeoutMs, extraArgs: SHORT_LOG, hasSecret };
  const cluster = await Cluster.prepare({ program: 'raftkv', ...options });
  try {
    for (const member of cluster.members) {
      member.executable = builds.earlier;
      member.start();
    }
    await cluster.ready();
    await withClient(cluster.members, (client) => fill(client, 'before/'));
    await new Rollout(cluster, builds).run();
  } finally {
    await cluster.destroy();
  }
}

/** Changes the builds of the members of a cluster, while clients write to all of them. */
class Rollout {
  readonly #writers: Writers;

  constructor(
    private readonly cluster: Cluster,
    private readonly builds: Builds,
  ) {
    this.#writers = new Writers(cluster, 4);
  }

  async run(): Promise<void> {
    const { cluster } = this;
    const [first, second, third] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
    await this.#writers.progress(20);
    const before = await versionsAt(first);

    console.log('an upgrade that is given up');
    await this.#moveLeaderTo(third);
    await this.#replace(first, 'later', 'SIGTERM');
    await this.#moveLeaderTo(first);
    await withClient([third], (client) => fill(client, 'later-leads/'));
    await this.#replace(second, 'later', 'SIGKILL');
    await this.#replace(second, 'earlier', 'SIGKILL');
    await this.#moveLeaderTo(second);
    await withClient([first], (client) => fill(client, 'earlier-leads/'));
    await this.#replace(first, 'earlier', 'SIGTERM');

    console.log('a complete upgrade');
    for (const member of cluster.members) await this.#replace(member, 'later', 'SIGTERM');
    await withClient(cluster.members, (client) => fill(client, 'upgraded/'));

    if ((await versionsAt(third)).commands === before.commands) {
      console.log('a complete rollback');
      for (const member of cluster.members) await this.#replace(member, 'earlier', 'SIGTERM');
    } else {
      console.log('the cluster now uses later commands, so the earlier build must refuse to start');
      assert.equal(await third.terminate(), 0, third.log);
      third.executable = this.builds.earlier;
      third.start();
      assert.equal(await third.ended(), UNUSABLE_DATA, third.log);
      await this.#start(third, 'later');
    }
    await this.#verify();
  }

  /** SIGKILL leaves entries in the log that the other build has to apply. */
  async #replace(member: MemberProcess, build: Build, signal: 'SIGTERM' | 'SIGKILL') {
    const ending = await member.signal(signal);
    assert.equal(ending, signal === 'SIGTERM' ? 0 : signal, member.log);
    await this.#writers.progress(WRITES_FOR_A_SNAPSHOT);
    await this.#start(member, build);
    await this.#writers.progress(20);
    const leader = await this.cluster.leader();
    const leading = leader.executable === this.builds.later ? 'later' : 'earlier';
    console.log(`  ${member.name} runs the ${build} build after ${signal}; the ${leading} leads`);
  }

  async #start(member: MemberProcess, build: Build): Promise<void> {
    member.executable = this.builds[build];
    member.start();
    await this.cluster.memberReady(member);
  }

  async #moveLeaderTo(member: MemberProcess): Promise<void> {
    const { header } = await withClient([member], (client) => client.status());
    await withClient([await this.cluster.leader()], (client) =>
      client.call(MaintenanceService.MoveLeader, { targetID: header.memberId }),
    );
  }

  async #verify(): Promise<void> {
    const { cluster } = this;
    const writers = this.#writers;
    await writers.stop();
    await assertNothingLost(cluster, writers);
    await assertMembersEqual(cluster);
    const [data, ...others] = await Promise.all(
      cluster.members.map((member) => withClient([member], describeData)),
    );
    for (const other of others) assert.deepEqual(other, data);
    for (const prefix of ['before/', 'later-leads/', 'earlier-leads/', 'upgraded/']) {
      assert.ok(data?.leases.some(({ keys }) => keys.includes(`${prefix}leased`)));
      assert.ok(data?.users.some(({ name }) => name === `${prefix}alice`));
    }
    console.log(`passed: all members have the ${writers.acknowledged.size} acknowledged writes`);
  }
}

async function withClient<T>(
  members: readonly MemberProcess[],
  use: (client: RemoteClient) => Promise<T>,
): Promise<T> {
  const endpoints = members.map(({ clientPort }) => `127.0.0.1:${clientPort}`);
  const client = new RemoteClient({ endpoints, commandTimeoutMs: 60_000 });
  try {
    return await use(client);
  } finally {
    client.close();
  }
}
