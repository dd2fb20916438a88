import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test, type TestContext } from 'node:test';
import { auth, methods } from '../../support/wire/etcd-messages.js';
import type { Decoded } from '../../support/wire/protobuf.js';
import { executable, raftkv, run } from '../../unit/cli/raftkv.js';
import { etcdReleases } from './etcd-releases.js';
import {
  callOnce,
  cannotCompare,
  Cluster,
  type MemberProcess,
  type Program,
  TEST_TIMEOUT_MS,
} from './harness.js';
import { assertMembersEqual, contentOf, Writers } from './writers.js';

const options = { timeout: TEST_TIMEOUT_MS };
const withEtcd = { ...options, skip: cannotCompare() };
const home = mkdtempSync(join(tmpdir(), 'raftkv-backup-'));
/** The latest backup that a test has taken. */
const backup = join(home, 'backup.db');
after(() => rmSync(home, { recursive: true }));

const first = (cluster: Cluster) => cluster.members[0] as MemberProcess;

/** The arguments of `snapshot restore` for a member that was never started. */
function restoring(file: string, { args }: MemberProcess): string[] {
  const flags = [
    '--name',
    '--data-dir',
    '--initial-cluster',
    '--initial-cluster-token',
    '--initial-advertise-peer-urls',
  ];
  return [
    'snapshot',
    'restore',
    file,
    ...flags.flatMap((flag) => [flag, args[args.indexOf(flag) + 1] as string]),
  ];
}

/** Starts a cluster from a backup. */
async function restore(
  t: TestContext,
  program: Program,
  file: string,
  members: number,
  ...flags: string[]
) {
  const cluster = await Cluster.prepare({ program, members });
  t.after(() => cluster.destroy());
  for (const member of cluster.members) {
    const words = [...restoring(file, member), ...flags];
    const restored = await (program === 'etcd' ? run('etcdutl', words) : raftkv(words));
    assert.equal(restored.code, 0, restored.stderr);
  }
  for (const member of cluster.members) member.start();
  await cluster.ready();
  return cluster;
}

/** Runs a program of etcd that must succeed, and returns its output. */
async function printed(program: string, ...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(program, words);
  assert.equal(code, 0, stderr);
  return stdout;
}

const etcdctl = (cluster: Cluster, ...words: string[]) =>
  printed('etcdctl', `--endpoints=${cluster.endpoints[0]}`, ...words);

const ALL = { key: Buffer.of(0), range_end: Buffer.of(0) };
const COMPACTED = 45n;
const LAST = 63n;

/**
 * Starts a member with keys that have history, leases, and a user with a role.
 *
 * @param folder contains etcd
 */
async function filled(t: TestContext, program: Program, folder = ''): Promise<Cluster> {
  const cluster = await Cluster.prepare({ program, members: 1 });
  t.after(() => cluster.destroy());
  if (program === 'etcd') first(cluster).executable = join(folder, 'etcd');
  first(cluster).start(['--bcrypt-cost=4']);
  await cluster.ready();
  const { clientPort } = first(cluster);
  for (let i = 0; i < 60; i++) {
    await callOnce(clientPort, methods.put, {
      key: `key ${i % 40}`,
      value: 'v'.repeat(1_000 * (i % 11)),
    });
  }
  await callOnce(clientPort, methods.deleteRange, { key: 'key 7', range_end: 'key 9' });
  for (const ID of [77n, 2n ** 62n + 1n]) {
    await callOnce(clientPort, methods.leaseGrant, { ID, TTL: 3600n });
  }
  await callOnce(clientPort, methods.put, { key: 'leased', lease: 77n });
  await callOnce(clientPort, methods.compact, { revision: COMPACTED, physical: true });
  await callOnce(clientPort, auth.userAdd, { name: 'alice', password: 'secret' });
  await callOnce(clientPort, auth.roleAdd, { name: 'reader' });
  await callOnce(clientPort, auth.roleGrantPermission, {
    name: 'reader',
    perm: { key: 'l', range_end: 'm' },
  });
  await callOnce(clientPort, auth.userGrantRole, { user: 'alice', role: 'reader' });
  return cluster;
}

