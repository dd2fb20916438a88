/** What must always hold, by name. */
const INVARIANTS = {
  'election safety': 'at most one leader per term, elected by a majority (Raft, Figure 3)',
  'leader append-only': 'a leader never truncates its log (Figure 3)',
  'log matching': 'equal index and term imply equal logs up to there (Figure 3)',
  'leader completeness': 'a leader has every entry that was committed in earlier terms (Figure 3)',
  'state machine safety': 'all members apply the same committed entries, in order, once (Figure 3)',
  'commit rule':
    'a leader commits an entry of its own term, when a majority has synced it (Figure 2)',
  'one vote per term': 'a member votes for at most one candidate in a term',
  durability: 'what a member tells others would survive a power cut at that moment',
  'index order': 'terms and indexes never go back, and applied <= committed <= last index',
  configurations: 'members are changed one voter at a time, one change after the other',
  'equal states': 'members that have applied the same entries have the same content',
  linearizability:
    'every response is that of a model of etcd, at a moment between request and response',
  'exactly once':
    'a write is applied at most once, and only if its client was not told that it failed',
  watches: 'a watcher receives every event of its range once, in order, and nothing else',
  leases: 'a lease ends after its TTL, not before',
  locks: 'a lock has one holder at a time, and later holders have greater tokens',
  progress: 'a majority that runs and is connected elects a leader and answers every client',
  'unexpected stop': 'a member stops only if its disk fails or it was removed',
} as const;

export type InvariantName = keyof typeof INVARIANTS;

export class InvariantViolation extends Error {
  constructor(
    readonly invariant: InvariantName,
    message: string,
  ) {
    super(`${invariant}: ${message}`);
  }
}

/** @throws InvariantViolation unless `holds`. `message` is called only then. */
export function assertInvariant(
  holds: boolean,
  invariant: InvariantName,
  message: () => string,
): void {
  if (!holds) throw new InvariantViolation(invariant, message());
}
