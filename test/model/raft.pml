/*
 * The rules of src/raft. Begin with `Run` at the end of this file, which lists the actions of a
 * member. The comment above an action names the functions that it models. README.md explains the
 * notation.
 */
#include "common.pml"
#include "state.pml"

/* The conditions that can be removed. README.md describes them. */
mtype = {
  UpToDateLog, RejectOldLeader, MatchPreviousEntry, DeleteConflicts, CommitOnlyMatching,
  CommitByMajority, CommitOwnTerm, TermOnDisk, AcknowledgeSaved, LeaderCountsSaved,
  AnnounceSaved, AnnouncementEndsWithTerm, FollowerCountsSaved, FollowerSameEntry, FollowerOwnTerm,
  AnnounceToMajority, AnnounceWithoutChange,
  OneChangeAtATime, CommitBeforeChange, OneVoterAtATime, OldMajority, NewMajority, EndAfterCommit,
  LoneVoterOnly, LoneVoterSaved, LoneVoterNotJoint, LoneVoterStoresFirst,
  ReadCoversAnnounced, CommitBeforeRead, ReadRound, ReadOriginIsMajority, ReadOriginInTerm,
  ReadEndsInLaterTerm
};

/* ---- Quorums and commits ---- */

/* hasQuorum */
#define hasQuorum(entry, set) \
  (entry.outgoingVoters == 0 -> isMajority(set, entry.voters) : \
    ((isMajority(set, entry.outgoingVoters) || without(OldMajority)) && \
     (isMajority(set, entry.voters) || without(NewMajority))))

/* hasVote */
#define hasVote(entry, id) has(entry.voters | entry.outgoingVoters, id)

/* isMajorityWith */
#define isMajorityWith(peer) hasQuorum(configuration, only(me) | only(peer))

/* Raft.hasCommittedInTerm */
#define hasCommittedInTerm (my.log.at[thisTerm.commitIndex].term == my.term)

#define isChangeCommitted (configuration.configurationIndex <= thisTerm.commitIndex)

/*
 * Raft.raiseCommitIndex. No member may have committed other entries at these indexes, and the
 * leaders of later terms must have them.
 */
inline commit(index) {
  if
  :: index > committed.lastIndex -> printf("%c commits entry %d\n", nameOf(me), index)
  :: else
  fi;
  for (i : 1 .. index) {
    check(stateMachineSafety, i > committed.lastIndex || committed.at[i].term == my.log.at[i].term);
    committed.at[i].term = my.log.at[i].term;
    for (other : my.term + 1 .. latestTerm) {
      check(leaderCompleteness, inTerm(other).sent.at[i].term == my.log.at[i].term)
    }
  }
  committed.lastIndex = max(committed.lastIndex, index)
}

/* ---- The lone voter ---- */

/* wasAlone, for the membership change at `index` */
#define wasAlone(index) \
  ((my.log.at[index - 1].voters == only(me) || without(LoneVoterOnly)) && \
   (my.log.at[index - 1].outgoingVoters + my.log.at[index].outgoingVoters == 0 || \
    without(LoneVoterNotJoint)))

/* commitsAlone */
#define commitsAlone \
  (!isChangeCommitted && my.log.at[configuration.configurationIndex].term == my.term && \
   wasAlone(configuration.configurationIndex))

/* committedAlone */
inline commitAloneAtStart() {
  through = my.log.lastIndex;
  do
  :: through == 0 || (my.log.at[through].configurationIndex == through && wasAlone(through)) ->
     break
  :: else -> through--
  od;
  commit(through)
}

/* ---- Replication ---- */

/* replicateTo. A leader sends entries before it has stored them, unless it commits alone. */
inline replicate() {
  if
  :: commitsAlone && !without(LoneVoterStoresFirst)
  :: else -> copyLog(thisTerm.sent, my.log, my.log.lastIndex)
  fi
}

#define canAppend (my.isLeader && my.log.lastIndex < ENTRIES)

/* Raft.appendToLog */
inline appendToLog() {
  my.log.lastIndex++;
  copyEntry(lastOf(my.log), my.log.at[my.log.lastIndex - 1]);
  lastOf(my.log).term = my.term;
  printf("%c appends entry %d in term %d\n", nameOf(me), my.log.lastIndex, my.term)
}

