/** The bounds of raft.pml, with their defaults. votes.pml reads only MEMBERS and TERMS. */
export const DEFAULT_BOUNDS = {
  /** At most five. They are called A to E. */
  MEMBERS: 3,
  /** The voters at the start. The other members are learners. */
  VOTERS: 'A+B+C',
  /** The terms in which a leader acts. The election for one more term is checked too. */
  TERMS: 2,
  /** The length of a log, without the entry that all members have at the start. */
  ENTRIES: 2,
  /** Whether the disks of followers lag. The disk of a leader always does. */
  SLOW_FOLLOWERS: false,
  /** Whether a leader and its followers go on after a later leader was elected. */
  OVERLAP: false,
  /** Whether clients read. This needs OVERLAP. */
  READS: false,
  SINGLE_CHANGES: false,
  JOINT_CHANGES: false,
  /** The voters that a joint change leads to. 0 allows any set. */
  TARGET: '0',
};

export interface Model extends Partial<typeof DEFAULT_BOUNDS> {
  readonly file?: 'votes.pml';
}

const changes = { SINGLE_CHANGES: true, JOINT_CHANGES: true };
const reads = { OVERLAP: true, READS: true };

export const MODELS = {
  votes: { file: 'votes.pml', TERMS: 2 },
  'three-voters': { TERMS: 3, SLOW_FOLLOWERS: true },
  changes,
  reads: { ...reads, ENTRIES: 1, SLOW_FOLLOWERS: true },
  'lone-voter': { VOTERS: 'A', TERMS: 4, ...changes, SLOW_FOLLOWERS: true },
  'two-voters': { VOTERS: 'A+B', TERMS: 3, ...changes },
  'three-voters-long': { TERMS: 3, ENTRIES: 3, SLOW_FOLLOWERS: true },
  'five-voters': { MEMBERS: 5, VOTERS: 'A+B+C+D+E', TERMS: 3 },
  'four-voters': { MEMBERS: 4, VOTERS: 'A+B+C+D', SINGLE_CHANGES: true },
  learner: { MEMBERS: 4, SINGLE_CHANGES: true, SLOW_FOLLOWERS: true },
  joint: { MEMBERS: 5, ENTRIES: 3, JOINT_CHANGES: true, TARGET: 'C+D+E' },
  'changes-long': { ...changes, ENTRIES: 3 },
  'changes-three-terms': { ...changes, TERMS: 3 },
  'reads-long': reads,
  'reads-learner': { ...reads, MEMBERS: 4, ENTRIES: 1 },
  'reads-changes': { ...reads, VOTERS: 'A+B', SINGLE_CHANGES: true },
  'reads-joint': { ...reads, VOTERS: 'A', JOINT_CHANGES: true, TARGET: 'B+C' },
} satisfies Record<string, Model>;

export type ModelName = keyof typeof MODELS;

/** The models that `.ci/run` checks for each change. */
export const QUICK_MODELS: readonly ModelName[] = [
  'votes',
  'three-voters',
  'changes',
  'reads',
  'two-voters',
];

/** Each condition, with a model that must violate a property without it. */
export const NECESSARY = {
  VoteInCurrentTerm: 'votes',
  OneVotePerTerm: 'votes',
  MajorityOfVotes: 'votes',
  StepDown: 'votes',
  UpToDateLog: 'three-voters',
  RejectOldLeader: 'reads',
  MatchPreviousEntry: 'three-voters',
  DeleteConflicts: 'three-voters',
  CommitOnlyMatching: 'three-voters',
  CommitByMajority: 'three-voters',
  CommitOwnTerm: 'three-voters',

  VoteOnDisk: 'votes',
  OwnVoteOnDisk: 'votes',
  TermOnDisk: 'reads',
  AcknowledgeSaved: 'three-voters',
  LeaderCountsSaved: 'three-voters',
  FollowerCountsSaved: 'three-voters',

  AnnounceSaved: 'three-voters',
  AnnouncementEndsWithTerm: 'three-voters',
  FollowerSameEntry: 'three-voters',
  FollowerOwnTerm: 'three-voters',
  AnnounceToMajority: 'learner',

  OneChangeAtATime: 'changes',
  CommitBeforeChange: 'four-voters',
  OneVoterAtATime: 'changes',
  OldMajority: 'changes',
  NewMajority: 'changes',
  EndAfterCommit: 'changes',

  LoneVoterOnly: 'changes',
  LoneVoterSaved: 'lone-voter',
  LoneVoterNotJoint: 'changes-three-terms',
  LoneVoterStoresFirst: 'two-voters',

  ReadCoversAnnounced: 'reads',
  CommitBeforeRead: 'reads',
  ReadRound: 'reads',
  ReadOriginIsMajority: 'reads-learner',
  ReadOriginInTerm: 'reads',
  ReadEndsInLaterTerm: 'reads',
} satisfies Record<string, ModelName>;

/** Conditions that the properties do not need, with the models that show it. See README.md. */
export const PRECAUTIONS = {
  AnnounceWithoutChange: ['changes-long', 'learner', 'reads-changes'],
} satisfies Record<string, ModelName[]>;
