/* Members that were first started alone stay separate clusters, whatever their later options. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { connect } from '../../../src/client.js';
import { formatId } from '../../../src/lib/ids.js';
import { until } from '../../support/until.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { raftkv, type Ran } from '../../unit/cli/raftkv.js';
import { type LogLine, recordingLogger } from '../../unit/lib/recording-logger.js';
import {
  Cluster,
  ignoreOutage,
  type MemberProcess,
  type Place,
  TEST_TIMEOUT_MS,
} from './harness.js';
import { freePort } from './ports.js';
import { enableAuth } from './restarts.js';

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

/** Repeats a command until it names all members, because it passes over one that answers late. */
async function untilNamesAll(members: readonly MemberProcess[], ...args: string[]) {
  const endpoints = members.map(({ endpoint }) => endpoint).join();
  const expected = await Promise.all(
    members.map(async (member) => {
      const { clusterId } = await member.status();
      return `${member.endpoint} is ${member.name} of cluster ${formatId(clusterId)}`;
    }),
  );
  let ran!: Ran;
  await until('the command names all members', async () => {
    ran = await raftkv([`--endpoints=${endpoints}`, ...args]);
    return expected.every((text) => ran.stdout.replaceAll(/\s+/g, ' ').includes(text));
  });
  return ran;
}

for (const [command, exitCode] of Object.entries({ status: 6, 'status -w json': 6, doctor: 1 })) {
  test(`${command} fails, and names the cluster of each endpoint`, options, async () => {
    const { code, stdout } = await untilNamesAll(cluster.members, ...command.split(' '));
    assert.equal(code, exitCode, stdout);
    assert.doesNotMatch(stdout, /\bhealthy/);
  });
}

test('status tells apart clusters that have the same ID', options, async (t) => {
  // On different machines, members that start alone all have the default peer URL.
  const argsOf = ({ name }: Place) => [
    '--initial-advertise-peer-urls=http://localhost:2380',
    `--initial-cluster=${name}=http://localhost:2380`,
    '--advertise-client-urls=http://localhost:2379',
  ];
  const alike = await Cluster.start({ program: 'raftkv', members: 2, argsOf });
  t.after(() => alike.destroy());
  assert.equal((await untilNamesAll(alike.members, 'status')).code, 6);

  const [{ clientPort, endpoint, name }, other] = alike.members as [MemberProcess, MemberProcess];
  await other.terminate();
  other.start([`--name=${name}`, `--advertise-client-urls=http://${other.endpoint}`]);
  await other.logs(/changing the name[^]*ready to serve/);
  await until('status notices different client URLs under one name', async () => {
    return (await raftkv([`--endpoints=${endpoint},${other.endpoint}`, 'status'])).code === 6;
  });

  const twice = await raftkv([`--endpoints=${endpoint},http://127.0.0.1:${clientPort}`, 'status']);
  assert.equal(twice.code, 0, 'one member may have several addresses');
});

test('the library warns, and keeps to one cluster', options, async (t) => {
  const lines: LogLine[] = [];
  const app = await connect({ endpoints: cluster.endpoints, logger: recordingLogger(lines) });
  t.after(() => app.close());
  await cluster.member('m1').until('is one of several clusters', async () => {
    await app.put('key', 'value');
    return lines.length > 0;
  });
  assert.match(lines[0]?.message ?? '', /the endpoints belong to different clusters/);
  for (let count = 0; count < 6; count++) {
    await app.put('key', `${count}`);
    assert.equal((await app.get('key'))?.value, `${count}`);
  }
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
  assert.ok(ran.stderr.includes(`cannot check ${hanging.endpoint}: no answer in time`), ran.stderr);
});

async function assertNoWarning(member: MemberProcess): Promise<void> {
  await member.logs(/ignoring bootstrap options[^]*ready to serve/);
  await member.terminate();
  assert.doesNotMatch(member.log, WARNING);
}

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
  await assertNoWarning(member);
});

test('a member does not warn of a member that was added while it was down', options, async (t) => {
  const argsOf = () => ['--strict-reconfig-check=false'];
  const grown = await Cluster.start({ program: 'raftkv', members: 3, argsOf });
  t.after(() => grown.destroy());
  const leader = await grown.leader();
  const [member] = (await grown.followers()) as [MemberProcess];
  await member.terminate();
  const url = `http://127.0.0.1:${await freePort()}`;
  await leader.call(methods.memberAdd, { peerURLs: [url], isLearner: true });
  const listed = grown.members.map((known) => `${known.name}=${peerUrl(known)}`);
  member.start([`--initial-cluster=${listed.join()},added=${url}`]);
  await assertNoWarning(member);
});

test('status fails if an endpoint of another cluster rejects its login', options, async () => {
  const [open, , closed] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
  const { id, clusterId } = await closed.status();
  const expected = `${closed.endpoint} is ${formatId(id)} of cluster ${formatId(clusterId)}`;
  await enableAuth(closed);
  for (const login of [[], ['--user=root:wrong']]) {
    await until('status names the endpoint', async () => {
      const endpoints = `--endpoints=${open.endpoint},${closed.endpoint}`;
      const { code, stdout } = await raftkv([endpoints, ...login, 'status']);
      return code === 6 && stdout.replaceAll(/\s+/g, ' ').includes(expected);
    });
  }
});