/* appendWaiting */
inline appendCommand() {
  canAppend ->
  appendToLog();
  replicate()
}

/* findMismatch, onMismatch. The leader goes back until both logs have the same term. */
inline findMatch(id) {
  i = min(member[id].log.lastIndex, inTerm(member[id].term).sent.lastIndex);
  do
  :: member[id].log.at[i].term == inTerm(member[id].term).sent.at[i].term -> break
  :: without(MatchPreviousEntry) -> break
  :: else -> i--
  od;
  member[id].matching = i
}

/* Raft.observeTerm, Raft.followLeader */
inline enterTerm(id, number) {
  member[id].term = number;
  member[id].isLeader = false;
  findMatch(id)
}

/* The first rule of handleAppendEntries: a member follows only leaders of later terms. */
inline followLeader(next) {
  OVERLAP && 1 <= next && next <= latestTerm && (next > my.term || without(RejectOldLeader)) ->
  enterTerm(me, next);
  printf("%c follows the leader of term %d\n", nameOf(me), my.term)
}

/* answerAppendEntries. For the leader, this is Raft.#storedIndex. */
inline acknowledge() {
  if
  :: my.isLeader -> through = my.savedIndex
  :: else -> through = (without(AcknowledgeSaved) -> my.matching : min(my.matching, my.savedIndex))
  fi;
  thisTerm.acknowledged[me] = max(thisTerm.acknowledged[me], through)
}

/* LocalDisk.saveLog. Entries that were deleted from the log stay on the disk until this write. */
inline saveEntry() {
  my.savedIndex++;
  copyLog(my.disk, my.log, my.savedIndex);
  printf("%c stores entry %d\n", nameOf(me), my.savedIndex)
}

inline saveLog() {
  !isSaved(me) ->
  saveEntry();
  acknowledge()
}

/* appendNew. A message with several entries is several of these steps. */
inline appendNew() {
  !has(thisTerm.leader, me) && my.matching < thisTerm.sent.lastIndex ->
  my.savedIndex = min(my.savedIndex, my.matching);
  my.matching++;
  if
  :: my.matching <= my.log.lastIndex && without(DeleteConflicts)
  :: else ->
     copyEntry(my.log.at[my.matching], thisTerm.sent.at[my.matching]);
     truncateAfter(my.log, my.matching)
  fi;
  printf("%c receives entry %d of term %d\n", nameOf(me), my.matching, my.log.at[my.matching].term);
  if
  :: SLOW_FOLLOWERS
  :: else -> saveEntry()
  fi;
  acknowledge()
}

/* Raft.advanceCommitIndex. Replies may be late, so each step commits as little as possible. */
inline advanceCommitIndex() {
  my.isLeader && thisTerm.commitIndex < my.log.lastIndex && lastOf(my.log).term == my.term ->
  through = thisTerm.commitIndex + 1;
  do
  :: my.log.at[through].term == my.term || without(CommitOwnTerm) -> break
  :: else -> through++
  od;
  found = (without(LeaderCountsSaved) -> only(me) : 0);
  for (other : 0 .. MEMBERS - 1) {
    found = found | (thisTerm.acknowledged[other] >= through -> only(other) : 0)
  }
  if
  :: (commitsAlone -> (has(found, me) || without(LoneVoterSaved)) :
       (hasQuorum(configuration, found) || (found && without(CommitByMajority)))) ->
     thisTerm.commitIndex = through;
     commit(through);
     replicate()
  :: else
  fi
}

/* The last rule of handleAppendEntries: a follower adopts leaderCommit. */
inline followCommitIndex() {
  !my.isLeader && thisTerm.commitIndex > 0 ->
  through = (without(CommitOnlyMatching) -> my.log.lastIndex : my.matching);
  through = min(through, thisTerm.commitIndex);
  commit(through)
}

