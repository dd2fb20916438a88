import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LONG_ELECTION_TIMEOUT, memberHome, peers } from '../support.js';
import { RecordingListener, watchOf } from './support.js';

test('a follower asks to learn of commits at once only while it has a watch', async (t) => {
  const home = await memberHome(t, [1n, 2n, 3n]);
  const { member } = await home.start(peers(), LONG_ELECTION_TIMEOUT);
  const answersIsWatched = async () => {
    const reply = await member.peerHandler.appendEntries({
      term: 1,
      leaderId: 2n,
      prevLogIndex: 0,
      prevLogTerm: 0,
      entries: [],
      leaderCommit: 0,
      round: 0,
      replicatedIndex: 0,
    });
    return reply?.isWatched;
  };

  assert.equal(await answersIsWatched(), false);
  const watch = member.watch(watchOf({ key: 'a' }), new RecordingListener());
  assert.equal(await answersIsWatched(), true);
  watch.cancel();
  assert.equal(await answersIsWatched(), false);
});
