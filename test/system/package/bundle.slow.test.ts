import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const root = fileURLToPath(new URL('../../..', import.meta.url));

const PAGES = `
import { startNode } from 'raftkv';
startNode({ name: 'n1', dataDir: 'data', listenClientUrls: ['http://127.0.0.1:0'] }).then(async (node) => {
  await node.ready();
  const [url] = node.clientUrls;
  console.log((await fetch(url + '/metrics')).status, (await fetch(url + '/console')).status);
  await node.close();
});`;

const CLIENT = `
import { startNode } from 'raftkv';
import { connect } from 'raftkv/client';
startNode({ dataDir: 'data', listenClientUrls: ['http://127.0.0.1:0'] }).then(async (node) => {
  await node.ready();
  const coordinator = await connect({ endpoints: node.clientUrls, defaultTimeoutMs: 60_000 });
  console.log(await coordinator.withLock('a', () => 'locked'), 'require' in globalThis);
  await coordinator.close();
  await node.close();
});`;

const PASSWORDS = "import './test/system/package/consumer/passwords.mjs';";

/** Bundles an application into an empty folder. */
async function bundled(t: TestContext, format: 'cjs' | 'esm', contents: string) {
  const cwd = mkdtempSync(join(tmpdir(), 'raftkv-bundle-'));
  t.after(() => rmSync(cwd, { recursive: true }));
  mkdirSync(join(cwd, 'node_modules'));
  const outfile = join(cwd, format === 'esm' ? 'app.mjs' : 'app.cjs');
  await build({
    stdin: { contents, resolveDir: root },
    alias: {
      raftkv: join(root, 'dist/esm/index.js'),
      'raftkv/client': join(root, 'dist/esm/client.js'),
    },
    outfile,
    format,
    bundle: true,
    platform: 'node',
    // Within node_modules, esbuild does not report this either.
    logOverride: { 'empty-import-meta': 'silent' },
  });
  return {
    install: () => symlinkSync(root, join(cwd, 'node_modules', 'raftkv')),
    run: () => execFileSync(process.execPath, [outfile], { cwd, encoding: 'utf8', stdio: 'pipe' }),
  };
}

for (const format of ['cjs', 'esm'] as const) {
  test(`an application that esbuild has bundled as ${format} needs the installed package`, async (t) => {
    const { install, run } = await bundled(t, format, PAGES);
    assert.throws(run, /run `npm install raftkv` beside the bundle/);
    install();
    assert.equal(run(), '200 200\n');
  });

  test(`the client works in a bundle of the format ${format}`, async (t) => {
    const { install, run } = await bundled(t, format, CLIENT);
    install();
    assert.equal(run(), 'locked false\n');
  });
}

test('a bundled application verifies passwords', async (t) => {
  const { install, run } = await bundled(t, 'cjs', PASSWORDS);
  install();
  assert.equal(run(), 'right 200, wrong 400\n');
});