/** Everything that clients can read. */
async function readAll({ clientPort }: MemberProcess): Promise<readonly Decoded[]> {
  const replies = [
    ...(await Promise.all(
      [COMPACTED, 50n, LAST].map((revision) =>
        callOnce(clientPort, methods.range, { ...ALL, revision }),
      ),
    )),
    await callOnce(clientPort, methods.leaseTimeToLive, { ID: 77n, keys: true }),
    await callOnce(clientPort, methods.leaseTimeToLive, { ID: 2n ** 62n + 1n }),
    await callOnce(clientPort, auth.roleGet, { role: 'reader' }),
    await callOnce(clientPort, auth.userGet, { name: 'alice' }),
  ];
  return replies.map((reply) => ({ ...reply, header: 0n, TTL: 0n }));
}

for (const [release, folder] of new Map([['', ''], ...etcdReleases()])) {
  const program = release === '' ? 'raftkv' : 'etcd';

  test(`restores a backup of ${program} ${release}`, options, async (t) => {
    const member = first(await filled(t, program, folder));
    const expected = await readAll(member);
    const save = [`--endpoints=127.0.0.1:${member.clientPort}`, 'snapshot', 'save', backup];
    const saved =
      program === 'etcd' ? await run(join(folder, 'etcdctl'), save) : await raftkv(save);
    assert.equal(saved.code, 0, saved.stderr);

    const restored = await restore(t, 'raftkv', backup, 1, '--bump-revision=0');
    assert.deepEqual(await readAll(first(restored)), expected);
    const { header } = await callOnce(first(restored).clientPort, methods.put, { key: 'new' });
    assert.equal((header as Decoded)['revision'], LAST + 1n);
  });
}

test(
  'a cluster of etcd runs from a backup of raftkv, and raftkv from its backup',
  withEtcd,
  async (t) => {
    const file = join(home, 'moved.db');
    const [ours, theirs] = [await filled(t, 'raftkv'), await filled(t, 'etcd')];
    const expected = await readAll(first(theirs));
    await etcdctl(ours, 'user', 'add', 'root:top');
    await etcdctl(ours, 'user', 'grant-role', 'root', 'root');
    let cluster = ours;
    for (const program of ['etcd', 'raftkv'] as const) {
      await etcdctl(cluster, 'auth', 'enable');
      await etcdctl(cluster, '--user=root:top', 'snapshot', 'save', file);
      const status = (await printed('etcdutl', 'snapshot', 'status', file)).split(', ', 3);
      assert.deepEqual((await raftkv(['snapshot', 'status', file])).stdout.split(', ', 3), status);
      cluster = await restore(t, program, file, 3, '--bump-revision=0');
      // After the restore, because this command changes the file.
      const { hash } = await callOnce(first(theirs).clientPort, methods.hashKv, {});
      assert.deepEqual((await printed('etcdutl', 'hashkv', file)).split(', ', 1).map(Number), [
        Number(hash),
      ]);

      assert.equal(await etcdctl(cluster, '--user=alice:secret', 'get', 'leased'), 'leased\n\n');
      await assert.rejects(
        etcdctl(cluster, '--user=alice:secret', 'get', 'key 1'),
        /permission denied/,
      );
      await etcdctl(cluster, '--user=root:top', 'auth', 'disable');
      assert.deepEqual(await readAll(first(cluster)), expected);
      await assert.rejects(
        etcdctl(cluster, 'get', 'key 1', `--rev=${COMPACTED - 1n}`),
        /has been compacted/,
      );
      for (const target of [cluster, theirs]) await etcdctl(target, 'put', 'written by', program);
    }
    await assertMembersEqual(cluster);
  },
);

test('a restore with --bump-revision compacts all earlier revisions', options, async (t) => {
  const bumped = await restore(
    t,
    'raftkv',
    backup,
    1,
    '--bump-revision=1000000',
    '--mark-compacted',
  );
  const { clientPort } = first(bumped);
  const { header, kvs } = await callOnce(clientPort, methods.range, { key: 'leased' });
  assert.equal((header as Decoded)['revision'], LAST + 1_000_000n);
  assert.equal((kvs as Decoded[]).length, 1);
  const old = callOnce(clientPort, methods.range, { key: 'leased', revision: LAST + 1n });
  await assert.rejects(old, /required revision has been compacted/);
  if (cannotCompare()) return;
  const again = join(home, 'bumped.db');
  await etcdctl(bumped, 'snapshot', 'save', again);
  assert.match(await printed('etcdutl', 'snapshot', 'status', again), /^\w+, 1000063, /);
});

