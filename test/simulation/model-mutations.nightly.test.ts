/*
 * The mistakes that test/model plants in the model, planted in the real code. Each name ends with
 * the condition that is removed. test/model/README.md says where the other conditions are tested.
 */
import { Member } from '../../src/member/member.js';
import { commitsAlone, quorumReached } from '../../src/raft/configuration.js';
import { isMajorityWith } from '../../src/raft/follower-commit.js';
import {
  type AppendEntriesArgs,
  type LogIndex,
  type MemberId,
  withoutOutgoing,
} from '../../src/raft/messages.js';
import type { Raft } from '../../src/raft/raft.js';
import { replicateTo } from '../../src/raft/rpc/append-entries.js';
import { override, raftOf } from './inspect.js';
import { failingLeaders, membership, type Mutation, testMutations } from './mutation.js';
import { calm, type Profile } from './profile.js';
import { calm as calmReplicas } from './self-managed/profile.js';
import { runSelfManagedSeed } from './self-managed/run-seed.js';
import type { RunOptions } from './timeline.js';

/** A leader announces entries only to followers at which a request or a watch waits. */
const busyFollowers: Partial<Profile> = {
  network: { ...calm.network, meanDelayMs: 10 },
  disk: { writeMs: 0.1, syncMs: 5 },
  clients: 8,
  watchers: 4,
};
const unfinishedTerms: Partial<Profile> = {
  ...busyFollowers,
  raft: { ...calm.raft, electionTimeoutMs: 100, heartbeatIntervalMs: 25, maxAppendBytes: 1 },
  network: { ...calm.network, meanDelayMs: 5, loss: 0.2 },
  faults: { 'crash leader': 1_500, 'pause leader': 1_500 },
  faultsMs: 60_000,
};
const changingMembers: Partial<Profile> = { ...busyFollowers, membership };
const loneVoter: Partial<Profile> = {
  members: 1,
  membership: { ...membership, minVoters: 1, maxVoters: 2 },
};

/** Only self-managed clusters make joint changes. */
function withJointChanges(options: RunOptions): Promise<void> {
  const faults = { 'member set-voters': 500 };
  return runSelfManagedSeed({ ...options, profile: { ...calmReplicas, replicas: 5, faults } });
}

/** A member handles each AppendEntries as if it had these fields. */
function receiving(
  change: (raft: Raft, args: AppendEntriesArgs) => Partial<AppendEntriesArgs>,
): Mutation['mutate'] {
  return (member) =>
    override(member.peerHandler, 'appendEntries', (handle) => (args) => {
      return handle({ ...args, ...change(raftOf(member), args) });
    });
}

/** The leader announces at least this index. Its read index still covers the announcement. */
function announcing(indexFor: (raft: Raft, peer: MemberId) => LogIndex): Mutation['mutate'] {
  return (member) => {
    const raft = raftOf(member);
    override(raft.ports.transport, 'appendEntries', (send) => (peer, args) => {
      const leaderSavedIndex = Math.max(args.leaderSavedIndex, indexFor(raft, peer));
      raft.announcedIndex = Math.max(raft.announcedIndex, leaderSavedIndex);
      return send(peer, { ...args, leaderSavedIndex });
    });
  };
}

/** A follower also commits through this index. */
function followerCommitting(indexOf: (raft: Raft) => LogIndex): Mutation['mutate'] {
  return (member) => {
    const raft = raftOf(member);
    override(raft, 'raiseCommitIndex', (raise) => (index) => raise(Math.max(index, indexOf(raft))));
  };
}

/** A leader also commits through this index, if the entry is from its term. */
function leaderCommitting(indexOf: (raft: Raft) => LogIndex): Mutation['mutate'] {
  return (member) => {
    const raft = raftOf(member);
    override(raft, 'advanceCommitIndex', (advance) => () => {
      if (raft.role === 'leader') raft.raiseCommitIndex(ifOwnTerm(raft, indexOf(raft)));
      advance();
    });
  };
}

