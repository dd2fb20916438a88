import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, test } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { connect, type Coordinator } from '../../../src/client.js';
import { until } from '../../support/until.js';
import {
  Cluster,
  electionTimeoutMs,
  type MemberProcess,
  TEST_TIMEOUT_MS,
} from '../../system/cluster/harness.js';
import { freePort } from '../../system/cluster/ports.js';
import { SmallDisk } from '../../system/cluster/small-disk.js';
import { raftkv } from '../cli/raftkv.js';
import { AWKWARD_VALUES } from './awkward-values.js';
import { skip, startBrowser, violations } from './browser.js';

const options = { timeout: TEST_TIMEOUT_MS, skip };
const PAGES = ['', 'keys?key=/config/database', 'locks', 'leases', 'watch', 'users'];

let cluster: Cluster;
let browser: Browser;
let client: Coordinator;
let page: Page;

before(async () => {
  if (skip !== false) return;
  cluster = await Cluster.start({ program: 'raftkv', members: 3, electionTimeoutMs });
  browser = await startBrowser();
  // On a busy machine, an election can take longer than the default timeout.
  client = await connect({
    endpoints: cluster.endpoints,
    defaultTimeoutMs: 60_000,
  });
  await client.put('/config/database', '{"host":"db.internal","id":9007199254740993}');
  await client.put('/config/motd', 'Welcome');
});

after(async () => {
  await browser?.close();
  await client?.close({ force: true });
  await cluster?.destroy();
});

beforeEach(async () => {
  if (skip !== false) return;
  page = await browser.newPage();
  page.setDefaultTimeout(60_000);
});

afterEach(() => page?.close());

const urlOf = (member: MemberProcess, path: string) =>
  `http://127.0.0.1:${member.clientPort}/console/${path}`;
const open = (path: string) => page.goto(urlOf(cluster.members[0] as MemberProcess, path));

test('all pages are accessible, in the light and in the dark theme', options, async () => {
  const lease = await client.lease(60_000);
  await client.put('services/web/1', '10.0.0.1', { lease });
  const lock = await client.lock('locks/report');
  const failures: string[] = [];
  page.on('pageerror', ({ message }) => failures.push(message));
  for (const path of PAGES) {
    await open(path);
    await page.getByRole('status').getByText('Healthy').waitFor();
    await page.locator('main h1, main [role=treeitem]').first().waitFor();
    for (const colorScheme of ['light', 'dark'] as const) {
      await page.emulateMedia({ colorScheme });
      assert.deepEqual(await violations(page), [], `${path} ${colorScheme}`);
    }
  }
  assert.deepEqual(failures, []);
  await lock.release();
  await lease.close();
});