/* The constructor of Raft. A crash that loses nothing is `saveLog` followed by this step. */
inline losePower() {
  !isBetweenTerms ->
  printf("%c loses power, and restarts with %d entries\n", nameOf(me), my.disk.lastIndex);
  copyLog(my.log, my.disk, my.disk.lastIndex);
  my.savedIndex = my.log.lastIndex;
  found = (without(TermOnDisk) -> lastOf(my.log).term : my.term);
  enterTerm(me, found);
  commitAloneAtStart()
}

/* ---- The follower commit ---- */

/* announceableIndex, and `send` in rpc/append-entries.ts */
inline announce() {
  my.isLeader &&
  ((isChangeCommitted && configuration.outgoingVoters == 0) || without(AnnounceWithoutChange)) ->
  through = (without(AnnounceSaved) -> my.log.lastIndex : my.savedIndex);
  for (other : 0 .. MEMBERS - 1) {
    if
    :: other != me && (isMajorityWith(other) || without(AnnounceToMajority)) ->
       thisTerm.announced[other] = through;
       thisTerm.announcedIndex = through
    :: else
    fi
  }
  printf("%c announces entry %d\n", nameOf(me), thisTerm.announcedIndex)
}

/* committedWithLeader */
inline commitWithLeader() {
  !my.isLeader && !isBetweenTerms && thisTerm.announced[me] > 0 ->
  through = (without(FollowerCountsSaved) -> my.log.lastIndex : my.savedIndex);
  through = min(through, thisTerm.announced[me]);
  if
  :: my.log.at[through].term == my.term || without(FollowerSameEntry) ||
     (without(FollowerOwnTerm) && through <= my.matching) ->
     commit(through)
  :: else
  fi
}

/* ---- Membership changes ---- */

/* entryRefusal, apart from isChangeCommitted */
#define mayChange \
  (canAppend && hasVote(configuration, me) && (hasCommittedInTerm || without(CommitBeforeChange)))

/* appendConfiguration */
inline appendConfiguration(incoming, outgoing) {
  appendToLog();
  configuration.outgoingVoters = outgoing;
  configuration.voters = incoming;
  configuration.configurationIndex = my.log.lastIndex;
  printf("  with voters %d, outgoing %d\n", configuration.voters, configuration.outgoingVoters);
  replicate()
}

/* changeConfiguration, mayFollow. A change that keeps the voters adds or removes a learner. */
inline changeConfiguration() {
  (SINGLE_CHANGES || JOINT_CHANGES) && mayChange && configuration.outgoingVoters == 0 &&
  (isChangeCommitted || without(OneChangeAtATime)) ->
  select(chosen : 1 .. EVERYBODY);
  if
  :: SINGLE_CHANGES && (size(chosen ^ configuration.voters) <= 1 || without(OneVoterAtATime)) ->
     d_step { appendConfiguration(chosen, 0) }
  :: JOINT_CHANGES && chosen != configuration.voters && (TARGET == 0 || chosen == TARGET) ->
     d_step { appendConfiguration(chosen, configuration.voters) }
  :: else
  fi;
  chosen = 0
}

/* completeJointChange */
inline completeJointChange() {
  JOINT_CHANGES && mayChange && configuration.outgoingVoters != 0 &&
  (isChangeCommitted || without(EndAfterCommit)) ->
  appendConfiguration(configuration.voters, 0)
}

/* ---- Elections ---- */

/* Raft.mayCampaign. A former voter may always have forgotten that its removal is committed. */
#define mayCampaign(id) (hasVote(configurationOf(id), id) || hasVote(previousOf(id), id))

/* RaftLog.isUpToDate compares the last terms, and then the last indexes. */
#define rankOf(id) (lastOf(member[id].log).term * (ENTRIES + 1) + member[id].log.lastIndex)

/* isElectable. A vote is written after the voter's entries, so those are on its disk too. */
inline findSupporters(candidate) {
  found = 0;
  for (other : 0 .. MEMBERS - 1) {
    if
    :: isSaved(other) && (rankOf(candidate) >= rankOf(other) || without(UpToDateLog)) ->
       found = found | only(other)
    :: else
    fi
  }
  skip
}

