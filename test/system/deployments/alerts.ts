// The alert rules and the dashboard in a real Prometheus, which scrapes three real members. The
// tests inject faults into one cluster, one after the other.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { stringify } from 'yaml';
import { eventually, shell } from '../../support/programs.js';
import { methods } from '../../support/wire/etcd-messages.js';
import { Running } from '../../unit/cli/processes.js';
import { DASHBOARD_QUERIES, RULES } from '../../unit/metrics/shipped.js';
import { Authority } from '../../unit/tls/certificates.js';
import { Cluster, type MemberProcess } from '../cluster/harness.js';
import { put } from '../cluster/restore.js';
import { SmallDisk } from '../cluster/small-disk.js';
import { Workload } from '../cluster/workloads.js';
import { revisionOf } from '../cluster/writers.js';
import { Sandbox } from '../names/sandbox.js';
import { HISTORIES, promtoolFile } from './prometheus/histories.js';
import { fastAlerts, query, startPrometheus } from './prometheus/server.js';

const MIB = 2 ** 20;
const DAY_MS = 86_400_000;
const QUOTA_MIB = 48;

const { folder } = await Sandbox.create();
const authority = new Authority();
const { cert, key } = authority.issue('member', { commonName: 'member' });
const backups = join(folder, 'backups');
const backupDisk = SmallDisk.mount(backups, 1024);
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
const { members } = cluster;
const [first] = members as [MemberProcess];
const disks = members.map(({ dataDir }) => SmallDisk.mount(dataDir, 512));
after(() => {
  for (const disk of [...disks, backupDisk]) disk?.unmount();
  return cluster.destroy();
});

function startStopped(): void {
  for (const member of members.filter(({ isRunning }) => !isRunning)) {
    member.start([], ['env', 'NODE_OPTIONS=--max-old-space-size=80']);
  }
}

startStopped();
await cluster.ready();
await startPrometheus(folder, cluster.endpoints);

const raftkv = (line: string) =>
  shell(`bin/raftkv --endpoints=${cluster.endpoints.join()} ${line}`);
const follower = async () => (await cluster.followers())[0] as MemberProcess;

async function putMebibytes(count: number): Promise<void> {
  for (let done = 0; done < count; done++) {
    await first.call(methods.put, { key: 'large', value: randomBytes(MIB) });
  }
}

