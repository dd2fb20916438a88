import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { startNode } from '../../../src/index.js';
import { until } from '../../support/until.js';
import { isInstalled, TEST_TIMEOUT_MS } from '../../system/cluster/harness.js';
import { freePort } from '../../system/cluster/ports.js';
import { type Replica, Replicas } from '../../system/cluster/replicas.js';
import { daemons } from '../../system/flags/daemon.js';
import { command } from './in-process.js';
import { raftkv } from './raftkv.js';

const options = { timeout: TEST_TIMEOUT_MS, skip: !isInstalled('raftkv') && 'needs npm run build' };

test('status, doctor and the metrics describe a self-managed cluster', options, async (t) => {
  const replicas = await Replicas.prepare(t, []);
  const [asked, ...others] = (await replicas.add(3)) as [Replica, Replica, Replica];
  const shows = (expected: RegExp, command = 'status') =>
    asked.until(`${command} shows ${String(expected)}`, async () => {
      const endpoints = `--endpoints=127.0.0.1:${asked.clientPort}`;
      return expected.test((await raftkv([command, endpoints])).stdout);
    });

  // It has no port for clients, so status learns of it from its peers.
  const node = await startNode({
    name: 'r4',
    dataDir: join(replicas.directory, 'r4'),
    listenPeerUrls: [`http://127.0.0.1:${await freePort()}`],
    server: { 'peer-secret-file': join(replicas.directory, 'secret') },
    cluster: { discover: asked.address },
  });
  t.after(() => node.close());
  await shows(/^r4 +\w+ +learner +\d+/m);
  await shows(/^ok +cluster +cluster healthy: .* 1 learner/m, 'doctor');
  await node.close();
  await shows(/r4 .* unreachable \(learner, stopped\) .*\n.*3 of 3 members, quorum 2, 1 learner/);
  const { text } = await asked.probe('/metrics');
  assert.match(text, /^raftkv_automatic_member_changes_total{kind="add"} 1$/m);
  await asked.until('the leader reports its tolerance', async () =>
    /^raftkv_failure_tolerance 1$/m.test((await (await replicas.leader()).probe('/metrics')).text),
  );

  for (const voter of others) await voter.kill();
  await shows(/without a leader: 1 of 3 members.*raftkv repair/s);
  await shows(/^error +cluster +cluster without a leader.*\/runbooks\.md/m, 'doctor');
});

const { place, start } = daemons();

test('status and doctor behind a forwarded port, while members fail', options, async () => {
  const members = [await place('n1'), await place('n2'), await place('n3')];
  const cluster = members.map(({ name, peer }) => `${name}=http://127.0.0.1:${peer}`).join();
  const [first = '', second = ''] = members.map(({ endpoint }) => endpoint);
  // From here on, the advertised URL of n2 leads to n1, and the URLs of the other members lead
  // nowhere.
  const advertised = ['http://127.0.0.1:1', first, 'http://127.0.0.1:1'];
  const running = members.map(({ args }, position) =>
    start([
      ...args,
      `--initial-cluster=${cluster}`,
      `--advertise-client-urls=${advertised[position]}`,
      '--bcrypt-cost=4',
    ]),
  );
  for (const member of running) await member.said(/ready to serve client requests/);
  /** Waits until a command prints this and ends with this code. Returns what it has printed. */
  const shows = async (line: string, code: number, expected: RegExp): Promise<string> => {
    let text = '';
    await until('the command shows it', async () => {
      const ran = await command(line.split(' '), { environment: { RAFTKV_ENDPOINTS: first } });
      text = ran.stdout + ran.stderr;
      return ran.code === code && expected.test(text);
    }).catch(() => assert.fail(`${line}: expected ${String(expected)}, found ${text}`));
    return text;
  };

  const healthy = await shows('status', 0, /^cluster healthy: 3 of 3 members/m);
  assert.equal(healthy.match(/ leader /g)?.length, 1);
  await shows('doctor', 0, /^warning +client URLs +from this machine, n1, n2, n3 do not answer/m);
  const replace = 'member replace n3 n4 --peer-urls=http://h4:2380 --dry-run';
  await shows(replace, 1, /member n3 is running/);

  await running[2]?.kill();
  await shows('status', 6, /^cluster degraded: 2 of 3 members.*; n3 does not answer$/m);
  await shows('doctor', 1, /^error +cluster +cluster degraded/m);
  await shows(`${replace} --endpoints=${second}`, 0, /^steps: remove, add, start, promote$/m);

  await shows('user add root:pw', 0, /created/);
  await shows('auth enable', 0, /Enabled/);
  const missing = async () =>
    (await fetch(`${first}/v3/raftkv/missing-voters`, { method: 'POST', body: '{}' })).text();
  await until('unauthenticated clients learn no names', async () => (await missing()) === '{}');
  await running[1]?.kill();
  const login = '--user=root:pw --command-timeout=1s';
  await shows(
    `status ${login}`,
    5,
    /without a leader; n2, n3 do not answer\. No details .* a leader/,
  );
  const report = await shows(`doctor ${login}`, 1, /^error .*; n2, n3 do not answer\. No details/m);
  assert.doesNotMatch(report, /member replace/);
});