/* The winner has all committed entries, and the remaining votes cannot elect a second leader. */
inline checkElection() {
  printf("%c wins term %d with the votes of %d\n", nameOf(me), latestTerm + 1, chosen);
  for (rival : 0 .. MEMBERS - 1) {
    if
    :: !has(chosen, rival) && mayCampaign(rival) ->
       findSupporters(rival);
       found = has(found, rival) && hasQuorum(configurationOf(rival), found & ~chosen);
       check(electionSafety, !found)
    :: else
    fi
  }
  for (i : 1 .. committed.lastIndex) {
    check(leaderCompleteness, my.log.at[i].term == committed.at[i].term)
  }
}

/* Raft.becomeLeader. If the log is full, the leader's first entry never leaves its memory. */
inline becomeLeader() {
  latestTerm++;
  isBetweenTerms = false;
  inTerm(latestTerm).leader = only(me);
  copyLog(inTerm(latestTerm).sent, my.log, my.log.lastIndex);
  for (other : 0 .. MEMBERS - 1) {
    if
    :: has(chosen, other) || !OVERLAP -> enterTerm(other, latestTerm)
    :: else
    fi;
    inTerm(latestTerm).announced[other] =
      (without(AnnouncementEndsWithTerm) -> inTerm(latestTerm - 1).announced[other] : 0)
  }
  my.isLeader = true;
  thisTerm.acknowledged[me] = my.savedIndex;
  thisTerm.commitIndex = (knowsCommits -> committed.lastIndex : 0);
  if
  :: canAppend -> appendCommand()
  :: else
  fi
}

/* campaign, handleRequestVote and countVote in one step, with any quorum of the supporters. */
inline winElection() {
  d_step {
    (OVERLAP || isBetweenTerms) && isSaved(me) && mayCampaign(me) ->
    findSupporters(me);
    chosen = found
  }
  if
  :: hasQuorum(configuration, chosen) ->
     for (voter : 0 .. MEMBERS - 1) {
       if
       :: voter != me && has(chosen, voter) && hasQuorum(configuration, chosen & ~only(voter)) ->
          chosen = chosen & ~only(voter)
       :: true
       fi
     }
     /* A high commit index lets a leader announce sooner. A low one matters only to reads. */
     if
     :: knowsCommits = true
     :: READS
     fi;
     d_step {
       checkElection();
       if
       :: latestTerm < TERMS -> becomeLeader()
       :: else
       fi;
       voter = 0;
       knowsCommits = false
     }
  :: else
  fi;
  chosen = 0
}

/* Without OVERLAP, all steps of a term come before the next election. README.md says why. */
inline endTerm() {
  !OVERLAP && has(thisTerm.leader, me) ->
  found = true;
  for (other : 0 .. MEMBERS - 1) {
    found = found && isSaved(other)
  }
  if
  :: found ->
     for (other : 0 .. MEMBERS - 1) {
       member[other].matching = 0;
       thisTerm.acknowledged[other] = 0;
       thisTerm.announced[other] =
         (without(AnnouncementEndsWithTerm) -> thisTerm.announced[other] : 0)
     }
     truncateAfter(thisTerm.sent, 0);
     thisTerm.leader = 0;
     thisTerm.commitIndex = 0;
     thisTerm.announcedIndex = 0;
     my.isLeader = false;
     isBetweenTerms = true
  :: else
  fi
}

#include "reads.pml"

proctype Run(byte me) {
  byte chosen, voter;
  bool knowsCommits;
  do
  :: d_step { commitWithLeader() }
  :: d_step { advanceCommitIndex() }
  :: d_step { followCommitIndex() }
#if READS
  :: d_step { confirmRound() }
  :: d_step { acknowledgeRound() }
  :: d_step { answerReadIndex() }
  :: d_step { beginRead() }
#endif
  :: d_step { announce() }
  :: d_step { saveLog() }
  :: d_step { appendNew() }
  :: d_step { completeJointChange() }
  :: atomic { changeConfiguration() }
  :: d_step { appendCommand() }
  :: d_step { followLeader(my.term + 1) }
  :: d_step { followLeader(my.term - 1) }
  :: atomic { winElection() }
  :: d_step { endTerm() }
  :: d_step { losePower() }
  od
}

init {
  byte id;
  atomic {
    d_step { bootstrap() }
    for (id : 0 .. MEMBERS - 1) {
      run Run(id)
    }
  }
}
