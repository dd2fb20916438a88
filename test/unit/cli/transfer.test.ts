// `raftkv export` and `raftkv import`, in this process and with one member.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test, type TestContext } from 'node:test';
import fc from 'fast-check';
import { Client } from '../../../src/client/client.js';
import { ClientError } from '../../../src/client/errors.js';
import { prefixRange } from '../../../src/client/ranges.js';
import { RemoteClient } from '../../../src/client/remote-client.js';
import type { Txn } from '../../../src/client/types.js';
import { type EmbeddedNode, startNode } from '../../../src/index.js';
import { AlarmType } from '../../../src/kv/alarms.js';
import {
  AlarmRequest_AlarmAction as AlarmAction,
  KVService,
  MaintenanceService,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { command, type Surroundings } from './in-process.js';

const folder = mkdtempSync(join(tmpdir(), 'raftkv-transfer-'));
let node: EmbeddedNode;
let client: Client;
before(async () => {
  const listenClientUrls = ['http://127.0.0.1:0'];
  node = await startNode({ name: 'n1', dataDir: join(folder, 'n1'), listenClientUrls });
  await node.ready();
  client = new RemoteClient({ endpoints: node.clientUrls });
});
after(async () => {
  client.close();
  await node.close();
  rmSync(folder, { recursive: true });
});

function run(line: string, surroundings: Surroundings = {}) {
  const environment = { RAFTKV_ENDPOINTS: node.clientUrls.join() };
  return command(line.split(' '), { environment, ...surroundings });
}

function load(flags: string, content: object | string | Buffer, more: Surroundings = {}) {
  const isRaw = typeof content === 'string' || Buffer.isBuffer(content);
  return run(`import ${flags} -`, { input: isRaw ? content : JSON.stringify(content), ...more });
}

async function result(flags: string, content: object) {
  const { stdout } = await load(flags, content);
  return JSON.parse(stdout) as { atomic: boolean; revision: number; changes: object[] };
}

/** The keys below a prefix and their values, with one character per byte. */
async function stored(prefix: string): Promise<[string, string][]> {
  const { key, rangeEnd } = prefixRange(prefix);
  const { kvs } = await client.get(key, { rangeEnd });
  return kvs.map(({ key, value }) => [
    key.toString('latin1', prefix.length),
    value.toString('latin1'),
  ]);
}

const revision = async () => (await client.get('none')).header.revision;
const numbered = (count: number, value = 'v') =>
  Object.fromEntries(Array.from({ length: count }, (_, n) => [`k${1000 + n}`, value]));

/** Lets another client act before the import's transaction with this number. */
function beforeTransaction(t: TestContext, number: number, act: () => Promise<unknown>): void {
  t.mock.method(Client.prototype, 'txn').mock.mockImplementationOnce(async (txn: Txn) => {
    await act();
    return client.txn(txn);
  }, number);
}

test('export and import preserve any keys and values, in both formats', async () => {
  const awkward = [
    '',
    '\n',
    '\r\n',
    '\r',
    '\t',
    ' ',
    '\u00a0',
    '\u0085',
    '\u2028',
    '\ufeff',
    '\ufffd',
    '\0base64:',
    'base64:',
    '__proto__',
    '10',
    '9',
    '010',
    'null',
    '<<',
    '---',
    ': ',
    ' #',
    'a\nb',
    'a\n b\n',
    '\n\n',
    '/',
    'k'.repeat(1_023),
  ];
  const piece = fc.oneof(
    fc.uint8Array({ maxLength: 6 }).map((bytes) => Buffer.from(bytes)),
    fc.string({ unit: 'binary', maxLength: 6 }).map((text) => Buffer.from(text)),
    { weight: 4, arbitrary: fc.constantFrom(...awkward).map((text) => Buffer.from(text)) },
  );
  const bytes = fc.array(piece, { maxLength: 3 }).map((pieces) => Buffer.concat(pieces));
  const property = fc.asyncProperty(
    fc.array(fc.tuple(bytes, bytes), { size: 'medium', minLength: 1 }),
    async (pairs) => {
      await client.del('from/', { rangeEnd: 'from0' });
      await Promise.all(
        pairs.map(([key, value]) => client.put(Buffer.concat([Buffer.from('from/'), key]), value)),
      );
      for (const format of ['json', 'yaml']) {
        await client.del('to/', { rangeEnd: 'to0' });
        const { stdout } = await run(`export -w ${format} from/`);
        const file = Buffer.from(stdout, 'latin1');
        const imported = await load(`--prefix to/ --format ${format}`, file);
        assert.equal(imported.code, 0, imported.stderr);
        assert.deepEqual(await stored('to/'), await stored('from/'));
        assert.equal((await run(`export -w ${format} --prefix to/`)).stdout, stdout);
      }
    },
  );
  await fc.assert(property, { seed: 121, numRuns: 20 });
});

test('an export is sorted and readable, and omits the keys of running programs', async () => {
  const { ID: lease } = await client.leaseGrant(600);
  await client.put('e/lock', '', { lease });
  await client.put('e/invoices/@raftkv/job/active/cursor', '{}');
  await load('--prefix e/', { 9: 'grün\n', 10: '', app: 'base64:AA==', bell: '\x07\x9b' });
  await client.put('e/raw', Buffer.of(0xff));
  const { stdout, stderr } = await run('export e/');
  assert.equal(
    Buffer.from(stdout, 'latin1').toString(),
    '{\n  "10": "",\n  "9": "grün\\n",\n  "app": "base64:AA==",\n  "bell": "\\u0007\\u009b",\n' +
      '  "raw": "\\u0000base64:/w=="\n}\n',
  );
  assert.match(stderr, /left out .*: 2\. .* counters .* are ordinary keys\n$/);
  assert.equal(
    Buffer.from((await run('export -w yaml e/')).stdout, 'latin1').toString(),
    '10: ""\n9: "grün\\n"\napp: "base64:AA=="\nbell: "\\u0007\\u009b"\nraw: "\\u0000base64:/w=="\n',
  );

  assert.match((await load('--prefix e/', { new: '', lock: '' })).stderr, /"e\/lock" has a lease/);
  assert.match((await load('--prefix e/ --prune', { 10: '' })).stdout, / 4 deleted, 1 unchanged/);
  assert.equal((await stored('e/')).length, 3);
  assert.deepEqual(await run('export none/'), {
    code: 0,
    stdout: '{}\n',
    stderr: 'no key begins with "none/"\n',
  });
});

test('an import writes only what differs, in one revision, and a dry run writes nothing', async () => {
  await load('--prefix d/', { same: '1', changed: '1', gone: '1' });
  await client.put('d0', 'spared');
  const file = { same: '1', changed: 'secret', added: '' };
  const first = await revision();
  assert.deepEqual(await load('--prefix d/ --prune --dry-run --exit-code', file), {
    code: 7,
    stdout:
      '+ "d/added"\n~ "d/changed"\n- "d/gone"\n' +
      `to apply only these changes, import with --if-revision ${first}\n` +
      'dry run: 1 added, 1 changed, 1 deleted, 1 unchanged\n',
    stderr: '',
  });
  assert.equal((await load('--prefix d/ --dry-run', file)).code, 0);
  for (let round = 0; round < 2; round++) await load('--prefix d/ --prune', file);
  assert.equal(await revision(), first + 1);
  assert.deepEqual(Object.fromEntries(await stored('d/')), file);
  assert.equal((await client.get('d0')).count, 1);
  assert.equal((await load('--prefix d/ --prune --dry-run --exit-code', file)).code, 0);
});

test('a dry run works while the NOSPACE alarm refuses the import', async (t) => {
  const alarm = { action: AlarmAction.ACTIVATE, memberID: 7n, alarm: AlarmType.noSpace };
  await client.call(MaintenanceService.Alarm, alarm);
  t.after(() => run('alarm disarm'));
  const { code, stdout, stderr } = await load('--prefix full/ --dry-run', { a: '1' });
  assert.deepEqual([code, stderr], [0, '']);
  assert.match(stdout, /^\+ "full\/a"\n.*\ndry run: 1 added/);
  assert.match((await load('--prefix full/', { a: '1' })).stderr, /database space exceeded/);
});

test('a file gives the same keys however it was saved', async () => {
  const text = '{\n  "ü": "a\\nb",\n  "z": "€"\n}\n';
  const crlf = `\ufeff${text.replaceAll('\n', '\r\n')}`;
  const utf16 = Buffer.from(crlf, 'utf16le');
  await load('--prefix s/', text);
  for (const saved of [Buffer.from(crlf), utf16, Buffer.from(utf16).swap16()]) {
    writeFileSync(join(folder, 'saved.json'), saved);
    const { stdout } = await run(`import --prefix s/ --prune ${join(folder, 'saved.json')}`);
    assert.equal(stdout, '0 added, 0 changed, 0 deleted, 2 unchanged\n');
  }
});

test('a bad file is refused at its line, without a write or a value in the message', async () => {
  const first = await revision();
  const second = (line: string) => `{"a": "secret",\n${line}}`;
  for (const [content, error] of [
    [second('"a": ""'), /stdin:2: the key "a" is also in line 1/],
    [second('"\\u0000base64:YQ==": ""'), /stdin:2: the key "a" is also in line 1/],
    [second('"a": {"b": ""}'), /stdin:2: the key "a" is also in line 1/],
    [second('"b/c": "", "b": {"c": ""}'), /stdin:2: the key "b\/c" is also in line 2/],
    [second('"b": {"c": ""}, "b": {"d": ""}'), /stdin:2: the key "b" is also in line 2/],
    [second(`"b": ${'{"b":'.repeat(50_000)}`), /stdin:2: it is nested more than 64 levels/],
    [second('"b": null'), /stdin:2: the value of "b" is null; write ""/],
    [second('"b": {}'), /stdin:2: the value of "b" is an empty mapping/],
    [second('"b": []'), /stdin:2: the value of "b" is a list/],
    [second('"b": secret'), /stdin:2: invalid JSON at column 6/],
    [second('"b": "",'), /stdin:2: invalid JSON/],
    [second('"b": "\\ud800"'), /stdin:2: .* surrogate/],
    [second('"b": "\\u0000base64:!"'), /stdin:2: .* not valid base64/],
    [second('"j/@raftkv/job/x": ""'), /stdin:2: .* reserved for jobs/],
    [Buffer.from(second('"b": "ü"'), 'latin1'), /stdin:2: the text is not UTF-8/],
    ['{\n  "a": "secret"', /stdin:2: invalid JSON/],
    ['{}\n{"a": ""}', /stdin:2: invalid JSON/],
    ['["a"]', /expected keys with values.* a list/],
    ['a: secret', /for YAML, add --format yaml/],
    ['{}', /has no keys.*del --prefix/],
    ['', /it is empty/],
  ] as const) {
    const { code, stderr } = await load('--prefix d/ --prune', content);
    assert.match(stderr, error);
    assert.doesNotMatch(stderr, /secret/);
    assert.equal(code, 3);
  }
  assert.match((await load('--prune', {})).stderr, /--prune needs --prefix/);
  assert.match((await load('--exit-code', {})).stderr, /--exit-code needs --dry-run/);
  assert.match((await load('--dry-run', { '': 'x' })).stderr, /the key is empty/);
  assert.equal(await revision(), first);
});

test('an atomic import writes nothing if another client has changed one of its keys', async (t) => {
  beforeTransaction(t, 1, () => client.put('c/k1100', 'theirs'));
  const { code, stderr } = await load('--prefix c/', numbered(128));
  assert.match(stderr, /^Error: another client has changed a key .*Nothing was written\n$/);
  assert.equal(code, 1);
  assert.deepEqual(await stored('c/'), [['k1100', 'theirs']]);
});

test('a large import says that it is not atomic, and can be run again after a failure', async (t) => {
  const file = numbered(700);
  await client.put('l/old', '');
  beforeTransaction(t, 2, () => client.put('l/k1001', 'theirs'));
  const failed = await load('--prefix l/ --prune', file, { hasTerminal: true });
  assert.match(failed.stderr, /not atomic[^]*Importing: [^]*At least \d+ of 701 changes/);
  assert.equal((await client.get('l/old')).count, 1);
  assert.equal((await load('--prefix l/ --prune', file)).code, 0);
  assert.deepEqual(Object.fromEntries(await stored('l/')), file);
  assert.deepEqual(JSON.parse((await run('export l/')).stdout), file);
});

test('a conflict does not hide that the reply to another part was lost', async (t) => {
  await load('--prefix u/', { ...numbered(200), stays: '' });
  const { mock } = t.mock.method(Client.prototype, 'txn');
  // Calls 0 and 1 ask for the limits. Calls 2 and 3 are the parts.
  let refused: Promise<unknown> | undefined;
  mock.mockImplementationOnce((txn: Txn) => {
    const response = client.put('u/k1000', 'theirs').then(() => client.txn(txn));
    refused = response;
    return response;
  }, 2);
  mock.mockImplementationOnce(async (txn: Txn) => {
    await refused;
    await client.txn(txn);
    throw new ClientError('CLIENT_UNAVAILABLE', 'Connection dropped', { maybeApplied: true });
  }, 3);
  const { stderr } = await load('--prefix u/ --prune', { stays: '' });
  assert.equal((await stored('u/')).length, 129);
  assert.match(stderr, /another client has changed .*At least 0 of 200 changes/);
});

test('large values are divided, and one that is too large prevents all writes', async () => {
  const file = numbered(4, 'v'.repeat(700_000));
  for (const size of [1_600_000, 3_000_000]) {
    for (const flags of ['--prefix v/', '--prefix v/ --dry-run']) {
      const { stderr } = await load(flags, { ...file, z: 'v'.repeat(size) });
      assert.match(stderr, new RegExp(`"v/z" has ${size} bytes`));
    }
  }
  // In base64, the value that fits is longer than the one that does not.
  const binary = `\0base64:${Buffer.alloc(1_400_000, 0xff).toString('base64')}`;
  const mixed = await load('--prefix v/', { binary, z: 'v'.repeat(1_600_000) });
  assert.match(mixed.stderr, /"v\/z" has 1600000 bytes/);
  assert.deepEqual(await stored('v/'), []);
  assert.match((await load('--prefix v/', file)).stdout, /^4 added/);
});

test('a small file does not read all the keys between its own', async (t) => {
  await load('--prefix m/', numbered(3000));
  const get = t.mock.method(Client.prototype, 'get').mock;
  const { stdout } = await load('--prefix m/', { a: '', k2000: 'v', k2001: 'w', z: '' });
  assert.match(stdout, /^2 added, 1 changed, 0 deleted, 1 unchanged/);
  const pages = await Promise.all(get.calls.map(({ result }) => result!));
  assert.ok(pages.flatMap(({ kvs }) => kvs).length < 1500);
});

test('an export of YAML that fails prints nothing, because a part would be valid', async (t) => {
  await load('--prefix cut/', numbered(3000));
  const failure = new ClientError('CLIENT_UNAVAILABLE', 'Connection dropped');
  t.mock
    .method(Client.prototype, 'get')
    .mock.mockImplementationOnce(() => Promise.reject(failure), 1);
  const { code, stdout } = await run('export -w yaml cut/');
  assert.deepEqual([code === 0, stdout], [false, '']);
});

test('a prefix that ends in a letter or digit is refused, and any other works', async () => {
  await client.put('prod-eu/a', '');
  for (const prefix of ['prod', 'v2', 'größé', 'cafe\u0301']) {
    for (const line of [`export ${prefix}`, `import --prefix ${prefix} --prune -`]) {
      const { code, stderr } = await run(line, { input: '{"a": ""}' });
      assert.match(stderr, /ends in a letter or digit.* as in ".*\/"/);
      assert.equal(code, 128);
    }
  }
  for (const prefix of ['app.', 'app:', 'app_']) {
    await load(`--prefix ${prefix} --prune`, { a: '' });
    assert.equal((await run(`export ${prefix}`)).stdout, '{\n  "a": ""\n}\n');
  }
  assert.match((await run('export ')).stdout, /"prod-eu\/a"/);
  for (const line of ['export', 'export a/ --prefix b/']) assert.equal((await run(line)).code, 128);
});

test('a dry run and the import agree on whether it is atomic', async () => {
  for (const [count, atomic] of [
    [128, true],
    [129, false],
  ] as const) {
    const flags = `--prefix atomic${count}/`;
    const { stdout } = await load(`${flags} --dry-run`, numbered(count));
    assert.equal(stdout.includes('not atomic'), !atomic);
    const plan = await result(`${flags} --dry-run -w json`, numbered(count));
    const done = await result(`${flags} -w json`, numbered(count));
    assert.equal(plan.atomic, atomic);
    const previousRevision = plan.revision;
    assert.deepEqual(done, { ...plan, previousRevision, revision: await revision() });
  }
});

test('only --diff shows values, and they stay text', async () => {
  await load('--prefix f/', { a: 'old\x1b[2J', b: 'gone' });
  const file = { a: 'new\u202e\u00a0\u200b\u{e0041}\n' };
  const flags = '--prefix f/ --prune --dry-run';
  assert.match(
    (await load(`${flags} --diff`, file)).stdout,
    /^~ "f\/a"\n {4}- "old\\u001b\[2J"\n {4}\+ "new\\u202e\\u00a0\\u200b\\udb40\\udc41\\n"\n- "f\/b"\n {4}- "gone"\n/,
  );
  const changes = async (more: string) => (await result(flags + more, file)).changes;
  const deletion = { kind: 'deleted', key: btoa('f/b') };
  assert.deepEqual((await changes(' -w json'))[1], deletion);
  assert.deepEqual((await changes(' -w json --diff'))[1], {
    ...deletion,
    previousValue: btoa('gone'),
  });
});

test('--if-revision fails only if a key to write or delete has changed', async () => {
  const compact = async () => client.call(KVService.Compact, { revision: await revision() });
  const file = { same: '1', changed: '2', added: '1' };
  const cases: [() => Promise<unknown>, RegExp | null, string?][] = [
    [() => client.put('r/switch', 'on'), /"r\/switch" was written after/],
    [() => client.put('r/same', 'theirs'), /"r\/same" was written after/],
    [() => client.put('r/changed', 'theirs'), /"r\/changed" was written after/],
    [() => client.put('r/added', 'theirs'), /"r\/added" was written after/],
    [() => client.del('r/same'), /"r\/same" was deleted after/],
    [() => client.put('other', '').then(compact), /is compacted, and "r\/added" may have been/],
    [() => client.put('other', ''), null],
    [() => client.put('r/same', '1'), null],
    [() => client.put('r/changed', '2'), null],
    [() => client.del('r/gone'), null],
    [() => client.put('r/switch', 'on'), null, ''],
    [() => client.put('r/added', '1').then(compact), null],
  ];
  for (const [act, error, prune = ' --prune'] of cases) {
    await load('--prefix r/ --prune', { same: '1', changed: '1', gone: '1' });
    const flags = `--prefix r/${prune} --if-revision ${await revision()}`;
    await act();
    const before = await revision();
    const { code, stderr } = await load(flags, file);
    assert.match(stderr, error ?? /^$/);
    assert.deepEqual([code, await revision()], error ? [1, before] : [0, before + 1]);
  }
  assert.match((await load('--prefix r/ --if-revision 99999999', file)).stderr, /not yet at/);
  assert.match((await load('--prefix r/ --if-revision 0', file)).stderr, /from 1 to/);
});

test('scalars are stored as they were typed, and nested names are joined', async () => {
  const yaml = [
    '# a comment',
    'a: &shared',
    '  on: on # another',
    '  n: {octal: 010, version: 1.10, big: 1e3, none: null}',
    'b: *shared',
    'text: |',
    '  one',
    '  two',
    "quoted: '[1, 2]'",
    'odd: \ufffd',
    '',
  ];
  const shared = {
    'n/big': '1e3',
    'n/none': 'null',
    'n/octal': '010',
    'n/version': '1.10',
    on: 'on',
  };
  const below = (name: string) => Object.entries(shared).map(([key, text]) => [name + key, text]);
  const rest = Object.entries({ odd: '\xef\xbf\xbd', quoted: '[1, 2]', text: 'one\ntwo\n' });
  for (const end of ['\n', '\r\n', '\r']) {
    writeFileSync(join(folder, 'typed.YML'), yaml.join(end));
    assert.equal((await run(`import --prefix y/ --prune ${join(folder, 'typed.YML')}`)).stderr, '');
    assert.deepEqual(await stored('y/'), [...below('a/'), ...below('b/'), ...rest]);
  }
  await load('--prefix y/ --prune', '{"a": {"b": 1.10, "c": true}, "d": 12345678901234567890}');
  const expected = { 'a/b': '1.10', 'a/c': 'true', d: '12345678901234567890' };
  assert.deepEqual(Object.fromEntries(await stored('y/')), expected);
});

test('bad YAML is refused at its line, without a value in the message', async () => {
  const level = (n: number) => `l${n}: &l${n} {a: *l${n - 1}, b: *l${n - 1}}`;
  const explosion = ['l0: &l0 x', ...Array.from({ length: 40 }, (_, n) => level(n + 1))].join('\n');
  for (const [lines, error] of [
    ['b:\n  - secret', /:2: the value of "b" is a list/],
    ['a: secret', /:2: the key "a" is also in line 1/],
    ['---\nb: secret', /:2: .*multiple documents;? ?(?!please)/],
    ['b:\n# c: secret', /:2: a key or value is missing/],
    ['b: !secret', /:2: tags/],
    ['b: !secret!', /:2: .*begins with ! needs quotation marks/],
    ['b: "\\Usecret12"', /:2: .*Invalid escape sequence/],
    ['b: *secret', /:2: an alias \(\*\) has no anchor/],
    ['b: |secret', /:2: invalid YAML/],
    ['b: &b {c: *b}', /:2: it is nested more than 64/],
    ['<<: {b: secret}', /:2: merges/],
    ['[b]: secret', /:2: a key is a list/],
    ['\u00a0\u00a0b: secret', /:2: .*white space.*U\+00A0/],
    [`b: ${'{b: '.repeat(50_000)}`, /:2: invalid YAML/],
    [explosion, /:\d+: the aliases stand for more than 100000 keys/],
    [`#${' '.repeat(8 * 1024 * 1024)}`, /more than 8 MiB/],
  ] as const) {
    const { code, stderr } = await load('--prefix y/ --format yaml', `a: secret\n${lines}\n`);
    assert.match(stderr, error);
    assert.doesNotMatch(stderr, /secret/);
    assert.equal(code, 3);
  }
  assert.equal((await load('--prefix y/ --format yaml', '# only a comment')).code, 3);
});

test('--if-revision fails after a restore has brought back a key', async () => {
  await load('--prefix back/', { stays: '', old: '' });
  const backup = join(folder, 'backup.db');
  assert.equal((await run(`snapshot save ${backup}`)).code, 0);
  const { header } = await client.del('back/old');
  assert.equal((await run(`snapshot restore --yes ${backup}`)).code, 0);
  const flags = `--prefix back/ --prune --if-revision ${header.revision}`;
  assert.match((await load(flags, { stays: '' })).stderr, /has been restored since/);
});
