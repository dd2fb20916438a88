import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import fc from 'fast-check';
import {
  COMMAND_VERSION,
  CommandKind,
  decodeCommand,
  encodeCommand,
} from '../../../src/kv/commands.js';
import { emptyStateAt } from '../../../src/kv/load.js';
import { MemberTable } from '../../../src/kv/member-table.js';
import { isSuperseded } from '../../../src/kv/members.js';
import { readTimeline } from '../../../src/kv/timeline.js';
import { FLUSH_INTERVAL_MS } from '../../../src/member/apply/flusher.js';
import { MemberIdentity } from '../../../src/member/identity/member-identity.js';
import { Member } from '../../../src/member/member.js';
import { defaultMemberOptions } from '../../../src/member/options.js';
import type { RequestVoteReply } from '../../../src/raft/messages.js';
import { RaftNode } from '../../../src/raft/node.js';
import { SetTimeline } from '../../../src/rpc/generated/raftkv.commands.js';
import { Introduction } from '../../../src/rpc/generated/raftkv.raft.js';
import {
  type Incarnation,
  Member as MemberMessage,
} from '../../../src/rpc/generated/raftkv.store.js';
import type { IncarnationRecord } from '../../../src/storage/raft-store.js';
import { until } from '../../support/until.js';
import { untilSaved } from '../raft/support/node-control.js';
import { contextWith } from './context.js';
import {
  acceptsPeer,
  agreeingPeers,
  lead,
  LONG_ELECTION_TIMEOUT,
  memberHome,
  peers,
  type Started,
  startLeader,
  write,
} from './support.js';

/** A data directory, as far as it matters here. */
class Directory {
  constructor(public incarnations: IncarnationRecord = { published: 0, isRefused: false }) {}

  saveIncarnations(incarnations: IncarnationRecord): Promise<void> {
    this.incarnations = incarnations;
    return Promise.resolve();
  }
}

/**
 * One member with the data directories that an operator may give it, and the cluster's record of
 * its incarnations. Publications may be lost, and arrive late and repeatedly.
 */
class Model {
  readonly #cluster = new MemberTable([], 0, readTimeline(emptyStateAt(1)));
  readonly #sent: Incarnation[] = [];
  #ids = 0;
  directory = new Directory();
  running = this.#start();

  constructor() {
    this.#cluster.set({ id: 1n, name: '', peerURLs: [], clientURLs: [], isLearner: false });
  }

  get latest(): Incarnation | undefined {
    return this.#cluster.get(1n)?.incarnation;
  }

  #start(): MemberIdentity {
    // Numbering and recording an incarnation need no other parts.
    const context = contextWith({ random: { below: () => ++this.#ids } });
    const unused = null as never;
    return new MemberIdentity(context, this.directory as never, unused, unused, unused, unused);
  }

  do(step: number): void {
    const { incarnation: own } = this.running;
    switch (step % 4) {
      case 0: // after a crash at any point
        this.running = this.#start();
        return;
      case 1:
        void this.running.record();
        return;
      case 2:
        if (this.directory.incarnations.published === own.number) this.#sent.push(own);
        return;
      case 3: {
        const incarnation = this.#sent[step % Math.max(1, this.#sent.length)];
        if (incarnation) {
          this.#cluster.publish({
            id: 1n,
            name: '',
            clientURLs: [],
            commandVersion: 0,
            zone: '',
            votersOption: 0,
            incarnation,
          });
        }
      }
    }
  }
}

const steps = fc.array(fc.nat(99), { maxLength: 40 });

test('the only data directory of a member is never refused, whenever the member crashes', () => {
  fc.assert(
    fc.property(steps, (taken) => {
      const model = new Model();
      for (const step of taken) {
        model.do(step);
        assert.equal(isSuperseded(model.running.incarnation, model.latest), false);
      }
    }),
    { numRuns: 2_000 },
  );
});

test('a data directory is refused after a later incarnation was published, however often it starts', () => {
  fc.assert(
    fc.property(steps, steps, fc.boolean(), fc.nat(5), (before, after, isEmptied, restarts) => {
      const model = new Model();
      for (const step of before) model.do(step);
      const older = new Directory(isEmptied ? undefined : model.directory.incarnations);
      for (const step of [0, ...after]) model.do(step);
      if ((model.latest?.number ?? 0) <= older.incarnations.published) return;
      model.directory = older;
      for (let count = 0; count <= restarts; count++) {
        model.do(0);
        assert.equal(isSuperseded(model.running.incarnation, model.latest), true);
      }
    }),
    { numRuns: 2_000 },
  );
});

