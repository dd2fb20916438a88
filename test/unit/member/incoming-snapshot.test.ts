import assert from 'node:assert/strict';
import { test } from 'node:test';
import { StorageError } from '../../../src/raft/errors.js';
import type { InstallSnapshotArgs } from '../../../src/raft/messages.js';
import { SnapshotChunk } from '../../../src/rpc/generated/raftkv.store.js';
import { seal } from '../../../src/storage/checksums.js';
import { heartbeat } from '../raft/support/paper.js';
import { memberHome } from './support.js';

const TIMEOUT = { timeout: 30_000 };
const CLUSTER = [1n, 2n, 3n];
const RECORDS = seal(
  SnapshotChunk.encode({ table: 'lease', keys: [Buffer.of(1)], values: [Buffer.of(2)] }),
);

function chunk(data: Buffer, done: boolean): InstallSnapshotArgs {
  const snapshot = { index: 9, term: 1, configuration: { voters: CLUSTER, learners: [] } };
  return { term: 1, leaderId: 2n, snapshot, attemptId: 1, offset: 0, data, done };
}

test(
  'a member that stops while it receives a snapshot restarts, and accepts a new one',
  TIMEOUT,
  async (t) => {
    const home = await memberHome(t, CLUSTER);
    const firstPiece = chunk(RECORDS, false);
    for (let life = 0; life < 2; life++) {
      const { member, failures } = await home.start();
      const reply = await member.peerHandler.installSnapshot(firstPiece);
      assert.deepEqual([reply?.nextOffset, failures], [firstPiece.data.length, []]);
      // The member stops while it writes the next chunk.
      void member.peerHandler.installSnapshot({ ...firstPiece, offset: RECORDS.length });
      await member.stop();
    }
  },
);

test(
  'a member stops if its disk fails while it receives a snapshot, but not if the disk is full',
  TIMEOUT,
  async (t) => {
    const { member, disk, failures } = await (await memberHome(t, CLUSTER)).start();
    const whole = chunk(RECORDS, true);
    // Stores the term, so that only the snapshot is written from now on.
    await member.peerHandler.appendEntries(heartbeat);
    disk.writes = 'fail';
    disk.failure = new StorageError('no space left', { isFull: true });
    const reply = await member.peerHandler.installSnapshot(whole);
    assert.deepEqual([reply?.installed, reply?.nextOffset, failures], [false, 0, []]);
    disk.failure = new StorageError('the disk is gone');
    assert.equal(await member.peerHandler.installSnapshot({ ...whole, attemptId: 2 }), null);
    assert.deepEqual(failures, [disk.failure]);
    await member.stop();
  },
);
