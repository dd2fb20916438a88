// The alert rules and the dashboard in a real Prometheus, which scrapes three real members. main.ts
// runs this file in namespaces of its own. The tests trouble one cluster, one after the other.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { stringify } from 'yaml';
import { run } from '../clients/programs.js';
import { Cluster, type MemberProcess } from '../cluster/harness.js';
import { DASHBOARD_QUERIES, RULES } from '../metrics/shipped.js';
import { Authority } from '../tls/certificates.js';
import { HISTORIES, promtoolFile } from './prometheus/histories.js';
import { fastAlerts, query, startPrometheus, unhealthyRules } from './prometheus/server.js';
import { eventually, PROJECT } from './support.js';

assert.equal(process.pid, 1, 'run this file with `npm run test:deployments`');

const MIB = 2 ** 20;
const DAY_MS = 86_400_000;
const QUOTA_MIB = 48;
const DESCRIPTORS = 4096;
const RAFTKV = join(PROJECT, 'bin/raftkv');

await run('ip', ['link', 'set', 'lo', 'up']);
// All files are in memory, and disappear with the namespaces.
const folder = mkdtempSync(join(tmpdir(), 'raftkv-alerts-'));
const mount = (path: string, options: string) =>
  run('mount', ['--mkdir', '--types', 'tmpfs', '--options', options, 'tmpfs', path]);
await mount(folder, 'size=2g');
process.env['TMPDIR'] = folder;
process.once('exit', () => {
  spawnSync('umount', ['--lazy', folder]);
  rmdirSync(folder);
});

const authority = new Authority();
const { cert, key } = authority.issue('member', { commonName: 'member' });
const backups = join(folder, 'backups');
await mount(backups, 'size=1g');
const cluster = await Cluster.prepare({
  program: 'raftkv',
  members: 3,
  peerScheme: 'https',
  // Members that the tests pause or slow down stay in the cluster.
  electionTimeoutMs: 2000,
  extraArgs: [
    `--peer-cert-file=${cert}`,
    `--peer-key-file=${key}`,
    `--peer-trusted-ca-file=${authority.ca}`,
    `--quota-backend-bytes=${QUOTA_MIB * MIB}`,
    `--backup-dir=${backups}`,
    '--backup-interval=4s',
    '--backup-retention=1',
  ],
});
const [first] = cluster.members as [MemberProcess];
const start = (member: MemberProcess) =>
  member.start(
    [],
    ['prlimit', `--nofile=${DESCRIPTORS}`, 'env', 'NODE_OPTIONS=--max-old-space-size=80'],
  );
for (const member of cluster.members) {
  await mount(member.dataDir, 'size=512m,mode=700');
  start(member);
}
await cluster.ready();
await startPrometheus(folder, cluster.endpoints);

const raftkv = (...args: string[]) =>
  run(RAFTKV, [`--endpoints=${cluster.endpoints.join()}`, ...args]);

/** Calls the JSON gateway once. Resolves to whether the call has succeeded, and its response. */
async function post({ clientPort }: MemberProcess, path: string, request: object) {
  const url = `http://127.0.0.1:${clientPort}/v3/${path}`;
  const response = await fetch(url, { method: 'POST', body: JSON.stringify(request) });
  return { ok: response.ok, text: await response.text() };
}

async function put(member: MemberProcess, name: string, bytes = 1): Promise<void> {
  const request = { key: btoa(name), value: randomBytes(bytes).toString('base64') };
  const { ok, text } = await post(member, 'kv/put', request);
  assert.ok(ok, text);
}

/** Deletes keys and compacts, as the runbook advises: with a last deletion of a single key. */
async function deleteAll(prefix: string): Promise<void> {
  await raftkv('del', '--prefix', prefix);
  const deleted = await raftkv('del', 'last', '--write-out=json');
  const { header } = JSON.parse(deleted) as { header: { revision: number } };
  await raftkv('compaction', '--physical', String(header.revision));
}

/** Repeats `step` until `during` has ended. */
async function repeating(step: () => Promise<unknown>, during: () => Promise<unknown>) {
  let isOver = false;
  const repeat = async () => {
    while (!isOver) await step();
  };
  await Promise.all([repeat(), during().finally(() => (isOver = true))]);
}

const fired = new Set<string>();

/** Waits until a fast rule fires. Its summary must match, and have all of its labels. */
async function fires(name: string, expected = /./): Promise<void> {
  await eventually(async () => {
    const alerts = await fastAlerts();
    const summaries = alerts
      .filter(({ labels, state }) => labels['alertname'] === name && state === 'firing')
      .map(({ annotations }) => annotations.summary);
    assert.ok(
      summaries.some((summary) => expected.test(summary) && !/^ | {2}| $|error/.test(summary)),
      `${name} does not fire with ${String(expected)}: ${JSON.stringify(alerts)}`,
    );
  });
  fired.add(name);
}

