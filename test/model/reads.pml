/* Linearizable reads, as a part of raft.pml. Reads do not affect each other, so one is enough. */

typedef Read {
  byte term;         /* the term in the request, or 0 if there is no read */
  byte origin;       /* the member that the client has asked */
  byte mustSee;      /* the last index that was committed when the read began */
  byte readIndex;
  byte confirmedBy   /* the members that have replied in its round, or 0 before the round */
};
Read request;

/* requestReadIndex, or RaftNode.readIndex at the leader */
inline beginRead() {
  request.term == 0 && committed.lastIndex > 0 ->
  request.term = my.term;
  request.origin = me;
  request.mustSee = committed.lastIndex;
  printf("%c begins a read, which must see entry %d\n", nameOf(me), request.mustSee)
}

/*
 * AppliedWaiters.onApplied. The read returns when its member has applied the read index, or an
 * entry of a later term. Neither may be the case at an index before `mustSee`.
 */
inline finishRead() {
  printf("%c confirms the read index %d\n", nameOf(me), request.readIndex);
  through = request.mustSee - 1;
  check(linearizability, through < request.readIndex);
  found = committed.at[through].term > my.term ||
    (committed.at[through].term == my.term && without(ReadEndsInLaterTerm));
  check(linearizability, !found);
  request.term = 0;
  request.origin = 0;
  request.mustSee = 0;
  request.readIndex = 0;
  request.confirmedBy = 0
}

/* addForwardedRead, isConfirmedBy, beginReadRound, Raft.readIndex */
inline answerReadIndex() {
  my.isLeader && request.term != 0 && request.confirmedBy == 0 &&
  (request.term == my.term || without(ReadOriginInTerm)) &&
  (hasCommittedInTerm || without(CommitBeforeRead)) ->
  through = (without(ReadCoversAnnounced) -> 0 : thisTerm.announcedIndex);
  request.readIndex = max(thisTerm.commitIndex, through);
  if
  :: request.origin != me && (isMajorityWith(request.origin) || without(ReadOriginIsMajority)) ->
     finishRead()
  :: else ->
     request.origin = me;
     request.confirmedBy = only(me);
     printf("%c begins a round for the read\n", nameOf(me))
  fi
}

/* handleAppendEntries, for a heartbeat of the round */
inline acknowledgeRound() {
  request.confirmedBy != 0 && !has(request.confirmedBy, me) && request.term == my.term ->
  request.confirmedBy = request.confirmedBy | only(me);
  printf("%c replies in the round\n", nameOf(me))
}

/* confirmRound, confirmedRound */
inline confirmRound() {
  my.isLeader && request.term == my.term && request.confirmedBy != 0 &&
  (hasQuorum(configuration, request.confirmedBy) || without(ReadRound)) ->
  finishRead()
}
