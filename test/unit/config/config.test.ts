import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import fc from 'fast-check';
import { gatherOptions } from '../../../src/config/config.js';
import { isExposed, prepareDataDir } from '../../../src/config/directories.js';
import { ConfigError } from '../../../src/config/errors.js';
import { etcdVariables } from '../../../src/config/flags.js';
import { deriveMemberId } from '../../../src/config/initial-cluster.js';
import { optionFlags } from '../../../src/config/options.js';
import { type LoadedConfig, requireBootstrap } from '../../../src/config/server-config.js';
import type { HostPort } from '../../../src/config/urls.js';
import { identityAtStart } from '../../../src/server/data-directory.js';
import { chooseFreePorts } from '../../../src/server/listeners.js';
import { assertMode } from '../../support/systems.js';
import { loadConfig } from './load.js';

const folder = mkdtempSync(join(tmpdir(), 'raftkv-config-'));
after(() => rmSync(folder, { recursive: true }));

type EnvironmentVariables = Record<string, string>;

const load = (args: string[], environment: EnvironmentVariables = {}): Promise<LoadedConfig> =>
  loadConfig({ args, environment, stderrIsTerminal: false });
const toUrls = (urls: readonly HostPort[]): string[] => urls.map(({ url }) => url);

let files = 0;
function file(content: string): string {
  const path = join(folder, `${++files}.yaml`);
  writeFileSync(path, content);
  return path;
}
const loadFile = (content: string, ...args: string[]) =>
  load(['--config-file', file(content), ...args]);

/** The message of the refusal. */
async function refusal(args: string[], environment: EnvironmentVariables = {}): Promise<string> {
  try {
    requireBootstrap((await load(args, environment)).config);
  } catch (thrown) {
    assert.ok(thrown instanceof ConfigError, String(thrown));
    assert.doesNotMatch(thrown.message, /\n/);
    return thrown.message;
  }
  assert.fail(`accepted: ${args.join(' ')}`);
}

test('the default configuration is a single member on the ports of etcd', async () => {
  const { config, warnings } = await load([]);
  assert.deepEqual([config.name, config.dataDir, warnings], ['default', 'default.raftkv', []]);
  assert.deepEqual(toUrls(config.listenClientUrls), ['http://localhost:2379']);
  assert.deepEqual(toUrls(config.advertiseClientUrls), ['http://localhost:2379']);
  const { members, memberId } = requireBootstrap(config);
  assert.deepEqual(members, [
    { name: 'default', peerURLs: ['http://localhost:2380'], id: memberId },
  ]);
});

test('flags override the environment, which overrides the file, which overrides the defaults', async () => {
  const path = file(
    'name: from-file\nheartbeat-interval: 20\nelection-timeout: 400ms\nsnapshot-count: 7\n',
  );
  const environment = {
    RAFTKV_CONFIG_FILE: path,
    RAFTKV_NAME: 'ours',
    ETCD_NAME: 'x',
    ETCD_HEARTBEAT_INTERVAL: '30',
  };
  const { config } = await load(['--name=from-flag'], environment);
  const { name, heartbeatIntervalMs, electionTimeoutMs, snapshotCount, snapshotCatchupEntries } =
    config;
  assert.deepEqual(
    [name, heartbeatIntervalMs, electionTimeoutMs, snapshotCount, snapshotCatchupEntries],
    ['from-flag', 30, 400, 7, 100_000],
  );
  assert.equal((await load([], environment)).config.name, 'ours');
  assert.deepEqual(etcdVariables(await gatherOptions([], environment)), [
    'ETCD_HEARTBEAT_INTERVAL',
  ]);
});

test('warns about unknown environment variables, except the variables of Kubernetes, images and the client', async () => {
  const { warnings } = await load([], {
    RAFTKV_SERVICE_HOST: '10.0.0.1',
    RAFTKV_PORT_2379_TCP_ADDR: '10.0.0.1',
    RAFTKV_ENDPOINTS: 'h:1',
    ETCD_VERSION: '3.7.1',
    ETCD_SERVICE_HOST: '10.0.0.1',
    ETCD_LOCK_KEY: 'lock/1',
    RAFTKV_NAME: '',
    ETCD_NMAE: 'x',
  });
  assert.deepEqual(warnings, ['unknown environment variable ETCD_NMAE; did you mean ETCD_NAME?']);
});