test('no value breaks the pages of keys, history and changes', options, async () => {
  const failures: string[] = [];
  page.on('pageerror', ({ message }) => failures.push(message));
  const watching = page.waitForResponse(/v3\/watch$/);
  await open('watch?prefix=awkward/');
  await watching;
  for (const [name, value] of Object.entries(AWKWARD_VALUES)) {
    await client.put(`awkward/${name}`, 'y\n'.repeat(20_000));
    await client.put(`awkward/${name}`, value);
    await page
      .getByRole('link', { name: `awkward/${name}`, exact: true })
      .nth(1)
      .waitFor();
  }
  await page.getByPlaceholder('Filter').fill('café');
  await client.put('awkward/accent', 'café');
  await page.getByRole('link', { name: 'awkward/accent', exact: true }).waitFor();
  for (const [name, value] of Object.entries(AWKWARD_VALUES)) {
    await open(`keys?key=awkward/${name}`);
    assert.equal(await page.locator('textarea').inputValue(), value, name);
    await page.getByRole('tab', { name: 'History' }).click();
    await page.getByText('Changes in this revision').waitFor();
  }
  assert.deepEqual(failures, []);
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
    const [, documented = ''] =
      /```nginx(.*?)```/s.exec(await readFile('docs/how-to/console.md', 'utf8')) ?? [];
    const server = `listen 127.0.0.1:${port}; ${documented.replace('h1:2379', cluster.endpoints[0]!)}`;
    const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
      .map((kind) => `${kind}_temp_path .;`)
      .join(' ');
    const config = `daemon off; master_process off; pid pid; events {} http { access_log off; ${folders} server { ${server} } }`;
    await writeFile(`${cluster.directory}/nginx.conf`, config);
    const nginx = spawn('nginx', ['-p', cluster.directory, '-c', 'nginx.conf', '-e', 'stderr'], {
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

test('finds and changes a key with the keyboard alone', options, async () => {
  await open('');
  await page.getByText('Healthy').first().waitFor();
  await page.keyboard.press('2');
  await page.getByRole('treeitem', { name: 'config/' }).waitFor();
  await page.keyboard.press('/');
  await page.keyboard.type('/config/m');
  await page.getByRole('treeitem', { name: '/config/motd' }).waitFor();
  await page.getByRole('tree').focus();
  await page.keyboard.press('Enter');
  const value = page.getByRole('textbox', { name: 'Value' });
  await value.focus();
  await page.keyboard.press('Control+A');
  await page.keyboard.type('Hello');
  await page.keyboard.press('Control+S');
  await page.getByRole('button', { name: 'Save' }).waitFor({ state: 'hidden' });
  assert.equal((await client.get('/config/motd'))?.value, 'Hello');
  await page.getByRole('button', { name: 'Rename' }).press('Enter');
  await page.getByRole('button', { name: 'Cancel' }).press('Enter');
  await page.locator('button:focus', { hasText: 'Rename' }).waitFor();
});

test(
  'shows both versions when another client has changed the key, and overwrites nothing',
  options,
  async () => {
    await client.put('/config/limit', 'one');
    await open('keys?key=/config/limit');
    const value = page.getByRole('textbox', { name: 'Value' });
    await value.fill('mine');
    await client.put('/config/limit', 'theirs');
    const conflict = page.getByRole('alert').filter({ hasText: 'Another client changed this key' });
    await conflict.getByText('theirs').first().waitFor();
    assert.ok(await page.getByRole('button', { name: 'Save' }).isDisabled());
    assert.equal((await client.get('/config/limit'))?.value, 'theirs');
    await conflict.getByRole('button', { name: 'Continue with mine' }).click();
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('button', { name: 'Save' }).waitFor({ state: 'hidden' });
    assert.equal((await client.get('/config/limit'))?.value, 'mine');
  },
);

test('creates, renames and deletes a key with a lease', options, async () => {
  const dialog = page.getByRole('dialog');
  const submit = async (): Promise<void> => {
    await dialog.locator('[type=submit]').click();
    await dialog.waitFor({ state: 'detached' });
  };
  await open('keys');
  await page.getByRole('button', { name: 'New key' }).click();
  await dialog.getByLabel('Key', { exact: true }).fill('draft');
  await dialog.getByLabel('Value').fill('text');
  await dialog.getByText('Expires').click();
  await dialog.getByLabel('After this many seconds').fill('600');
  await submit();
  await page.getByRole('button', { name: 'Rename' }).click();
  await dialog.getByLabel('New name').fill('final');
  await submit();
  await page.getByRole('heading', { name: 'final' }).waitFor();
  await page.getByRole('link', { name: /in \d+ min/ }).waitFor();
  assert.equal((await client.get('final'))?.value, 'text');
  assert.equal(await client.get('draft'), undefined);

  // The dialog deletes only the version for which it was opened.
  await page.getByRole('button', { name: 'Delete' }).click();
  await client.put('final', 'newer');
  await page.getByText('5 B').waitFor();
  await dialog.locator('[type=submit]').click();
  await dialog.getByText('it was not deleted').waitFor();
  await dialog.getByRole('button', { name: 'Cancel' }).click();
  await page.getByRole('button', { name: 'Delete' }).click();
  await submit();
  assert.equal(await client.get('final'), undefined);
});

test('downloads a backup', options, async () => {
  await open('');
  await page.getByRole('button', { name: 'Backup' }).click();
  assert.match(await page.getByRole('dialog').innerText(), /not encrypted/);
  const download = page.waitForEvent('download');
  await page.getByRole('button', { name: 'Download' }).click();
  const { stdout } = await raftkv(['snapshot', 'status', await (await download).path()]);
  assert.match(stdout, /\d/);
});

test('restores an earlier version of a key', options, async () => {
  for (const text of ['first', 'second', 'third']) await client.put('/config/history', text);
  await open('keys?key=/config/history');
  await page.getByRole('tab', { name: 'History' }).click();
  await page.getByRole('list', { name: 'Versions' }).getByRole('button').last().click();
  await page.getByRole('button', { name: 'Restore this version' }).click();
  await page.getByRole('tab', { name: 'Value', selected: true }).waitFor();
  assert.equal((await client.get('/config/history'))?.value, 'first');
});

test(
  'draws only the visible rows of a large folder, and shows changes of others',
  options,
  async () => {
    for (let first = 0; first < 1_000; first += 100) {
      const operations = Array.from({ length: 100 }, (_, i) => ({
        put: `many/${String(first + i).padStart(6, '0')}`,
        value: '',
      }));
      await client.txn({ then: operations });
    }
    await open('keys');
    await page.getByRole('treeitem', { name: 'many/' }).click();
    await page.getByRole('treeitem', { name: '000005' }).waitFor();
    await client.put('many/000005a', '');
    await page.getByRole('treeitem', { name: '000005a' }).waitFor();
    await client.delete('many/000005a');
    await page.getByRole('treeitem', { name: '000005a' }).waitFor({ state: 'detached' });
    assert.ok((await page.getByRole('treeitem').count()) < 100);
  },
);

test('finds a key by a part of its name when no key begins with it', options, async () => {
  await open('keys');
  await page.getByRole('searchbox').fill('motd');
  await page.getByRole('button', { name: '/config/motd' }).click();
  await page.getByRole('heading', { name: '/config/motd' }).waitFor();
});

test('shows a lease, and reads only those that are visible', options, async () => {
  const leases = await Promise.all(Array.from({ length: 200 }, () => client.lease(60_000)));
  const read = new Set<unknown>();
  page.on('request', (request) => {
    if (request.url().endsWith('/lease/timetolive')) {
      read.add((request.postDataJSON() as { readonly ID: string }).ID);
    }
  });
  await open('leases');
  await page.getByRole('listitem').getByText('of 1 min').first().waitFor();
  assert.ok(read.size < 100, `${read.size} leases were read`);
  await Promise.all(leases.map((lease) => lease.close()));
});

test('releases a lock by force, and revokes a lease', options, async () => {
  const url = `http://127.0.0.1:${cluster.members[0]?.clientPort}/v3`;
  const post = (path: string, body: object) =>
    fetch(`${url}/${path}`, { method: 'POST', body: JSON.stringify(body) });
  await post('lease/grant', { ID: 0xabc, TTL: 600 });
  await post('lock/lock', { name: btoa('stuck'), lease: 0xabc });
  await open('locks');
  const card = page.getByRole('article').filter({ hasText: 'stuck' });
  await card.getByRole('button', { name: 'Release' }).click();
  await page.getByRole('button', { name: 'Release it anyway' }).click();
  await card.waitFor({ state: 'detached' });
  await open('leases');
  const row = page.getByRole('listitem').filter({ has: page.getByText('abc', { exact: true }) });
  await row.getByRole('button', { name: 'Revoke' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Revoke' }).click();
  await row.waitFor({ state: 'detached' });
});

test('moves through the tree with the arrow keys', options, async () => {
  for (const key of ['!a/', '!a/1', '!b']) await client.put(key, '');
  await open('keys');
  await page.getByRole('treeitem', { name: '!b' }).waitFor();
  await page.getByRole('tree').focus();
  const press = async (key: string, focused: string): Promise<void> => {
    await page.keyboard.press(key);
    await page.locator('.focused').getByText(focused, { exact: true }).waitFor();
  };
  await press('ArrowRight', '!a/');
  await page.getByRole('treeitem', { name: '1', exact: true }).waitFor();
  await press('ArrowRight', '(the folder itself is a key)');
  await press('ArrowDown', '1');
  await press('ArrowLeft', '!a/');
  await press('ArrowLeft', '!a/');
  await press('ArrowDown', '!b');
  await press('Home', '!a/');
});

test('loads users again after a failure', options, async () => {
  await page.route('**/v3/auth/user/list', (route) => route.abort(), { times: 1 });
  await open('users');
  await page.getByText('There are no users.').waitFor();
});

test('shows who holds a lock and who waits', options, async () => {
  const lock = await client.lock('locks/job');
  const waiting = client.lock('locks/job');
  await open('locks');
  const card = page.getByRole('article').filter({ hasText: 'locks/job' });
  await card.getByText('holds the lock').waitFor();
  await card.getByText('waits', { exact: true }).waitFor();
  await card.locator('.holder').getByText(`Process ${process.pid} on `).waitFor();
  const claim = page.getByRole('article').filter({ hasText: 'reports/today' });
  await client.once('reports/today', () => claim.getByText('runs the work').waitFor());
  assert.equal(await page.getByText('locks/job@').count(), 0);
  await lock.release();
  await card.getByText('waits', { exact: true }).waitFor({ state: 'detached' });
  await (await waiting).release();
  await card.waitFor({ state: 'detached' });
});

test(
  'protects against pages of other sites, which are not served with the console',
  options,
  async () => {
    const member = cluster.members[0] as MemberProcess;
    const other = createServer((_request, response) =>
      response.setHeader('content-type', 'text/html').end('<p>Other</p>'),
    );
    await new Promise<void>((done) => other.listen(0, '127.0.0.1', done));
    const put = async (): Promise<string> =>
      page.evaluate(async (url) => {
        const body = JSON.stringify({ key: btoa('other-site'), value: btoa('x') });
        return fetch(url, { method: 'POST', body }).then(
          ({ status }) => String(status),
          () => 'rejected',
        );
      }, `http://127.0.0.1:${member.clientPort}/v3/kv/put`);
    await page.goto(`http://127.0.0.1:${(other.address() as AddressInfo).port}/`);
    assert.equal(await put(), 'rejected');
    assert.equal(await client.get('other-site'), undefined);
    await open('');
    assert.equal(await put(), '200');
    other.close();
  },
);

test(
  'shows a member that was killed, and reports when the member that serves it was killed',
  options,
  async () => {
    const [serving, other] = cluster.members as readonly [MemberProcess, MemberProcess];
    await open('');
    await page.getByText('tolerates 1 failure').waitFor();
    await other.kill();
    await page.getByRole('article', { name: other.name }).getByText('no response').waitFor();
    await page.getByText('tolerates no more failures').waitFor();
    const banner = page.getByRole('region', { name: 'State of the cluster' });
    const notice = banner.getByRole('alert').filter({ hasText: `${other.name} does not answer` });
    assert.equal(await page.getByText(`${other.name} does not answer`).count(), 1);
    assert.equal(await notice.locator('code').innerText(), 'raftkv member replace');
    assert.doesNotMatch(await page.locator('main').innerText(), /`|--join/);
    assert.deepEqual(await violations(page), []);
    other.start();
    await page.getByText('tolerates 1 failure').waitFor();
    await serving.kill();
    await page.getByRole('status').getByText('This member does not respond.').waitFor();
    serving.start();
    await page.getByText('tolerates 1 failure').waitFor();
  },
);

test('reports an automatic restore until the alarm is disarmed', options, async (t) => {
  const restored = await Cluster.prepare({ program: 'raftkv', members: 1 });
  t.after(() => restored.destroy());
  const backup = join(restored.directory, 'backup.db');
  await raftkv(['snapshot', 'save', backup, `--endpoints=${cluster.endpoints.join()}`]);
  const member = restored.member('m1');
  member.start([`--restore-from=${backup}`]);
  await restored.ready();
  await page.goto(urlOf(member, ''));
  await page.getByRole('status').getByText('Degraded').waitFor();
  const alarm = page.getByRole('alert').filter({ hasText: `restored ${backup}` });
  await alarm.getByRole('button', { name: 'Disarm' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Disarm' }).click();
  await alarm.waitFor({ state: 'detached' });
  await page.getByRole('status').getByText('Healthy').waitFor();
});

test(
  'agrees with status and the metrics that a full disk degrades the cluster',
  options,
  async (t) => {
    const small = await Cluster.prepare({ program: 'raftkv', members: 3, electionTimeoutMs });
    const [full, asked] = small.members as readonly [MemberProcess, MemberProcess];
    const disk = SmallDisk.mount(full.dataDir);
    t.after(async () => {
      disk?.unmount();
      await small.destroy();
    });
    if (disk === null) return t.skip('may not mount a file system');
    for (const member of small.members) member.start();
    await small.ready();
    disk.fillUp(100 * 2 ** 20);
    const status = () => raftkv(['status', `--endpoints=127.0.0.1:${asked.clientPort}`]);
    await until('status reports it', async () =>
      /degraded.*disk almost/s.test((await status()).stdout),
    );
    await page.goto(urlOf(asked, ''));
    await until('the console reports it', async () =>
      /^Degraded.*m1: disk almost full/s.test(await page.locator('main').innerText()),
    );
    const metrics = await fetch(`http://127.0.0.1:${full.clientPort}/metrics`);
    assert.match(await metrics.text(), /^raftkv_finding{code="DISK_LOW",severity="error"} 1$/m);
  },
);

test('shows a member that has diverged until the alarm is disarmed', options, async () => {
  const [serving] = cluster.members as readonly [MemberProcess];
  const body = JSON.stringify({ action: 'ACTIVATE', memberID: '255', alarm: 'DIVERGED' });
  await fetch(`http://127.0.0.1:${serving.clientPort}/v3/maintenance/alarm`, {
    method: 'POST',
    body,
  });
  await open('');
  await page.getByRole('status').getByText('Degraded').waitFor();
  const alarm = page.getByRole('alert').filter({ hasText: 'alarm DIVERGED at ff' });
  await alarm.getByRole('button', { name: 'Disarm' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Disarm' }).click();
  await page.getByRole('status').getByText('Healthy').waitFor();
});

test('without a majority, offers no action that needs a majority', options, async () => {
  const [serving, ...others] = cluster.members as readonly [MemberProcess, ...MemberProcess[]];
  for (const other of others) await other.kill();
  try {
    await open('');
    await page.getByRole('heading', { name: 'No majority' }).waitFor();
    await page.getByRole('article', { name: serving.name }).getByText('no leader').waitFor();
    const text = await page.getByRole('region', { name: 'Members' }).innerText();
    await page.getByText('start the missing voters').waitFor();
    assert.doesNotMatch(text, /candidate|member replace|Remove|Make leader|up to date/i);
  } finally {
    for (const other of others) other.start();
  }
  await page.getByText('tolerates 1 failure').waitFor();
});

test('charts show only the times of their samples', options, async () => {
  await page.addInitScript(`
    globalThis.labels = [];
    CanvasRenderingContext2D.prototype.fillText = (text) => labels.push([text, new Date()]);`);
  await open('');
  const times = 'labels.filter(([text]) => /^\\d\\d:/.test(text))';
  await until('a chart has times', () => page.evaluate<boolean>(`${times}.length > 0`));
  const minuteOf = (text: string) => Number(text.slice(0, 2)) * 60 + Number(text.slice(3, 5));
  for (const [text, drawnAt] of await page.evaluate<[string, Date][]>(times)) {
    const minutesAgo = (minuteOf(drawnAt.toTimeString()) - minuteOf(text) + 1440) % 1440;
    assert.ok(minutesAgo < 5, `${text} at ${drawnAt.toTimeString()}`);
  }
});

test(
  'asks for a login when authentication is enabled, and respects permissions',
  options,
  async () => {
    const member = cluster.members[0] as MemberProcess;
    const post = async (path: string, body: object): Promise<void> => {
      const url = `http://127.0.0.1:${member.clientPort}/v3/auth/${path}`;
      const response = await fetch(url, { method: 'POST', body: JSON.stringify(body) });
      assert.equal(response.status, 200, await response.text());
    };
    const change = async (button: string, fields: Record<string, string | true>): Promise<void> => {
      await page.getByRole('button', { name: button }).click();
      const dialog = page.getByRole('dialog');
      for (const [name, value] of Object.entries(fields)) {
        const input = dialog.locator(`[name=${name}]`);
        await (value === true ? input.check() : input.fill(value));
      }
      await dialog.locator('[type=submit]').click();
      await dialog.waitFor({ state: 'detached' });
    };
    await open('users');
    await change('Add role', { name: 'reader' });
    await change('Add permission', { key: '/config/' });
    await change('Add user', { name: 'ann', password: 'secret' });
    await change('Roles', { reader: true });
    await post('user/add', { name: 'root', password: 'secret' });
    await post('user/grant', { user: 'root', role: 'root' });
    await post('enable', {});

    const logIn = async (name: string, password: string): Promise<void> => {
      await page.getByRole('textbox', { name: 'User' }).fill(name);
      await page.getByRole('textbox', { name: 'Password' }).fill(password);
      await page.getByRole('button', { name: 'Log in' }).click();
    };
    await open('keys?key=/config/motd');
    await logIn('ann', 'wrong');
    await page.getByRole('alert').getByText('authentication failed').waitFor();
    await logIn('ann', 'secret');
    const value = page.getByRole('textbox', { name: 'Value' });
    await value.fill('forbidden');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('alert').getByText('Permission denied').waitFor();

    // The token is discarded with the page.
    await open('users');
    await logIn('root', 'secret');
    await page.getByRole('textbox', { name: 'use the key' }).fill('/config/motd');
    await page.getByText('read: yes write: no').waitFor();
  },
);
