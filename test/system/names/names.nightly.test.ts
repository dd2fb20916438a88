import assert from 'node:assert/strict';
import { lookup } from 'node:dns/promises';
import { mkdtempSync, readdirSync, readFileSync } from 'node:fs';
import { createServer as createHttp2Server } from 'node:http2';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import type { PeerCertificate, TLSSocket } from 'node:tls';
import { GrpcChannel } from '../../../src/client/grpc-channel.js';
import { createPeerSecret } from '../../../src/config/peer-secret.js';
import { resolveHost } from '../../../src/lib/names.js';
import { wrongOriginReason } from '../../../src/tls/peer-certificate.js';
import { run } from '../../support/programs.js';
import { Relay } from '../../support/relay.js';
import { until } from '../../support/until.js';
import { Running } from '../../unit/cli/processes.js';
import { isInstalled, MemberProcess, TEST_TIMEOUT_MS } from '../cluster/harness.js';
import { DnsServer } from './dns-server.js';
import { enterSandbox, Sandbox } from './sandbox.js';

const skip = isInstalled('raftkv') ? enterSandbox() : 'needs npm run build';
const sandbox = (skip ? null : await Sandbox.create()) as Sandbox;

/** The system then waits for a silent name for minutes, which is longer than `until` does. */
const PATIENT = 'options timeout:30 attempts:5';
const KUBERNETES =
  'search default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5';

/** @param settings of /etc/resolv.conf */
function scenario(title: string, settings: string, body: (t: TestContext) => Promise<void>): void {
  test(title, { skip, timeout: TEST_TIMEOUT_MS }, (t) => {
    sandbox.reset(settings);
    return body(t);
  });
}

/** Returns a function that starts a replica, with `under` as a wrapper command. */
function replicas(t: TestContext) {
  const folder = mkdtempSync(join(sandbox.folder, 'cluster-'));
  const secret = join(folder, 'secret');
  createPeerSecret(secret);
  return (name: string, flags: readonly string[], under: readonly string[]): MemberProcess => {
    const dataDir = join(folder, name);
    const own = [`--name=${name}`, `--data-dir=${dataDir}`, `--peer-secret-file=${secret}`];
    const member = new MemberProcess(name, 2379, dataDir, 'raftkv', own);
    t.after(() => member.kill());
    member.start(flags, under);
    return member;
  };
}

function writes(member: MemberProcess, host: string): Promise<void> {
  const put = { method: 'POST', body: '{"key":"aw=="}' };
  return member.until('accepts a write', () =>
    fetch(`http://${host}:2379/v3/kv/put`, put).then(
      ({ ok }) => ok,
      () => false,
    ),
  );
}

async function exitCodeOf(program: Running): Promise<number | string | null> {
  let code: number | string | null = null;
  void program.ended.then((ending) => (code = ending));
  await until('the program exits', () => code !== null).finally(() => program.kill());
  return code;
}

/** Forwards the peer port from one address to another. Returns a function that resets. */
async function forward(t: TestContext, from: string, to: string): Promise<() => void> {
  const relay = await new Relay(`${to}:2380`, 2380, from).open();
  t.after(() => relay.close());
  return () => relay.breakConnections();
}

scenario(
  'members reconnect and stop while DNS is silent for the name of a stopped member',
  `search example.test\n${PATIENT}`,
  async (t) => {
    const { dns } = sandbox;
    const start = replicas(t);
    const members: MemberProcess[] = [];
    const resets: (() => void)[] = [];
    for (const n of [1, 2, 3]) {
      dns.records.set(`m${n}.example.test`, [`127.0.1.${n}`]);
      resets.push(await forward(t, `127.0.1.${n}`, `127.0.2.${n}`));
      const flags = [
        '--join=m1:2380,m2:2380,m3:2380',
        `--initial-advertise-peer-urls=http://m${n}:2380`,
        `--listen-peer-urls=http://127.0.2.${n}:2380`,
        `--listen-client-urls=http://127.0.2.${n}:2379`,
      ];
      // The pool has the size that it has in an application which embeds a member.
      members.push(start(`m${n}`, flags, ['env', 'UV_THREADPOOL_SIZE=4']));
    }
    const [first, second, third] = members as [MemberProcess, MemberProcess, MemberProcess];
    await Promise.all(members.map((member, i) => writes(member, `127.0.2.${i + 1}`)));

    dns.silent.add('m3');
    dns.asked.length = 0;
    await third.kill();
    const asked = () => dns.asked.filter((name) => name === 'm3.example.test').length;
    await until('the others have asked for its name twice each', () => asked() >= 4);
    for (const reset of resets) reset();

    await writes(first, '127.0.2.1');
    await writes(second, '127.0.2.2');
    for (const member of [first, second]) void member.terminate();
    assert.deepEqual([await first.ended(), await second.ended()], [0, 0]);
  },
);