test('feature gates set the options that raftkv has for them', async () => {
  const { config, warnings } = await load(['--feature-gates=InitialCorruptCheck=true']);
  assert.deepEqual([config.initialCorruptCheck, warnings], [true, []]);
  const inFile = await loadFile('feature-gates: CompactHashCheck=true,FastLeaseKeepAlive=true\n');
  assert.equal(inFile.config.comparison.compactionIntervalMs, 60_000);
  const alpha = await load(['--feature-gates=CompactHashCheck=false,AllAlpha=true']);
  assert.deepEqual(
    [alpha.config.initialCorruptCheck, alpha.config.comparison.compactionIntervalMs],
    [true, null],
  );
  assert.deepEqual(
    (await load(['--feature-gates=SetMemberLocalAddr=1,FastLeaseKeepAlive=f'])).warnings,
    [
      '--feature-gates: FastLeaseKeepAlive=false has no effect: raftkv always has this feature',
      '--feature-gates: SetMemberLocalAddr=true has no effect: raftkv does not have this feature',
    ],
  );
  assert.match(
    await refusal(['--feature-gates=InitialCoruptCheck=true']),
    /did you mean InitialCorruptCheck\?$/,
  );
});

test('reads YAML and JSON files, including etcd configuration files', async () => {
  const { config } = await loadFile(
    '{"name": "a", "listen-client-urls": ["http://h:1", "http://[::1]:1"], "listen-peer-urls": "http://h1:1", ' +
      '"initial-cluster": {"a": "http://h1:1", "b": "http://h2:1"}, "pre-vote": false}',
  );
  assert.deepEqual(
    config.listenClientUrls.map(({ host, port }) => [host, port]),
    [
      ['h', 1],
      ['::1', 1],
    ],
  );
  assert.deepEqual([config.preVote, requireBootstrap(config).members.length], [false, 2]);

  // Parts of etcd.conf.yml.sample.
  const sample = await loadFile(
    'name:\nclient-transport-security:\n  cert-file:\n  client-cert-auth: false\nproxy: "off"\nproxy-failure-wait: 5000\n' +
      'enable-pprof: true\ngrpc-keepalive-interval: 7200000000000\n',
  );
  assert.deepEqual(
    [sample.config.name, sample.config.grpcKeepaliveIntervalMs],
    ['default', 7_200_000],
  );
  assert.equal(sample.warnings.length, 4);
  const tls = await loadFile(
    'client-transport-security:\n  cert-file: /c\n  key-file: /k\n  client-cert-auth: true\n' +
      '  trusted-ca-file: /a\n' +
      'peer-transport-security:\n  auto-tls: true\n  client-cert-auth: false\n  allowed-cn: x\n',
    '--listen-client-urls=https://a:1,http://a:1',
  );
  const { clientTls, peerTls } = tls.config;
  assert.deepEqual([clientTls.cert?.path, clientTls.requiresClientCertificate], ['/c', true]);
  assert.deepEqual([peerTls.isAuto, peerTls.allowed.commonNames], [true, ['x']]);
});

test('accepts the files of etcd that have obsolete keys and YAML 1.1', async () => {
  const { config, warnings } = await loadFile(
    [
      'Name: pg1',
      'enable-v2: true',
      'debug: true',
      'log-package-levels: etcdserver=DEBUG',
      'election-timeout:',
      'election-timeout: 3000',
      'wal-dir: ~',
      'pre-vote: No',
      'quota-backend-bytes: 4.294967296e+09',
      'snapshot-count: 0',
      'log-level: warning',
      'auto-compaction-retention: "10000"',
      'initial-cluster: pg1=http://localhost:2380,pg2=http://localhost:3380,',
      'listen-client-urls: http://127.0.0.1:2379,http://127.0.0.1:2379',
      'host-whitelist: pg1,pg2,',
      'peer-transport-security:',
      '  peer-client-cert-auth: yes',
      '  ca-file: /ca',
      '  trusted-ca-file: /ca',
    ].join('\n'),
  );
  assert.deepEqual(
    warnings.map((warning) => /yaml:\d+: (?:\S+: )??([\w-]+):? [a-z]+ /.exec(warning)?.[1]),
    ['enable-v2', 'debug', 'log-package-levels', 'snapshot-count', 'ca-file', undefined],
  );
  assert.match(warnings.at(-1) ?? '', /listen-peer-urls .* is not encrypted/);
  assert.deepEqual(
    [config.name, config.electionTimeoutMs, config.walDir, config.preVote, config.quotaBytes],
    ['pg1', 3000, null, false, 2 ** 32],
  );
  assert.deepEqual(
    [config.logLevel, config.peerClientCertAuth, config.hostWhitelist],
    ['warn', true, ['pg1', 'pg2']],
  );
  assert.deepEqual(toUrls(config.listenClientUrls), ['http://127.0.0.1:2379']);
  assert.equal(requireBootstrap(config).members.length, 2);
});

