/* Members that were first started alone stay separate clusters, whatever their later options. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { connect } from '../../../src/client.js';
import { formatId } from '../../../src/lib/ids.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { type LogLine, recordingLogger } from '../../unit/lib/recording-logger.js';
import { Cluster, ignoreOutage, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { freePort } from './ports.js';

const options = { timeout: TEST_TIMEOUT_MS };
const WARNING = /--initial-cluster names members that do not belong to the cluster/;
let cluster: Cluster;

const peerUrl = ({ args }: MemberProcess) => args[args.indexOf('--listen-peer-urls') + 1] as string;

before(async () => {
  cluster = await Cluster.prepare({ program: 'raftkv', members: 3 });
  for (const member of cluster.members) {
    member.start([`--initial-cluster=${member.name}=${peerUrl(member)}`]);
  }
  await cluster.ready();
  await Promise.all(cluster.members.map((member) => member.terminate()));
  for (const member of cluster.members) {
    assert.doesNotMatch(member.log, WARNING);
    member.start();
  }
  await cluster.ready();
});

after(() => cluster?.destroy());

test('each member warns that it ignores --initial-cluster', options, async () => {
  for (const member of cluster.members) await member.logs(WARNING);
});

for (const [command, exitCode] of Object.entries({ status: 5, doctor: 1 })) {
  test(`${command} fails, and names the cluster of each endpoint`, options, async () => {
    const { code, stdout, stderr } = await raftkv([
      `--endpoints=${cluster.endpoints.join()}`,
      command,
    ]);
    const output = (stdout + stderr).replaceAll(/\s+/g, ' ');
    assert.equal(code, exitCode, output);
    assert.doesNotMatch(output, /healthy/);
    for (const member of cluster.members) {
      const { clusterId } = await member.status();
      assert.ok(output.includes(`${formatId(clusterId)} at ${member.endpoint}`), output);
    }
  });
}

test('the library warns, and refuses no call', options, async (t) => {
  const lines: LogLine[] = [];
  const app = await connect({ endpoints: cluster.endpoints, logger: recordingLogger(lines) });
  t.after(() => app.close());
  await cluster.member('m1').until('is one of several clusters', async () => {
    await app.put('key', 'value');
    return lines.length > 0;
  });
  assert.match(lines[0]?.message ?? '', /the endpoints belong to different clusters/);
});

test('status passes over endpoints that are down or hang', options, async (t) => {
  const [member, hanging] = cluster.members as [MemberProcess, MemberProcess];
  hanging.pause();
  t.after(() => hanging.resume());
  const endpoints = [member.endpoint, hanging.endpoint, `127.0.0.1:${await freePort()}`];
  // If the command waited for these timeouts, the test would reach its own timeout first.
  const timeouts = ['--dial-timeout=1h', '--command-timeout=1h'];
  const ran = await raftkv([`--endpoints=${endpoints.join()}`, ...timeouts, 'status']);
  assert.equal(ran.code, 0, ran.stderr);
});

test('a member does not warn of an --initial-cluster that is merely old', options, async (t) => {
  const shrunk = await Cluster.start({ program: 'raftkv', members: 2 });
  t.after(() => shrunk.destroy());
  const [member, removed] = shrunk.members as [MemberProcess, MemberProcess];
  const { id } = await removed.status();
  await member.until('removes its peer', async () => {
    await member.call(methods.memberRemove, { ID: id }).catch(ignoreOutage);
    return ((await member.call(methods.memberList))['members'] as unknown[]).length === 1;
  });
  await member.terminate();
  member.start();
  await member.logs(/ignoring bootstrap options/);
  assert.doesNotMatch(member.log, WARNING);
});
