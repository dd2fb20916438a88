import assert from 'node:assert/strict';
import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, test } from 'node:test';
import { until } from '../../support/until.js';
import { freeBasePort } from '../../system/cluster/ports.js';
import { command } from './in-process.js';
import { isAlive, Running, type RunningOptions } from './processes.js';
import { isBuilt } from './raftkv.js';

const skip = !isBuilt && 'build it first: npm run build';
const folder = mkdtempSync(join(tmpdir(), 'raftkv-dev-'));
const running: Running[] = [];
const members: number[] = [];
let basePort = 0;
before(async () => {
  basePort = await freeBasePort();
});
afterEach(async () => {
  for (const daemon of running.splice(0)) await daemon.kill();
  for (const pid of members.splice(0)) if (isAlive(pid)) process.kill(pid, 'SIGKILL');
});
after(() => rmSync(folder, { recursive: true }));

function dev(args: readonly string[], options?: RunningOptions): Running {
  const started = new Running(
    ['dev', `--base-port=${basePort}`, `--data-dir=${folder}`, ...args],
    {},
    options,
  );
  running.push(started);
  return started;
}

/** Waits until the cluster is ready. Returns the process ids of the members. */
async function ready(cluster: Running): Promise<number[]> {
  await cluster.said(/ is the leader in term \d+\n/);
  const pids = [...cluster.stdout.matchAll(/ pid (\d+)/g)].map(([, pid]) => Number(pid));
  members.push(...pids);
  return pids;
}

async function printed(...args: string[]): Promise<string> {
  const endpoints = [0, 10, 20].map((offset) => `127.0.0.1:${basePort + offset}`).join();
  const { code, stdout, stderr } = await command(args, {
    environment: { RAFTKV_ENDPOINTS: endpoints },
  });
  assert.equal(code, 0, stderr);
  return stdout;
}

test(
  'runs three members, survives the loss of the leader, keeps data, and restores a backup',
  { skip },
  async () => {
    const backup = join(folder, 'backup.db');
    const cluster = dev([]);
    const pids = await ready(cluster);
    assert.equal(pids.length, 3);
    await printed('put', 'greeting', 'hello, raft');
    await printed('snapshot', 'save', backup, `--endpoints=127.0.0.1:${basePort}`);
    const leader = Number(/kill -9 (\d+)/.exec(cluster.stdout)?.[1]);
    assert.ok(pids.includes(leader));
    process.kill(leader, 'SIGKILL');
    await cluster.said(/n\d has ended \(SIGKILL\); restart it with: .*raftkv server --name=n\d/);
    await cluster.said(/is the leader in term \d+\nn\d is the leader in term \d+\n/);
    assert.equal(await printed('get', 'greeting'), 'greeting\nhello, raft\n');
    cluster.signal('SIGINT');
    assert.equal(await cluster.ended, 0);
    assert.deepEqual(pids.filter(isAlive), []);

    const refused = dev([`--restore=${backup}`]);
    assert.equal(await refused.ended, 1);
    assert.match(refused.stderr, /n1 already contains data; to replace it, add --fresh\n$/);
    const missing = dev(['--fresh', '--restore=/nowhere/backup.db']);
    assert.equal(await missing.ended, 1);
    assert.ok(existsSync(join(folder, 'n1')), 'nothing is deleted without a backup');

    const restored = dev(['--members=1', '--fresh', `--restore=${backup}`]);
    await ready(restored);
    assert.equal(await printed('get', 'greeting'), 'greeting\nhello, raft\n');
    restored.signal('SIGTERM');
    assert.equal(await restored.ended, 0);
  },
);

test('the restart command works in a folder with any name', { skip }, async () => {
  const dataDir = join(folder, `raftkv-main (1) it's $HOME`);
  // A new path with a variable would be refused.
  mkdirSync(dataDir, { mode: 0o700 });
  const cluster = dev(['--members=1', `--data-dir=${dataDir}`]);
  const [pid] = await ready(cluster);
  await printed('put', 'kept', 'yes');
  process.kill(pid!, 'SIGKILL');
  const [, line] = await cluster.said(/restart it with: (.*)\n/);
  const restarted = new Running(['-c', `exec ${line}`], {}, { program: ['sh'] });
  running.push(restarted);
  await restarted.said(/ready to serve/);
  // This member has no input, and does not depend on dev.
  await cluster.kill();
  assert.equal(await printed('get', 'kept'), 'kept\nyes\n');
});

test('fails before it starts a member when a port is in use', { skip }, async () => {
  const holder = createServer().listen(basePort + 11, '127.0.0.1');
  await new Promise((resolve) => holder.once('listening', resolve));
  const cluster = dev([]);
  assert.equal(await cluster.ended, 1);
  assert.match(
    cluster.stderr,
    new RegExp(`^Error: port ${basePort + 11} is in use, .*--base-port \\d+ .*\\n$`),
  );
  await new Promise((resolve) => holder.close(resolve));
});

test('reports a member that cannot start', { skip }, async () => {
  const cluster = dev(['--members=1', '--fresh'], { env: { RAFTKV_LOG_LEVEL: 'loud' } });
  assert.equal(await cluster.ended, 1);
  assert.match(cluster.stderr, /^Error: n1 did not start: .*loud/);
  assert.doesNotMatch(cluster.stderr, /--fresh/);
});

test('suggests --fresh if the data is the cause', { skip }, async () => {
  mkdirSync(join(folder, 'n1'), { recursive: true });
  writeFileSync(join(folder, 'n1', 'member.meta'), 'damaged');
  const cluster = dev(['--members=1'], { env: { ETCD_PASSWORD: 'of a client' } });
  assert.equal(await cluster.ended, 1);
  assert.match(cluster.stderr, /member.meta.*add --fresh/);
});

test('stops its members after an error', { skip }, async () => {
  const full = openSync('/dev/full', 'w');
  const cluster = dev(['--members=1', '--fresh'], { stdout: full });
  assert.equal(await cluster.ended, 1);
  assert.match(cluster.stderr, /^Error: cannot write to stdout: .*ENOSPC.*\n$/);
  closeSync(full);
  const free = createServer().listen(basePort, '127.0.0.1');
  await new Promise((resolve, reject) => free.once('listening', resolve).once('error', reject));
  await new Promise((resolve) => free.close(resolve));
});

test('stops a member that was paused', { skip }, async () => {
  const cluster = dev(['--members=1', '--fresh']);
  const [pid] = await ready(cluster);
  process.kill(pid!, 'SIGSTOP');
  cluster.signal('SIGTERM');
  await cluster.said(/stopped; data is kept/);
  assert.equal(await cluster.ended, 0);
});

/** The process ids of the running members, even before dev has printed them. */
async function findMembers(): Promise<number[]> {
  const pids: number[] = [];
  for (const pid of readdirSync('/proc').map(Number).filter(Boolean)) {
    const words = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    if (words.includes(`--data-dir=${folder}/n`)) pids.push(pid);
  }
  return pids;
}

for (const moment of ['starting', 'ready']) {
  test(`kill -9 stops the members when they are ${moment}`, { skip }, async () => {
    const cluster = dev(['--fresh']);
    await until('the members exist', async () => (await findMembers()).length === 3);
    members.push(...(await findMembers()));
    if (moment === 'ready') await ready(cluster);
    await cluster.kill();
    await until('the members have ended', async () => (await findMembers()).length === 0);
  });
}