test('warns about the variables that etcd 3.7 starts with, and that have no effect', async () => {
  for (const environment of [
    { ETCD_ENABLE_V2: 'true' },
    { ETCD_DEBUG: 'True' },
    { ETCD_LOG_PACKAGE_LEVELS: '*=INFO' },
    { ETCD_PROXY: 'Off' },
    { ETCD_MAX_TXN_OPS: '0' },
    { ETCD_AUTO_COMPACTION_MODE: 'revision', ETCD_AUTO_COMPACTION_RETENTION: '1h' },
    { ETCD_CIPHER_SUITES: 'TLS_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_3DES_EDE_CBC_SHA' },
    { ETCD_AUTO_TLS: 'true', ETCD_CLIENT_CERT_AUTH: 'true' },
  ] as EnvironmentVariables[]) {
    const { warnings } = await load([], environment);
    assert.match(warnings.join('\n'), /^.* no effect.*$/, JSON.stringify(environment));
  }
});

test('keeps text values of a file that look like numbers, also through a YAML alias', async () => {
  const { config } = await loadFile(
    'data-dir: &id 0123\nname: *id\ninitial-cluster-token: 12345678901234567890\n',
  );
  assert.deepEqual(
    [config.name, config.dataDir, config.initialClusterToken],
    ['0123', '0123', '12345678901234567890'],
  );
});

test('accepts the keys of etcd 3.7 that have no flag', async () => {
  const { config } = await loadFile(
    'grpc-additional-server-options: []\nsocket-options: {reuse-port: true}\n' +
      'client-transport-security: {allowed-cn: [app], skip-client-san-verification: true}\n',
  );
  assert.deepEqual(config.clientTls.allowed.commonNames, ['app']);
});

test('rejects each invalid file with its line', async () => {
  for (const [content, expected] of [
    ['name: a\n\nnmae: b\n', /yaml:3: nmae: unknown key; did you mean name\?$/],
    ['name: a\nname: b\n', /yaml:2: name repeats .*yaml:1: name; remove one of them$/],
    ['consol: off\n', /unknown key; did you mean console\?$/],
    ['hearbeat-interval: 200\n', /unknown key; did you mean heartbeat-interval\?$/],
    ['voter: 5\n', /unknown key; did you mean voters\?$/],
    ['data_dir: /x\n', /unknown key; did you mean data-dir\?$/],
    ['client-transport-securty:\n  cert-file: /x\n', /securty: unknown key/],
    ['etcd:\n  client-cert-auth: true\n', /etcd: unknown key/],
    ['x: &base {log-level: debug}\n<<: *base\n', /x: unknown key/],
    ['db-host: a\n', /db-host: unknown key/],
    ['log-level: info\nlog-level: info\n', /yaml:2: log-level repeats/],
    ['', /sets no option/],
    ['# name: a\nwal-dir:\n', /sets no option/],
    ['name:\u00a0a\nzone: b\n', /yaml:1: invalid YAML .*column 6 has the character U\+00A0$/],
    ['name:\u00a0a\n', /expected a map .*U\+00A0$/],
    ['name: a\n\u00a0\u00a0zone: b\n', /unknown key; column 1 has the character U\+00A0$/],
    ['name: a\rzone: b\r', /column 8 has the character U\+000D$/],
    ['name: a\r\nzone: @b\r\n', /yaml:2: invalid YAML .*stopped at "@" \(U\+0040\)$/],
    [
      'peer-transport-security:\n  client-cert-auth: true\n  peer-client-cert-auth: false\n',
      /peer-client-cert-auth repeats/,
    ],
    ['peer-cert-allowed-cn: ","\n', /"," has only empty entries/],
    ['proxy: on\n', /proxy is not supported/],
    ['discovery: https://discovery.example/1\n', /discovery is not supported/],
    ['name: [a\n', /yaml:\d: invalid YAML or JSON/],
    ['- name\n', /expected a map with lines such as "name: n1"/],
    ['name: a\nsnapshot-count: many\n', /yaml:2: snapshot-count: expected a whole number/],
    ['name:\n  first: a\n', /yaml:1: name: expected a single value, found a map/],
    ['\nca-file: /x\n', /yaml:2: ca-file is not supported/],
    [
      'client-transport-security:\n  cert-fil: /x\n',
      /security: cert-fil: unknown key; did you mean cert-file\?/,
    ],
    ['peer-transport-security: on\n', /yaml:1: peer-transport-security: expected a map/],
  ] as const) {
    assert.match(await refusal(['--config-file', file(content)]), expected, content);
  }
});