test('numbers only the incarnations that were published', async (t) => {
  const home = await memberHome(t, [1n]);
  for (const number of [1, 2]) {
    const { member } = await home.start();
    assert.equal(member.identity.incarnation.number, number);
    await until('the incarnation is published', () => member.isPublished);
    await member.stop();
  }
  const cutOff = await memberHome(t, [1n, 2n, 3n]);
  for (let start = 0; start < 2; start++) {
    const { member } = await cutOff.start();
    assert.equal(member.identity.incarnation.number, 1);
    await member.stop();
  }
});

test('a member that learns of a later incarnation from a peer stops, but can start again', async (t) => {
  const home = await memberHome(t, [1n, 2n, 3n]);
  const { member, failures } = await home.start();
  assert.equal(acceptsPeer(member), true);
  assert.equal(acceptsPeer(member, { knownIncarnation: member.identity.incarnation }), true);
  assert.equal(acceptsPeer(member, { knownIncarnation: { number: 1, id: 99n } }), false);
  assert.equal(acceptsPeer(member, { fromId: 3n }), false, 'it takes part no more');
  await until('the member has stopped', () => failures.length > 0);
  await member.stop();
  assert.deepEqual(
    failures.map((error) => (error as { code?: string }).code),
    ['MEMBER_DATA_LOST'],
  );
  assert.equal((await home.start()).member.isStopped, false);
});

test('a published member without a leader stops only because of a peer that has a leader', async (t) => {
  const { member } = await startLeader(t, {}, {}, [1n, 2n, 3n]);
  const { consensus } = member;
  RaftNode.inspect(Member.inspect(member).node).becomeFollower(consensus.term, null);
  const claim = (hasLeader: boolean) =>
    acceptsPeer(member, { knownIncarnation: { number: 9, id: 99n }, hasLeader });
  assert.deepEqual([claim(false), member.isStopped], [false, false]);
  assert.deepEqual([claim(true), member.isStopped], [false, true]);
});

test('a member stops when a copy of its data directory has published a later incarnation', async (t) => {
  const { member, failures, home } = await startLeader(t);
  const incarnation = { number: 2, id: 99n };
  member.propose(
    CommandKind.publishMember,
    MemberMessage.encode({ id: 1n, name: 'copy', incarnation }),
    {},
    () => undefined,
  );
  await until('the member has stopped', () => failures.length > 0);
  await member.stop();
  await assert.rejects(home.start(), { code: 'MEMBER_DATA_COPIED' });
});

test('a member takes part in consensus when its peers have answered, or cannot be reached', async (t) => {
  const asked = new Map<bigint, (reply: null) => void>();
  const peerClient = {
    callPeer: (peer: bigint) => new Promise<null>((resolve) => asked.set(peer, resolve)),
  };
  const { member } = await (await memberHome(t, [1n, 2n, 3n])).start(undefined, {}, { peerClient });
  let vote: RequestVoteReply | null | undefined;
  const position = { lastLogIndex: 0, lastLogTerm: 0 };
  const request = {
    term: 1,
    candidateId: 2n,
    ...position,
    preVote: false,
    leadershipTransfer: false,
    logSummary: undefined,
  };
  void member.peerHandler.requestVote(request).then((reply) => (vote = reply));
  assert.deepEqual([...asked.keys()], [2n, 3n]);
  asked.get(2n)?.(null);
  await new Promise((resume) => setImmediate(resume));

  assert.equal(vote, undefined);
  asked.get(3n)?.(null);

  await until('it votes', () => vote?.voteGranted === true);
});

const THREE = [1n, 2n, 3n];
const LATER: Incarnation = { number: 2, id: 6n };
const PUBLICATION = MemberMessage.encode({ id: 2n, name: 'm2', incarnation: LATER });

/** Stops a member without its last flush. */
async function crash({ member, disk }: Started): Promise<void> {
  disk.writes = 'fail';
  await assert.rejects(member.stop(), /EIO/);
}

function assertKnowsLaterStart({ member }: Started): void {
  assert.equal(acceptsPeer(member), false);
  assert.equal(acceptsPeer(member, { incarnation: LATER }), true);
}

test('a leader raises no alarm for a member whose superseded clone still follows it', async (t) => {
  const { member } = await startLeader(t, {}, {}, THREE);
  for (const id of [2n, 3n]) {
    const fields = { id, name: `m${id}`, incarnation: LATER, commandVersion: COMMAND_VERSION };
    await write(member, CommandKind.publishMember, MemberMessage.encode(fields));
  }
  await until('all members know the alarm', () => member.kv().commandVersion === COMMAND_VERSION);
  assert.equal(acceptsPeer(member, { incarnation: { ...LATER, id: 7n }, hasLeader: true }), false);
  // This peer has really diverged. Its alarm is applied after any alarm for the clone.
  acceptsPeer(member, { fromId: 3n, knownIncarnation: { number: 9, id: 99n } });
  await until('the alarm is raised', () => member.reporter.describe().divergedIds.includes(3n));
  assert.deepEqual(member.reporter.describe().divergedIds, [3n]);
});

