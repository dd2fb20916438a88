import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { CommandKind, encodeCommand } from '../../../src/kv/commands.js';
import { relate, type Timeline } from '../../../src/member/identity/cluster-identity.js';
import { makeEntry } from '../../../src/raft/entry-codec.js';
import { SetTimeline } from '../../../src/rpc/generated/raftkv.commands.js';
import {
  acceptsPeer,
  lead,
  LONG_ELECTION_TIMEOUT,
  memberHome,
  peers,
  startLeader,
} from './support.js';

const THREE = [1n, 2n, 3n];
const LATER = { knownIncarnation: { number: 99, id: 99n } };

const timeline = (id: bigint, origin = 0n): Timeline => ({
  id,
  origin,
  isOpen: false,
  ancestors: [],
});
const OPEN: Timeline = { id: 0n, origin: 0n, isOpen: true, ancestors: [] };

const setTimeline = (id: bigint): Buffer =>
  encodeCommand(CommandKind.setTimeline, 1, 1, SetTimeline.encode({ id }));

test('relates the timelines of two members with the same cluster ID', () => {
  for (const [what, own, peer, relation] of [
    ['the same', timeline(1n), timeline(1n), 'same'],
    ['bootstrapped twice', timeline(1n), timeline(2n), 'unrelated'],
    ['restored twice', timeline(1n, 7n), timeline(2n, 7n), 'unrelated'],
    ['an empty member', OPEN, timeline(1n, 7n), 'same'],
    ['an empty peer', timeline(1n), OPEN, 'probablySame'],
    ['just restored, and an old peer', timeline(0n, 7n), timeline(1n), 'unrelated'],
    ['just restored, and a peer without an id', timeline(0n, 7n), timeline(0n), 'unrelated'],
    ['restored from different files', timeline(0n, 7n), timeline(0n, 8n), 'unrelated'],
    ['restored late, or again', timeline(0n, 7n), timeline(1n, 7n), 'probablySame'],
    ['has not applied the id yet', timeline(0n), timeline(1n), 'same'],
    ['repaired there', timeline(1n), { ...timeline(2n), ancestors: [1n] }, 'successor'],
    ['repaired here', { ...timeline(2n), ancestors: [1n] }, timeline(1n), 'predecessor'],
  ] as const) {
    const related = relate({ clusterId: 7n, timeline: own }, { clusterId: 7n, timeline: peer });
    assert.equal(related, relation, what);
  }
});

test('the first committed timeline id takes effect, not one that is only in the log', async (t) => {
  const home = await memberHome(t, THREE);
  const first = await home.start(peers(), LONG_ELECTION_TIMEOUT);
  await first.member.peerHandler.appendEntries({
    term: 1,
    leaderId: 2n,
    prevLogIndex: 0,
    prevLogTerm: 0,
    entries: [makeEntry(1, 1, setTimeline(11n))],
    leaderCommit: 0,
    round: 0,
    replicatedIndex: 0,
    leaderSavedIndex: 0,
    prevLogChecksum: 0,
    logSummary: undefined,
  });
  await first.member.stop();

  const { member } = await home.start(peers(), LONG_ELECTION_TIMEOUT);
  assert.equal(acceptsPeer(member, { fromId: 3n, timeline: timeline(22n) }), true);
  await lead(member, 3n, 2, 1, setTimeline(22n));
  await lead(member, 3n, 2, 2, setTimeline(33n));
  assert.equal(member.timelineId, 22n);
});

test('a member keeps its id without its key space, even if peers never start', async (t) => {
  const { member, home } = await startLeader(t, {}, {}, THREE);
  assert.notEqual(member.timelineId, 0n);
  await member.stop();
  rmSync(join(home.path, 'kv-0'), { recursive: true });
  assert.equal((await home.start()).member.timelineId, member.timelineId);
});

test('a peer cannot stop a member that has a leader, or a member of another timeline', async (t) => {
  const { member, home, clock, failures } = await startLeader(t, {}, {}, THREE);
  const own = member.identity.timeline;
  assert.equal(acceptsPeer(member, LATER), false);
  await clock.sleep(2 * member.electionTimeoutMs);
  assert.deepEqual(failures, []);
  await member.stop();

  const { member: alone } = await home.start();
  for (const other of [timeline(own.id + 1n), timeline(0n), OPEN]) {
    assert.equal(acceptsPeer(alone, { ...LATER, timeline: other }), false);
    assert.equal(alone.isStopped, false);
  }
  acceptsPeer(alone, LATER);
  assert.equal(alone.isStopped, true);
});
