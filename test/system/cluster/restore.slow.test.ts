import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { executable, raftkv } from '../../unit/cli/raftkv.js';
import { Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { loseVolume, scenario, type Three } from './replicas.js';
import { assertNotDeceived, keysOf, logged, put, RESTORED, untilBackedUp } from './restore.js';

const options = { timeout: TEST_TIMEOUT_MS };

scenario(
  'a cluster that loses all disks is restored from its backup folder',
  [],
  async (replicas) => {
    const folder = join(replicas.directory, 'backups');
    const flags = [`--backup-dir=${folder}`, '--backup-interval=1s'];
    const all = (await replicas.create(3)) as Three;
    const [first, second] = all;
    const ready = () => Promise.all(all.map((replica) => replica.ready()));

    // A folder that is missing may be a volume that is not mounted.
    for (const replica of all) replicas.start(replica, flags);
    await first.until('says why it waits', async () =>
      (await first.probe('/readyz')).text.includes(`${folder} does not exist`),
    );
    mkdirSync(folder);
    await ready();
    await untilBackedUp(all, await put(first, 'saved'));
    const seen = await put(first, 'damaged');
    await untilBackedUp(all, seen);
    await Promise.all(all.map(loseVolume));
    const before = readdirSync(folder).filter((name) => name.endsWith('.db'));
    const newest = before.filter((name) => name.endsWith(`-r${seen}.db`));
    for (const name of newest) writeFileSync(join(folder, name), 'damage', { flag: 'r+' });

    for (const replica of all) replicas.start(replica, flags);
    await ready();
    for (const replica of all) assert.deepEqual(await keysOf(replica), ['saved']);
    assert.deepEqual(
      logged(all, RESTORED).map((line) => line['backupRevision']),
      [Number(seen) - 1],
    );
    assert.match(replicas.log, new RegExp(`${newest[0]}.*skipping a damaged backup`));
    await assertNotDeceived(first, seen);
    await replicas.hasVoters(3);

    // While the cluster lives, a replica without data joins it.
    await loseVolume(second);
    replicas.start(second, flags);
    await second.ready();
    assert.deepEqual(await keysOf(second), ['later', 'saved']);
    assert.equal(logged(all, RESTORED).length, 1);
    for (const name of before) assert.ok(readdirSync(folder).includes(name), name);
  },
);

async function prepared(t: TestContext, members: number): Promise<Cluster> {
  const cluster = await Cluster.prepare({ program: 'raftkv', members });
  t.after(() => cluster.destroy());
  return cluster;
}

test(
  'members of a static cluster all get the backup that one of them names',
  options,
  async (t) => {
    const origin = await prepared(t, 1);
    const lone = origin.member('m1');
    const [older, newer] = [join(origin.directory, 'older.db'), join(origin.directory, 'newer.db')];
    lone.start([`--restore-from=${older}`]);
    assert.equal(await lone.ended(), 2);
    assert.match(lone.log, /older\.db does not exist/);
    lone.start();
    await origin.ready();
    await put(lone, 'a');
    await raftkv([`--endpoints=${origin.endpoints.join()}`, 'snapshot', 'save', older]);
    await put(lone, 'b');
    // The first endpoint does not answer.
    const several = [`--endpoints=127.0.0.1:1,${origin.endpoints.join()}`, '--dial-timeout=500ms'];
    const saved = await raftkv([...several, 'snapshot', 'save', '-']);
    assert.equal(saved.code, 0, saved.stderr);
    writeFileSync(newer, saved.stdout, 'latin1');
    const seen = await put(lone, 'lost');
    // Ctrl-C leaves no file.
    lone.pause();
    const never = join(origin.directory, 'never.db');
    const flags = [`--endpoints=${origin.endpoints.join()}`, '--dial-timeout=5m'];
    const saving = spawn(process.execPath, [executable, ...flags, 'snapshot', 'save', never]);
    const hasFile = () => readdirSync(origin.directory).some((name) => name.startsWith('never.db'));
    await lone.until('is asked for a snapshot', hasFile);
    saving.kill('SIGINT');
    assert.deepEqual(await once(saving, 'exit'), [5, null]);
    assert.ok(!hasFile());
    await lone.kill();

    const cluster = await prepared(t, 3);
    const [m1, m2, m3] = cluster.members as [MemberProcess, MemberProcess, MemberProcess];
    mkdirSync(m2.dataDir);
    chmodSync(m2.dataDir, 0o755);
    const folder = join(origin.directory, 'backups');
    mkdirSync(folder);
    renameSync(older, join(folder, 'older.db'));
    m1.start([`--restore-from=${folder}`, '--initial-cluster-state=existing']);
    // This one is killed when it has written all data, just before it would record that.
    const killer = join(cluster.directory, 'killer.cjs');
    writeFileSync(
      killer,
      `const fs = require('node:fs/promises');
    const { rename } = fs;
    fs.rename = async (from, to) => {
      const names = await fs.readdir(${JSON.stringify(m2.dataDir)});
      if (to.endsWith('member.meta') && names.includes('kv-0')) process.kill(process.pid, 9);
      return rename(from, to);
    };`,
    );
    m2.start([`--restore-from=${newer}`], [process.execPath, '--require', killer]);
    await m1.logs(/only after all members answer/);
    m3.start();
    assert.equal(await m2.ended(), 'SIGKILL');
    m2.start([`--restore-from=${newer}`]);
    await cluster.ready();
    for (const member of cluster.members) assert.deepEqual(await keysOf(member), ['a', 'b']);
    assert.deepEqual(
      logged(cluster.members, RESTORED).map((line) => line['backup']),
      [newer],
    );
    assert.equal(statSync(m2.dataDir).mode & 0o777, 0o700);
    await assertNotDeceived(m3, seen);

    // With data, the option does nothing, even if its file is gone.
    const content = readFileSync(newer);
    rmSync(newer);
    await m2.kill();
    m2.start([`--restore-from=${newer}`]);
    await cluster.ready();
    assert.deepEqual(await keysOf(m2), ['a', 'b', 'later']);

    // A member that has lost its disk must be replaced, as without the option.
    writeFileSync(newer, content);
    await m2.kill();
    rmSync(m2.dataDir, { recursive: true });
    m2.start([`--restore-from=${newer}`]);
    assert.equal(await m2.ended(), 3);
    assert.match(m2.log, /MEMBER_DATA_LOST/);
    assert.equal(logged(cluster.members, RESTORED).length, 1);
  },
);
