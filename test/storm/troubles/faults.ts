import { setTimeout as sleep } from 'node:timers/promises';
import type { Member } from '../members.js';
import type { Scene, Trouble } from '../trouble.js';

async function killAndRestart(scene: Scene, member: Member): Promise<void> {
  await sleep(scene.between('afterMs', 0, 2_000));
  await member.kill();
  await member.start();
}

export const FAULTS: readonly Trouble[] = [
  {
    name: 'follower-down',
    description: 'a follower is down or frozen during the whole wave',
    takes: ['a member'],
    async run(scene) {
      const { spare } = scene.stage;
      if (scene.pick('signal', ['SIGKILL', 'SIGSTOP']) === 'SIGKILL') {
        await spare.kill();
        scene.repairLater(() => spare.start());
      } else {
        spare.freeze();
        scene.repairLater(() => spare.thaw());
      }
    },
  },
  {
    name: 'follower-killed',
    description: 'kill -9 of a follower, which starts again at once',
    takes: ['a member'],
    run: (scene) => killAndRestart(scene, scene.stage.follower),
  },
  {
    name: 'leader-killed',
    description: 'kill -9 of the leader, which starts again at once',
    takes: ['a member'],
    changesTerm: true,
    run: (scene) => killAndRestart(scene, scene.stage.leader),
  },
];