scenario('the cluster keeps serving when all addresses change while it runs', '', async (t) => {
  const hosts = [await sandbox.addHost(), await sandbox.addHost(), await sandbox.addHost()];
  const addresses = hosts.map(({ address }) => address);
  sandbox.dns.records.set('peers.test', addresses);
  const start = replicas(t);
  const flags = ['--join=peers.test:2380', '--listen-client-urls=http://0.0.0.0:2379'];
  const members = hosts.map(({ enter }, i) => start(`m${i}`, flags, enter));
  await Promise.all(members.map((member, i) => writes(member, `[${addresses[i]}]`)));

  const changed = addresses.map((address) => address.replace('::1:', '::2:'));
  for (const [i, { enter }] of hosts.entries()) {
    const script = `ip address flush dev eth0 && ip address add ${changed[i]}/64 dev eth0 nodad`;
    await run('nsenter', [...enter.slice(1), 'sh', '-c', script]);
  }
  sandbox.dns.records.set('peers.test', changed);
  for (const [i, member] of members.entries()) {
    await writes(member, `[${changed[i]}]`);
    await member.logs(/because this machine has a new address/);
    assert.doesNotMatch(member.log, /moved the data aside/);
  }
});

scenario(
  'replicas with the addresses of the chart form a cluster on IPv6',
  KUBERNETES,
  async (t) => {
    const peers = 'raftkv-peers.default.svc';
    const chart = readFileSync(new URL('../../../config/helm/templates/_pod.tpl', import.meta.url));
    const flags = [...String(chart).matchAll(/^(join|[\w-]+-urls): (.*)/gm)].map(
      ([, flag, value]) =>
        `--${flag}=${value}`.replace('{{ $scheme }}', 'http').replace('{{ $peers }}', peers),
    );
    assert.ok(flags.includes('--listen-peer-urls=http://0.0.0.0:2380'), flags.join(' '));
    const pods = [await sandbox.addHost(), await sandbox.addHost(), await sandbox.addHost()];
    const { records } = sandbox.dns;
    records.set(
      `${peers}.cluster.local`,
      pods.map(({ address }) => address),
    );
    const start = replicas(t);
    const started = pods.map(({ address, enter }, i) => {
      const name = `raftkv-${i}`;
      records.set(`${name}.${peers}.cluster.local`, [address]);
      const own = flags.map((flag) => flag.replace('$(POD_NAME)', name));
      return writes(start(name, own, enter), `[${address}]`);
    });
    await Promise.all(started);

    const list = new Running([`--endpoints=${peers}:2379`, '--dial-timeout=60s', 'member', 'list']);
    assert.equal(await exitCodeOf(list), 0, list.stderr);
    assert.equal(list.stdout.match(/, started, raftkv-\d, /g)?.length, 3, list.stdout);
  },
);

scenario('a replica does not bootstrap while DNS is silent for a name in --join', '', async (t) => {
  sandbox.dns.silent.add('others');
  const flags = ['--join=localhost:2380,others:2380', '--voters=1'];
  const member = replicas(t)('alone', [...flags, '--listen-peer-urls=http://127.0.0.1:2380'], []);
  await member.logs(/others:2380: the name has no address, or DNS does not answer/);
  sandbox.dns.records.set('others', ['127.0.0.1']);
  sandbox.dns.silent.clear();
  await writes(member, '127.0.0.1');
});

scenario('0.0.0.0 serves IPv4 on a host where IPv6 is disabled', '', async (t) => {
  const { enter } = await sandbox.addHost();
  const [nsenter = '', ...there] = enter;
  await run(nsenter, [...there, 'sh', '-c', 'echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6']);
  const member = replicas(t)('alone', ['--listen-client-urls=http://0.0.0.0:2379'], enter);
  await member.logs(/ready to serve client requests/);
  const put = ['--endpoints=127.0.0.1:2379', '--command-timeout=60s', 'put', 'k', 'v'];
  assert.equal(await run(nsenter, [...there, member.executable, ...put]), 'OK\n');
});

scenario(
  'a member stops while DNS is silent for its bucket and its collector',
  `search .\n${PATIENT}`,
  async (t) => {
    const { dns } = sandbox;
    dns.silent.add('store').add('collector');
    const flags = [
      '--backup-dir=s3://backups',
      '--restore-from=none',
      '--enable-distributed-tracing',
      '--distributed-tracing-address=collector:4317',
      '--distributed-tracing-sampling-rate=1000000',
    ];
    const aws = ['AWS_ENDPOINT_URL=http://store', 'AWS_ACCESS_KEY_ID=a', 'AWS_SECRET_ACCESS_KEY=b'];
    const member = replicas(t)('alone', flags, ['env', ...aws]);
    await writes(member, '127.0.0.1');
    await member.until('asks for its bucket', () => dns.asked.includes('store'));
    void member.terminate();
    assert.equal(await member.ended(), 0);
    assert.ok(dns.asked.includes('collector'), dns.asked.join());
  },
);