test('rejects each invalid configuration with one line that says what to do', async () => {
  for (const [line, expected] of [
    ['--nmae x', /^unknown flag: --nmae; did you mean --name\?$/],
    ['--config x', /^unknown flag: --config; did you mean --config-file\?$/],
    ['--conf x', /did you mean --config-file\?$/],
    ['--port 1', /did you mean --listen-client-urls\?$/],
    ['--data x', /did you mean --data-dir\?$/],
    ['--listen-peer x', /did you mean --listen-peer-urls\?$/],
    ['--force', /^unknown flag: --force; see --help$/],
    ['--name', /flag needs an argument: --name/],
    ['--pre-vote false', /"false" is not a flag/],
    ['--cert-file /x', /^--cert-file needs --key-file$/],
    ['--peer-key-file /x', /^--peer-key-file needs --peer-cert-file$/],
    [
      '--auto-tls --client-cert-auth --listen-client-urls=https://localhost:1',
      /^--auto-tls cannot verify certificates, but --client-cert-auth requires verification/,
    ],
    [
      '--cipher-suites=TLS_RSA_WITH_RC4_128_SHA',
      /^--cipher-suites: unknown cipher suite "TLS_RSA_WITH_RC4_128_SHA"/,
    ],
    ['--tls-min-version=TLS1.3 --tls-max-version=TLS1.2', /is above --tls-max-version TLS1.2/],
    ['--tls-min-version=TLS1.3 --cipher-suites=TLS_AES_128_GCM_SHA256', /has no effect on TLS 1.3/],
    ['--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=b', /cannot be used together/],
    [
      '--quota-backend-bytes=much',
      /^--quota-backend-bytes: expected a size such as .*, found "much"$/,
    ],
    [
      '--auto-compaction-retention=soon',
      /^--auto-compaction-retention: expected a duration such as 30m or 24h/,
    ],
    [
      '--auto-compaction-mode=revision --auto-compaction-retention=many',
      /expected a number of revisions, found "many"/,
    ],
    ['--backup-dir=default.raftkv/backups', /is inside --data-dir default.raftkv/],
    ['--backup-interval=1h', /--backup-interval is set, but no backups .* without --backup-dir/],
    ['--restore-from=s3://key:hidden@b/', /^(?!.*hidden).*expected a path or s3:/],
    ['--wal-dir=default.raftkv/kv-0', /is a path reserved for the files of --data-dir/],
    ['--wal-dir=default.raftkv/raft-1', /is a path reserved for the files of --data-dir/],
    ['--election-timeout=400', /400 ms is too short for --heartbeat-interval 100 ms; .*500 ms/],
    [
      '--election-timeout=51s',
      /--election-timeout: expected a duration such as .*50s, found "51s"/,
    ],
    ['--shutdown-grace=1', /expected a duration .*, found "1"/],
    ['--initial-cluster=a=http://h:1', /--name default is not in --initial-cluster \(a\)/],
    [
      '--initial-cluster=default=http://h:1',
      /has default=http:\/\/h:1, but --initial-advertise-peer-urls is/,
    ],
    ['--initial-cluster=a=http://h:1,a=http://h:1', /a=http:\/\/h:1 is listed twice/],
    ['--initial-cluster=a=http://h:1,b=http://h:1', /a and b have the same URL http:\/\/h:1/],
    ['--initial-cluster=http://h:1', /expected name=http:\/\/host:port entries/],
    ['--initial-cluster-state=joining', /expected new or existing, found "joining"/],
    ['--listen-client-urls=localhost:2379', /add http:/],
    ['--listen-client-urls=http://localhost', /the port is missing/],
    ['--listen-client-urls=http://localhost:99999', /between 0 and 65535/],
    ['--listen-client-urls=http://localhost:1/x', /remove the path/],
    [
      '--listen-client-urls=https://localhost:1',
      /https:\/\/ needs --tls-dir, or --cert-file and --key-file, or --auto-tls$/,
    ],
    ['--listen-client-urls=unix://', /add the socket path, as in unix:\/\/\/run/],
    ['--listen-client-urls=', /remove the empty entry/],
    ['--listen-client-urls=unix:///s --listen-metrics-urls=unix:///s', /use the same port/],
    ['--listen-client-urls=http://localhost:2380', /same port; give each its own/],
    ['--max-txn-ops=-1', /--max-txn-ops: expected a whole number from 1/],
    ['--pre-vote=maybe', /--pre-vote: expected true or false, found "maybe"/],
    ['--name=a,b', /--name: expected a name without spaces/],
    ['--log-level=loud', /--log-level: expected debug or info/],
    ['--enable-log-rotation', /needs a log file, but --log-outputs is default; add a file$/],
    ['--log-rotation-config-json={"maxsise":1}', /expected JSON such as .*"maxsize":100/],
    ['--config-file=/no/such/file', /config file \/no\/such\/file does not exist$/],
  ] as const) {
    assert.match(await refusal(line.split(' ')), expected, line);
  }
  assert.match(
    await refusal([], { RAFTKV_AUTH_TOKEN: 'jwt' }),
    /^RAFTKV_AUTH_TOKEN: jwt needs sign-method/,
  );
});