for (const members of [1, 3]) {
  test(`a second restore by hand repeats no revision (members: ${members})`, options, async (t) => {
    let highest = LAST + 1_000_000_000n;
    for (let round = 0; round < 2; round++) {
      const cluster = await restore(t, 'raftkv', backup, members);
      const { header } = await first(cluster).call(methods.put, { key: 'new' });
      const revision = (header as Decoded)['revision'] as bigint;
      assert.ok(revision > highest, `${revision} is not above ${highest}`);
      highest = revision;
      for (const member of cluster.members) {
        const old = member.call(methods.range, { key: 'leased', revision: LAST });
        await assert.rejects(old, /required revision has been compacted/);
      }
      await assertMembersEqual(cluster);
      await cluster.destroy();
    }
  });
}

test('a majority that is restored by hand jumps once, and the rest follows', options, async (t) => {
  const cluster = await Cluster.prepare({ program: 'raftkv', members: 3 });
  t.after(() => cluster.destroy());
  const [late, ...majority] = cluster.members as [MemberProcess, ...MemberProcess[]];
  const revisionAt = async (member: MemberProcess) =>
    ((await member.call(methods.range, { key: 'leased' }))['header'] as Decoded)['revision'];
  const restoreAndStart = async (members: readonly MemberProcess[]) => {
    for (const member of members) await raftkv(restoring(backup, member));
    for (const member of members) member.start();
    await cluster.ready();
  };
  await restoreAndStart(majority);
  const revision = await revisionAt(majority[0]!);
  await Promise.all(majority.map((member) => member.kill()));
  for (const member of majority) member.start();
  await restoreAndStart([late]);
  for (const member of cluster.members) assert.equal(await revisionAt(member), revision);
});

test(
  'a restore rejects a damaged backup, leaves nothing, and can be repeated',
  options,
  async (t) => {
    const target = await Cluster.prepare({ program: 'raftkv', members: 1 });
    t.after(() => target.destroy());
    const { dataDir } = first(target);
    const damaged = join(target.directory, 'damaged.db');
    const bytes = readFileSync(backup);
    bytes[Math.floor(bytes.length / 2)]! ^= 1;
    writeFileSync(damaged, bytes);
    const rejected = await raftkv(restoring(damaged, first(target)));
    assert.equal(rejected.code, 1);
    assert.match(rejected.stderr, /damaged\.db: .*; take the backup again, or use another\n$/);
    assert.ok(!existsSync(dataDir));

    assert.equal((await raftkv(restoring(backup, first(target)))).code, 0);
    assert.match((await raftkv(restoring(backup, first(target)))).stderr, /is not empty/);
  },
);

test(
  'a restore fills a mount point, and the member does not start until it is complete',
  options,
  async (t) => {
    const target = await Cluster.prepare({ program: 'raftkv', members: 1 });
    t.after(() => target.destroy());
    const member = first(target);
    // As with a volume: nothing can be created beside the directory, and it cannot be replaced.
    mkdirSync(join(member.dataDir, 'lost+found'), { recursive: true });
    const { ino } = statSync(member.dataDir);
    const beside = readdirSync(target.directory);

    // The process is killed when all is written, just before it would record that.
    const killer = `
    import fs from 'node:fs/promises';
    import { syncBuiltinESMExports } from 'node:module';
    import { dirname } from 'node:path';
    const { rename } = fs;
    fs.rename = async (from, to) => {
      const isLast = to.endsWith('member.meta') && (await fs.readdir(dirname(to))).includes('kv-0');
      if (isLast) process.kill(process.pid, 'SIGKILL');
      return rename(from, to);
    };
    syncBuiltinESMExports();`;
    const preload = `--import=data:text/javascript,${encodeURIComponent(killer)}`;
    await run(process.execPath, [preload, executable, ...restoring(backup, member)]);
    assert.ok(existsSync(join(member.dataDir, 'kv-0')));
    for (const flags of [[], ['--force-new-cluster']]) {
      member.start(flags);
      assert.equal(await member.ended(), 3);
    }
    assert.match(member.log, /run `raftkv snapshot restore` again/);

    const repeated = await raftkv(restoring(backup, member));
    assert.equal(repeated.code, 0, repeated.stderr);
    assert.deepEqual([statSync(member.dataDir).ino, readdirSync(target.directory)], [ino, beside]);
    member.start();
    await target.ready();
    assert.equal(
      (await callOnce(member.clientPort, methods.range, { key: 'leased' }))['count'],
      1n,
    );
  },
);