/** In this role, a member does not wait until its term and vote are on disk. */
function notSavingVotes(role: Raft['role']): Mutation['mutate'] {
  return (member) => {
    const raft = raftOf(member);
    override(raft.disk, 'untilHardStateSaved', (wait) => () => {
      return raft.role === role ? null : wait();
    });
  };
}

function storedBy({ progress, disk }: Raft, voters: readonly MemberId[] = []): LogIndex {
  const storedAt = (id: MemberId) => progress.get(id)?.matchIndex ?? disk.savedIndex;
  return quorumReached({ voters, learners: [] }, storedAt);
}

function ifOwnTerm({ log, currentTerm }: Raft, index: LogIndex): LogIndex {
  return log.termAt(index) === currentTerm ? index : 0;
}

testMutations([
  {
    name: 'announces entries that are not on its disk (AnnounceSaved)',
    violates: 'durability',
    mutate: announcing(({ log }) => log.lastIndex),
  },
  {
    name: 'relies on an announcement of an earlier term (AnnouncementEndsWithTerm)',
    violates: 'commit rule',
    profile: unfinishedTerms,
    mutate(member) {
      let highest = 0;
      Object.defineProperty(raftOf(member), 'leaderSavedIndex', {
        get: () => highest,
        set: (index: LogIndex) => void (highest = Math.max(highest, index)),
      });
    },
  },
  {
    name: 'commits announced entries before it has stored them (FollowerCountsSaved)',
    violates: 'commit rule',
    profile: busyFollowers,
    mutate: followerCommitting((raft) =>
      ifOwnTerm(raft, Math.min(raft.leaderSavedIndex, raft.log.lastIndex)),
    ),
  },
  {
    name: 'commits announced entries of any term (FollowerSameEntry)',
    violates: 'commit rule',
    profile: unfinishedTerms,
    mutate: followerCommitting((raft) => Math.min(raft.leaderSavedIndex, raft.disk.savedIndex)),
  },
  {
    name: 'commits announced entries of an earlier term that match the leader (FollowerOwnTerm)',
    violates: 'commit rule',
    profile: unfinishedTerms,
    mutate(member) {
      const raft = raftOf(member);
      override(member.peerHandler, 'appendEntries', (handle) => async (args) => {
        const reply = await handle(args);
        if (reply?.success && raft.currentTerm === args.term) {
          const matching = args.prevLogIndex + args.entries.length;
          raft.raiseCommitIndex(Math.min(matching, raft.leaderSavedIndex, raft.disk.savedIndex));
        }
        return reply;
      });
    },
  },
  {
    name: 'announces entries among five voters (AnnounceToMajority)',
    violates: 'commit rule',
    profile: { ...busyFollowers, members: 5 },
    mutate: announcing(({ disk }) => disk.savedIndex),
  },
  {
    name: 'announces entries to a learner (AnnounceToMajority)',
    violates: 'commit rule',
    profile: { ...busyFollowers, membership: { ...membership, thinkMs: 500 } },
    mutate: announcing(({ configuration, log, commitIndex, disk }, peer) => {
      const isChanging = log.configurationIndex > commitIndex;
      return configuration.learners.includes(peer) && !isChanging ? disk.savedIndex : 0;
    }),
  },
  {
    name: 'announces entries during a membership change (AnnounceWithoutChange)',
    violates: 'commit rule',
    profile: changingMembers,
    mutate: announcing((raft, peer) => (isMajorityWith(raft, peer) ? raft.disk.savedIndex : 0)),
  },
  {
    name: 'omits announced entries from the read index (ReadCoversAnnounced)',
    violates: 'linearizability',
    profile: busyFollowers,
    mutate(member) {
      const raft = raftOf(member);
      override(
        raft.readRounds,
        'begin',
        (begin) => (_index, done) => begin(raft.commitIndex, done),
      );
    },
  },
  {
    name: 'serves reads before it has committed in its term (CommitBeforeRead)',
    violates: 'linearizability',
    profile: unfinishedTerms,
    mutate: (member) => (raftOf(member).hasCommittedInTerm = () => true),
  },
  {
    name: 'lets one follower among five voters confirm a read (ReadOriginIsMajority)',
    violates: 'linearizability',
    profile: { members: 5, clients: 8, faults: { 'isolate leader with another': 1_500 } },
    mutate(member) {
      const raft = raftOf(member);
      // The quorum check usually ends a deposed leader first, but safety must not rely on clocks.
      raft.hasFreshQuorum = () => true;
      override(member.peerHandler, 'readIndex', (answer) => async (args) => {
        const isLeader = raft.role === 'leader' && raft.currentTerm === args.term;
        if (!isLeader || !raft.hasCommittedInTerm()) return answer(args);
        return { term: args.term, readIndex: raft.readIndex };
      });
    },
  },
  {
    name: 'ends a read when it applies any entry of the same term (ReadEndsInLaterTerm)',
    violates: 'linearizability',
    profile: unfinishedTerms,
    mutate(member) {
      const { waiters } = Member.inspect(member).applier;
      override(waiters, 'onApplied', (onApplied) => (index, term) => onApplied(index, term + 1));
    },
  },
  {
    name: 'commits without a majority (CommitByMajority)',
    violates: 'commit rule',
    mutate: leaderCommitting(({ disk }) => disk.savedIndex),
  },
  {
    name: 'counts itself before it has stored an entry (LeaderCountsSaved)',
    violates: 'commit rule',
    profile: { faults: { 'disk of the leader': 1_500 } },
    mutate: leaderCommitting(({ configuration, progress, log }) =>
      quorumReached(configuration, (id) => progress.get(id)?.matchIndex ?? log.lastIndex),
    ),
  },
  {
    name: 'sends a vote before it is on its disk (VoteOnDisk)',
    violates: 'durability',
    mutate: notSavingVotes('follower'),
  },
  {
    name: 'asks for votes before its own is on its disk (OwnVoteOnDisk)',
    violates: 'durability',
    mutate: notSavingVotes('candidate'),
  },
  {
    name: 'changes the members before it has committed in its term (CommitBeforeChange)',
    violates: 'configurations',
    profile: { ...failingLeaders, membership, clients: 0, faultsMs: 60_000 },
    mutate: (member) => (raftOf(member).hasCommittedInTerm = () => true),
  },
  {
    name: 'commits a change alone although there are other voters (LoneVoterOnly)',
    violates: 'commit rule',
    profile: changingMembers,
    mutate: leaderCommitting(({ log, disk }) =>
      log.configurationIndex <= disk.savedIndex ? log.configurationIndex : 0,
    ),
  },
  {
    name: 'commits a change alone before it has stored it (LoneVoterSaved)',
    violates: 'commit rule',
    profile: loneVoter,
    mutate(member) {
      const raft = raftOf(member);
      override(raft.disk, 'saveLog', (save) => () => {
        save();
        if (commitsAlone(raft)) raft.raiseCommitIndex(raft.log.configurationIndex);
      });
    },
  },
  {
    name: 'sends a change of a lone voter before it has stored it (LoneVoterStoresFirst)',
    violates: 'durability',
    profile: loneVoter,
    mutate(member) {
      const raft = raftOf(member);
      override(raft.disk, 'saveLog', (save) => () => {
        save();
        if (!commitsAlone(raft)) return;
        raft.role = 'follower'; // so that replicateTo does not recognise a lone voter
        for (const peer of raft.progress.keys()) replicateTo(raft, peer);
        raft.role = 'leader';
      });
    },
  },
  {
    name: 'commits a joint change alone (LoneVoterNotJoint)',
    violates: 'commit rule',
    run: withJointChanges,
    mutate: leaderCommitting(({ configuration, disk }) =>
      configuration.outgoingVoters?.length === 1 ? disk.savedIndex : 0,
    ),
  },
  {
    name: 'commits a joint change without the old voters (OldMajority)',
    violates: 'commit rule',
    run: withJointChanges,
    mutate: leaderCommitting((raft) => storedBy(raft, raft.configuration.voters)),
  },
  {
    name: 'commits a joint change without the new voters (NewMajority)',
    violates: 'commit rule',
    run: withJointChanges,
    mutate: leaderCommitting((raft) => storedBy(raft, raft.configuration.outgoingVoters)),
  },
  {
    name: 'ends a joint change before it is committed (EndAfterCommit)',
    violates: 'configurations',
    run: withJointChanges,
    mutate(member) {
      override(raftOf(member), 'appendToLog', (append) => (payload, next) => {
        const entry = append(payload, next);
        if (next?.outgoingVoters) append(Buffer.alloc(0), withoutOutgoing(next));
        return entry;
      });
    },
  },
  {
    name: 'changes several voters in one entry (OneVoterAtATime)',
    violates: 'configurations',
    run: withJointChanges,
    mutate(member) {
      override(raftOf(member), 'appendToLog', (append) => (payload, next) => {
        return append(payload, next && withoutOutgoing(next));
      });
    },
  },
  {
    name: 'votes in an earlier term (VoteInCurrentTerm)',
    violates: 'one vote per term',
    profile: {
      ...unfinishedTerms,
      raft: { ...calm.raft, preVote: false },
      network: { ...calm.network, meanDelayMs: 100, reorder: 0.3 },
    },
    mutate(member) {
      override(member.peerHandler, 'requestVote', (answer) => async (args) => {
        return args.term < member.term ? { term: args.term, voteGranted: true } : answer(args);
      });
    },
  },
  {
    name: 'leads without a majority of the votes (MajorityOfVotes)',
    violates: 'election safety',
    mutate: (member) => (raftOf(member).votes.has = () => true),
  },
  {
    name: 'remains the leader in a later term (StepDown)',
    violates: 'election safety',
    profile: failingLeaders,
    mutate(member) {
      const raft = raftOf(member);
      raft.hasFreshQuorum = () => true;
      override(raft, 'becomeFollower', (stepDown) => (term, leaderId) => {
        if (raft.role === 'leader') raft.currentTerm = term;
        else stepDown(term, leaderId);
      });
    },
  },
  {
    name: 'does not store its term (TermOnDisk)',
    violates: 'durability',
    mutate: (member) => (raftOf(member).disk.saveHardState = () => undefined),
  },
  {
    name: 'follows the leader of an earlier term (RejectOldLeader)',
    violates: 'index order',
    profile: unfinishedTerms,
    mutate: receiving((raft, { term, leaderId }) => {
      if (term < raft.currentTerm) [raft.currentTerm, raft.leaderId] = [term, leaderId];
      return {};
    }),
  },
  {
    name: 'does not compare the entry before the new ones (MatchPreviousEntry)',
    violates: 'log matching',
    profile: unfinishedTerms,
    mutate: receiving(({ log }, { prevLogIndex, prevLogTerm }) => ({
      prevLogTerm: log.termAt(prevLogIndex) ?? prevLogTerm,
      prevLogChecksum: log.checksumAt(prevLogIndex),
    })),
  },
  {
    name: 'keeps entries that conflict with new ones (DeleteConflicts)',
    violates: 'durability',
    profile: unfinishedTerms,
    mutate: receiving(({ log }, { entries }) => ({
      entries: entries.map((entry) => (entry.index <= log.lastIndex ? log.at(entry.index) : entry)),
    })),
  },
  {
    name: 'commits entries that it has not compared with the leader (CommitOnlyMatching)',
    violates: 'state machine safety',
    profile: unfinishedTerms,
    mutate: receiving((raft, { leaderCommit }) => {
      raft.raiseCommitIndex(Math.min(leaderCommit, raft.log.lastIndex));
      return {};
    }),
  },
]);
