import { setTimeout as sleep } from 'node:timers/promises';
import { messages, methods } from '../../wire/etcd-messages.js';
import { framed, type GrpcConnection } from '../../wire/grpc-connection.js';
import { encode, type Fields } from '../../wire/protobuf.js';
import { checkFiles } from '../checks.js';
import { below, callOn, KIB, metadataOf, MIB, NO_SPACE, times, WATCH_PATH } from '../requests.js';
import type { Scene, Trouble } from '../trouble.js';
import { leaveOpen } from './grpc.js';

const IS_FULL = new RegExp(NO_SPACE);

/** Opens a watch that reads its events. */
async function watch(scene: Scene, fields: Fields): Promise<{ ended: Promise<unknown> }> {
  const metadata = metadataOf(await scene.logIn());
  const create = framed(encode(messages.WatchRequest, { create_request: fields }));
  const [connection] = (await scene.connections(1)) as [GrpcConnection];
  return { ended: leaveOpen(connection, WATCH_PATH, create, metadata) };
}

export const DATA_TROUBLES: readonly Trouble[] = [
  {
    name: 'large-deletion',
    description: 'deletes nearly as many keys as fit into memory, with watches before and after',
    takes: ['disk space'],
    raisesAlarm: true,
    async run(scene) {
      const keys = scene.between('keys', 250_000, 300_000);
      const watched = scene.pick('watched', ['none', 'many/7', 'many/']);
      const range = watched.endsWith('/') ? below(watched) : { key: watched };
      const fields = { ...range, prev_kv: scene.pick('prevKv', [false, true]), fragment: true };
      const { honest } = scene.stage;
      await honest.fill('many/', keys, Buffer.from('v'), IS_FULL);
      const resumed = { ...fields, start_revision: (await honest.revision()) + 1n };
      await watch(scene, resumed);
      await honest.call(methods.deleteRange, below('many/'));
      const { ended } = await watch(scene, resumed);
      await scene.waitFor([ended]);
      await honest.compact();
    },
  },
  {
    name: 'steady-overwriting',
    description: 'overwrites a few large values and compacts regularly, as Kubernetes does',
    takes: ['disk space'],
    async run(scene) {
      const keys = scene.between('keys', 5, 20);
      const value = Buffer.alloc(scene.between('KiB', 100, 400) * KIB, 'v');
      const compactions = scene.between('compactions', 3, 8);
      const rounds = Math.ceil((160 * MIB) / (compactions * keys * value.length));
      const { honest, leader, verdict } = scene.stage;
      for (let compaction = 0; compaction < compactions; compaction++) {
        for (let round = 0; round < rounds; round++) await honest.fill('overwritten/', keys, value);
        await honest.compact();
        await checkFiles(leader, verdict);
      }
    },
  },
  {
    name: 'ignored-values',
    description: 'small transactions that each write many large values again with ignore_value',
    takes: ['disk space'],
    raisesAlarm: true,
    async run(scene) {
      const keys = scene.between('keys', 40, 80);
      const count = scene.between('transactions', 12, 20);
      const { honest, ledger } = scene.stage;
      await honest.fill('ignored/', keys, Buffer.alloc(MIB, 'v'));
      const puts = times(keys, (index) => ({
        request_put: { key: `ignored/${index}`, ignore_value: true },
      }));
      const token = await scene.logIn();
      const [connection] = (await scene.connections(1)) as [GrpcConnection];
      const send = (key: string) =>
        callOn(connection, methods.txn, { success: [...puts, { request_put: { key } }] }, token);
      await scene.waitFor(times(count, () => ledger.write('ignored-values', send)));
      await honest.deleteAndCompact('ignored/');
    },
  },
  {
    name: 'tight-disk',
    description: 'the leader has to reclaim space on a nearly full disk, while a follower is down',
    takes: ['disk space', 'a member'],
    raisesAlarm: true,
    async run(scene) {
      const dataMib = scene.between('dataMiB', 130, 170);
      const freeMib = scene.between('freeMiB', 115, 125);
      const { honest, leader, spare, verdict } = scene.stage;
      await spare.kill();
      scene.repairLater(() => spare.start());
      await honest.fill('tight/', dataMib, Buffer.alloc(MIB, 'v'));
      leader.disk?.fillUp(freeMib * MIB);
      await honest.call(methods.deleteRange, { key: 'tight/2', range_end: 'tight/4' });
      await honest.compact();
      // The leader notices the shortage, and begins to reclaim.
      await sleep(3_000);
      await honest.deleteAndCompact('tight/');
      leader.disk?.makeRoom();
      await checkFiles(leader, verdict);
    },
  },
];
