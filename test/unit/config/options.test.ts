import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { isBooleanFlag, isNeverEmpty } from '../../../src/config/flags.js';
import { boolean } from '../../../src/config/option.js';
import {
  currentName,
  findOption,
  type OptionKey,
  optionList,
  options,
} from '../../../src/config/options.js';
import type { ServerConfig } from '../../../src/config/server-config.js';
import { unsupportedFlags } from '../../../src/config/unsupported.js';
import { loadConfig } from './load.js';

const load = (...args: string[]) => loadConfig({ args, environment: {}, stderrIsTerminal: false });

const TLS = '--cert-file=/c --key-file=/k';
const PEER_TLS = '--peer-cert-file=/c --peer-key-file=/k';

/**
 * Options that the configuration stores under another name. Each row has flags, and what the first
 * flag sets.
 */
const resolved: readonly (readonly [
  flags: string,
  at: (config: ServerConfig) => unknown,
  expected: unknown,
])[] = [
  ['--zone=eu-1a', ({ zone }) => zone, 'eu-1a'],
  ['--voters=5 --join=localhost:1', ({ selfManagement }) => selfManagement?.voters, 5],
  [
    '--allow-bootstrap=false --join=localhost:1',
    ({ selfManagement }) => selfManagement?.allowsBootstrap,
    false,
  ],
  [
    '--leave-on-stop --join=localhost:1',
    ({ selfManagement }) => selfManagement?.leavesOnStop,
    true,
  ],
  [TLS, ({ clientTls }) => clientTls.cert?.path, '/c'],
  ['--key-file=/k --cert-file=/c', ({ clientTls }) => clientTls.key?.path, '/k'],
  [`--client-cert-auth ${TLS}`, ({ clientTls }) => clientTls.requiresClientCertificate, true],
  [`--trusted-ca-file=/a ${TLS}`, ({ clientTls }) => clientTls.ca?.path, '/a'],
  [`--client-crl-file=/r ${TLS}`, ({ clientTls }) => clientTls.crl?.path, '/r'],
  [
    `--client-cert-allowed-hostname=a.b,c.d ${TLS}`,
    ({ clientTls }) => clientTls.allowed.hostnames,
    ['a.b', 'c.d'],
  ],
  ['--auto-tls', ({ clientTls }) => clientTls.isAuto, true],
  [
    `--client-cert-file=/x --client-key-file=/y ${TLS}`,
    ({ clientTls }) => clientTls.clientCert?.path,
    '/x',
  ],
  [
    `--client-key-file=/y --client-cert-file=/x ${TLS}`,
    ({ clientTls }) => clientTls.clientKey?.path,
    '/y',
  ],
  [PEER_TLS, ({ peerTls }) => peerTls.cert?.path, '/c'],
  ['--peer-key-file=/k --peer-cert-file=/c', ({ peerTls }) => peerTls.key?.path, '/k'],
  [`--peer-client-cert-auth ${PEER_TLS}`, ({ peerTls }) => peerTls.requiresClientCertificate, true],
  [`--peer-trusted-ca-file=/a ${PEER_TLS}`, ({ peerTls }) => peerTls.ca?.path, '/a'],
  [`--peer-crl-file=/r ${PEER_TLS}`, ({ peerTls }) => peerTls.crl?.path, '/r'],
  [
    `--peer-cert-allowed-cn=a,b ${PEER_TLS}`,
    ({ peerTls }) => peerTls.allowed.commonNames,
    ['a', 'b'],
  ],
  [
    `--peer-cert-allowed-hostname=a.b ${PEER_TLS}`,
    ({ peerTls }) => peerTls.allowed.hostnames,
    ['a.b'],
  ],
  [`--peer-skip-client-san-verification ${PEER_TLS}`, ({ peerTls }) => peerTls.checksOrigin, false],
  ['--peer-auto-tls', ({ peerTls }) => peerTls.isAuto, true],
  [
    `--peer-client-cert-file=/x --peer-client-key-file=/y ${PEER_TLS}`,
    ({ peerTls }) => peerTls.clientCert?.path,
    '/x',
  ],
  [
    `--peer-client-key-file=/y --peer-client-cert-file=/x ${PEER_TLS}`,
    ({ peerTls }) => peerTls.clientKey?.path,
    '/y',
  ],
  ['--self-signed-cert-validity=5', ({ clientTls }) => clientTls.autoValidityYears, 5],
  [
    '--cipher-suites=TLS_RSA_WITH_AES_128_GCM_SHA256',
    ({ peerTls }) => peerTls.rules.ciphers !== null,
    true,
  ],
  ['--tls-min-version=TLS1.3', ({ clientTls }) => clientTls.rules.minVersion, 'TLSv1.3'],
  ['--tls-max-version=TLS1.2', ({ clientTls }) => clientTls.rules.maxVersion, 'TLSv1.2'],
  ['--quota-backend-bytes=1000', ({ quotaBytes }) => quotaBytes, 1000],
  ['--quota-backend-bytes=-1', ({ quotaBytes }) => quotaBytes, null],
  [
    '--auto-compaction-mode=revision --auto-compaction-retention=9',
    ({ autoCompaction }) => autoCompaction,
    { mode: 'revision', retainedRevisions: 9 },
  ],
  [
    '--auto-compaction-retention=30m',
    ({ autoCompaction }) => autoCompaction,
    { mode: 'periodic', retentionMs: 18e5 },
  ],
  ['--corrupt-check-time=12h', ({ comparison }) => comparison.intervalMs, 43_200_000],
  ['--compact-hash-check-enabled', ({ comparison }) => comparison.compactionIntervalMs, 60_000],
  [
    '--compact-hash-check-time=5s --compact-hash-check-enabled',
    (config) => config.comparison.compactionIntervalMs,
    5e3,
  ],
  ['--backup-dir=/b', ({ backups }) => backups?.directory, '/b'],
  ['--backup-interval=2h --backup-dir=/b', ({ backups }) => backups?.intervalMs, 7_200_000],
  ['--backup-retention=3 --backup-dir=/b', ({ backups }) => backups?.retention, 3],
  ['--backup-dir=s3://b/p', ({ backups }) => backups?.directory, 's3://b/p/'],
  ['--restore-from=s3://b/p', ({ restoreFrom }) => restoreFrom, 's3://b/p'],
  ['--restore-from=s3://b/p --backup-dir=s3://b/q', ({ restoreFrom }) => restoreFrom, 's3://b/p'],
  ['--grpc-keepalive-interval=0s', (config) => config.grpcKeepaliveIntervalMs, Infinity],
  ['--grpc-keepalive-timeout=0', (config) => config.grpcKeepaliveTimeoutMs, Infinity],
  ['--watch-progress-notify-interval=1ms', (config) => config.watchProgressNotifyIntervalMs, 100],
];

