// Runs raftkv with Node.js for other systems. docs/reference/platforms.md says what that shows.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { parseArgs } from 'node:util';
import { VERSION } from '../../../src/lib/version.js';
import { eventually, PROJECT, workFolder } from '../../support/programs.js';
import { startLogged } from '../../unit/cli/processes.js';
import { executable } from '../../unit/cli/raftkv.js';
import { freeBasePort } from '../cluster/ports.js';
import { arm64, musl, type Runtime, windows, windowsClone } from './runtimes.js';

const PLATFORMS = { windows, musl, arm64 };
const USAGE = `Usage: npm run test:platforms -- [PLATFORM...] [--all]
Platforms: ${Object.keys(PLATFORMS).join(', ')}. Default: all that can run here.
--all runs all quick tests on Windows, and not only those of files and sockets.`;
const FILES_AND_SOCKETS = [
  'unit/embed',
  'unit/lib',
  'unit/net',
  'unit/storage/leveldb',
  'system/smoke.test.ts',
];

const { values, positionals } = parseArgs({
  options: { all: { type: 'boolean' }, help: { type: 'boolean' } },
  allowPositionals: true,
});
if (values.help || positionals.some((name) => !(name in PLATFORMS))) {
  console.log(USAGE);
  process.exit(values.help ? 0 : 2);
}

const scratch = workFolder('platforms');
let started = 0;

/** Starts a program. Its output goes to a file, because Node.js under Wine cannot use a pipe. */
function start({ environment }: Runtime, command: string[], cwd = scratch) {
  const path = join(scratch, `${++started}.log`);
  // The variables that `npm run` sets describe this machine.
  const inherited = Object.entries(process.env).filter(([name]) => !/^npm_/i.test(name));
  const env = { ...Object.fromEntries(inherited), ...environment };
  const running = startLogged(path, command, { cwd, env });
  const output = () => readFileSync(path, 'utf8');
  return {
    kill: () => running.kill(),
    said: (pattern: RegExp) => eventually(() => assert.match(output(), pattern)),
    async result(): Promise<string> {
      assert.equal(await running.ended, 0, output());
      return output();
    },
  };
}

const raftkv = (runtime: Runtime, ...args: string[]) =>
  start(runtime, [...runtime.node, executable, ...args]);

async function serverKeepsWrites(t: TestContext, runtime: Runtime): Promise<void> {
  const port = await freeBasePort();
  const endpoint = `http://127.0.0.1:${port}`;
  const serve = async () => {
    const urls = [
      `--listen-client-urls=${endpoint}`,
      `--listen-peer-urls=http://127.0.0.1:${port + 1}`,
    ];
    const server = raftkv(runtime, 'server', `--data-dir=${port}/new/data`, ...urls);
    t.after(server.kill);
    await server.said(/ready to serve client requests/);
    return server;
  };
  const patient = [`--endpoints=${endpoint}`, '--dial-timeout=2m', '--command-timeout=2m'];
  const ask = (...args: string[]) => raftkv(runtime, ...args, ...patient).result();
  const first = await serve();
  assert.equal(await ask('put', 'greeting', 'hello'), 'OK\n');
  await first.kill();
  await serve();
  assert.equal(await ask('get', 'greeting'), 'greeting\nhello\n');
}

async function applicationRuns(runtime: Runtime): Promise<void> {
  const cwd = mkdtempSync(join(scratch, 'application-'));
  const application = join(PROJECT, 'test/system/package/consumer/app.mjs');
  assert.equal(
    await start(runtime, [...runtime.node, application], cwd).result(),
    `${VERSION}: embedded b, over the network b, in memory b\n`,
  );
}

async function readmeWorks(t: TestContext, runtime: Runtime): Promise<void> {
  const clone = await windowsClone(runtime);
  const npm = (...args: string[]) => start(runtime, ['wine', 'cmd', '/c', 'npm', ...args], clone);
  await t.test('npm start', async (t) => {
    const port = await freeBasePort();
    // Ends all processes of this installation of Wine.
    const env = { ...process.env, ...runtime.environment };
    t.after(() => spawnSync('wineserver', ['--kill'], { env }));
    await npm('start', '--', '--base-port', String(port)).said(/is the leader in term/);
    const put = raftkv(runtime, 'put', 'a', 'b', `--endpoints=127.0.0.1:${port + 20}`);
    assert.equal(await put.result(), 'OK\n');
  });
  const part = values.all ? [] : FILES_AND_SOCKETS;
  await t.test(['npm test', ...part].join(' '), async (t) => {
    const output = await npm('test', '--', ...part).result();
    // The shell of Wine loses the exit code of npm.
    assert.match(output, /^# fail 0\r?\n# cancelled 0/m);
    for (const [line] of output.matchAll(/^skipped: .*|(?<=^# )pass \d+/gm)) {
      t.diagnostic(line);
    }
  });
}

const isLinuxX64 = process.platform === 'linux' && process.arch === 'x64';
for (const [name, platform] of Object.entries(PLATFORMS)) {
  if (positionals.length > 0 && !positionals.includes(name)) continue;
  const skip = isLinuxX64 ? platform.obstacle : 'needs Linux on x64';
  void test(name, { skip }, async (t) => {
    const runtime = platform.install();
    await t.test('a member keeps a write when it is killed', (t) => serverKeepsWrites(t, runtime));
    await t.test('an application embeds a member', () => applicationRuns(runtime));
    if (platform === windows) await readmeWorks(t, runtime);
  });
}
