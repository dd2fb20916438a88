import assert from 'node:assert/strict';
import { appendFileSync, cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { before, beforeEach, test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { run } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { freePort } from '../../system/cluster/ports.js';
import { Running } from '../../unit/cli/processes.js';
import { binary, elsewhere, installTools, project, tarball } from './node-tools.js';

/* The packed package under the tools that Node.js applications use, installed from npm. */

const tool = (name: string, ...args: string[]) => run(binary(name), args, { cwd: project });
/** nodemon restarts a second after a change. */
const QUIET_MS = 4_000;

before(installTools);

beforeEach(() => {
  for (const data of ['data', 'next/data']) {
    rmSync(join(project, data), { recursive: true, force: true });
  }
});

/** Starts a program in a folder of the project, and stops it after the test. */
function start(t: TestContext, folder: string, ...command: string[]): Running {
  const program = ['env', '-C', resolve(project, folder)] as const;
  const environment = { NEXT_TELEMETRY_DISABLED: '1', DATA_DIR: resolve(project, folder) };
  const running = new Running(command, environment, { program });
  t.after(async () => {
    running.signal('SIGTERM');
    await running.ended;
  });
  return running;
}

const restarters = { nodemon: [binary('nodemon')], 'node --watch': [process.execPath, '--watch'] };

for (const [name, command] of Object.entries(restarters)) {
  test(`${name} restarts once for an edit, and the new process leads at once`, async (t) => {
    const application = start(t, '.', ...command, 'restarted.mjs');
    await application.said(/start 1 leads/);
    await sleep(QUIET_MS);
    appendFileSync(join(project, 'restarted.mjs'), '// edited\n');
    await application.said(/start 2 leads/);
    await sleep(QUIET_MS);
    assert.equal(application.stdout.match(/restarting/gi)?.length, 1, application.stdout);
    assert.doesNotMatch(application.stderr, /Error/);
  });
}

test('Next.js in development keeps the node after an edit', async (t) => {
  const port = await freePort();
  const next = start(t, 'next', binary('next'), 'dev', '--port', String(port));
  await next.said(/Ready/);
  const visit = async () => (await fetch(`http://127.0.0.1:${port}/`)).text();
  assert.equal(await visit(), 'original, visit 1', next.stdout + next.stderr);

  const route = join(project, 'next', 'app', 'route.js');
  writeFileSync(route, readFileSync(route, 'utf8').replace('original', 'edited'));
  let visits = 1;
  await until('the edit is served', async () => {
    const page = await visit();
    assert.match(page, new RegExp(`, visit ${++visits}$`), next.stdout + next.stderr);
    return page.startsWith('edited');
  });
});

for (const bundler of ['turbopack', 'webpack']) {
  test(`the standalone output of Next.js with ${bundler} runs on another machine`, async (t) => {
    const cwd = join(project, 'next');
    cpSync(new URL('node-tools/next', import.meta.url), cwd, { recursive: true });
    const env = { ...process.env, NEXT_TELEMETRY_DISABLED: '1' };
    await run(binary('next'), ['build', `--${bundler}`], { cwd, env });
    const machine = elsewhere(t);
    cpSync(join(cwd, '.next/standalone'), machine, { recursive: true, verbatimSymlinks: true });
    const port = await freePort();
    const settings = [`PORT=${port}`, 'HOSTNAME=127.0.0.1'];
    const next = start(t, machine, ...settings, process.execPath, 'next/server.js');
    await next.said(/Ready/);
    const page = async (path: string) => (await fetch(`http://127.0.0.1:${port}${path}`)).text();
    assert.equal(await page('/'), 'original, visit 1', next.stdout + next.stderr);
    assert.equal(await page('/features'), 'console 200, user 200', next.stdout + next.stderr);
  });
}

test('a bundle of webpack has no native code, and runs beside the installed package', async () => {
  const options = {
    mode: 'production',
    target: 'node',
    entry: './runtime.mjs',
    output: { path: join(project, 'out'), filename: 'webpack.cjs' },
  };
  const program = `require('webpack')(${JSON.stringify(options)}, (error, stats) =>
    console.log(error ?? stats.toString('errors-only')))`;
  assert.equal((await run(process.execPath, ['--eval', program], { cwd: project })).trim(), '');
  assert.ok(
    !readFileSync(join(project, 'out/webpack.cjs'), 'utf8').includes('LEVEL_NOT_SUPPORTED'),
  );
  const output = await run(process.execPath, ['out/webpack.cjs'], { cwd: project });
  assert.equal(output, 'embedded b, in memory b\n');
});

test('a bundle of Bun runs beside the installed package', async () => {
  await tool('bun', 'build', '--production', '--target=bun', '--outfile=out/bun.js', 'runtime.mjs');
  assert.equal(await tool('bun', 'out/bun.js'), 'embedded b, in memory b\n');
});

test('a bundle of Deno runs beside the installed package', async () => {
  await tool('deno', 'bundle', '--minify', '--output=out/deno.js', 'runtime.mjs');
  const output = await tool('deno', 'run', '--allow-all', 'out/deno.js');
  assert.equal(output, 'embedded b, in memory b\n');
});

test('Jest loads the package, and ends by itself', async () => {
  const { testResults } = JSON.parse(await tool('jest', '--json')) as {
    testResults: { assertionResults: { status: string }[] }[];
  };
  const outcomes = testResults.flatMap((file) => file.assertionResults.map(({ status }) => status));
  assert.deepEqual(outcomes, ['passed', 'passed', 'passed']);
});

test('Vitest runs a simulated cluster under fake timers', async () => {
  assert.match(await tool('vitest', 'run', '--globals', '--no-color', 'fake-timers'), /1 passed/);
});

const traced = {
  'runtime.mjs': 'embedded b, in memory b\n',
  'traced.cjs': 'console 200, user 200\n',
};

for (const [file, output] of Object.entries(traced)) {
  test(`the files that @vercel/nft finds for ${file} run on another machine`, async (t) => {
    const program = `require('@vercel/nft').nodeFileTrace(['${file}'])
      .then(({ fileList }) => console.log(JSON.stringify([...fileList])))`;
    const list = await run(process.execPath, ['--eval', program], { cwd: project });
    const cwd = elsewhere(t);
    for (const path of JSON.parse(list) as string[]) cpSync(join(project, path), join(cwd, path));
    assert.equal(await run(process.execPath, [file], { cwd }), output);
  });
}

for (const [name, ...args] of [['bun'], ['deno', 'run', '--allow-all']] as const) {
  test(`${name} runs an embedded member and a simulated cluster`, async () => {
    assert.equal(await tool(name, ...args, 'runtime.mjs'), 'embedded b, in memory b\n');
  });

  for (const security of ['none', 'secret', 'TLS']) {
    test(`members on ${name} reconnect 2,000 times, security: ${security}`, async () => {
      const ports = [await freePort(), await freePort(), await freePort()].map(String);
      const output = await tool(name, ...args, 'reconnecting.mjs', security, ...ports);
      assert.equal(output, 'all members serve\n');
    });
  }
}

test('members on Node.js, Bun and Deno form a cluster with a secret', async (t) => {
  const runtimes = [[process.execPath], [binary('bun')], [binary('deno'), 'run', '--allow-all']];
  const ports = [await freePort(), await freePort(), await freePort()].map(String);
  const members = runtimes.map((runtime, index) =>
    start(t, '.', ...runtime, 'replica.mjs', ports[index] as string, ...ports),
  );
  await Promise.all(members.map((member) => member.said(/read 3 values/)));
});

test('publint finds no problem', async () => {
  await tool('publint', '--strict', tarball);
});

test('arethetypeswrong finds no problem', async () => {
  assert.match(await tool('attw', tarball), /No problems found/);
});