/** Waits until no fast rule is even pending. */
const silence = () => eventually(async () => assert.deepEqual(await fastAlerts(), []));

/** A test after which the cluster is healthy again, and all alerts end. */
function fault(title: string, body: () => Promise<void>): void {
  test(title, async () => {
    await body().finally(() =>
      cluster.members.filter(({ isRunning }) => !isRunning).forEach(start),
    );
    await silence();
    for (const { log } of cluster.members) assert.doesNotMatch(log, /"fatal"|FATAL ERROR/);
  });
}

async function follower(): Promise<MemberProcess> {
  const [member] = await cluster.followers();
  assert.ok(member);
  return member;
}

/** Moves the leadership to each member in turn. */
async function moveLeader(): Promise<void> {
  const leader = await cluster.leader();
  const next = cluster.members[(cluster.members.indexOf(leader) + 1) % cluster.members.length];
  const { text } = await post(next ?? first, 'maintenance/status', {});
  const { header } = JSON.parse(text) as { header: { member_id: string } };
  const moved = await post(leader, 'maintenance/transfer-leadership', {
    targetID: header.member_id,
  });
  assert.ok(moved.ok, moved.text);
}

describe('a healthy cluster', () => {
  test('no rule holds while clients write and the leader changes', async () => {
    await repeating(
      () => raftkv('put', 'healthy', 'yes').then(() => sleep(500)),
      async () => {
        await sleep(5000);
        await moveLeader();
        await sleep(5000);
        await silence();
      },
    );
    assert.deepEqual(await unhealthyRules(), []);
    assert.deepEqual(await query('max_over_time(ALERTS{alertstate="firing",speed=""}[1h])'), []);
  });

  test('each query of the dashboard has values', async () => {
    await assert.rejects(raftkv('compaction', '1000000'), /future revision/);
    for (const expression of DASHBOARD_QUERIES) {
      await eventually(async () => {
        const values = await query(expression);
        assert.ok(values.some(Number.isFinite), `${expression}: ${values.join()}`);
      });
    }
  });
});

