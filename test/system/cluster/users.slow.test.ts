import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, renameSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { Etcd3 } from 'etcd3';
import { until } from '../../support/until.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { Workload } from './workloads.js';
import { assertMembersEqual } from './writers.js';

/*
 * Users and roles, through every API that accesses keys.
 */

const options = { timeout: TEST_TIMEOUT_MS };
const PASSWORDS = { root: 'root-pw-7f3a', alice: 'alice-pw-51c9' } as const;
type User = keyof typeof PASSWORDS;

let cluster: Cluster;
let member: MemberProcess;
let auditLog: string;
const tokens = new Map<User, string>();

/** Returns the first part of the response, which is complete except for streams. */
async function post(path: string, body: object, user: User | null): Promise<string> {
  const stop = new AbortController();
  const response = await fetch(`http://127.0.0.1:${member.clientPort}/v3/${path}`, {
    method: 'POST',
    body: JSON.stringify(body),
    headers: user === null ? {} : { authorization: tokens.get(user) ?? '' },
    signal: stop.signal,
  });
  const { value } = (await response.body!.getReader().read()) as { value: Uint8Array };
  stop.abort();
  return Buffer.from(value).toString();
}

const DENIED = 'permission denied';
const NO_USER = 'user name is empty';

async function outcomeOf(path: string, body: object, user: User | null): Promise<string> {
  const response = await post(path, body, user);
  return (
    /permission denied|user name is empty/.exec(response)?.[0] ??
    (response.includes('"error"') ? response : 'ok')
  );
}

async function asRoot(path: string, body: object = {}): Promise<void> {
  assert.equal(await outcomeOf(path, body, tokens.has('root') ? 'root' : null), 'ok', path);
}

async function logIn(): Promise<void> {
  for (const name of ['root', 'alice'] as const) {
    const response = await post('auth/authenticate', { name, password: PASSWORDS[name] }, null);
    tokens.set(name, (JSON.parse(response) as { token: string }).token);
  }
}

const b64 = (text: string): string => Buffer.from(text).toString('base64');
const range = (key: string, end = '') => ({ key: b64(key), range_end: b64(end) });
const put = (key: string, rest: object = {}) => ({ key: b64(key), value: b64('value'), ...rest });
const nested = (operation: object) => ({
  success: [{ requestTxn: { failure: [{ requestTxn: { success: [operation] } }] } }],
});

before(async () => {
  const args = ['--audit-log-level=all', '--bcrypt-cost=4'];
  const logOf = (name: string) => join(cluster.directory, `audit-${name}.log`);
  cluster = await Cluster.prepare({ program: 'raftkv', members: 3 });
  for (const peer of cluster.members) peer.start([...args, '--audit-log', logOf(peer.name)]);
  await cluster.ready();
  [member] = cluster.members as [MemberProcess];
  auditLog = logOf(member.name);
  for (const [name, password] of Object.entries(PASSWORDS)) {
    await asRoot('auth/user/add', { name, password });
  }
  await asRoot('auth/role/add', { name: 'app' });
  await asRoot('auth/role/grant', { name: 'app', perm: { permType: 'READ', ...range('a', 'c') } });
  await asRoot('auth/role/grant', { name: 'app', perm: { permType: 'WRITE', ...range('b', 'd') } });
  for (const [user, role] of Object.entries({ root: 'root', alice: 'app' })) {
    await asRoot('auth/user/grant', { user, role });
  }
  for (const ID of [7, 8]) await asRoot('lease/grant', { ID, TTL: 600 });
  await asRoot('kv/put', put('z-leased', { lease: 7 }));
  await asRoot('kv/put', put('b-leased', { lease: 8 }));
  await asRoot('auth/enable');
  await logIn();
});

after(() => cluster?.destroy());

test('no API reads or writes a key without the permission for it', options, async () => {
  const reads: readonly (readonly [string, (key: string) => object])[] = [
    ['kv/range', (key) => range(key)],
    ['kv/range', (key) => ({ ...range(key), serializable: true, keys_only: true })],
    ['kv/range', (key) => ({ ...range(key), count_only: true })],
    ['kv/txn', (key) => ({ failure: [{ requestRange: range(key) }] })],
    ['kv/txn', (key) => nested({ requestRange: range(key) })],
    [
      'kv/txn',
      (key) =>
        nested({ requestTxn: { compare: [{ ...range(key), target: 'MOD', mod_revision: 1 }] } }),
    ],
    ['watch', (key) => ({ create_request: range(key) })],
  ];
  const writes: typeof reads = [
    ['kv/put', (key) => put(key)],
    ['kv/deleterange', (key) => range(key)],
    ['kv/txn', (key) => nested({ requestPut: put(key) })],
    ['kv/txn', (key) => nested({ requestDeleteRange: range(key) })],
    ['lock/lock', (key) => ({ name: b64(key), lease: 8 })],
    ['election/campaign', (key) => ({ name: b64(`${key}/election`), lease: 8, value: '' })],
  ];
  for (const [ways, permitted, forbidden] of [
    [reads, 'a', 'c'],
    [writes, 'bb', 'a'],
  ] as const) {
    for (const [path, body] of ways) {
      const outcomes = [
        await outcomeOf(path, body(permitted), 'alice'),
        await outcomeOf(path, body(forbidden), 'alice'),
        await outcomeOf(path, body(permitted), null),
      ];
      assert.deepEqual(
        outcomes,
        ['ok', DENIED, NO_USER],
        `${path} ${JSON.stringify(body(forbidden))}`,
      );
    }
  }
});