test('options that the configuration stores under another name have the right values', async () => {
  for (const [flags, at, expected] of resolved) {
    const [first = '', ...others] = flags.split(' ');
    assert.deepEqual(at((await load(first, ...others)).config), expected, flags);
    const without = await load(...others).catch(() => null);
    if (without !== null) {
      assert.notDeepEqual(at(without.config), expected, `${first} changes nothing`);
    }
  }
});

/** An option of each kind of value that flags, variables and the file read in their own way. */
const kinds: readonly (readonly [key: OptionKey, texts: readonly string[], expected: unknown])[] = [
  ['preVote', ['false', '0', 'F'], false],
  ['maxTxnOps', ['16', '0x10', '0b1_0000', '0o20', '+16'], 16],
  ['shutdownGraceMs', ['90s', '1m30s', '1.5m', '90000ms'], 90_000],
  ['heartbeatIntervalMs', ['150', '150ms', '0.15s'], 150],
  ['logLevel', ['panic', 'FATAL'], 'fatal'],
];

test('accepts values in every form of Go, from flags and the environment, and with former names of flags', async () => {
  for (const [key, texts, expected] of kinds) {
    const { flag } = options[key];
    const name = `ETCD_EXPERIMENTAL_${flag.toUpperCase().replaceAll('-', '_')}`;
    for (const text of texts) {
      assert.deepEqual(
        (await load(`--${flag}=${text}`)).config[key as 'preVote'],
        expected,
        `--${flag}=${text}`,
      );
      const { config } = await loadConfig({
        args: [],
        environment: { [name]: text },
        stderrIsTerminal: false,
      });
      assert.deepEqual(config[key as 'preVote'], expected, `${name}=${text}`);
    }
  }
  assert.equal((await load('-pre-vote', '-name', 'n1')).config.preVote, true);
  assert.deepEqual((await load('--log-output=stdout')).config.logOutputs, ['stdout']);
});