describe('real faults', () => {
  fault('one member stops, and then a second', async () => {
    const leader = await cluster.leader();
    const followers = await cluster.followers();
    await followers[0]?.kill();
    for (let sent = 0; sent < 6000; sent += 50) {
      await Promise.all(Array.from({ length: 50 }, () => put(leader, 'behind')));
    }
    await fires('RaftkvMemberDown');
    await fires('RaftkvNoFailureTolerance');
    await fires('RaftkvFollowerBehind');
    await followers[1]?.kill();
    const writes: Promise<void>[] = [];
    const write = async () => {
      writes.push(
        assert.rejects(put(leader, 'lost')),
        assert.rejects(
          run(RAFTKV, [`--endpoints=127.0.0.1:${leader.clientPort}`, 'put', 'a', 'b']),
        ),
      );
      await sleep(2000);
    };
    await repeating(write, async () => {
      await fires('RaftkvNoLeader');
      await fires('RaftkvProposalsFail');
      await fires('RaftkvCallsFail');
    });
    await Promise.all(writes);
  });

  fault('the leader changes again and again', () =>
    repeating(
      () => moveLeader().then(() => sleep(500)),
      () => fires('RaftkvLeaderChanges'),
    ),
  );

  fault('a member gets little CPU time', async () => {
    const member = await follower();
    const throttle = async () => {
      member.pause();
      await sleep(500);
      member.resume();
      // On a busy machine, a fixed time would be too short for a scrape: the member would be down.
      // Not `/metrics`, which reports each delay of the event loop only once.
      const probe = fetch(`http://127.0.0.1:${member.clientPort}/livez`);
      await Promise.all([probe.then((response) => response.text()), sleep(100)]);
    };
    await repeating(throttle, async () => {
      await fires('RaftkvEventLoopLate', new RegExp(`:${member.clientPort} `));
      await fires('RaftkvSlowPeer');
    });
  });

  fault('syncs are slow', async () => {
    const member = await follower();
    const delay = ['--trace=fdatasync', '--inject=fdatasync:delay_enter=700ms'];
    const strace = spawn('strace', [...delay, '--follow-forks', `--attach=${member.pid}`], {
      stdio: 'ignore',
    });
    const leader = await cluster.leader();
    await repeating(
      () => put(leader, 'slow').then(() => sleep(200)),
      () => fires('RaftkvSlowDisk', new RegExp(`:${member.clientPort}$`)),
    ).finally(() => strace.kill());
  });

  fault('another program fills a disk', async () => {
    const { dataDir } = await follower();
    const { bavail, bsize } = statfsSync(dataDir);
    const file = join(dataDir, 'filler');
    await run('fallocate', [`--length=${bavail * bsize - 100 * MIB}`, file]);
    await fires('RaftkvDiskLow');
    rmSync(file);
  });

  fault('values fill the quota', async () => {
    const fill = async (part: number) => {
      for (let mib = 0; mib < part * QUOTA_MIB; mib++) await put(first, 'large', MIB);
    };
    await put(first, 'last');
    await fill(0.83);
    await fires('RaftkvQuotaAlmostFull', / 8\d.*%/);
    await assert.rejects(fill(1), /database space exceeded/);
    await fires('RaftkvNoSpaceAlarm', /^member [0-9a-f]+ /);
    await deleteAll('large');
  });

  fault('long keys fill the memory', async () => {
    const [limitBytes = 0] = await query('raftkv_key_memory_limit_bytes');
    const keyBytes = 100_000;
    await put(first, 'last');
    for (let count = 0; count * keyBytes < 0.85 * limitBytes; count++) {
      await put(first, `large${count}`.padEnd(keyBytes));
    }
    await fires('RaftkvMemoryAlmostFull');
    await deleteAll('large');
  });

  fault('the alarm CORRUPT is raised', async () => {
    await post(first, 'maintenance/alarm', { action: 'ACTIVATE', alarm: 'CORRUPT', memberID: 171 });
    await fires('RaftkvCorruptAlarm', /^member ab /);
    await raftkv('alarm', 'disarm');
  });

  fault('the alarm DIVERGED is raised', async () => {
    const alarm = { action: 'ACTIVATE', alarm: 'DIVERGED', memberID: 171 };
    await post(first, 'maintenance/alarm', alarm);
    await fires('RaftkvDivergedAlarm', /^member ab /);
    await raftkv('alarm', 'disarm');
  });

  fault('the disk for backups becomes read-only', async () => {
    // It is busy while a backup is written.
    await eventually(() => run('mount', ['--options', 'remount,ro', backups]));
    await fires('RaftkvBackupsFail');
    await fires('RaftkvBackupOld');
    await run('mount', ['--options', 'remount,rw', backups]);
  });

  fault('an authority ends in three days', async () => {
    const until = Date.now() + 3 * DAY_MS;
    const old = authority.issue('old', { commonName: 'old-ca', isAuthority: true, until });
    authority.write('ca.crt', authority.pem + readFileSync(old.cert, 'utf8'));
    await fires('RaftkvCertificateExpiresSoon', /^CN=old-ca in \S+ca.crt of .* ends in 2d 23h/);
    await fires('RaftkvCertificateExpires');
    assert.match(first.log, /"subject":"CN=old-ca".*certificate expires soon/);
    authority.write('ca.crt', authority.pem);
  });

  fault('a client does not read its watch', async () => {
    const watcher = spawn(RAFTKV, [`--endpoints=127.0.0.1:${first.clientPort}`, 'watch', 'large']);
    await eventually(async () =>
      assert.deepEqual(await query('sum(etcd_debugging_mvcc_watcher_total)'), [1]),
    );
    watcher.kill('SIGSTOP');
    await put(first, 'last');
    for (let mib = 0; mib < 30; mib++) await put(first, 'large', MIB);
    await fires('RaftkvSlowWatchers').finally(() => watcher.kill('SIGKILL'));
    await deleteAll('large');
  });

  fault('a client does not close its connections', async () => {
    // The small heap would limit the connections before the file descriptors do.
    const member = await follower();
    await member.terminate();
    member.start([], ['prlimit', `--nofile=${DESCRIPTORS}`]);
    await cluster.memberReady(member);
    const sockets: Socket[] = [];
    while (sockets.length < 0.82 * DESCRIPTORS) {
      const socket = connect(member.clientPort, '127.0.0.1');
      sockets.push(socket);
      await once(socket, 'connect');
    }
    await fires('RaftkvFileDescriptors');
    for (const socket of sockets) socket.destroy();
  });
});

describe('made-up histories, with the shipped durations', () => {
  for (const history of HISTORIES) {
    test(history.title, async () => {
      // Real members must have these metrics, with these labels.
      for (const selector of Object.keys(history.series)) {
        const real = selector.replace(/="[^"]*"/g, '!=""');
        assert.notDeepEqual(await query(real), [], real);
      }
      const file = join(folder, 'history.yml');
      writeFileSync(file, stringify(promtoolFile(history)));
      await run('promtool', ['test', 'rules', file]);
      for (const name of Object.values(history.firing).flat()) fired.add(name);
    });
  }
});

test('promtool accepts the shipped configuration', async () => {
  const file = join(PROJECT, 'config/monitoring/prometheus.yml');
  await run('promtool', ['check', 'config', '--syntax-only', file]);
});

test('each rule has fired in one of the tests', () => {
  assert.deepEqual(
    RULES.map(({ alert }) => alert).filter((name) => !fired.has(name)),
    [],
  );
});
