// Power cuts on real ext4 and XFS. Unlike power-failure.nightly.test.ts, these tests do not rely on
// our model of a disk, but they try only a few moments. All members lose power at once.
import assert from 'node:assert/strict';
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test, type TestContext } from 'node:test';
import { shell } from '../../support/programs.js';
import { raftkv } from '../../unit/cli/raftkv.js';
import { Cluster, type MemberProcess, TEST_TIMEOUT_MS } from '../cluster/harness.js';
import { keysOf, logged, put, untilBackedUp } from '../cluster/restore.js';
import { assertMembersEqual, assertNothingLost, Writers } from '../cluster/writers.js';
import { enterSandbox } from '../names/sandbox.js';
import { FILE_SYSTEMS, type FileSystem, LoopDisk, whyNoLoopDisk } from './loop-disk.js';

const skip = whyNoLoopDisk() || enterSandbox();
if (!skip) await shell('ip link set lo up');

const options = { skip, timeout: TEST_TIMEOUT_MS };
const CUTS = 5;

/**
 * Prepares members with one disk for their data. Backups have another disk, so that the syncs of
 * the members cannot make them durable.
 */
async function prepare(t: TestContext, fileSystem: FileSystem, members: number) {
  const cluster = await Cluster.prepare({ program: 'raftkv', members });
  const [data, backups] = [cluster.directory, `${cluster.directory}-backups`];
  const disks: LoopDisk[] = [];
  const kill = () => Promise.all(cluster.members.map((member) => member.kill()));
  t.after(async () => {
    await kill();
    for (const disk of disks) await disk.unmount();
    await cluster.destroy();
    rmSync(backups, { recursive: true });
  });
  mkdirSync(backups);
  for (const path of [data, backups]) disks.push(await LoopDisk.mount(fileSystem, path));
  return {
    cluster,
    backups,
    member: cluster.members[0] as MemberProcess,
    async start(...flags: string[]): Promise<void> {
      for (const member of cluster.members) member.start(flags);
      await cluster.ready();
    },
    /** Afterwards, the members are down, and the disks have what they had at the call. */
    async cutPower(): Promise<void> {
      for (const disk of disks) disk.cutPower();
      await kill();
      for (const disk of disks) await disk.reboot();
    },
  };
}

type Machine = Awaited<ReturnType<typeof prepare>>;

/** Cuts the power while clients write, and checks the writes after each restart. */
async function assertWritesSurvive(machine: Machine, ...flags: string[]): Promise<void> {
  const { cluster } = machine;
  const rounds: Writers[] = [];
  await machine.start(...flags);
  while (rounds.length < CUTS) {
    const writers = new Writers(cluster, 16);
    await writers.progress(200 * rounds.push(writers));
    const beforeCut = new Set(writers.acknowledged);
    await machine.cutPower();
    await writers.stop();
    for (const key of writers.acknowledged) {
      if (!beforeCut.has(key)) writers.acknowledged.delete(key);
    }
    await machine.start(...flags);
    for (const round of rounds) await assertNothingLost(cluster, round);
    await assertMembersEqual(cluster);
  }
}

async function snapshot(...words: string[]): Promise<void> {
  const { code, stderr } = await raftkv(['snapshot', ...words]);
  assert.equal(code, 0, stderr);
}

for (const fileSystem of FILE_SYSTEMS) {
  describe(`power cuts on ${fileSystem}`, () => {
    test('acknowledged writes survive', options, async (t) => {
      await assertWritesSurvive(await prepare(t, fileSystem, 3));
    });

    test('the same check fails with --unsafe-no-fsync', options, async (t) => {
      const machine = await prepare(t, fileSystem, 1);
      // The member either starts without the writes, or notices the loss.
      await assert.rejects(
        assertWritesSurvive(machine, '--unsafe-no-fsync'),
        /acknowledged writes are missing|STORAGE_DAMAGE/,
      );
    });

    test('the results of snapshot save and snapshot restore survive', options, async (t) => {
      const machine = await prepare(t, fileSystem, 1);
      const { member, backups } = machine;
      const [file, endpoints] = [join(backups, 'saved.db'), `--endpoints=${member.endpoint}`];
      await machine.start();
      await put(member, 'saved');
      await snapshot('save', file, endpoints);
      await machine.cutPower();

      rmSync(member.dataDir, { recursive: true });
      const identity = member.args.flatMap((flag, index) =>
        /^--(name|data-dir|initial-(?!cluster-state))/.test(flag)
          ? [`${flag}=${member.args[index + 1]}`]
          : [],
      );
      await snapshot('restore', file, ...identity);
      await machine.cutPower();
      await machine.start();
      assert.deepEqual(await keysOf(member), ['saved']);

      // A restore into the running cluster first saves the state that it replaces.
      const replaced = join(backups, 'replaced.db');
      await put(member, 'later');
      await snapshot('restore', file, endpoints, '--yes', `--save-to=${replaced}`);
      await machine.cutPower();
      await machine.start();
      assert.deepEqual(await keysOf(member), ['saved']);
      await snapshot('status', replaced);
    });

    test('a scheduled backup survives, and so does its automatic restore', options, async (t) => {
      const machine = await prepare(t, fileSystem, 1);
      const { member, backups } = machine;
      await machine.start(`--backup-dir=${backups}`, '--backup-interval=1s');
      await untilBackedUp([member], await put(member, 'saved'));
      const newest = String(logged([member], 'wrote backup').at(-1)?.['path']);
      await machine.cutPower();
      await snapshot('status', newest);

      rmSync(member.dataDir, { recursive: true });
      await machine.start(`--backup-dir=${backups}`);
      await machine.cutPower();
      await machine.start();
      assert.deepEqual(await keysOf(member), ['saved']);
    });
  });
}
