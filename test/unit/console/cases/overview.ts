import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { until } from '../../../support/until.js';
import { Cluster, electionTimeoutMs, type MemberProcess } from '../../../system/cluster/harness.js';
import { SmallDisk } from '../../../system/cluster/small-disk.js';
import { raftkv } from '../../cli/raftkv.js';
import { violations } from '../browser.js';
import { button, logIn, open, options, page, PASSWORD, post, solo, urlOf } from '../stage.js';

let cluster: Cluster;

// Three members use CPU time even while they are idle, so they start only when they are needed.
async function threeMembers(): Promise<readonly [MemberProcess, MemberProcess, MemberProcess]> {
  const extraArgs = ['--bcrypt-cost=4'];
  cluster ??= await Cluster.start({ program: 'raftkv', members: 3, electionTimeoutMs, extraArgs });
  for (const member of cluster.members) if (!member.isRunning) member.start();
  await cluster.ready();
  return [cluster.member('m1'), cluster.member('m2'), cluster.member('m3')];
}

after(() => cluster?.destroy());

test('downloads a backup', options, async () => {
  await open('');
  await page.getByRole('button', { name: 'Backup' }).click();
  assert.match(await page.getByRole('dialog').innerText(), /not encrypted/);
  const download = page.waitForEvent('download');
  await page.getByRole('button', { name: 'Download' }).click();
  const { stdout } = await raftkv(['snapshot', 'status', await (await download).path()]);
  assert.match(stdout, /\d/);
});

test('reports an automatic restore until the alarm is disarmed', options, async (t) => {
  const restored = await Cluster.prepare({ program: 'raftkv', members: 1 });
  t.after(() => restored.destroy());
  const backup = join(restored.directory, 'backup.db');
  await raftkv(['snapshot', 'save', backup, `--endpoints=${solo.endpoint}`]);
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
  const body = JSON.stringify({ action: 'ACTIVATE', memberID: '255', alarm: 'DIVERGED' });
  await fetch(`http://${solo.endpoint}/v3/maintenance/alarm`, {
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
  'shows a member that was killed, and reports when the member that serves it was killed',
  options,
  async () => {
    const [serving, other] = await threeMembers();
    await page.goto(urlOf(serving, ''));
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
    const members = await page.getByRole('region', { name: 'Members' }).innerText();
    assert.doesNotMatch(members, /another leader|Uptime|up to date|Remove/);
    await page.getByText(/Last updated \d+ (s|min) ago/).waitFor();
    serving.start();
    await page.getByText('tolerates 1 failure').waitFor();
  },
);

test('without a majority, offers no action that needs a majority', options, async () => {
  const [serving, ...others] = await threeMembers();
  for (const other of others) await other.kill();
  try {
    await page.goto(urlOf(serving, ''));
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

test('a follower tells where "Make leader" is', options, async () => {
  await threeMembers();
  const leader = await cluster.leader();
  const [follower] = await cluster.followers();
  await page.goto(urlOf(follower!, ''));
  await page.getByText('“Make leader” is in the console').getByRole('link').click();
  await button('Make leader').first().waitFor();
  assert.equal(page.url(), urlOf(leader, ''));
});

// This test must be the last that uses `cluster`, because it enables authentication.
test('without a majority, leases are stale, and a login says why it fails', options, async () => {
  const [serving, ...others] = await threeMembers();
  await post('lease/grant', { ID: 0x5a, TTL: 600 }, serving);
  await post('auth/user/add', { name: 'root', password: PASSWORD }, serving);
  await post('auth/user/grant', { user: 'root', role: 'root' }, serving);
  await post('auth/enable', {}, serving);
  await page.goto(urlOf(serving, 'leases'));
  await logIn('root');
  const row = page.getByRole('listitem').filter({ has: page.getByText('5a', { exact: true }) });
  await row.getByText('of 10 min').waitFor();
  for (const other of others) await other.kill();
  await page.getByText(/Stale.*no leader.*Last updated \d+ (s|min) ago/).waitFor();
  await row.getByText(/unknown for \d+/).waitFor();
  await page.goto(urlOf(serving, ''));
  await logIn('root');
  await page.getByText('The login failed because this member has no leader').waitFor();
});

test('does not offer to remove the only voter', options, async () => {
  await open('');
  await button('Backup').waitFor();
  await page.getByText('Uptime').waitFor();
  // This page appears only when the console knows what the user may do.
  await page.keyboard.press('6');
  await button('Add user').waitFor();
  await page.goBack();
  await page.getByText('Uptime').waitFor();
  assert.equal(await button('Remove').count(), 0);
});
