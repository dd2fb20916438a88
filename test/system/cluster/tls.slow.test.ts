import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { connect } from '../../../src/client.js';
import { auth, methods } from '../../support/wire/etcd-messages.js';
import { GrpcConnection } from '../../support/wire/grpc-connection.js';
import { type Decoded, encode } from '../../support/wire/protobuf.js';
import { raftkv, run } from '../../unit/cli/raftkv.js';
import { Authority } from '../../unit/tls/certificates.js';
import { callOnce, Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { Workload } from './workloads.js';

/*
 * Members and clients with certificates, several URLs, a shared secret and signed tokens.
 */

const options = { timeout: TEST_TIMEOUT_MS };
// Both are intermediate authorities. Nobody has the certificate of their root.
const root = new Authority('root');
const [first, second] = [new Authority('first', root), new Authority('second', root)];
const trusted = first.write('trusted.crt', first.pem);
const secret = first.write('secret', 's'.repeat(32));
const { privateKey, publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const signKey = first.write('jwt.key', privateKey.export({ type: 'pkcs1', format: 'pem' }));
const verifyKey = first.write('jwt.pub', publicKey.export({ type: 'spki', format: 'pem' }));

let cluster: Cluster;
let endpoints: string;

/** Writes certificates for all members and for the client alice, always into the same files. */
function issueAll(by: Authority): void {
  for (const name of [...cluster.members.map((member) => member.name), 'alice']) {
    const client = { commonName: name, hosts: [], usages: ['client'] as const };
    const { cert, key } = by.issue(name, name === 'alice' ? client : { commonName: 'member' });
    first.write(`${name}.key`, readFileSync(key));
    first.write(`${name}.crt`, readFileSync(cert));
  }
}

const file = (name: string) => join(first.folder, name);

/**
 * Each member has two peer URLs. Nobody listens on the first. The second of m3 is a socket file.
 */
function peerUrlsOf({ name, args }: MemberProcess): [string, string] {
  const url = args[args.indexOf('--listen-peer-urls') + 1] as string;
  return [
    `https://127.0.0.1:${name.slice(1)}`,
    name === 'm3' ? `unixs://${file('m3-peer.sock')}` : url,
  ];
}

function start(member: MemberProcess, ...more: readonly string[]): void {
  const { name, clientPort } = member;
  const initialCluster = cluster.members.flatMap((listed) =>
    peerUrlsOf(listed).map((url) => `${listed.name}=${url}`),
  );
  const clientUrls = [
    `https://127.0.0.1:${clientPort}`,
    `http://127.0.0.1:${clientPort}`,
    `unix://${file(name)}`,
  ];
  const token = `jwt,sign-method=RS256,pub-key=${verifyKey}${name === 'm3' ? '' : `,priv-key=${signKey}`}`;
  member.start([
    '--listen-peer-urls',
    peerUrlsOf(member)[1],
    '--initial-advertise-peer-urls',
    peerUrlsOf(member).join(),
    '--initial-cluster',
    initialCluster.join(),
    '--peer-secret-file',
    secret,
    '--peer-cert-file',
    file(`${name}.crt`),
    '--peer-key-file',
    file(`${name}.key`),
    '--peer-client-cert-auth',
    '--peer-trusted-ca-file',
    trusted,
    '--peer-cert-allowed-cn',
    'member',
    '--listen-client-urls',
    clientUrls.join(),
    '--advertise-client-urls',
    clientUrls[0] as string,
    '--cert-file',
    file(`${name}.crt`),
    '--key-file',
    file(`${name}.key`),
    '--client-cert-auth',
    '--trusted-ca-file',
    trusted,
    '--auth-token',
    token,
    '--bcrypt-cost=4',
    ...more,
  ]);
}

before(async () => {
  cluster = await Cluster.prepare({ program: 'raftkv', members: 3, peerScheme: 'https' });
  issueAll(first);
  endpoints = cluster.members.map(({ clientPort }) => `https://127.0.0.1:${clientPort}`).join();
  for (const member of cluster.members) start(member);
  await cluster.ready();
});

after(async () => {
  await cluster?.destroy();
  for (const authority of [root, first, second]) authority.remove();
});

const alice = ['--cacert', trusted, '--cert', file('alice.crt'), '--key', file('alice.key')];

test('clients connect with a certificate, and over a socket file', options, async (t) => {
  assert.equal(
    (await raftkv(['--endpoints', endpoints, ...alice, 'put', 'greeting', 'hello'])).stdout,
    'OK\n',
  );
  const environment = {
    ETCDCTL_CACERT: trusted,
    ETCDCTL_CERT: file('alice.crt'),
    ETCDCTL_KEY: file('alice.key'),
  };
  const status = await raftkv(['--endpoints', endpoints, 'status'], { environment });
  assert.match(status.stdout, /cluster healthy: 3 of 3 members/);
  const without = await raftkv(['--endpoints', endpoints, '--cacert', trusted, 'get', 'greeting']);
  assert.match(
    without.stderr,
    /^Error: no endpoint answers \(.*closed the connection.*see --cert-dir, or --cacert, --cert and --key\n$/,
  );
  assert.equal(
    (await raftkv(['--endpoints', `unix:${file('m1')}`, 'get', 'greeting'])).stdout,
    'greeting\nhello\n',
  );
  const etcdctl = await run('etcdctl', [
    '--endpoints',
    endpoints,
    ...alice,
    'get',
    'greeting',
  ]).catch(() => null);
  if (etcdctl === null) t.diagnostic('etcdctl is not installed');
  else assert.equal(etcdctl.stdout, 'greeting\nhello\n');
});

test('the health check of the image connects with a client certificate', options, async () => {
  const check = fileURLToPath(new URL('../../../dist/program/healthcheck.js', import.meta.url));
  const [url] = endpoints.split(',') as [string];
  const environment = { RAFTKV_LISTEN_CLIENT_URLS: url };
  assert.equal((await run(process.execPath, [check], { environment })).code, 1);
  const pair = {
    RAFTKV_CLIENT_CERT_FILE: file('alice.crt'),
    RAFTKV_CLIENT_KEY_FILE: file('alice.key'),
  };
  const healthy = await run(process.execPath, [check], {
    environment: { ...environment, ...pair },
  });
  assert.equal(healthy.stdout, `${url}/livez answers 200\n`);
});

test(
  'members reject a peer with another secret or a foreign certificate, and log the reason',
  options,
  async () => {
    const [other, , member] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
    const foreign = second.issue('foreign', { commonName: 'member' });
    for (const [args, reason] of [
      [
        ['--peer-secret-file', first.write('other-secret', 'x'.repeat(32))],
        /it uses another secret/,
      ],
      [
        ['--peer-cert-file', foreign.cert, '--peer-key-file', foreign.key],
        /signed by an unknown authority.*rejected conn/,
      ],
    ] as const) {
      await member.kill(); // its socket files remain
      start(member, ...args);
      await other.logs(reason);
    }
    await member.kill();
    start(member);
    await cluster.ready();
  },
);

test(
  'all certificates and their authority are replaced without an interruption',
  options,
  async (t) => {
    const tls = { caFile: trusted, certFile: file('alice.crt'), keyFile: file('alice.key') };
    const client = await connect({
      endpoints: endpoints.split(','),
      tls,
      defaultTimeoutMs: TEST_TIMEOUT_MS,
    });
    t.after(() => client.close());
    const puts = new Workload('puts', () => client.put('key', 'value'));
    // The usual order: trust both authorities, renew all certificates, then trust only the new one.
    first.write('trusted.crt', first.pem + second.pem);
    issueAll(second);
    first.write('trusted.crt', second.pem);
    for (const member of cluster.members) {
      await member.terminate();
      start(member);
      await cluster.memberReady(member);
      const url = `https://127.0.0.1:${member.clientPort}`;
      assert.equal(
        (await raftkv(['--endpoints', url, ...alice, 'get', 'greeting'])).stdout,
        'greeting\nhello\n',
      );
      await puts.progress(5);
    }
    await puts.stop();
  },
);

test(
  'every member accepts a signed token, but one with only the public key issues none',
  options,
  async () => {
    const [member, , verifier] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
    const login = { name: 'root', password: 'secret' };
    await callOnce(member.clientPort, auth.userAdd, login);
    await callOnce(member.clientPort, auth.userGrantRole, { user: 'root', role: 'root' });
    await callOnce(member.clientPort, auth.enable, {});
    await cluster.ready(); // all members have applied it
    await assert.rejects(
      callOnce(verifier.clientPort, auth.authenticate, login),
      /verify-only key/,
    );
    const { token } = (await callOnce(member.clientPort, auth.authenticate, login)) as {
      token: string;
    };
    assert.match(token, /^eyJ/);
    for (const { clientPort, log } of cluster.members) {
      const connection = await GrpcConnection.open('127.0.0.1', clientPort);
      const put = encode(methods.put.request, { key: 'a' });
      const reply = await connection.call(methods.put.path, put, TEST_TIMEOUT_MS, [
        ['token', token],
      ]);
      connection.close();
      assert.equal(reply.message, '');
      assert.ok(!log.includes(token));
    }
  },
);

const peer = root.issue('peer');
const peerFiles = [
  '--peer-cert-file',
  peer.cert,
  '--peer-key-file',
  peer.key,
  '--peer-trusted-ca-file',
  root.ca,
];

for (const extraArgs of [peerFiles, ['--peer-auto-tls']]) {
  test(`members with ${extraArgs[0]} change from http to https one by one`, options, async (t) => {
    const moving = await Cluster.start({ program: 'raftkv', members: 3, extraArgs });
    t.after(() => moving.destroy());
    for (const member of moving.members) {
      const { args, clientPort } = member;
      const url = args[args.indexOf('--listen-peer-urls') + 1]!.replace('http:', 'https:');
      const { header } = await callOnce(clientPort, methods.put, { key: member.name });
      await callOnce(clientPort, methods.memberUpdate, {
        ID: (header as Decoded)['member_id'],
        peerURLs: [url],
      });
      await member.terminate();
      member.start(['--listen-peer-urls', url, '--initial-advertise-peer-urls', url]);
      await moving.ready();
    }
    // One direction is enough for two members, so only the log shows a failure of the other.
    for (const { log } of moving.members) assert.doesNotMatch(log, /unknown authority/);
  });
}

test('--auto-tls and --peer-auto-tls create certificates and keep them', options, async (t) => {
  const auto = await Cluster.prepare({ program: 'raftkv', members: 1, peerScheme: 'https' });
  t.after(() => auto.destroy());
  const [member] = auto.members as [MemberProcess];
  const urls = [`https://127.0.0.1:${member.clientPort}`, `http://127.0.0.1:${member.clientPort}`];
  const certificate = () =>
    readFileSync(join(member.dataDir, 'fixtures', 'client', 'cert.pem'), 'utf8');
  const made: string[] = [];
  for (let incarnations = 0; incarnations < 2; incarnations++) {
    member.start(['--auto-tls', '--peer-auto-tls', '--listen-client-urls', urls.join()]);
    await auto.ready();
    made.push(certificate());
    await member.terminate();
  }
  assert.equal(made[0], made[1]);
});
