import { setTimeout as sleep } from 'node:timers/promises';
import { below, KIB, MIB } from '../requests.js';
import type { Trouble } from '../trouble.js';

const killed = (role: 'leader' | 'follower'): Trouble => ({
  name: `${role}-killed`,
  description: `kill -9 of the ${role}, which starts again at once`,
  takes: ['a member'],
  changesTerm: role === 'leader',
  async run(scene, stage) {
    await sleep(scene.between('afterMs', 0, 2_000));
    await stage[role].kill();
    await stage[role].start();
  },
});

/** Troubles with processes and disks. */
export const FAULTS: readonly Trouble[] = [
  killed('leader'),
  killed('follower'),
  {
    name: 'follower-down',
    description: 'a follower is down or frozen during the whole wave',
    takes: ['a member'],
    async run(scene, { spare, repairs }) {
      if (scene.pick('signal', ['SIGKILL', 'SIGSTOP']) === 'SIGKILL') {
        await spare.kill();
        repairs.push(() => spare.start());
      } else {
        spare.freeze();
        repairs.push(() => spare.thaw());
      }
    },
  },
  {
    name: 'steady-overwriting',
    description: 'overwrites a few large values and compacts regularly, as Kubernetes does',
    takes: ['disk space'],
    async run(scene, { honest, leader }) {
      const keys = scene.between('keys', 5, 20);
      const valueBytes = scene.between('KiB', 100, 400) * KIB;
      const compactions = scene.between('compactions', 3, 8);
      const rounds = (160 * MIB) / (compactions * keys * valueBytes);
      for (let compaction = 0; compaction < compactions; compaction++) {
        for (let round = 0; round < rounds; round++) await honest.fill('steady/', keys, valueBytes);
        await honest.compact();
        await leader.checkFiles();
      }
    },
  },
  {
    name: 'tight-disk',
    description: 'the leader has to reclaim space on a nearly full disk, while a follower is down',
    takes: ['disk space', 'a member'],
    raisesAlarm: true,
    async run(scene, { honest, leader, spare, repairs }) {
      await spare.kill();
      repairs.push(() => spare.start());
      await honest.fill('tight/', scene.between('dataMiB', 130, 170), MIB);
      leader.disk?.fillUp(scene.between('freeMiB', 115, 125) * MIB);
      await honest.compact({ key: 'tight/2', range_end: 'tight/4' });
      // The leader notices the shortage, and begins to reclaim.
      await sleep(3_000);
      await honest.compact(below('tight/'));
      leader.disk?.makeRoom();
      await leader.checkFiles();
    },
  },
];