/** Deletes keys and compacts, as the runbook advises: with a last deletion of a single key. */
async function deleteLargeKeys(): Promise<void> {
  await raftkv('del --prefix large');
  const deleted = await first.call(methods.deleteRange, { key: 'last' });
  await raftkv(`compaction --physical ${revisionOf(deleted)}`);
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

/** Repeats `step` until these rules have fired. */
async function firesWhile(step: () => Promise<unknown>, ...names: string[]): Promise<void> {
  const workload = new Workload('the fault', step);
  await Promise.all(names.map((name) => fires(name))).finally(() => workload.stop());
}

/** A test after which the cluster is healthy again, and no fast rule is even pending. */
function fault(title: string, body: () => Promise<void>): void {
  test(title, async () => {
    await body().finally(startStopped);
    await eventually(async () => assert.deepEqual(await fastAlerts(), []));
    for (const { log } of members) assert.doesNotMatch(log, /"fatal"|FATAL ERROR/);
  });
}

const moveLeader = async () => (await cluster.leader()).moveLeaderTo(await follower());

describe('a healthy cluster', () => {
  fault('no shipped rule fires while clients write and the leader changes', async () => {
    const writes = new Workload('writes', () => raftkv('put healthy yes'));
    await writes.progress(5);
    await moveLeader();
    await writes.progress(5);
    await writes.stop();
    assert.deepEqual(await query('max_over_time(ALERTS{alertstate="firing",speed=""}[1h])'), []);
  });

  test('each query of the dashboard has values', async () => {
    await assert.rejects(raftkv('compaction 1000000'), /future revision/);
    for (const expression of DASHBOARD_QUERIES) {
      await eventually(async () =>
        assert.ok((await query(expression)).some(Number.isFinite), expression),
      );
    }
  });
});

describe('real faults', () => {
  fault('one member stops, and then a second', async () => {
    const leader = await cluster.leader();
    const followers = await cluster.followers();
    await followers[0]?.kill();
    const putMany = () => Promise.all(Array.from({ length: 100 }, () => put(leader, 'behind')));
    await firesWhile(
      putMany,
      'RaftkvMemberDown',
      'RaftkvNoFailureTolerance',
      'RaftkvFollowerBehind',
    );
    await followers[1]?.kill();
    // The writes overlap, because each one takes seconds to fail.
    const writes: Promise<void>[] = [];
    const failToWrite = async () => writes.push(assert.rejects(put(leader, 'lost')));
    await firesWhile(failToWrite, 'RaftkvNoLeader', 'RaftkvProposalsFail', 'RaftkvCallsFail');
    await Promise.all(writes);
  });

  fault('the leader changes again and again', () => firesWhile(moveLeader, 'RaftkvLeaderChanges'));

  fault('a member gets little CPU time', async () => {
    const member = await follower();
    const throttle = async () => {
      member.pause();
      await sleep(500);
      member.resume();
      // On a busy machine, a fixed time would be too short for a scrape, and the member would count
      // as down. Not `/metrics`, which reports each delay of the event loop only once.
      await member.probe('/livez');
    };
    await firesWhile(throttle, 'RaftkvEventLoopLate', 'RaftkvSlowPeer');
  });

  fault('syncs are slow', async () => {
    const { pid } = await follower();
    const delay = ['--trace=fdatasync', '--inject=fdatasync:delay_enter=700ms'];
    const strace = spawn('strace', [...delay, '--follow-forks', `--attach=${pid}`], {
      stdio: 'ignore',
    });
    const leader = await cluster.leader();
    await firesWhile(() => put(leader, 'slow'), 'RaftkvSlowDisk').finally(() => strace.kill());
  });

  fault('another program fills a disk', async () => {
    disks[0]?.fillUp(100 * MIB);
    await fires('RaftkvDiskLow');
    disks[0]?.makeRoom();
  });

  fault('values fill the quota', async () => {
    await put(first, 'last');
    await putMebibytes(0.83 * QUOTA_MIB);
    await fires('RaftkvQuotaAlmostFull', / 8\d.*%/);
    await assert.rejects(putMebibytes(QUOTA_MIB), /database space exceeded/);
    await fires('RaftkvNoSpaceAlarm', /^member [0-9a-f]+ /);
    await deleteLargeKeys();
  });

  fault('long keys fill the memory', async () => {
    const [limitBytes = 0] = await query('raftkv_key_memory_limit_bytes');
    const keyBytes = 100_000;
    await put(first, 'last');
    for (let count = 0; count * keyBytes < 0.85 * limitBytes; count++) {
      await put(first, `large${count}`.padEnd(keyBytes));
    }
    await fires('RaftkvMemoryAlmostFull');
    await deleteLargeKeys();
  });

  for (const [alarm, rule, summary] of [
    ['CORRUPT', 'RaftkvCorruptAlarm', /^member ab /],
    ['DIVERGED', 'RaftkvDivergedAlarm', /^the cluster has lost writes that member ab /],
  ] as const) {
    fault(`the alarm ${alarm} is raised`, async () => {
      const body = JSON.stringify({ action: 'ACTIVATE', alarm, memberID: 171 });
      await fetch(`http://${first.endpoint}/v3/maintenance/alarm`, { method: 'POST', body });
      await fires(rule, summary);
      await raftkv('alarm disarm');
    });
  }

  fault('the disk for backups becomes read-only', async () => {
    // It is busy while a backup is written.
    await eventually(() => shell(`mount --options remount,ro ${backups}`));
    await fires('RaftkvBackupsFail');
    await fires('RaftkvBackupOld');
    await shell(`mount --options remount,rw ${backups}`);
  });

  fault('a certificate authority expires in three days', async () => {
    const until = Date.now() + 3 * DAY_MS;
    // The log warns only in the last quarter of a certificate's life.
    const from = until - 365 * DAY_MS;
    const old = authority.issue('old', { commonName: 'old-ca', isAuthority: true, from, until });
    authority.write('ca.crt', authority.pem + readFileSync(old.cert, 'utf8'));
    await fires('RaftkvCertificateExpiresSoon', /^CN=old-ca in \S+ca.crt of .* ends in 2d 23h/);
    await fires('RaftkvCertificateExpires');
    assert.match(first.log, /"subject":"CN=old-ca".*certificate expires soon/);
    authority.write('ca.crt', authority.pem);
  });

  fault('a client does not read its watch', async () => {
    const watcher = new Running([`--endpoints=${first.endpoint}`, 'watch', 'large']);
    await eventually(async () =>
      assert.deepEqual(await query('sum(etcd_debugging_mvcc_watcher_total)'), [1]),
    );
    watcher.signal('SIGSTOP');
    await put(first, 'last');
    await putMebibytes(30);
    await fires('RaftkvSlowWatchers').finally(() => watcher.kill());
    await deleteLargeKeys();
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
      writeFileSync(join(folder, 'history.yml'), stringify(promtoolFile(history)));
      await shell(`promtool test rules ${folder}/history.yml`);
      for (const name of Object.values(history.firing).flat()) fired.add(name);
    });
  }
});

test('promtool accepts the shipped configuration', async () => {
  await shell('promtool check config --syntax-only config/monitoring/prometheus.yml');
});

test('each rule has fired in one of the tests', () => {
  assert.deepEqual(fired, new Set(RULES.map(({ alert }) => alert)));
});
