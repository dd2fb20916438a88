// `config print`, `config check` and `doctor` before a member starts.
import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { planLayouts, serverArguments } from '../../../src/cli/commands/dev.js';
import type { Finding } from '../../../src/cli/installation.js';
import { optionList } from '../../../src/config/options.js';
import { requireBootstrap } from '../../../src/config/server-config.js';
import { startNode } from '../../../src/index.js';
import { isWindows } from '../../support/systems.js';
import { freeBasePort } from '../../system/cluster/ports.js';
import { loadConfig } from '../config/load.js';
import { command } from './in-process.js';

const folder = mkdtempSync(join(tmpdir(), 'raftkv-installation-'));
after(() => rmSync(folder, { recursive: true }));

interface Shown {
  readonly flag: string;
  readonly value: string | null;
  readonly source: string;
}

async function printed(
  args: readonly string[],
  environment: Record<string, string> = {},
): Promise<Map<string, Shown>> {
  const { stdout, stderr } = await command(['config', 'print', ...args, '-w', 'json'], {
    environment,
  });
  assert.equal(stderr, '');
  return new Map((JSON.parse(stdout) as Shown[]).map((shown) => [shown.flag, shown]));
}

test('config print shows the value of each option and where it comes from', async () => {
  const file = join(folder, 'n1.yaml');
  writeFileSync(file, '# ours\nname: n1\nheartbeat-interval: 150\nlog-level: warn\n');
  const environment = { RAFTKV_HEARTBEAT_INTERVAL: '120', RAFTKV_DISCOVERY_SRV: 'nowhere.invalid' };
  // One dash is enough, as in Go.
  const shown = await printed([file, '--log-level', 'debug', '-wal-dir=w'], environment);
  assert.equal(shown.size, optionList.length);
  for (const [flag, value, source] of [
    ['name', 'n1', `${file}:2: name`],
    ['heartbeat-interval', '120', 'RAFTKV_HEARTBEAT_INTERVAL'],
    ['discovery-srv', 'nowhere.invalid', 'RAFTKV_DISCOVERY_SRV'],
    ['log-level', 'debug', '--log-level'],
    ['wal-dir', 'w', '--wal-dir'],
    ['data-dir', 'n1.raftkv', 'default'],
    ['initial-cluster', 'n1=http://localhost:2380', 'default'],
  ] as const) {
    assert.deepEqual(shown.get(flag), { flag, value, source });
  }
});

test('the output of config print is a configuration file with the same values', async () => {
  const flags = [
    '--name=n1',
    '--listen-client-urls=http://[::1]:7000',
    '--initial-cluster-token=a: "b" #c',
  ];
  const file = join(folder, 'printed.yaml');
  writeFileSync(file, (await command(['config', 'print', ...flags])).stdout);
  const valuesOf = (shown: Map<string, Shown>) => [...shown.values()].map(({ value }) => value);
  assert.deepEqual(valuesOf(await printed([file])), valuesOf(await printed(flags)));
  const { stdout } = await command(['config', 'print', '--changed', ...flags]);
  assert.match(stdout, /^name: .*\nlisten-client-urls: .*\ninitial-cluster-token: .*\n$/);
});

