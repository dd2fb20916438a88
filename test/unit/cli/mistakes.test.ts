// Ordinary mistakes on the command line, such as unset variables, each beside the nearest honest
// use. The commands run in this process, with one member.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { loadAllCommands } from '../../../src/cli/commands/index.js';
import { joiningSettings } from '../../../src/cli/commands/member.js';
import { acceptedFlags } from '../../../src/cli/globals.js';
import { FLAGS } from '../../../src/config/flags.js';
import { environmentName } from '../../../src/config/options.js';
import { type EmbeddedNode, startNode } from '../../../src/index.js';
import { freePort } from '../../system/cluster/ports.js';
import { command, type Surroundings } from './in-process.js';

const commands = await loadAllCommands();

const folder = mkdtempSync(join(tmpdir(), 'raftkv-mistakes-'));
/** Sets the title of the terminal, and clears its screen. */
const name = 'a\x1b]0;title\x07\u009b2J';
const ESCAPED = String.raw`a\x1b]0;title\x07\xc2\x9b2J`;
/** Also begins a line of its own, which the name of a member cannot do. */
const HOSTILE = `${name}\nforged`;

let node: EmbeddedNode;
before(async () => {
  const dataDir = join(folder, 'member');
  node = await startNode({ name, dataDir, listenClientUrls: ['http://127.0.0.1:0'] });
  await node.ready();
});
after(async () => {
  await node.close();
  rmSync(folder, { recursive: true });
});

type Input = Surroundings['input'];

const run = (args: readonly string[], input: Input = '', environment = {}) =>
  command(args, {
    input,
    environment: { RAFTKV_ENDPOINTS: node.clientUrls.join(), ...environment },
  });

async function printed(args: readonly string[], input?: Input, environment = {}): Promise<string> {
  const { code, stdout, stderr } = await run(args, input, environment);
  assert.equal(code, 0, `${args.join(' ')}: ${stderr}`);
  return Buffer.from(stdout, 'latin1').toString();
}

async function assertRefused(args: readonly string[], error: RegExp, input?: Input): Promise<void> {
  const { code, stderr } = await run(args, input);
  assert.match(stderr, error, args.join(' '));
  assert.notEqual(code, 0);
}

const txnOf = (line: string): string => `\n${line}\n\n\n`;
const valueOf = async (key: string) =>
  (await printed(['get', key, '--print-value-only'])).slice(0, -1);

/** The same text as editors and shells save it. */
function savedForms(text: string): Buffer[] {
  const windows = `\uFEFF${text.replaceAll('\n', '\r\n')}`;
  const utf16 = () => Buffer.from(windows, 'utf16le');
  return [Buffer.from(windows.slice(1)), Buffer.from(windows), utf16(), utf16().swap16()];
}

test('a line of txn passes the checks of the command with that name', async () => {
  await printed(['put', 'b', 'kept']);
  for (const [line, error] of Object.entries({
    'del --prefix': /too few arguments: raftkv del/,
    'del --from-key': /too few arguments: raftkv del/,
    'del --prefix ""': /del --from-key ""/,
    'del a c z': /line `del a c z`: too many arguments: raftkv del/,
    'get a c z': /too many arguments: raftkv get/,
    'get b --count-only': /--count-only needs -w json/,
    'get b --order=': /--order is empty/,
    'put b {"a": 1}': /too many arguments: raftkv put/,
    'del "a"c': /quotation mark/,
    'del "a c': /quotation mark/,
    'put b "\\ud800"': /expected a string with JSON escapes/,
  })) {
    await assertRefused(['txn'], error, txnOf(line));
  }
  await assertRefused(['txn'], /not valid UTF-8/, Buffer.from(txnOf('put b café'), 'latin1'));
  assert.equal(await valueOf('b'), 'kept');

  for (const [written, value] of Object.entries({
    [`'{"a": 1}'`]: '{"a": 1}',
    '{"a":1}': '{"a":1}',
    "it's": "it's",
    '""': '',
    '"\\ufffd \\ud83d\\ude00"': '\uFFFD 😀',
  })) {
    await printed(['txn'], txnOf(`put b ${written}`));
    assert.equal(await valueOf('b'), value);
  }
  assert.equal(await printed(['txn'], txnOf('del --range a c')), 'SUCCESS\n\n1\n');
});