scenario('a member stops while DNS is silent for the name to listen on', KUBERNETES, async (t) => {
  sandbox.dns.silent.add('own');
  const member = replicas(t)('alone', ['--listen-client-urls=http://own:2379'], []);
  await member.until('asks for the name', () => sandbox.dns.asked.length > 0);
  assert.equal(await member.terminate(), 0, member.log);
});

scenario('a command and an application exit while DNS is silent', PATIENT, async () => {
  sandbox.dns.silent.add('member');
  const library = new URL('../../../dist/esm/client.js', import.meta.url).href;
  const script = `import { connect } from '${library}';
    await connect({ endpoints: ['member:2379'], defaultTimeoutMs: 500 }).catch(console.log);`;
  const application = new Running(
    ['--input-type=module', '-e', script],
    {},
    { program: [process.execPath] },
  );
  const command = new Running(['--endpoints=member:2379', '--command-timeout=500ms', 'get', 'k']);
  assert.deepEqual(await Promise.all([application, command].map(exitCodeOf)), [0, 1]);
  assert.match(application.stdout, /CLIENT_UNREACHABLE|COORDINATION_/);
});

scenario('a client follows a name that is new, and that changes its address', '', async (t) => {
  const server = createHttp2Server().listen(2379, '::1');
  const channel = new GrpcChannel('member:2379');
  t.after(() => {
    channel.close();
    server.close();
  });
  const says = (text: string) =>
    until(`the channel says "${text}"`, async () => {
      const outcome = await channel.ready(TEST_TIMEOUT_MS).then(() => 'ready', String);
      return outcome.includes(text);
    });
  await says('this host name is not known');
  sandbox.dns.records.set('member', ['127.0.0.9']);
  await says('connection refused');
  sandbox.dns.records.set('member', ['127.0.0.9', '::1']);
  await says('ready');
});

scenario('names resolve as they do for other programs', '', async () => {
  const { records } = sandbox.dns;
  records.set('db', ['10.0.0.1']).set('db.one.test', ['10.0.0.2']).set('db.two.test', ['10.0.0.3']);
  records.set('a.b', ['10.0.0.4']).set('a.b.two.test', ['10.0.0.5']).set('listed', ['10.0.0.6']);
  records.set('six.two.test', ['fd00::6']).set('both', ['fd00::7', '10.0.0.7']);
  records.set('empty.one.test', []).set('empty.two.test', ['10.0.0.8']);
  const names = 'db db. DB a.b six both empty listed alias commented absent localhost'.split(' ');
  const ofSystem = async (name: string) =>
    (await lookup(name, { all: true })).map(({ address }) => address);
  const outcome = (result: Promise<string[]>) =>
    result.then(
      (addresses) => addresses.sort(),
      ({ code }: NodeJS.ErrnoException) => code,
    );
  for (const settings of [
    'search one.test two.test',
    'search one.test two.test\noptions edns0 ndots:5',
    'search one.test\noptions ndots:0',
    'search one.test\ndomain two.test.\n# search one.test',
    'search .',
  ]) {
    sandbox.write('/etc/resolv.conf', `nameserver fd00::1\n${settings}\n`);
    sandbox.write('/etc/hosts', '127.0.0.1 localhost\n10.0.1.1\tListed alias # commented\n');
    for (const name of names) {
      const expected = await outcome(ofSystem(name));
      assert.deepEqual(await outcome(resolveHost(name)), expected, `${name} with ${settings}`);
    }
  }
  sandbox.write('/etc/hosts', '10.0.1.2 rooted.test.\n');
  assert.deepEqual(await resolveHost('rooted.test'), ['10.0.1.2']);
  assert.deepEqual(await resolveHost('localhost'), ['127.0.0.1', '::1']);
});

/** Lists a new server in /etc/resolv.conf, before the server of the sandbox. */
function addFirstServer(address: string, settings: string): Promise<DnsServer> {
  sandbox.write('/etc/resolv.conf', `nameserver ${address}\nnameserver fd00::1\n${settings}\n`);
  return DnsServer.start(53, address);
}

