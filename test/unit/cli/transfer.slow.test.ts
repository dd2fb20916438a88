// The guide to `export` and `import`, with real processes.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { startNode } from '../../../src/index.js';
import { missing, readProjectFile, stepsOf, workFolder } from '../../support/programs.js';
import { Relay } from '../../support/relay.js';
import { cannotCompare, Cluster } from '../../system/cluster/harness.js';
import { freePort } from '../../system/cluster/ports.js';
import { command } from './in-process.js';
import { Running } from './processes.js';
import { executable, run } from './raftkv.js';

const skip = missing('bash', 'cmp');
const guide = readProjectFile('docs/how-to/configuration-in-git.md');
const blockOf = (language: string) => guide.split(`\`\`\`${language}\n`)[1]!.split('```')[0]!;

/** @param flags select the cluster, which must be new */
async function followGuide(flags: string): Promise<void> {
  const folder = workFolder('guide');
  const programs = {
    raftkv: `exec '${process.execPath}' '${executable}' ${flags} "$@"`,
    systemctl: 'echo "$@" $(cat app.json)',
  };
  for (const [name, line] of Object.entries(programs)) {
    writeFileSync(join(folder, name), `#!/bin/sh\n${line}\n`, { mode: 0o755 });
  }
  const prelude = `cd '${folder}'; PATH="$PWD:$PATH"; set -o pipefail`;
  const shell = (line: string) => run('bash', ['-c', `${prelude}; ${line}`]);
  const steps = stepsOf(guide);
  assert.ok(steps.length > 6);
  for (const { command: line, output } of steps) {
    assert.deepEqual(await shell(line), { code: 0, stdout: output, stderr: '' }, line);
    if (line.includes('tee')) writeFileSync(join(folder, 'config.yaml'), blockOf('yaml'));
  }

  const script = new Running([`${prelude}; ${blockOf('sh')}`], {}, { program: ['bash', '-c'] });
  try {
    await script.said(/reload app { "beta"/);
    await shell('raftkv import --prefix production/ --prune config.yaml');
    await script.said(/reload app .*"5432"/);
  } finally {
    process.kill(script.pid, 'SIGKILL');
  }
}

/** Imports and prunes more than one transaction can hold. */
async function importInParts(flags: string): Promise<void> {
  const values = Array.from({ length: 300 }, (_, n) => [
    `k${1000 + n}`,
    'v'.repeat(n < 8 ? 400_000 : 1),
  ]);
  for (const file of [Object.fromEntries(values), { only: '' }]) {
    const input = JSON.stringify(file);
    const { code, stderr } = await command([flags, 'import', '--prefix=p/', '--prune', '-'], {
      input,
    });
    assert.match(stderr, /not atomic; the previous revision is \d+\n$/);
    assert.equal(code, 0);
    assert.deepEqual(JSON.parse((await command([flags, 'export', 'p/'])).stdout), file);
  }
}

test('works with an embedded member, whose limits are low', { skip }, async (t) => {
  const dataDir = join(workFolder('embedded'), 'n1');
  const node = await startNode({ name: 'n1', dataDir, server: { 'max-txn-ops': 10 } });
  t.after(() => node.close());
  await node.ready();
  await followGuide(`--embedded --data-dir='${dataDir}'`);
  await importInParts(`--data-dir=${dataDir}`);
});

test('works with etcd', { skip: skip || cannotCompare() }, async (t) => {
  const etcd = await Cluster.start({ program: 'etcd', members: 1 });
  t.after(() => etcd.destroy());
  const flags = `--endpoints=${etcd.members[0]!.endpoint}`;
  await followGuide(flags);
  await importInParts(flags);

  const address = `127.0.0.1:${await freePort()}`;
  const proxyFlags = [flags, `--listen-addr=${address}`, `--data-dir=${workFolder('proxy')}`];
  const proxy = new Running(['grpc-proxy', 'start', ...proxyFlags], {}, { program: ['etcd'] });
  t.after(() => process.kill(proxy.pid, 'SIGKILL'));
  await proxy.said(/started gRPC proxy/);
  await importInParts(`--endpoints=${address}`);
  const input = JSON.stringify({ a: 'v'.repeat(1_100_000), b: 'v'.repeat(1_100_000) });
  const { stdout } = await command([`--endpoints=${address}`, 'import', '-'], { input });
  assert.match(stdout, /^2 added/);
});

test('a user who may only read gets the whole plan', async (t) => {
  const { flag } = await memberWith(t, ['a']);
  for (const line of [
    'user add root:pw',
    'user grant-role root root',
    'role add reader',
    'role grant-permission reader read p/ --prefix',
    'user add ci:pw',
    'user grant-role ci reader',
    'auth enable',
  ]) {
    assert.equal((await command([flag, ...line.split(' ')])).code, 0, line);
  }
  const plan = (file: object) =>
    command([flag, '--user=ci:pw', 'import', '--prefix=p/', '--dry-run', '-'], {
      input: JSON.stringify(file),
    });
  assert.match((await plan({ b: '' })).stdout, /^\+ "p\/b"\nto apply/);
  const many = Object.fromEntries(numbered(129).map((key) => [key, '']));
  assert.match((await plan(many)).stdout, /not atomic/);
  assert.match((await plan({ b: 'v'.repeat(1_600_000) })).stderr, /has 1600000 bytes/);
});

test('an atomic import whose reply is lost says that it wrote all changes or none', async (t) => {
  const dataDir = join(workFolder('lost-reply'), 'n1');
  const node = await startNode({ name: 'n1', dataDir, listenClientUrls: ['http://127.0.0.1:0'] });
  t.after(() => node.close());
  await node.ready();
  const proxy = await new Relay(node.clientUrls[0]!).open();
  t.after(() => proxy.close());
  proxy.onConnection = (connection) => {
    let hasSeenWrite = false;
    connection.passes = (bytes, from) => {
      if (from === connection.caller) hasSeenWrite ||= bytes.includes('imported');
      else if (hasSeenWrite) connection.caller.destroy();
      return !connection.caller.destroyed;
    };
  };
  const endpoints = `--endpoints=${proxy.endpoint}`;

  const input = '{"a": "imported", "b": "imported"}';
  const { code, stderr } = await command([endpoints, 'import', '-'], { input });
  assert.match(stderr, /\. Either all changes were written after revision 1, or none; run the/);
  assert.doesNotMatch(stderr, /before you repeat it/);
  assert.equal(code, 1);
});

/** Starts a member with these keys under `p/`. Returns a folder, and the flag for the member. */
async function memberWith(t: TestContext, keys: readonly string[], server = {}) {
  const folder = workFolder('filled');
  const dataDir = join(folder, 'n1');
  const listenClientUrls = ['http://127.0.0.1:0'];
  const node = await startNode({ name: 'n1', dataDir, listenClientUrls, server });
  t.after(() => node.close());
  await node.ready();
  const flag = `--endpoints=${node.clientUrls[0]}`;
  const input = JSON.stringify(Object.fromEntries(keys.map((key) => [key, key.repeat(20)])));
  assert.equal((await command([flag, 'import', '--prefix=p/', '-'], { input })).code, 0);
  return { folder, flag };
}

const numbered = (length: number) => Array.from({ length }, (_, n) => `k${n}`);

test('snapshot recover keeps within low limits, and counts each key once', async (t) => {
  const { folder, flag } = await memberWith(t, numbered(250), { 'max-txn-ops': 10 });
  const printed = async (...words: string[]) => {
    const { code, stdout, stderr } = await command([flag, ...words]);
    assert.equal(code, 0, stderr);
    return stdout;
  };
  const file = join(folder, 'backup.db');
  const before = await printed('export', 'p/');
  await printed('snapshot', 'save', file);
  await printed('del', '--prefix', 'p/k1');
  assert.match(
    await printed('snapshot', 'recover', file, 'p/'),
    /^Recovered 111 keys\. Skipped 139 that existed/,
  );
  assert.equal(await printed('export', 'p/'), before);
});

test("V8's young generation is as small after a long export as after a short one", async (t) => {
  const { folder, flag } = await memberWith(t, ['few/a', ...numbered(50_000)]);
  const probe = join(folder, 'probe.cjs');
  writeFileSync(
    probe,
    `process.on('exit', () => {
      const spaces = require('node:v8').getHeapSpaceStatistics();
      const young = spaces.find((space) => space.space_name === 'new_space');
      console.error(young.space_used_size + young.space_available_size);
    });`,
  );
  const youngBytes = async (prefix: string) => {
    const args = ['--require', probe, executable, flag, 'export', prefix];
    const { code, stderr } = await run(process.execPath, args);
    assert.equal(code, 0, stderr);
    return Number(stderr);
  };
  const [short, long] = [await youngBytes('p/few/'), await youngBytes('p/')];
  assert.ok(long <= 2.5 * short, `${long} bytes instead of ${short}`);
});