test('txn announces the deletion of a range once, as del does', async () => {
  const { stderr, code } = await run(['txn'], txnOf('del x z\ndel p q'));
  assert.match(stderr, /^in two seconds, all keys from x up to, .* z, and from p .* q will .*\n$/);
  assert.equal(code, 0);
});

test('an empty prefix neither deletes nor grants all keys', async () => {
  await printed(['put', 'k', 'kept']);
  await assertRefused(['del', '--prefix', ''], /prefix is empty.*del --from-key ""/);
  assert.equal(await printed(['get', '--prefix', '']), 'k\nkept\n');
  assert.equal(await printed(['del', '--from-key', '']), '1\n');

  await printed(['role', 'add', 'all']);
  const grant = ['role', 'grant-permission', 'all', 'read'];
  await assertRefused([...grant, '--prefix', ''], /prefix is empty.*--from-key ""/);
  await printed([...grant, '--from-key', '']);
  await printed(['role', 'revoke-permission', 'all', '--prefix', '']);
  await assertRefused([...grant, '', 'z'], /key is empty.*all keys before z/);
  await printed([...grant, 'a', 'z']);
});

test('no flag takes an empty value, but an empty variable counts as unset', async () => {
  for (const { name: words, flags = {}, hasServerFlags } of commands) {
    if (hasServerFlags) continue;
    for (const flag of Object.keys(flags)) {
      await assertRefused([...words.split(' '), `--${flag}=`], new RegExp(`--${flag} is empty`));
    }
  }
  for (const flag of Object.keys(acceptedFlags)) {
    await assertRefused([`--${flag}=`, 'get', 'k'], new RegExp(`--${flag} is empty`));
  }
  await assertRefused(['put', 'k', 'v', '--ttl', ''], /--ttl is empty/);
  await printed(['put', 'k', ''], '', { RAFTKV_USER: '', ETCDCTL_CACERT: '' });
});

test('a flag that names a file, a folder or a peer cannot be empty, but its variable can', async () => {
  const check = ['config', 'check', `--data-dir=${join(folder, 'other')}`];
  const naming =
    /-(file|dir)$|allowed|^(join|initial-cluster|discovery-srv|restore-from|audit-log)$/;
  for (const flag of FLAGS.filter((one) => naming.test(one))) {
    await assertRefused([...check, `--${flag}`, ''], new RegExp(`--${flag} is empty`));
    await printed(check, '', { [environmentName(flag)]: '' });
  }
  await printed([...check, '--cors=', '--listen-metrics-urls=', '--feature-gates=']);
});

test('repeated endpoints and feature gates add up, and a later URL replaces an earlier', async () => {
  const [dead, alive] = [
    `--endpoints=127.0.0.1:${await freePort()}`,
    `--endpoints=${node.clientUrls[0]}`,
  ];
  for (const args of [
    ['endpoint', 'health', dead, alive],
    [dead, 'endpoint', 'health', alive],
  ]) {
    await assertRefused(args, /is unhealthy/);
  }
  const gates = ['InitialCorruptCheck', 'CompactHashCheck'].map(
    (gate) => `--feature-gates=${gate}=true`,
  );
  const urls = [1, 2].map((port) => `--listen-client-urls=http://127.0.0.1:${port}`);
  const text = await printed(['config', 'print', '--changed', ...gates, ...urls]);
  assert.match(text, /^initial-corrupt-check: true[^]*^compact-hash-check-enabled: true/m);
  assert.match(text, /^listen-client-urls: http:\/\/127.0.0.1:2 /m);
});

