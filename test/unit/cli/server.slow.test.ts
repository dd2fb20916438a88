// How `raftkv server` starts, logs and ends.
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, test } from 'node:test';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { KVService } from '../../../src/rpc/generated/etcdserverpb.js';
import { beforeSecondSignal, DOUBLED_SIGNALS } from '../../support/signals.js';
import { until } from '../../support/until.js';
import { freePort } from '../../system/cluster/ports.js';
import { command } from './in-process.js';
import { Running } from './processes.js';
import { isBuilt, raftkv } from './raftkv.js';

const skip = !isBuilt && 'build it first: npm run build';
const folder = mkdtempSync(join(tmpdir(), 'raftkv-server-'));
const running: Running[] = [];
let client = 0;
let peer = 0;
before(async () => {
  [client, peer] = [await freePort(), await freePort()];
});
afterEach(async () => {
  for (const daemon of running.splice(0)) await daemon.kill();
});
after(() => rmSync(folder, { recursive: true }));

const argsOf = (name: string): string[] => [
  `--data-dir=${join(folder, name)}`,
  `--listen-client-urls=http://127.0.0.1:${client}`,
  `--listen-peer-urls=http://127.0.0.1:${peer}`,
];

function start(args: readonly string[], environment?: Record<string, string>): Running {
  const started = new Running(['server', ...args], environment);
  running.push(started);
  return started;
}

/** Expects one line on stderr besides the log, and nothing on stdout. */
async function assertRejects(
  args: readonly string[],
  code: number,
  expected: RegExp,
): Promise<void> {
  const ran = await raftkv(['server', ...args]);
  const lines = ran.stderr.split('\n').filter((line) => line !== '' && !line.startsWith('{'));
  assert.equal(lines.length, 1, ran.stderr);
  assert.match(lines[0] ?? '', expected);
  assert.deepEqual([ran.code, ran.stdout], [code, '']);
}

test(
  'reads flags, the environment and a file, and ends with code 0 on SIGTERM',
  { skip },
  async () => {
    const [log, file] = [join(folder, 'n1.log'), join(folder, 'n1.yaml')];
    writeFileSync(file, `name: n1\nlog-format: console\nlog-outputs: [${log}]\nlog-level: debug\n`);
    // Kubernetes sets variables such as the last one for a service with the name raftkv.
    const environment = {
      RAFTKV_CONFIG_FILE: file,
      RAFTKV_LOG_LEVEL: 'info',
      RAFTKV_SERVICE_HOST: '10.0.0.1',
    };
    const member = start(argsOf('n1'), environment);
    const endpoints = `--endpoints=127.0.0.1:${client}`;
    await until(
      'the member serves',
      async () => (await command([endpoints, 'get', 'k'])).code === 0,
    );
    const otherPorts = [
      '--listen-client-urls=http://127.0.0.1:0',
      `--listen-peer-urls=http://127.0.0.1:${await freePort()}`,
    ];
    await assertRejects(
      [...argsOf('n1').slice(0, 1), '--name=n1', ...otherPorts],
      1,
      /^raftkv: data directory .* is in use by another process; stop it first/,
    );
    member.signal('SIGTERM');
    assert.equal(await member.ended, 0);
    assert.equal(member.stderr, '');
    const lines = readFileSync(log, 'utf8').trim().split('\n');
    assert.ok(
      lines.some((line) => /^[\d:.]+ INFO {2}n1 ready to serve client requests /.test(line)),
    );
    assert.doesNotMatch(lines.join('\n'), / (DEBUG|WARN) /);

    rmSync(join(folder, 'n1', 'raft'), { recursive: true });
    await assertRejects(
      [...argsOf('n1'), '--name=n1'],
      3,
      /^raftkv: the log .* is missing: .*n1\/raft does not exist/,
    );
  },
);

test(
  'ends with code 2 when the configuration is invalid, and with code 1 when a port is in use',
  { skip },
  async () => {
    await assertRejects(['--nmae=x'], 2, /^raftkv: unknown flag: --nmae; did you mean --name\?$/);
    const holder = createServer().listen(client, '127.0.0.1');
    await new Promise((resolve) => holder.once('listening', resolve));
    await assertRejects(
      argsOf('taken'),
      1,
      /^raftkv: cannot listen on http:\/\/127\.0\.0\.1:\d+: the port is in use/,
    );
    await new Promise((resolve) => holder.close(resolve));
  },
);

test(
  'waits for requests after SIGTERM, and ends at once after a second signal',
  { skip },
  async () => {
    // Without its other member there is no leader, and a read waits for one.
    const other = `gone=http://127.0.0.1:${await freePort()}`;
    const member = start([
      ...argsOf('two'),
      '--name=two',
      `--initial-cluster=two=http://127.0.0.1:${peer},${other}`,
    ]);
    const asking = new RemoteClient({
      endpoints: [`127.0.0.1:${client}`],
      commandTimeoutMs: 3_600_000,
    });
    const isUp = () =>
      asking.status().then(
        () => true,
        () => false,
      );
    await until('the member answers', isUp);
    const read = assert.rejects(
      asking.call(KVService.Range, { key: 'k' }, { requireLeader: false }),
    );
    await asking.status(); // on the same connection, so the read has arrived
    member.signal('SIGTERM');
    await member.said(/stopping member/);
    await beforeSecondSignal();
    member.signal('SIGTERM');
    assert.equal(await member.ended, 1);
    assert.match(member.stderr, /received a second signal, exiting/);
    asking.close();
    await read;
  },
);

for (const [signal, delay] of [
  ['SIGINT', '0s'],
  ['SIGTERM', '1s'],
] as const) {
  test(
    `a ${signal} that arrives twice counts once, with a delay of ${delay}`,
    { skip },
    async () => {
      const member = start([...argsOf(signal), `--shutdown-delay=${delay}`], DOUBLED_SIGNALS);
      await member.said(/ready to serve client requests/);
      const signalledAt = performance.now();
      member.signal(signal);
      assert.equal(await member.ended, 0, member.stderr);
      assert.ok(performance.now() - signalledAt >= parseInt(delay) * 1000);
    },
  );
}
