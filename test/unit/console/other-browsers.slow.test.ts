// The console in Firefox, and behind a client certificate.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { RemoteClient } from '../../../src/etcd.js';
import { until } from '../../support/until.js';
import { Cluster, TEST_TIMEOUT_MS } from '../../system/cluster/harness.js';
import { freePort } from '../../system/cluster/ports.js';
import { command } from '../cli/in-process.js';
import { Authority } from '../tls/certificates.js';
import { findProgram, skip, startBrowser } from './browser.js';
import { CONTROL, END, Firefox } from './firefox.js';

const timeout = TEST_TIMEOUT_MS;
const executablePath = findProgram('firefox', 'firefox-esr');

test(
  'in Firefox, a save changes no other byte',
  {
    timeout,
    skip:
      !(executablePath && 'WebSocket' in globalThis) && 'needs Firefox, and Node.js 22 or later',
  },
  async (t) => {
    const cluster = await Cluster.start({ program: 'raftkv', members: 1 });
    t.after(() => cluster.destroy());
    const { endpoint } = cluster.member('m1');
    const client = new RemoteClient({ endpoints: [endpoint] });
    t.after(() => client.close());
    const browser = await Firefox.start(executablePath!);
    t.after(() => browser.close());
    const texts = ['a\r\nb\r\n', '\ufeffa\u00a0\u200b\te\u0301 \n\n', '\nשלום \u{1f600}'];
    const edits = [
      ...texts.map((text) => [Buffer.from(text), '!'] as const),
      ...['a\rb\n', '\xff\x00'].map((bytes) => [Buffer.from(bytes, 'latin1'), '21'] as const),
    ];
    for (const [value, typed] of edits) {
      await client.put('key', value);
      await browser.open(`http://${endpoint}/console/keys?key=key`);
      await browser.press('textarea', CONTROL, END);
      for (const key of typed) await browser.press('textarea', key);
      await browser.press('button.primary[title="Ctrl+S"]', CONTROL, 's');
      const stored = async () => (await client.get('key')).kvs[0]!.value;
      await until('the value is saved', async () => !value.equals(await stored()));
      assert.deepEqual(await stored(), Buffer.concat([value, Buffer.from('!')]));
    }
  },
);

test('a browser with a client certificate logs in, and can save', { timeout, skip }, async (t) => {
  const authority = new Authority();
  t.after(() => authority.remove());
  const [server, ann] = [authority.issue('m1', {}), authority.issue('ann', {})];
  const url = `https://127.0.0.1:${await freePort()}`;
  const cluster = await Cluster.start({
    program: 'raftkv',
    members: 1,
    argsOf: ({ client }) => [
      `--listen-client-urls=http://127.0.0.1:${client},${url}`,
      `--cert-file=${server.cert}`,
      `--key-file=${server.key}`,
      `--trusted-ca-file=${authority.ca}`,
      '--client-cert-auth',
      '--bcrypt-cost=4',
    ],
  });
  t.after(() => cluster.destroy());
  const endpoints = `--endpoints=${cluster.member('m1').endpoint}`;
  for (const line of [
    'put key old',
    'user add root:pw',
    'user grant-role root root',
    'auth enable',
  ]) {
    assert.equal((await command([endpoints, ...line.split(' ')])).code, 0, line);
  }
  const browser = await startBrowser();
  t.after(() => browser.close());
  const clientCertificates = [
    { origin: url, cert: readFileSync(ann.cert), key: readFileSync(ann.key) },
  ];
  const page = await browser.newPage({ clientCertificates, ignoreHTTPSErrors: true });
  await page.goto(`${url}/console/keys?key=key`);
  await page.getByRole('textbox', { name: 'User' }).fill('root');
  await page.getByRole('textbox', { name: 'Password' }).fill('pw');
  await page.getByRole('button', { name: 'Log in' }).click();
  await page.getByRole('textbox', { name: 'Value' }).fill('new');
  await page.getByRole('button', { name: 'Save', exact: true }).click();
  await until('the value is saved', async () => {
    const { stdout } = await command([endpoints, '--user=root:pw', 'get', 'key']);
    return stdout === 'key\nnew\n';
  });
});