test('config check reports errors, and creates nothing', async () => {
  const check = (...args: string[]) => command(['config', 'check', ...args]);
  const { stdout } = await check('--name', 'n1', '--data-dir', '/nowhere/n1', '--log-level=debug');
  assert.match(stdout, /^ok: member n1 \([0-9a-f]+\) in cluster [0-9a-f]+\n$/);
  const odd = await check('-w', 'json', '--advertise-client-urls=http://0.0.0.0:2379');
  assert.match(
    odd.stdout,
    /^\{"ok":true,.*"warnings":\["--advertise-client-urls http:\/\/0\.0\.0\.0:2379 is a wildcard/,
  );
  const bad = join(folder, 'bad.yaml');
  writeFileSync(bad, 'name: n1\ndata-dirr: n1\n');
  for (const [args, line] of [
    [[bad], /bad\.yaml:2: data-dirr: unknown key; did you mean data-dir\?$/m],
    [['--heartbeat-interval', '900'], /--election-timeout 1000 ms is too short/],
    [['--config', bad], /unknown flag: --config; did you mean --config-file\?$/m],
    [['--nmae', 'n1'], /unknown flag: --nmae; did you mean --name\?$/m],
    [
      ['--cert-file=/nowhere/n1.crt', '--key-file=/nowhere/n1.key'],
      /--cert-file \/nowhere\/n1\.crt does not exist$/m,
    ],
  ] as const) {
    const ran = await check(...args);
    assert.match(ran.stderr, line);
    assert.deepEqual([ran.code, ran.stdout], [1, ''], args.join(' '));
  }
});

test('raftkv dev uses the ports in the examples of etcd, and one cluster for all members', async () => {
  const layouts = planLayouts(3, '/data', 0);
  assert.deepEqual(
    layouts.map(({ clientPort, peerPort }) => [clientPort, peerPort]),
    [
      [2379, 2380],
      [22379, 22380],
      [32379, 32380],
    ],
  );
  const loaded = await Promise.all(
    layouts.map((layout) =>
      loadConfig({
        args: serverArguments(layout, layouts).slice(1),
        environment: {},
        stderrIsTerminal: false,
      }),
    ),
  );
  assert.equal(new Set(loaded.map(({ config }) => requireBootstrap(config).clusterId)).size, 1);
});

async function examined(
  ...args: string[]
): Promise<{ readonly code: number | null; readonly problems: string }> {
  const { code, stdout } = await command(['doctor', '-w', 'json', ...args]);
  const { findings } = JSON.parse(stdout) as { readonly findings: readonly Finding[] };
  const problems = findings
    .filter(({ level }) => level !== 'ok')
    .map(({ level, found }) => `${level}: ${found}`);
  return { code, problems: problems.join('\n') };
}

test('doctor finds what prevents a member from starting', async () => {
  const taken = createServer();
  await new Promise<void>((resolve) => taken.listen(0, '127.0.0.1', resolve));
  const { port } = taken.address() as { readonly port: number };
  const dataDir = join(folder, 'n1');
  mkdirSync(dataDir);
  chmodSync(dataDir, 0o755);
  try {
    const { code, problems } = await examined(
      '--name=n1',
      `--data-dir=${dataDir}`,
      `--listen-client-urls=http://127.0.0.1:${port}`,
      '--advertise-client-urls=http://127.0.0.1:1',
      '--listen-peer-urls=http://192.0.2.1:1',
      '--initial-advertise-peer-urls=http://127.0.0.1:1',
      '--initial-cluster=n1=http://127.0.0.1:1,n2=http://127.0.0.1:2',
    );
    assert.equal(code, 1);
    assert.match(problems, /^error: listen EADDRINUSE: .*:\d+$/m);
    assert.match(problems, /^error: listen EADDRNOTAVAIL: .*192\.0\.2\.1:1$/m);
    const exposed = /^warning: \S+n1 is accessible to other users \(mode \d+\)$/m;
    assert.equal(exposed.exec(problems)?.[0].slice(-4, -1), isWindows ? undefined : '755');
    assert.match(
      problems,
      /^warning: n2 cannot be reached at http:\/\/127\.0\.0\.1:2: .*ECONNREFUSED/m,
    );
    assert.match(problems, /^warning: http:\/\/127\.0\.0\.1:1: no endpoint answers/m);
  } finally {
    taken.close();
  }
});

test('doctor warns a new member whose --restore-from does not exist', async () => {
  const backups = join(folder, 'backups');
  const flags = [
    `--data-dir=${join(folder, 'new')}`,
    `--restore-from=${backups}`,
    '--endpoints=127.0.0.1:1',
    '--listen-client-urls=http://127.0.0.1:1',
  ];
  assert.match((await examined(...flags)).problems, /^warning: \S+backups does not exist$/m);
  mkdirSync(backups);
  assert.doesNotMatch((await examined(...flags)).problems, /does not exist/);
});

test('doctor reports an invalid configuration and endpoints that do not answer', async () => {
  const invalid = await examined('--heartbeat-interval=900');
  assert.match(invalid.problems, /^error: --election-timeout 1000 ms is too short.*$/);
  assert.equal(invalid.code, 1);
  const unreachable = await examined('--endpoints=127.0.0.1:1');
  assert.match(unreachable.problems, /^error: 127\.0\.0\.1:1: no endpoint answers/m);
  assert.equal(unreachable.code, 1);
});

test('doctor checks the current members, not those that --initial-cluster still lists', async () => {
  await using node = await startNode({
    name: 'n1',
    dataDir: join(folder, 'remaining'),
    listenClientUrls: ['http://127.0.0.1:0'],
  });
  await node.ready();
  const endpoints = `--endpoints=${node.clientUrls.join()}`;
  await command(['member', 'add', 'n3', '--learner', '--peer-urls=http://127.0.0.1:3', endpoints]);
  const { problems } = await examined(
    endpoints,
    '--name=n1',
    `--data-dir=${join(folder, 'unused')}`,
    `--listen-client-urls=${node.clientUrls.join()}`,
    '--initial-cluster=n1=http://localhost:2380,removed=http://127.0.0.1:2',
  );
  assert.doesNotMatch(problems, /removed cannot be reached/);
  assert.match(problems, /cannot be reached at http:\/\/127\.0\.0\.1:3/);
});

test('doctor considers that an address in --join may belong to a removed member', async () => {
  const { stdout } = await command([
    'doctor',
    '--join=127.0.0.1:2',
    `--data-dir=${join(folder, 'unused')}`,
    '--listen-client-urls=http://127.0.0.1:1',
  ]);
  assert.match(stdout, /127\.0\.0\.1:2: .*; if that replica was removed, delete the address/);
});

test('raftkv dev says that a backup is encrypted, and how to decrypt it', async () => {
  const backup = join(folder, 'encrypted.db');
  writeFileSync(backup, `age-encryption.org/v1\n${'x'.repeat(10_000)}`);
  const { code, stderr } = await command([
    'dev',
    `--restore=${backup}`,
    `--data-dir=${join(folder, 'dev')}`,
    `--base-port=${await freeBasePort()}`,
  ]);
  assert.match(stderr, /encrypted\.db is encrypted; .*age --decrypt/);
  assert.equal(code, 1);
});
