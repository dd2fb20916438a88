import assert from 'node:assert/strict';
import { test } from 'node:test';
import { heartbeat } from '../../raft/support/paper.js';
import { LONG_ELECTION_TIMEOUT, memberHome, peers } from '../support.js';
import { RecordingListener, watchOf } from './support.js';

test('a follower asks to learn of commits at once only while it has a watch', async (t) => {
  const home = await memberHome(t, [1n, 2n, 3n]);
  const { member } = await home.start(peers(), LONG_ELECTION_TIMEOUT);
  const isWatched = async () => (await member.peerHandler.appendEntries(heartbeat))?.isWatched;

  assert.equal(await isWatched(), false);
  const watch = member.watch(watchOf({ key: 'a' }), new RecordingListener());
  assert.equal(await isWatched(), true);
  watch.cancel();
  assert.equal(await isWatched(), false);
});