test('warns about URLs that other machines cannot use, and about TLS options for a URL without TLS', async () => {
  const { config, warnings } = await load([
    '--listen-client-urls=http://0.0.0.0:2379',
    '--listen-peer-urls=http://0.0.0.0:2380',
    '--initial-advertise-peer-urls=http://h1:2380',
    '--initial-cluster=default=http://h1:2380,b=http://h2:2380',
  ]);
  assert.deepEqual(toUrls(config.advertiseClientUrls), ['http://localhost:2379']);
  assert.equal(warnings.length, 2);
  assert.match(
    warnings[0] ?? '',
    /^--advertise-client-urls http:\/\/localhost:2379 is a loopback address/,
  );
  assert.match(
    warnings[1] ?? '',
    /^--listen-peer-urls http:\/\/0.0.0.0:2380: anybody who reaches this port/,
  );
  assert.deepEqual(
    (await load(['--cert-file=/c', '--key-file=/k', '--trusted-ca-file=/a'])).warnings,
    [
      '--listen-client-urls http://localhost:2379 is not encrypted: TLS options have no effect on http URLs',
    ],
  );
});

for (const prefix of ['--', '--peer-']) {
  test(`${prefix}client-cert-auth needs an authority, or a list of allowed names`, async () => {
    const port = prefix === '--' ? 'client' : 'peer';
    const listen = `--listen-${port}-urls=https://localhost:1`;
    const flags = ['cert-file=/c', 'key-file=/k', 'client-cert-auth'].map((flag) => prefix + flag);
    assert.match(
      await refusal([listen, ...flags]),
      new RegExp(`^${prefix}client-cert-auth without .* public .* set ${prefix}trusted-ca-file`),
    );
    const remedies = [`${prefix}trusted-ca-file=/a`, `--${port}-cert-allowed-hostname=h1.example`];
    for (const remedy of remedies) {
      assert.deepEqual((await load([listen, ...flags, remedy])).warnings, []);
    }
  });
}