test('a request needs the permissions for all that it returns and changes', options, async () => {
  const rows: readonly (readonly [expected: string, path: string, body: object])[] = [
    [DENIED, 'kv/range', range('a', 'd')],
    [DENIED, 'watch', { create_request: range('a', '\0') }],
    ['ok', 'kv/put', put('c')],
    [DENIED, 'kv/put', put('c', { prev_kv: true })],
    [DENIED, 'kv/txn', nested({ requestPut: put('c', { prev_kv: true }) })],
    // A lease needs the permissions for its keys.
    ['ok', 'kv/put', put('b', { lease: 8 })],
    [DENIED, 'kv/put', put('b', { lease: 7 })],
    [DENIED, 'kv/txn', nested({ requestPut: put('b', { lease: 7 }) })],
    ['ok', 'lease/timetolive', { ID: 7 }],
    [DENIED, 'lease/timetolive', { ID: 7, keys: true }],
    [DENIED, 'lease/keepalive', { ID: 7 }],
    [DENIED, 'lease/revoke', { ID: 7 }],
    ['ok', 'cluster/member/list', {}],
    ['ok', 'maintenance/alarm', {}],
    [DENIED, 'maintenance/snapshot', {}],
    [DENIED, 'kv/compaction', { revision: 1 }],
    [DENIED, 'auth/user/grant', { user: 'alice', role: 'root' }],
  ];
  for (const [expected, path, body] of rows) {
    const outcomes = [await outcomeOf(path, body, 'alice'), await outcomeOf(path, body, null)];
    assert.deepEqual(outcomes, [expected, NO_USER], `${path} ${JSON.stringify(body)}`);
  }
});

test('clients log in again when their token was revoked', options, async (t) => {
  // Another member may not have applied the change yet. It then returns an error after which this
  // client does not log in.
  const hosts = `http://127.0.0.1:${member.clientPort}`;
  const npm = new Etcd3({ hosts, auth: { username: 'alice', password: PASSWORDS.alice } });
  t.after(() => npm.close());
  for (const value of ['1', '2']) {
    await npm.put('b').value(value);
    await asRoot('auth/user/changepw', { name: 'alice', password: PASSWORDS.alice });
  }
  assert.equal(await npm.get('b').string(), '2');
  await assert.rejects(npm.put('z').value('').exec(), /permission denied/);
  const missing = await raftkv([`--endpoints=${cluster.endpoints.join()}`, 'get', 'a']);
  assert.match(missing.stderr, /user name is empty; authentication is enabled: use --user$/m);
  await logIn();
});

test(
  'members stay equal while authentication is disabled and enabled under load',
  options,
  async () => {
    const writer = new Workload('writes of alice', () => post('kv/put', put('b'), 'alice'));
    for (let round = 0; round < 3; round++) {
      await asRoot('auth/disable');
      await asRoot('auth/role/revoke', { role: 'app', ...range('b', 'd') });
      await asRoot('auth/enable');
      await logIn();
      await asRoot('auth/role/grant', {
        name: 'app',
        perm: { permType: 'WRITE', ...range('b', 'd') },
      });
      await writer.progress(2);
    }
    await writer.stop();
    await asRoot('auth/disable');
    await assertMembersEqual(cluster);
    await asRoot('auth/enable');
    await logIn();
  },
);

test(
  'the audit log names user, call and key, and continues in a new file after SIGHUP',
  options,
  async () => {
    const logged = (expected: object) =>
      until(`the audit log contains ${JSON.stringify(expected)}`, () => {
        const lines = readFileSync(auditLog, 'utf8').split('\n').slice(0, -1);
        return lines.some((line) => {
          const { method, user, outcome } = JSON.parse(line) as Record<string, unknown>;
          return JSON.stringify({ method, user, outcome }) === JSON.stringify(expected);
        });
      });
    await outcomeOf('kv/put', put('z'), 'alice');
    await logged({ method: '/etcdserverpb.KV/Put', user: 'alice', outcome: 'PERMISSION_DENIED' });
    renameSync(auditLog, `${auditLog}.old`);
    process.kill(member.pid, 'SIGHUP');
    await until('there is a new audit log', () => existsSync(auditLog));
    await asRoot('auth/role/add', { name: 'other' });
    await logged({ method: '/etcdserverpb.Auth/RoleAdd', user: 'root', outcome: 'OK' });
  },
);

test('files, logs and metrics contain no passwords and no tokens', options, async () => {
  await post('auth/authenticate', { name: 'alice', password: 'wrong-pw-9911' }, null);
  const secrets = [
    ...Object.values(PASSWORDS),
    'wrong-pw-9911',
    ...[...tokens.values()].map((token) => token.slice(0, 16)),
  ];
  const files = readdirSync(cluster.directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name));
  const texts = new Map<string, string>([
    ...files.map((path) => [path, readFileSync(path, 'latin1')] as const),
    ...cluster.members.map(({ name, log }) => [`log of ${name}`, log] as const),
    ['metrics', await (await fetch(`http://127.0.0.1:${member.clientPort}/metrics`)).text()],
  ]);
  for (const [place, text] of texts) {
    for (const secret of secrets) assert.ok(!text.includes(secret), `${secret} in ${place}`);
  }
  for (const { dataDir } of cluster.members) assert.equal(statSync(dataDir).mode & 0o777, 0o700);
});
