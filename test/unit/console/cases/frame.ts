import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname } from 'node:path';
import { test } from 'node:test';
import { until } from '../../../support/until.js';
import { freePort } from '../../../system/cluster/ports.js';
import { skip, violations } from '../browser.js';
import {
  base64,
  button,
  client,
  dialog,
  link,
  open,
  options,
  page,
  PASSWORD,
  post,
  put,
  solo,
} from '../stage.js';

const PAGES = ['', 'keys?key=/config/database', 'locks', 'leases', 'watch', 'users'];

test('all pages are accessible, in the light and in the dark theme', options, async () => {
  const lease = await client.lease(60_000);
  await client.put('services/web/1', '10.0.0.1', { lease });
  const lock = await client.lock('locks/report');
  for (const path of PAGES) {
    await open(path);
    await page.getByRole('status').getByText('Healthy').waitFor();
    await page.locator('main h1, main [role=treeitem]').first().waitFor();
    // The placeholders of rows fade in, so their contrast depends on the moment.
    await page.locator('[aria-busy=true]').first().waitFor({ state: 'detached' });
    for (const colorScheme of ['light', 'dark'] as const) {
      await page.emulateMedia({ colorScheme });
      assert.deepEqual(await violations(page), [], `${path} ${colorScheme}`);
    }
  }
  await lock.release();
  await lease.close();
});

const withNginx = {
  ...options,
  skip: skip || (spawnSync('nginx', ['-v']).status !== 0 && 'nginx is not installed'),
};

test(
  'works below a path of nginx, configured as in docs/how-to/console.md',
  withNginx,
  async (t) => {
    const port = await freePort();
    const directory = dirname(solo.dataDir);
    const [, documented = ''] =
      /```nginx(.*?)```/s.exec(await readFile('docs/how-to/console.md', 'utf8')) ?? [];
    const server = `listen 127.0.0.1:${port}; ${documented.replace('h1:2379', solo.endpoint)}`;
    const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
      .map((kind) => `${kind}_temp_path .;`)
      .join(' ');
    const config = `daemon off; master_process off; pid pid; events {} http { access_log off; ${folders} server { ${server} } }`;
    await writeFile(`${directory}/nginx.conf`, config);
    const nginx = spawn('nginx', ['-p', directory, '-c', 'nginx.conf', '-e', 'stderr'], {
      stdio: 'ignore',
    });
    t.after(() => nginx.kill('SIGKILL'));
    const base = `http://127.0.0.1:${port}/raftkv`;
    await until('nginx answers', () => fetch(`${base}/version`).then(Boolean, () => false));
    const outside: string[] = [];
    page.on('request', (request) => request.url().startsWith(base) || outside.push(request.url()));
    await page.goto(`${base}/console`);
    assert.deepEqual(outside, []);
    await page.getByRole('status').getByText('Healthy').waitFor();
    await page.getByRole('link', { name: 'Keys', exact: true }).click();
    await page.reload();
    await page.getByRole('treeitem').first().waitFor();
    await client.put('proxied', 'arrives by a watch');
    await page.getByRole('treeitem', { name: 'proxied' }).waitFor();
    assert.deepEqual(outside, []);
    await client.delete('proxied');
  },
);

test(
  'protects against pages of other sites, which are not served with the console',
  options,
  async () => {
    const other = createServer((_request, response) =>
      response.setHeader('content-type', 'text/html').end('<p>Other</p>'),
    );
    await new Promise<void>((done) => other.listen(0, '127.0.0.1', done));
    const write = async (): Promise<string> =>
      page.evaluate(async (url) => {
        const body = JSON.stringify({ key: btoa('other-site'), value: btoa('x') });
        return fetch(url, { method: 'POST', body }).then(
          ({ status }) => String(status),
          () => 'rejected',
        );
      }, `http://127.0.0.1:${solo.clientPort}/v3/kv/put`);
    await page.goto(`http://127.0.0.1:${(other.address() as AddressInfo).port}/`);
    assert.equal(await write(), 'rejected');
    assert.equal(await client.get('other-site'), undefined);
    await open('');
    assert.equal(await write(), '200');
    other.close();
  },
);

test('long names push no button off the screen of a phone', options, async (t) => {
  const long = 'w'.repeat(200);
  await post('lease/grant', { ID: 0x111, TTL: 600 });
  await post('lock/lock', { name: base64(long), lease: 0x111 });
  await post('auth/role/add', { name: long });
  await post('auth/user/add', { name: long, password: PASSWORD });
  await post('auth/user/grant', { user: long, role: long });
  t.after(async () => {
    await post('lease/revoke', { ID: 0x111 });
    await post('auth/user/delete', { name: long });
    await post('auth/role/delete', { role: long });
  });
  await page.setViewportSize({ width: 360, height: 700 });
  const paths = {
    locks: 'Release',
    leases: 'Revoke',
    users: 'Roles',
    [`keys?key=${long}/111`]: 'Rename',
  };
  const assertAllFit = async (path: string): Promise<void> => {
    const controls = page.locator('button:visible, select:visible');
    for (const control of await controls.all()) {
      const { x, width } = (await control.boundingBox())!;
      assert.ok(x + width <= 360, `${path}: ${await control.innerText()} ends at ${x + width}`);
    }
  };
  for (const [path, label] of Object.entries(paths)) {
    await open(path);
    await button(label).first().waitFor();
    await assertAllFit(path);
    await button(label).first().click();
    await dialog().waitFor();
    await assertAllFit(path);
  }
});

test('a dialog names its subject, and begins in its first field', options, async (t) => {
  await put('subject/key');
  await post('auth/role/add', { name: 'subject' });
  t.after(() => post('auth/role/delete', { role: 'subject' }));
  await open('keys?key=subject/key');
  for (const label of ['Rename', 'Delete']) {
    await button(label).click();
    assert.match(await dialog().getByRole('heading').innerText(), /subject\/key/);
    await page.keyboard.press('Escape');
  }
  await link('Users').click();
  for (const label of ['Add user', 'Add role', 'Add permission']) {
    await button(label).press('Enter');
    await dialog().locator('input').first().and(page.locator(':focus')).waitFor();
    await page.keyboard.press('Escape');
    await button(label).and(page.locator(':focus')).waitFor();
  }
});