/** `etcd --help` of 3.7.5: a flag in each line, with its default unless the help describes it. */
const etcdFlags = readFileSync(new URL('etcd-3.7.5-flags.txt', import.meta.url), 'utf8')
  .trimEnd()
  .split('\n')
  .map((line) => {
    const [, flag = '', quoted, number] = /^--([a-z0-9-]+)(?: '(.*)'| (\d+))?$/.exec(line) ?? [];
    const value = quoted ?? number;
    return [
      flag,
      value === '${name}.etcd' || value === 'math.MaxUint32' ? undefined : value,
    ] as const;
  });

test('accepts every flag of etcd with its default', async () => {
  assert.ok(etcdFlags.length > 100);
  for (const [flag, value] of etcdFlags) {
    const isBoolean = isBooleanFlag(flag);
    assert.ok(isBoolean !== undefined, `--${flag} is unknown`);
    if (value === undefined ? !isBoolean : value === '' && isNeverEmpty(flag)) continue;
    const { warnings } = await load(value === undefined ? `--${flag}` : `--${flag}=${value}`);
    const others = warnings.filter((warning) => !warning.startsWith(`--${flag} has no effect: `));
    assert.deepEqual(others, [], flag);
  }
});

test('has the defaults of etcd, except those that docs/reference/differences-from-etcd.md lists', () => {
  const different = etcdFlags.filter(([flag, value]) => {
    const option = findOption(flag);
    // The two defaults of URLs that members advertise are only derived in another way.
    if (!option || !value || /advertise|initial-cluster$/.test(flag)) return false;
    return (
      JSON.stringify(option.read(undefined, flag)) !== JSON.stringify(option.read(value, flag))
    );
  });
  assert.deepEqual(
    different.map(([flag]) => flag),
    [
      'grpc-keepalive-min-time',
      'grpc-keepalive-interval',
      'grpc-keepalive-timeout',
      'auto-compaction-retention',
      'cors',
      'host-whitelist',
      'log-format',
    ],
  );
});

test('a flag that only etcd has is rejected, or accepted with a warning that it has no effect', async () => {
  for (const flag of unsupportedFlags) {
    assert.equal(findOption(flag), undefined, flag);
    const said = await load(`--experimental-${flag}=some-value`).then(
      ({ warnings }) => warnings.join(),
      (thrown: Error) => thrown.message,
    );
    const expected =
      flag === 'logger'
        ? /^$/
        : /^--\S+ (is not supported by raftkv .*; remove it|has no effect: .*)$/;
    assert.match(said, expected, flag);
  }
  assert.deepEqual(
    (await load('--enable-v2=false', '--proxy=off')).warnings.length,
    2,
    'switched off',
  );
});

test('every flag has one name, one option, and a default that is valid', () => {
  const flags = optionList.map(({ flag }) => flag);
  assert.equal(new Set(flags).size, flags.length);
  for (const { key } of optionList) {
    assert.equal(currentName(options[key].flag), options[key].flag);
    assert.doesNotThrow(() => options[key].read(undefined, key));
    assert.equal(isBooleanFlag(options[key].flag), options[key].kind === boolean);
  }
});