test('member add prints where to listen, and config check no IDs for that member', async () => {
  const port = await freePort();
  const text = await printed([
    'member',
    'add',
    'n2',
    '--learner',
    `--peer-urls=http://127.0.0.1:${port}`,
  ]);
  await printed(['member', 'remove', /^Member +(\w+)/.exec(text)?.[1] ?? '']);
  assert.match(text, RegExp(`^RAFTKV_LISTEN_PEER_URLS="http://127.0.0.1:${port}"$`, 'm'));
  const remote = joiningSettings(
    'n2',
    { ID: 1n, peerURLs: ['https://h2:2380', 'http://[fd00::2]:1'] },
    [],
  );
  assert.equal(remote['RAFTKV_LISTEN_PEER_URLS'], 'https://0.0.0.0:2380,http://[::]:1');
  const check = ['config', 'check', '--name=n2', `--data-dir=${join(folder, 'other')}`];
  assert.match(await printed(check), /^ok: member n2 \(\w+\) in cluster/);
  const joining = await printed([...check, '--initial-cluster-state=existing']);
  assert.equal(joining, 'ok: member n2 will join a cluster\n');
});

test('the help has the same headings in each locale', async () => {
  assert.equal(await printed(['--help'], '', { LC_ALL: 'zh_CN.UTF-8' }), await printed(['--help']));
});

test('txn refuses what follows its three lists, but accepts empty lines there', async () => {
  await assertRefused(['txn'], /`put b 2` follows the end/, '\nput a 1\n\n\nput b 2\n\n');
  assert.equal(await printed(['get', 'a']), '');
  await printed(['txn'], `${txnOf('put k v')}\n \n`);
});

test('the snapshot commands refuse an empty location', async () => {
  for (const name of ['save', 'status', 'list', 'restore']) {
    await assertRefused(['snapshot', name, ''], /the location is empty/);
  }
});

test('lock and elect refuse an empty name, and lock and watch an empty command', async () => {
  await assertRefused(['lock', '', 'true'], /the name is empty/);
  await assertRefused(['elect', '', 'me'], /the name is empty/);
  await assertRefused(['lock', 'l', ''], /the command is empty/);
  await assertRefused(['watch', 'k', '--rev=1', '--', ''], /the command is empty/);
});

test('txn reads its input as editors save it, and put keeps the exact bytes', async () => {
  for (const [index, saved] of savedForms(txnOf('put text "é😀"')).entries()) {
    await printed(['del', 'text']);
    await printed(['txn'], saved);
    assert.equal(await valueOf('text'), 'é😀');
    await printed(['put', `bytes${index}`], saved);
    const { stdout } = await run(['get', `bytes${index}`, '--print-value-only']);
    assert.equal(stdout, `${saved.toString('latin1')}\n`);
  }
});

test('txn reads input that arrives byte by byte', async () => {
  for (const saved of savedForms(`version("none") = "0"\n${txnOf('put slow é😀')}`)) {
    const trickle = async function* () {
      for (const byte of saved) yield await setImmediate(Buffer.of(byte));
    };
    assert.equal(await printed(['txn'], trickle()), 'SUCCESS\n\nOK\n');
    assert.equal(await valueOf('slow'), 'é😀');
  }
});

test('put, txn and passwords stop reading input that no member can accept', async () => {
  /** 200 MiB, and then an error, so that a command without a limit does not exhaust the memory. */
  const flood = async function* (start: string, repeated: string) {
    yield Buffer.from(start);
    const chunk = Buffer.alloc(2 ** 20, repeated);
    for (let count = 0; count < 200; count++) yield await setImmediate(chunk);
    throw new Error('the command has read too much');
  };
  await assertRefused(['put', 'k'], /stdin has more than 60 MiB/, flood('', 'x'));
  await assertRefused(['txn'], /stdin has more than 120 MiB/, flood('\nput k ', 'x'));
  await assertRefused(['txn'], /more than 100000 lines/, flood('\n', 'get key\n'));
  await assertRefused(['user', 'add', 'u'], /stdin has more than 1 MiB/, flood('', 'x'));
  await printed(['user', 'add', 'repeated'], flood('', 'abc\n'));

  const large = 'x'.repeat(1_400_000);
  await printed(['put', 'k'], large);
  await printed(['txn'], txnOf(`put k "${large}y"`));
  assert.equal(await valueOf('k'), `${large}y`);
});