test('a member may have several URLs of each kind, in any order', async () => {
  const { config } = await load([
    '--initial-cluster=default=http://h1:1,other=http://h2:1,default=http://h1:2',
    '--initial-advertise-peer-urls=http://h1:2,http://h1:1',
    '--listen-client-urls=http://[::1]:1,unix:///run/x.sock,http://127.0.0.1:0',
    '--listen-peer-urls=http://h1:1,http://h1:2',
  ]);
  const { members, memberId } = requireBootstrap(config);
  assert.deepEqual(members.find(({ id }) => id === memberId)?.peerURLs, [
    'http://h1:1',
    'http://h1:2',
  ]);
  assert.equal(memberId, deriveMemberId(['http://h1:1', 'http://h1:2'], 'etcd-cluster'));
  assert.deepEqual(
    config.listenClientUrls.map(({ host, port, socketPath }) => [host, port, socketPath]),
    [
      ['::1', 1, null],
      ['', 0, '/run/x.sock'],
      ['127.0.0.1', 0, null],
    ],
  );
});

test('replaces port 0 by a free port, the same for http and https, and advertises it', async () => {
  const flags = [
    '--listen-client-urls=http://127.0.0.1:0,https://127.0.0.1:0,http://[::1]:0',
    '--auto-tls',
  ];
  const { listenClientUrls, advertiseClientUrls } = await chooseFreePorts(
    (await load(flags)).config,
  );
  const [plain, secure, other] = listenClientUrls;
  assert.ok(plain && secure && other && plain.port > 0 && other.port > 0);
  assert.deepEqual(
    [plain.url, secure.url, other.url],
    [
      `http://127.0.0.1:${plain.port}`,
      `https://127.0.0.1:${plain.port}`,
      `http://[::1]:${other.port}`,
    ],
  );
  assert.deepEqual(toUrls(advertiseClientUrls), toUrls(listenClientUrls));
  const advertised = await load([
    '--listen-client-urls=http://0.0.0.0:0',
    '--advertise-client-urls=http://h:0',
  ]);
  assert.match(
    (await chooseFreePorts(advertised.config)).advertiseClientUrls[0]?.url ?? '',
    /^http:\/\/h:[1-9]\d*$/,
  );
});

test('any input gives a configuration or an error of one line', async () => {
  const flag = fc.constantFrom(...optionFlags);
  const words = fc.oneof(
    fc.constantFrom(
      '--',
      '-',
      '--=',
      '--name',
      '--name=',
      '--pre-vote',
      '--config-file',
      '-x',
      '--cert-file',
      '=',
      '',
    ),
    flag.map((name) => `--${name}`),
    fc.tuple(flag, fc.string()).map((pair) => `--${pair.join('=')}`),
    fc.constantFrom(
      'http://a:1',
      'http://[::1]:1',
      'a=http://b:1',
      '100',
      '5s',
      'new',
      'true',
      'default',
    ),
    fc.string(),
  );
  await fc.assert(
    fc.asyncProperty(fc.array(words, { maxLength: 5 }), async (args) => {
      await load(args).catch((thrown: unknown) =>
        assert.ok(thrown instanceof ConfigError, String(thrown)),
      );
    }),
  );
});

test('creates the data directory for its owner only, and rejects a path that is a file or below a file', () => {
  const path = join(folder, 'a', 'n1.raftkv');
  prepareDataDir(path);
  assertMode(path, 0o700);
  assert.equal(isExposed(path), false);
  const taken = file('not a folder');
  assert.throws(() => prepareDataDir(taken), /is a file; use a directory/);
  assert.throws(() => prepareDataDir(join(taken, 'below')), /part of its path is a file/);
});

test('rejects a data directory of etcd, instead of starting without its keys', async () => {
  const path = join(folder, 'n1.etcd');
  mkdirSync(join(path, 'member', 'snap'), { recursive: true });
  writeFileSync(join(path, 'member', 'snap', 'db'), '');
  const { config } = await load(['--data-dir', path]);
  await assert.rejects(identityAtStart(config), /contains etcd's data.*raftkv snapshot restore/);
});
