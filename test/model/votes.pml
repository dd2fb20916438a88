/*
 * Elections among fixed voters, message by message, with disks that lag and lose power. All logs
 * are equal. raft.pml relies on the result: a member's vote counts only once in each term.
 */
#include "common.pml"

mtype = {
  VoteInCurrentTerm, OneVotePerTerm, VoteOnDisk, OwnVoteOnDisk, MajorityOfVotes, StepDown
};

typedef Member {
  byte term, votedFor;           /* votedFor is a set with at most one member */
  byte savedTerm, savedVotedFor;
  bool isCandidate
};
Member member[MEMBERS];

/* The messages of a term. They are never removed, so they arrive late, repeatedly or not at all. */
typedef Term {
  byte candidates;               /* the members that have sent RequestVote */
  byte votes[MEMBERS];           /* for each candidate, the members that have sent it their vote */
  bool hasLeader
};
Term terms[TERMS + 1];

#define thisTerm terms[my.term]
#define isSaved (my.savedTerm == my.term && my.savedVotedFor == my.votedFor)

/* Raft.becomeCandidate */
inline becomeCandidate() {
  my.term < TERMS ->
  my.term++;
  my.votedFor = only(me);
  my.isCandidate = true;
  printf("%c campaigns in term %d\n", nameOf(me), my.term)
}

/* LocalDisk.saveHardState */
inline saveHardState() {
  !isSaved ->
  my.savedTerm = my.term;
  my.savedVotedFor = my.votedFor;
  printf("%c stores its term and vote\n", nameOf(me))
}

/* onOwnVoteSaved */
inline askForVotes() {
  my.isCandidate && (isSaved || without(OwnVoteOnDisk)) ->
  thisTerm.candidates = thisTerm.candidates | only(me);
  thisTerm.votes[me] = thisTerm.votes[me] | only(me);
  printf("%c asks for votes in term %d\n", nameOf(me), my.term)
}

/* handleRequestVote, Raft.observeTerm */
inline handleRequestVote(from, itsTerm) {
  from != me && has(terms[itsTerm].candidates, from) &&
  (itsTerm >= my.term || without(VoteInCurrentTerm)) &&
  (itsTerm != my.term || my.votedFor == 0 || without(OneVotePerTerm)) ->
  my.term = itsTerm;
  my.votedFor = only(from);
  my.isCandidate = my.isCandidate && without(StepDown);
  printf("%c votes for %c in term %d\n", nameOf(me), nameOf(from), my.term)
}

/* answerRequestVote */
inline answerRequestVote(to) {
  to != me && my.votedFor == only(to) && (isSaved || without(VoteOnDisk)) ->
  thisTerm.votes[to] = thisTerm.votes[to] | only(me);
  printf("%c sends its vote to %c\n", nameOf(me), nameOf(to))
}

/* countVote, Raft.becomeLeader */
inline becomeLeader() {
  my.isCandidate && has(thisTerm.votes[me], me) &&
  (isMajority(thisTerm.votes[me], EVERYBODY) || without(MajorityOfVotes)) ->
  printf("%c leads term %d\n", nameOf(me), my.term);
  check(electionSafety, !thisTerm.hasLeader);
  thisTerm.hasLeader = true;
  my.isCandidate = false
}

/* The constructor of Raft */
inline losePower() {
  my.term = my.savedTerm;
  my.votedFor = my.savedVotedFor;
  my.isCandidate = false;
  printf("%c loses power, and restarts in term %d\n", nameOf(me), my.term)
}

active [MEMBERS] proctype Run() {
  byte me = _pid, peer, peerTerm;
  do
  :: d_step { becomeLeader() }
  :: d_step { askForVotes() }
  :: d_step { saveHardState() }
  :: atomic {
       select(peer : 0 .. MEMBERS - 1);
       select(peerTerm : 1 .. TERMS);
       if
       :: answerRequestVote(peer)
       :: handleRequestVote(peer, peerTerm)
       :: else
       fi;
       peer = 0;
       peerTerm = 0
     }
  :: d_step { becomeCandidate() }
  :: d_step { losePower() }
  od
}
