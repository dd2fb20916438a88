import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const root = fileURLToPath(new URL('../..', import.meta.url));

const APPLICATION = `
import { startNode } from './dist/index.js';
startNode({ name: 'n1', dataDir: 'data', listenClientUrls: ['http://127.0.0.1:0'] }).then(async (node) => {
  await node.ready();
  const [url] = node.clientUrls;
  const user = await fetch(url + '/v3/auth/user/add', { method: 'POST', body: '{"name":"a","password":"b"}' });
  console.log(user.status, (await fetch(url + '/metrics')).status, (await fetch(url + '/console')).status);
  await node.close();
});`;

/** Packages in CommonJS need it in an ES module. */
const REQUIRE =
  "import { createRequire } from 'node:module'; const require = createRequire(import.meta.filename);";

for (const format of ['cjs', 'esm'] as const) {
  test(`an application with startNode that esbuild has bundled as ${format} needs only LevelDB`, async (t) => {
    const cwd = mkdtempSync(join(tmpdir(), 'raftkv-bundle-'));
    t.after(() => rmSync(cwd, { recursive: true }));
    mkdirSync(join(cwd, 'node_modules'));
    symlinkSync(join(root, 'node_modules', 'level'), join(cwd, 'node_modules', 'level'));
    const outfile = join(cwd, format === 'esm' ? 'app.mjs' : 'app.cjs');
    const banner = { js: format === 'esm' ? REQUIRE : '' };
    const stdin = { contents: APPLICATION, resolveDir: root };
    await build({
      stdin,
      outfile,
      format,
      banner,
      bundle: true,
      platform: 'node',
      external: ['level'],
    });
    assert.equal(
      execFileSync(process.execPath, [outfile], { cwd, encoding: 'utf8' }),
      '200 200 404\n',
    );
  });
}