test(
  '--backup-dir writes backups under load, keeps the latest, and continues after failures',
  options,
  async (t) => {
    const cluster = await Cluster.prepare({ program: 'raftkv', members: 1 });
    t.after(() => cluster.destroy());
    const member = first(cluster);
    const folder = join(cluster.directory, 'backups');
    const metric = async (name: string) => {
      const metrics = await (await fetch(`http://127.0.0.1:${member.clientPort}/metrics`)).text();
      return Number(new RegExp(`^raftkv_backup${name}\\S* (.*)$`, 'm').exec(metrics)?.[1]);
    };
    const untilCounted = (name: string, count: number) =>
      member.until(
        `has counted ${count} backups${name}`,
        async () => (await metric(name)) >= count,
      );
    writeFileSync(folder, 'a file in place of the folder');
    member.start([
      '--backup-dir',
      folder,
      '--restore-from=none',
      '--backup-interval=1s',
      '--backup-retention=2',
    ]);
    await cluster.ready();
    await untilCounted('s_failed_total', 1);
    await member.logs(/backup failed, retrying later/);
    rmSync(folder);
    const writers = new Writers(cluster, 2);
    await untilCounted('s_completed_total', 3);
    await writers.stop();
    await untilCounted('s_completed_total', 2 + (await metric('s_completed_total')));
    assert.equal(await member.terminate(), 0);

    const files = readdirSync(folder).sort();
    assert.equal(files.length, 2, files.join());
    assert.match(files[1] as string, /^m1-\d{8}T\d{6}Z-c[0-9a-f]+-h[0-9a-f]+-e\d+-r\d+\.db$/);
    const restored = await restore(t, 'raftkv', join(folder, files[1] as string), 1);
    assert.equal((await contentOf(first(restored))).length, writers.acknowledged.size);

    // A restart does not change the interval.
    member.start(['--backup-dir', folder, '--backup-interval=1h']);
    await cluster.ready();
    await member.until(
      'finds its backups',
      async () => (await metric('_latest_timestamp_seconds')) > 0,
    );
    assert.equal(await member.terminate(), 0);
    assert.deepEqual(readdirSync(folder).sort(), files);
  },
);

test(
  'a member that has lost its data, or its cluster, keeps the good backups',
  options,
  async (t) => {
    const cluster = await Cluster.prepare({ program: 'raftkv', members: 1 });
    t.after(() => cluster.destroy());
    const member = first(cluster);
    const folder = join(cluster.directory, 'backups');
    const schedule = [
      '--backup-dir',
      folder,
      '--backup-interval=1s',
      '--backup-retention=1',
      '--restore-from=none',
    ];
    const backups = () =>
      (existsSync(folder) ? readdirSync(folder) : []).filter((name) => name.endsWith('.db'));
    member.start(schedule);
    await cluster.ready();
    await callOnce(member.clientPort, methods.put, { key: 'precious' });
    await member.until('has a backup of the key', () =>
      backups().some((name) => name.endsWith('-r2.db')),
    );
    await member.terminate();
    const good = backups();

    // The same cluster ID, and a lower revision.
    rmSync(member.dataDir, { recursive: true });
    member.start(schedule);
    await member.until('has an empty backup', () =>
      backups().some((name) => name.endsWith('-r1.db')),
    );
    // Its revision overtakes the revision of the good backup.
    for (const key of ['a', 'b', 'c']) await callOnce(member.clientPort, methods.put, { key });
    await member.until('has removed the empty backup', () => {
      const names = backups().join();
      return names.includes('-r4.db') && !names.includes('-r1.db');
    });
    await member.terminate();
    const all = backups();
    assert.deepEqual(all.slice(0, good.length), good);

    // A member that never had a leader.
    const other = await Cluster.prepare({ program: 'raftkv', members: 3 });
    t.after(() => other.destroy());
    first(other).start([...schedule, '--election-timeout=200', '--heartbeat-interval=20']);
    await first(other).logs(/backup failed|wrote backup/);
    assert.match(first(other).log, /no leader has confirmed that this member is up to date/);
    assert.deepEqual(backups(), all);

    // Another cluster with a higher revision.
    other.member('m2').start(schedule);
    await other.memberReady(first(other));
    for (const key of ['a', 'b']) await callOnce(first(other).clientPort, methods.put, { key });
    await first(other).until('has a backup', () =>
      backups().some((name) => name.endsWith('-r3.db')),
    );
    await first(other).terminate();
    assert.deepEqual(backups().slice(0, all.length), all);
  },
);
