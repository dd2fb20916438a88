// Clusters that age by 13 months and by 11 years while they run. libfaketime moves both the wall
// clock and the monotonic clock of the members and the commands, so OpenSSL sees the same time.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { createPeerSecret } from '../../../src/config/peer-secret.js';
import { eventually, missing, shell } from '../../support/programs.js';
import { daemons, options as built, raftkv } from '../flags/daemon.js';

const options = { ...built, skip: built.skip || missing('faketime') };
const THIRTEEN_MONTHS = 396;
const ELEVEN_YEARS = 4_018;
const { folder, place, serving, start } = daemons();

async function ageingCluster(t: TestContext, title: string) {
  const path = (name: string) => join(folder, title, name);
  mkdirSync(path('backups'), { recursive: true });
  const places = await Promise.all([1, 2, 3].map((number) => place(`${title}${number}`)));
  const environment = {
    LD_PRELOAD: (await shell('faketime -m -f +0 printenv LD_PRELOAD')).trim(),
    FAKETIME_TIMESTAMP_FILE: path('clock'),
    FAKETIME_CACHE_DURATION: '1',
    ETCDCTL_DIAL_TIMEOUT: '30s',
    ETCDCTL_COMMAND_TIMEOUT: '30s',
    ETCDCTL_ENDPOINTS: places.map(({ client }) => `https://127.0.0.1:${client}`).join(),
  };
  const goToDay = (day: number): void => {
    writeFileSync(path('next'), `+${day}d\n`);
    renameSync(path('next'), path('clock'));
  };
  goToDay(0);
  // After a single step of more than 2^31 ms, the event loop of Node.js can sleep until it gets
  // input. Real clocks make no such steps. The connections fail while a member is down.
  const waker = setInterval(() => {
    for (const { client } of places) {
      connect(client, '127.0.0.1')
        .on('error', () => undefined)
        .end();
    }
  }, 1_000);
  t.after(() => clearInterval(waker));
  /** Repeats the command until its output matches, because a jump ends connections and terms. */
  const prints = (line: string, expected: RegExp) =>
    eventually(async () => {
      const { stdout, stderr } = await raftkv(line.split(' '), { environment });
      assert.match(stdout + stderr, expected);
      return stdout;
    });
  const startAll = (peerScheme: string, flagsOf: (name: string) => string[]) => {
    const peerUrl = ({ peer }: { peer: number }) => `${peerScheme}://127.0.0.1:${peer}`;
    const started = places.map((reserved) => {
      const args = [
        ...reserved.args,
        '--election-timeout=3000',
        `--listen-client-urls=https://127.0.0.1:${reserved.client}`,
        `--listen-peer-urls=${peerUrl(reserved)}`,
        `--join=${places.map(peerUrl).join()}`,
      ];
      return serving({ args }, flagsOf(reserved.name), environment);
    });
    return Promise.all(started);
  };
  return { path, environment, goToDay, prints, startAll };
}

test('certificates are reported weeks before they expire, until renewed', options, async (t) => {
  const { path, environment, goToDay, prints, startAll } = await ageingCluster(t, 'n');
  const certs = (line: string, expected = /EXPIRES/, dir = 'certs') =>
    prints(`certs ${line} --dir=${path(dir)}`, expected);
  const create = 'create n1=127.0.0.1 n2=127.0.0.1 n3=127.0.0.1 --clients=root,app';
  const asRoot = (line: string, expected: RegExp) =>
    prints(`${line} --cert-dir=${path('certs/root')}`, expected);
  const isQuiet = () => asRoot('status', /^(?!.*expire).*\bhealthy/is);
  await certs(create);
  const members = await startAll('https', (name) => [`--tls-dir=${path(`certs/${name}`)}`]);
  await isQuiet();

  goToDay(365 - 28);
  for (const member of members) await member.said(/certificate expires soon/);
  await asRoot('status', /n2: .*CN=n2.* expires at .*Renew/s);

  // The operator forgets the application.
  await certs('renew n1 n2 n3 root --days=3650');
  const app = start(['watch', 'k', `--cert-dir=${path('certs/app')}`], environment);
  await asRoot('status', /^(?!.*CN=n).*CN=app.* expires at/s);
  assert.match(members.map(({ output }) => output).join(), /CN=app.*certificate expires soon/);
  await app.kill();

  goToDay(THIRTEEN_MONTHS);
  await asRoot('put k kept', /OK/);
  await isQuiet();
  await prints(`get k --cert-dir=${path('certs/app')}`, /expired/);

  goToDay(3_650 - 28);
  await asRoot('status', /ca\.crt expires at/);
  await certs('renew', /Switch to a new authority/);
  await certs(`${create} --days=3650`, /EXPIRES/, 'new');
  cpSync(path('new'), path('certs'), { recursive: true });

  goToDay(ELEVEN_YEARS);
  await asRoot('get k', /kept/);
  await isQuiet();
});