test('flushes applied entries that change no key', async (t) => {
  const started = await startLeader(t, {}, {}, THREE);
  await write(started.member, CommandKind.publishMember, PUBLICATION);
  const { appliedIndex } = Member.inspect(started.member).applier.kv;
  await started.clock.sleep(3 * FLUSH_INTERVAL_MS);
  await crash(started);
  const { member } = await started.home.start();
  assert.equal(Member.inspect(member).applier.kv.appliedIndex, appliedIndex);
});

test('knows the incarnation of a peer that is only in its log, even after a crash', async (t) => {
  let transport = agreeingPeers;
  const home = await memberHome(t, THREE);
  const started = await home.start(
    peers({ ...agreeingPeers, appendEntries: (...args) => transport.appendEntries(...args) }),
  );
  const { member } = started;
  await until('the incarnation is published', () => member.isPublished);
  transport = peers();
  const { log } = member.consensus;
  const index = log.lastIndex + 1;
  member.propose(CommandKind.publishMember, PUBLICATION, {}, () => undefined);
  await until('the entry is in the log', () => log.lastIndex >= index);
  await untilSaved(Member.inspect(member).node, index);
  assertKnowsLaterStart(started);
  await crash(started);
  assertKnowsLaterStart(await home.start());
});

test('knows the incarnation of a peer after the loss of its key space', async (t) => {
  const raft = { ...defaultMemberOptions.raft, snapshotCount: 1, snapshotCatchupEntries: 0 };
  const { member, home } = await startLeader(t, { raft }, {}, THREE);
  await write(member, CommandKind.publishMember, PUBLICATION);
  const { log } = member.consensus;
  await until('the log is compacted', () => log.firstIndex > log.lastIndex);
  await member.stop();
  rmSync(join(home.path, 'kv-0'), { recursive: true });
  assertKnowsLaterStart(await home.start());
});

test('a member publishes its incarnation only after its data directory has recorded it', async (t) => {
  let published = 0;
  let confirmRead = (): void => {};
  const mayRead = new Promise<void>((resolve) => (confirmRead = resolve));
  const transport = peers({
    readIndex: (_peer, { term }) => mayRead.then(() => ({ term, readIndex: 1 })),
    forwardProposals: async (_peer, { proposals }) => {
      published += proposals.filter(
        (payload) => decodeCommand(payload).kind === CommandKind.publishMember,
      ).length;
      return null;
    },
  });
  const { member, disk, clock } = await (
    await memberHome(t, [1n, 2n, 3n])
  ).start(transport, LONG_ELECTION_TIMEOUT);
  const timeline = encodeCommand(CommandKind.setTimeline, 1, 1, SetTimeline.encode({ id: 5n }));
  await lead(member, 2n, 1, 1, timeline);
  disk.writes = 'wait';
  confirmRead();
  await clock.sleep(500);
  const publishedEarly = published;
  disk.writes = 'succeed';
  assert.equal(publishedEarly, 0);
  await until('the incarnation is sent to the leader', () => published === 1);
});

/** Member 2 of another cluster calls. It has a leader, and knows that `toId` has run here. */
function callFromOtherCluster({ identity }: Member, toId: bigint): void {
  const timeline = { id: identity.timeline.id + 1n };
  const caller = { clusterId: 8n, timeline, fromId: 2n, hasLeader: true };
  const called = { toId, toName: 'm1', knownIncarnation: { number: 1, id: 99n } };
  identity.stopIfSecondCluster(Introduction.decode(Introduction.encode({ ...caller, ...called })));
}

/** How long one caller must claim a leader before it stops a second cluster. */
const CLAIM_MS = 3 * defaultMemberOptions.raft.electionTimeoutMs;

test('a claim to have a leader expires if the caller falls silent', async (t) => {
  const { member, clock } = await startLeader(t);
  const stopsAfter = (ms: number): boolean => {
    clock.jump(ms);
    callFromOtherCluster(member, 1n);
    return member.isStopped;
  };
  assert.equal(stopsAfter(0), false);
  assert.equal(stopsAfter(10 * CLAIM_MS + 1), false, 'the first claim has expired');
  assert.equal(stopsAfter(CLAIM_MS - 1), false, 'the second claim is too recent');
  assert.equal(stopsAfter(1), true);
});

test('a single static member keeps running if another cluster has its URL by mistake', async (t) => {
  const { member, clock } = await startLeader(t);
  for (let calls = 0; calls < 3; calls++) {
    callFromOtherCluster(member, 4n);
    clock.jump(CLAIM_MS);
  }
  assert.equal(member.isStopped, false);
});