test('names reach the terminal as text, and get prints exact bytes', async () => {
  await printed(['user', 'add', HOSTILE, '--no-password']);
  await printed(['role', 'add', HOSTILE]);
  await printed(['user', 'grant-role', HOSTILE, HOSTILE]);
  await printed(['role', 'grant-permission', HOSTILE, 'read', '--prefix', HOSTILE]);
  const lease = /lease (\w+)/.exec(await printed(['lease', 'grant', '600']))?.[1] ?? '';
  await printed(['put', HOSTILE, HOSTILE, '--lease', lease]);
  for (const args of [
    ['status'],
    ['member', 'list'],
    ['member', 'list', '-w', 'table'],
    ['user', 'list'],
    ['user', 'get', HOSTILE],
    ['user', 'get', HOSTILE, '--detail'],
    ['role', 'list'],
    ['role', 'get', HOSTILE],
    ['lease', 'timetolive', lease, '--keys'],
  ]) {
    const text = await printed(args);
    assert.ok(text.includes(ESCAPED), text);
    assert.doesNotMatch(text, /[^\P{Cc}\n\t]|^forged/mu);
  }
  for (const args of [['doctor'], ['member', 'list', '-w', 'fields'], ['status', '-w', 'json']]) {
    const text = Buffer.from((await run(args)).stdout, 'latin1').toString();
    assert.doesNotMatch(text, /[^\P{Cc}\n\t]|^forged/mu);
  }
  const { roles } = JSON.parse(await printed(['role', 'list', '-w', 'json'])) as {
    roles: string[];
  };
  assert.ok(roles.includes(HOSTILE));
  assert.equal(await printed(['get', HOSTILE]), `${HOSTILE}\n${HOSTILE}\n`);
});

test('a new password cannot be empty, and is read as editors save it', async () => {
  await assertRefused(['user', 'add', 'root:'], /password is empty.*--no-password/);
  await assertRefused(['user', 'add', 'root'], /password is empty.*--no-password/, '\n');
  await printed(['user', 'add', 'root:secret']);
  await printed(['user', 'add', 'admin'], ' pä:ss \n');
  await printed(['auth', 'enable']);
  const asRoot = { RAFTKV_USER: 'root:secret' };
  await printed(['user', 'grant-role', 'admin', 'root'], '', asRoot);
  await printed(['auth', 'status', '--user=admin:pä:ss']);
  // A password that has white space around it, from another client or release, keeps working.
  await printed(['user', 'add', 'spaced: pw '], '', asRoot);
  await printed(['auth', 'status', '--user=spaced'], ' pw \n');
  await printed(['auth', 'status', '--user=spaced'], '', { RAFTKV_PASSWORD: ' pw ' });
  await assertRefused(['auth', 'status', '--user=spaced:pw'], /authentication failed/);
  const [, withMark = '', utf16 = ''] = savedForms('wört\n');
  await printed(['user', 'add', 'alice'], withMark, asRoot);
  await printed(['auth', 'status', '--user=alice:wört']);
  await printed(['auth', 'status', '--user=alice'], utf16);
  await printed(['auth', 'status', '--user=alice'], '', { RAFTKV_PASSWORD: String(withMark) });
  await printed(['auth', 'status', '--user=admin'], ' pä:ss ');
  await assertRefused(['user', 'passwd', 'alice', '--user=alice:wört'], /is empty/, '\uFEFF\r\n');

  // The lines after the password belong to the command.
  await printed(['user', 'add', 'bob', '--user=admin'], ' pä:ss \nsecond\n');
  await printed(['auth', 'status', '--user=bob:second']);
  assert.equal(
    await printed(['txn', '--user=admin'], ` pä:ss \n${txnOf('put k v')}`),
    'SUCCESS\n\nOK\n',
  );
  await assertRefused(['put', 'k', '--user=admin'], /both .*RAFTKV_PASSWORD/, ' pä:ss \nvalue');

  // The password of root is read as the member reads --initial-root-password-file.
  const listUsers = ['user', 'list', '--user=root'];
  for (const saved of savedForms('secret \n')) await printed(listUsers, saved);
  // As "$(cat FILE)" leaves it, without the final line feed.
  await printed(listUsers, '', { RAFTKV_PASSWORD: 'secret \r' });
  await printed(['user', 'list', '--user=admin'], '', { RAFTKV_PASSWORD: ' pä:ss ' });
  await printed(['user', 'passwd', 'root'], ' secret \n', asRoot);
  await printed(['auth', 'disable'], '', asRoot);
});
