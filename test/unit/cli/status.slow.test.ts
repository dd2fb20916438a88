import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { startNode } from '../../../src/index.js';
import { until } from '../../support/until.js';
import { Cluster, isInstalled, TEST_TIMEOUT_MS } from '../../system/cluster/harness.js';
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
  await shows(/^error +cluster +cluster without a leader.*\/restore\.md/m, 'doctor');
});

for (const [bootstrap, remedy, otherRemedy] of [
  ['static', /member replace/, /--join|replica|set-voters/],
  ['join', /another replica.*member set-voters/, /member replace/],
] as const) {
  test(`${bootstrap}: a member that is down gets one line and one remedy`, options, async (t) => {
    const cluster = await Cluster.start({
      program: 'raftkv',
      members: 3,
      bootstrap,
      argsOf: ({ name }) => [`--zone=${name.toUpperCase()}`],
    });
    t.after(() => cluster.destroy());
    /** Waits for a summary that matches, and returns the lines after it. */
    const linesAfter = async (name: string, summary: RegExp): Promise<string[]> => {
      let lines: string[] = [];
      await until(`${name} shows ${String(summary)}`, async () => {
        const { stdout } = await command([name, `--endpoints=${cluster.endpoints.join()}`]);
        lines = stdout.trimEnd().split('\n');
        return lines.some((line) => summary.test(line));
      });
      const [first = '', ...rest] = lines.slice(lines.findIndex((line) => summary.test(line)));
      assert.doesNotMatch(first, /\bm\d\b/);
      return rest;
    };
    await linesAfter('status', /cluster healthy: 3 of 3/);

    const leader = await cluster.leader();
    await leader.kill();
    const next = await cluster.leader();
    for (const name of ['status', 'doctor']) {
      const [line = '', ...others] = await linesAfter(name, /cluster degraded: 2 of 3/);
      assert.match(line, new RegExp(`${leader.name}: .*connection refused`));
      assert.match(line, remedy);
      assert.doesNotMatch(line, otherRemedy);
      assert.deepEqual(others, []);
    }
    const { text } = await next.probe('/can-stop');
    assert.match(text, new RegExp(`${leader.name} does not answer`));
    assert.match(text, remedy);
    assert.doesNotMatch(text, otherRemedy);

    // Without a majority, only the summary has a remedy.
    await next.kill();
    for (const name of ['status', 'doctor']) {
      const lines = await linesAfter(name, /without a leader: 1 of 3.*raftkv repair/);
      const named = lines.map((line) => /(m\d): [^;]*connection refused\)$/.exec(line)?.[1]);
      assert.deepEqual(named.sort(), [leader.name, next.name].sort());
    }
  });
}

test('status says why a stopped learner does not answer', options, async (t) => {
  const cluster = await Cluster.start({
    program: 'raftkv',
    members: 2,
    bootstrap: 'join',
    extraArgs: ['--voters=1'],
  });
  t.after(() => cluster.destroy());
  const [learner] = await cluster.followers();
  await learner!.terminate();
  const { stdout } = await command(['status', `--endpoints=${cluster.endpoints.join()}`]);
  assert.equal(stdout.match(/connection refused/g)?.length, 1, stdout);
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
  await shows('status', 6, /^cluster degraded: 2 of 3 members.*\nn3: no endpoint answers/m);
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