scenario('members and commands find names although the first DNS server fails', '', async (t) => {
  const first = await addFirstServer('127.0.3.1', `search absent.test test\n${PATIENT}`);
  for (const { records } of [first, sandbox.dns]) {
    records.set('m1.test', ['127.0.0.1']).set('m2.test', ['127.0.0.2']);
    records.set('_etcd-client._tcp.example.test', [2379]);
  }
  first.fault = 'SERVFAIL';
  const start = replicas(t);
  const members = ['m1', 'm2'].map((name) => {
    const flags = [
      '--initial-cluster=m1=http://m1:2380,m2=http://m2:2380',
      `--listen-peer-urls=http://${name}:2380`,
      `--listen-client-urls=http://${name}:2379`,
    ];
    return start(name, flags, []);
  });
  await writes(members[0] as MemberProcess, '127.0.0.1');

  for (const [fault, target] of [
    ['REFUSED', '--endpoints=m1:2379'],
    ['referral', '--endpoints=m1:2379'],
    ['silence', '--endpoints=m1.test:2379'],
    ['silence for AAAA', '--endpoints=m1:2379'],
    ['SERVFAIL', '--discovery-srv=example'],
  ] as const) {
    first.fault = fault;
    // Shorter than the timeout in /etc/resolv.conf, so the command must not wait for the server.
    const get = new Running([target, '--dial-timeout=15s', '--command-timeout=60s', 'get', 'k']);
    assert.equal(await exitCodeOf(get), 0, `${fault}: ${get.stderr}`);
  }
});

scenario('a link-local DNS server does not prevent the failover among the others', '', async () => {
  const first = await addFirstServer('127.0.3.9', 'nameserver fe80::1%lo\nsearch .');
  first.fault = 'SERVFAIL';
  sandbox.dns.records.set('_etcd-client._tcp.example.test', [2379]);
  const get = new Running(['--discovery-srv=example.test', '--dial-timeout=1s', 'get', 'k']);
  await exitCodeOf(get);
  assert.match(get.stderr, /localhost:2379/);
});

scenario('a slow DNS server overrules a later one that denies the name', '', async (t) => {
  const first = await addFirstServer('127.0.3.2', 'search .');
  first.records.set('member', ['127.0.0.9']);
  first.delayMs = 2_500;
  const member = replicas(t)('alone', ['--listen-client-urls=http://member:2379'], []);
  await writes(member, '127.0.0.9');
  // As in etcdctl, only the timeout of the command limits the lookup.
  const get = new Running(['--endpoints=member:2379', '--command-timeout=60s', 'get', 'k']);
  assert.equal(await exitCodeOf(get), 0, get.stderr);
});

scenario('lookups do not use up file descriptors', KUBERNETES, async () => {
  const count = () => readdirSync('/proc/self/fd').length;
  const [before, start] = [count(), performance.now()];
  for (let i = 0; i < 20; i++) {
    await assert.rejects(resolveHost('absent'), { code: 'ENOTFOUND' });
    const seconds = (performance.now() - start) / 1000;
    assert.ok(count() - before < 3 + seconds / 5, `${before} at first, now ${count()}`);
  }
});

scenario('the system is asked only if it has other sources of names', 'search .', async () => {
  await assert.rejects(resolveHost('printer.local'), /cannot resolve printer.local: no such host/);
  sandbox.write('/etc/nsswitch.conf', 'hosts: files mdns4_minimal [NOTFOUND=return] dns\n');
  await assert.rejects(resolveHost('printer.local'), { syscall: 'getaddrinfo' });
});

scenario(
  'callers share a lookup, which continues when one of them gives up',
  'search .',
  async () => {
    sandbox.dns.records.set('db', ['10.0.0.1']);
    const impatient = new AbortController();
    const first = resolveHost('db', impatient.signal);
    const others = Array.from({ length: 20 }, () => resolveHost('db'));
    impatient.abort();
    await assert.rejects(first, { name: 'AbortError' });
    for (const other of others) assert.deepEqual(await other, ['10.0.0.1']);
    // A busy machine can make the resolver repeat its query twice.
    assert.ok(sandbox.dns.asked.length <= 3, sandbox.dns.asked.join());
  },
);

scenario(
  'a new caller is not affected when the previous caller has aborted its lookup',
  '',
  async () => {
    sandbox.dns.records.set('db', ['10.0.0.1']);
    const impatient = new AbortController();
    const first = resolveHost('db', impatient.signal);
    impatient.abort();
    await assert.rejects(first, { name: 'AbortError' });
    assert.deepEqual(await resolveHost('db'), ['10.0.0.1']);
  },
);

scenario(
  'a name in the certificate of a peer for which DNS is silent does not delay the peer',
  `search .\n${PATIENT}`,
  async () => {
    const { dns } = sandbox;
    dns.silent.add('stopped');
    dns.records.set('running', ['10.0.0.1']);
    const socket = {
      remoteAddress: '::ffff:10.0.0.1',
      once: () => undefined,
    };
    const certificate = { subjectaltname: 'DNS:stopped, DNS:running' } as PeerCertificate;
    const silence = resolveHost('stopped', AbortSignal.timeout(TEST_TIMEOUT_MS)).catch(
      () => 'failed',
    );
    assert.equal(
      await Promise.race([silence, wrongOriginReason(socket as unknown as TLSSocket, certificate)]),
      null,
    );
  },
);
