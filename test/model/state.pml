/* The state of raft.pml, and the operations on logs. checks.ts explains and sets the bounds. */

/* An entry has no command, because its index and term identify it. */
typedef Entry {
  byte term;
  /* The configuration that is in force at this entry, and the index at which it was appended. */
  byte voters, outgoingVoters, configurationIndex
};

/* Entry 0 is the first entry of term 1. All members have stored it, and it is committed. */
typedef Log {
  byte lastIndex;
  Entry at[ENTRIES + 1]
};

typedef Member {
  byte term;
  bool isLeader;
  Log log;
  Log disk;                   /* what a power failure leaves of the log */
  byte savedIndex;            /* log and disk are equal through this index */
  byte matching               /* the last index at which the log matches that of the leader */
};
Member member[MEMBERS];

/*
 * What has been sent in a term. This takes the place of a network: a member may act on it at any
 * later time, repeatedly or never, even if the sender has lost power since.
 */
typedef Term {
  byte leader;                /* a set with one member */
  Log sent;                   /* the log of the leader */
  byte commitIndex;           /* Raft.commitIndex of the leader */
  byte announcedIndex;        /* Raft.announcedIndex */
  byte announced[MEMBERS];    /* the highest leaderSavedIndex that was sent to each member */
  byte acknowledged[MEMBERS]  /* the highest index that each member has acknowledged */
};
Term terms[TERMS];
byte latestTerm = 1;
bool isBetweenTerms;

/* Every entry that any member has committed. A client may know of all these writes. */
Log committed;

/* These have a meaning only within one step. */
hidden byte i, other, rival, found, through;

#define inTerm(number) terms[(number) - 1]
#define thisTerm inTerm(my.term)
#define lastOf(entries) entries.at[entries.lastIndex]
#define isSaved(id) (member[id].savedIndex == member[id].log.lastIndex)

/* Raft.configuration, and the configuration that it has replaced. */
#define configurationOf(id) lastOf(member[id].log)
#define configuration configurationOf(me)
#define previousOf(id) member[id].log.at[max(configurationOf(id).configurationIndex, 1) - 1]

inline copyEntry(to, from) {
  to.term = from.term;
  to.voters = from.voters;
  to.outgoingVoters = from.outgoingVoters;
  to.configurationIndex = from.configurationIndex
}

inline truncateAfter(entries, kept) {
  for (i : kept + 1 .. ENTRIES) {
    entries.at[i].term = 0;
    entries.at[i].voters = 0;
    entries.at[i].outgoingVoters = 0;
    entries.at[i].configurationIndex = 0
  }
  entries.lastIndex = kept
}

/* Makes `target` a copy of `source` through the index `end`. */
inline copyLog(target, source, end) {
  for (i : 0 .. end) {
    copyEntry(target.at[i], source.at[i])
  }
  truncateAfter(target, end)
}

/* At the start, A leads term 1. The members that are not in VOTERS are learners. */
inline bootstrap() {
  committed.at[0].term = 1;
  committed.at[0].voters = VOTERS;
  inTerm(1).leader = A;
  copyEntry(inTerm(1).sent.at[0], committed.at[0]);
  for (other : 0 .. MEMBERS - 1) {
    member[other].term = 1;
    copyEntry(member[other].log.at[0], committed.at[0]);
    copyEntry(member[other].disk.at[0], committed.at[0])
  }
  member[0].isLeader = true
}