test('a member whose certificate has expired is not healthy', options, async (t) => {
  const { path, goToDay, prints, startAll } = await ageingCluster(t, 'expired');
  await prints(`certs create all=127.0.0.1 --dir=${path('certs')}`, /EXPIRES/);
  const [cert, key] = [path('certs/all/tls.crt'), path('certs/all/tls.key')];
  await startAll('http', () => [`--cert-file=${cert}`, `--key-file=${key}`]);
  goToDay(THIRTEEN_MONTHS);
  await prints('status --insecure-skip-tls-verify', /^(?=.*degraded).*CN=all.* expired at/is);
});

for (const tokens of ['simple', 'jwt']) {
  test(`a cluster with ${tokens} tokens and a secret needs no care`, options, async (t) => {
    const { path, environment, goToDay, prints, startAll } = await ageingCluster(t, tokens);
    createPeerSecret(path('secret'));
    writeFileSync(path('password'), 'secret');
    const jwt = `jwt,sign-method=HS256,priv-key=${path('secret')}`;
    const flags = () => [
      '--auto-tls',
      `--peer-secret-file=${path('secret')}`,
      `--initial-root-password-file=${path('password')}`,
      '--bcrypt-cost=4',
      `--auth-token=${tokens === 'jwt' ? jwt : tokens}`,
      `--backup-dir=${path('backups')}`,
      '--backup-interval=720h',
      '--backup-retention=2',
    ];
    const login = ['--insecure-skip-tls-verify', '--user=root:secret'];
    const asRoot = (line: string, expected: RegExp) => prints([line, ...login].join(' '), expected);
    const members = await startAll('http', flags);
    const watcher = start(['watch', 'day', ...login], environment);
    await asRoot('put leased present --ttl=175200h', /OK/);

    const backups = () => readdirSync(path('backups')).filter((name) => name.endsWith('.db'));
    // Days 26 and 51 are just after 2^31 and 2^32 milliseconds.
    for (const day of [26, 51, THIRTEEN_MONTHS, ELEVEN_YEARS]) {
      const earlier = backups();
      goToDay(day);
      let tries = 0;
      await eventually(() => {
        // A backup that the jump has interrupted is repeated after a minute.
        if (++tries % 10 === 0) goToDay(day + tries / 1_000);
        assert.ok(day < 30 || backups().some((name) => !earlier.includes(name)));
      });
      // After a jump, all members may write at once. Each keeps its own backup and one earlier one.
      const kept = () => backups().filter((name) => earlier.includes(name));
      if (day > 30) await eventually(() => assert.ok(kept().length <= 1));
      await eventually(async () => {
        await asRoot(`put day ${day}`, /OK/);
        assert.match(watcher.output, new RegExp(`^${day}$`, 'm'));
      });
      await asRoot('status', /\bhealthy/i);
    }
    await asRoot('get leased', /present/);
    await asRoot('get leased --rev=2', /compacted/);

    for (const member of members) {
      assert.doesNotMatch(member.output, /TimeoutOverflowWarning/);
      await member.kill();
    }
    await startAll('http', flags);
    await asRoot('get leased', /present/);
    await prints(`snapshot status ${path('backups')}`, /, 2, /);
  });
}
