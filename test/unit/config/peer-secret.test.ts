import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chmodSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { createPeerSecret, openPeerSecret } from '../../../src/config/peer-secret.js';
import { silentLogger } from '../../../src/lib/logger.js';
import { assertMode, needs } from '../../support/systems.js';
import { type LogLine, recordingLogger } from '../lib/recording-logger.js';
import { Authority } from '../tls/certificates.js';
import { loadConfig } from './load.js';

const authority = new Authority();
after(() => authority.remove());

/** Resolves to a function that returns the current secrets. */
async function open(peerSecretFile: string | null, logger = silentLogger) {
  const secret = await openPeerSecret({ peerSecretFile, peerSecretOptional: false }, logger);
  return async () => (await secret?.keys())?.map((key) => key.secret);
}
const read = async (path: string | null) => (await open(path))();
const [old, next] = ['o'.repeat(32), 'n'.repeat(32)];

async function warningsOf(...args: string[]): Promise<readonly string[]> {
  const all = ['--advertise-client-urls=http://h1:2379', ...args];
  return (await loadConfig({ args: all, environment: {}, stderrIsTerminal: false })).warnings;
}

test('reads a changed file, and keeps its secrets while the file is unusable', async () => {
  const lines: LogLine[] = [];
  const current = await open(authority.write('changing', old), recordingLogger(lines));
  authority.write('changing', '');
  assert.deepEqual([await current(), await current()], [[old], [old]]);
  authority.write('changing', next);
  assert.deepEqual(await Promise.all([current(), current()]), [[next], [next]]);
  assert.deepEqual(
    lines.map(({ message }) => message),
    ['cannot reload the peer secret', 'reloaded the peer secret'],
  );
});

test('reads a pipe only once', needs('FIFOs'), async () => {
  const pipe = join(authority.folder, 'pipe');
  execFileSync('mkfifo', [pipe]);
  const [secrets] = await Promise.all([read(pipe), writeFile(pipe, old)]);
  assert.deepEqual(secrets, [old]);
});

test('reads one secret, or two while it is being replaced', async () => {
  assert.equal(await read(null), undefined);
  assert.deepEqual(await read(authority.write('one', `${old}\n`)), [old]);
  assert.deepEqual(await read(authority.write('two', `${next}\r\n${old}\n\n`)), [next, old]);
  const made = join(authority.folder, 'made');
  createPeerSecret(made);
  assertMode(made, 0o600);
  assert.equal((await read(made))?.length, 1);
  assert.throws(() => createPeerSecret(made), /EEXIST/);
});

test('only # begins a comment, and any other line must be a secret', async () => {
  const title = 'Peer secret of the production cluster';
  for (const comment of [`# ${title}`, '#'.repeat(40), ` #${next}`]) {
    assert.deepEqual(await read(authority.write('both', `${comment}\n${old}\n`)), [old]);
    await assert.rejects(read(authority.write('only', comment)), /has no secret/);
  }
  for (const line of [title, `// ${title}`, '-'.repeat(40), `${next} # new`, `${next}\u00a0x`]) {
    await assert.rejects(
      read(authority.write('other', `${old}\n${line}`)),
      ({ message }: Error) => {
        assert.match(message, /: line 2 is not a secret/);
        return !message.includes(line);
      },
    );
  }
  const inCode = { peerSecret: title, peerSecretFile: null, peerSecretOptional: false };
  await assert.rejects(openPeerSecret(inCode, silentLogger), /cluster.secret: line 1 is not/);
});

test('a secret may contain any characters but white space', async () => {
  for (const secret of [
    ...['//', '--', ';', 'a#'].map((start) => start + old),
    'пароль'.repeat(6),
  ]) {
    assert.deepEqual(await read(authority.write('unusual', secret)), [secret]);
  }
});

test('rejects a file without a good secret, and says how to create one', async () => {
  const cases: [string, RegExp][] = [
    [join(authority.folder, 'missing'), /^--peer-secret-file \S+missing does not exist$/],
    [authority.write('empty', '\n'), /has no secret; create one with: openssl rand -hex 32$/],
    [
      authority.write('short', `${old}\nhunter2`),
      /has a secret of 7 characters, expected at least 32; create one with/,
    ],
    [
      authority.write('three', [old, next, old].join('\n')),
      /has 3 secrets, but it must have one, or two while the secret is being/,
    ],
  ];
  for (const [path, expected] of cases) await assert.rejects(read(path), { message: expected });
});

test('warns when anybody who reaches the peer port can act as a member', async () => {
  const secret = `--peer-secret-file=${authority.write('secret', old)}`;
  const { cert, key } = authority.issue('h1', { hosts: ['h1'] });
  const tls = [
    '--listen-peer-urls=https://h1:2380',
    `--peer-cert-file=${cert}`,
    `--peer-key-file=${key}`,
  ];
  const open =
    /^--listen-peer-urls https?:\/\/h1:2380: anybody who reaches this port can act as a member, .*; (.*)$/;
  const remedyFor = async (...args: string[]) => open.exec((await warningsOf(...args)).join())?.[1];
  const plain = '--listen-peer-urls=http://h1:2380';
  const set = 'set --peer-secret-file, or use TLS with --peer-client-cert-auth';
  assert.equal(await remedyFor(plain), set);
  assert.equal(await remedyFor(...tls), set, 'TLS without certificates of callers');
  assert.equal(
    await remedyFor(plain, secret, '--peer-secret-optional'),
    'remove --peer-secret-optional when all members have the secret',
  );
  for (const args of [[plain, secret], [...tls, `--peer-trusted-ca-file=${authority.ca}`], []]) {
    assert.deepEqual(await warningsOf(...args), []);
  }
});

test('warns when other users can read the secret', needs('modes'), async () => {
  const path = authority.write('shared', old);
  chmodSync(path, 0o640);
  assert.deepEqual(await warningsOf(`--peer-secret-file=${path}`), [], 'the group may read it');
  chmodSync(path, 0o644);
  assert.match(
    (await warningsOf(`--peer-secret-file=${path}`)).join(),
    /is accessible to other users; run chmod 600/,
  );
});

test('warns when the other members will reject the certificate of this member', async () => {
  const warnings = (...[pair, ...more]: [{ cert: string; key: string }, ...string[]]) =>
    warningsOf(
      '--listen-peer-urls=https://h1:2380',
      `--peer-cert-file=${pair.cert}`,
      `--peer-key-file=${pair.key}`,
      `--peer-trusted-ca-file=${authority.ca}`,
      ...more,
    );
  const other = authority.issue('h2', { commonName: 'member', hosts: ['h2'] });
  assert.match(
    (await warnings(other)).join(),
    /^--peer-cert-file \S+h2\.crt: the other members will reject this member, because its certificate names DNS:h2, expected h1; use/,
  );
  assert.deepEqual(await warnings(other, '--peer-cert-allowed-cn=member'), []);
  const client = authority.issue('client', { hosts: ['h1'], usages: ['client'] });
  assert.match(
    (await warnings(client)).join(),
    /only valid for clients, expected the extended key usage serverAuth/,
  );
});
