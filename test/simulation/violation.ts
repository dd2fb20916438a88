/** What must always hold, by name. */
export type InvariantName =
  // At most one leader per term, elected by a majority (Raft, Figure 3).
  | 'election safety'
  // A leader never truncates its log (Figure 3).
  | 'leader append-only'
  // Equal index and term imply equal logs up to there (Figure 3).
  | 'log matching'
  // A leader has every entry that was committed in earlier terms (Figure 3).
  | 'leader completeness'
  // All members apply the same committed entries, in order, once (Figure 3).
  | 'state machine safety'
  // A leader commits an entry of its own term, when a majority has synced it (Figure 2).
  | 'commit rule'
  // A member votes for at most one candidate in a term.
  | 'one vote per term'
  // What a member sends to others would survive a power cut at that moment.
  | 'durability'
  // Terms and indexes never go back, and applied <= committed <= last index.
  | 'index order'
  // Members are changed one voter at a time, one change after the other.
  | 'configurations'
  // Members that have applied the same entries have the same content.
  | 'equal states'
  // Every response matches a model of etcd, at a moment between request and response.
  | 'linearizability'
  // A write is applied at most once, and only if its client did not receive a definite failure.
  | 'exactly once'
  // A watcher receives every event of its range once, in order, and nothing else.
  | 'watches'
  // A lease ends after its TTL, not before.
  | 'leases'
  // A lock has one holder at a time, and later holders have greater tokens.
  | 'locks'
  // A majority that runs and is connected elects a leader and answers every client.
  | 'progress'
  // Replicas that discover each other do not bootstrap two clusters (split brain).
  | 'one cluster'
  // A cluster with `--restore-from` begins with the newest intact backup of any member.
  | 'newest backup'
  // Neither an automatic change nor a graceful stop costs the majority.
  | 'live majority'
  // No step of an automatic change lowers the number of further failures that a cluster survives.
  | 'tolerance'
  // Automation chooses an odd number of voters, and fewer only if replicas leave or an operator
  // requests it.
  | 'number of voters'
  // No member calls a cluster healthy that cannot commit.
  | 'health'
  // With a majority and enough replicas, the wanted number of voters runs, and all replicas serve.
  | 'all voters'
  // A cluster that is bootstrapped again begins above all revisions of the lost one.
  | 'rising revisions'
  // A clone with its own discovery exchanges no data with the original cluster.
  | 'separate environments'
  // A member that reports health has every write that was acknowledged after the last mistake.
  | 'no silent loss'
  // What a mistake has left on a disk, or what was acknowledged after it, stays on some disk.
  | 'no deleted data'
  // A voter that has served since the last mistake does not stop itself.
  | 'serving majority'
  // A crash alone never damages the data of a member, even if other members could replace them.
  | 'intact data'
  // A member stops only if its disk fails or it was removed.
  | 'unexpected stop';

export class InvariantViolation extends Error {
  constructor(
    readonly invariant: InvariantName,
    message: string,
  ) {
    super(`${invariant}: ${message}`);
  }
}

/** @throws InvariantViolation unless `holds` */
export function assertInvariant(holds: boolean, invariant: InvariantName, message: string): void {
  if (!holds) throw new InvariantViolation(invariant, message);
}
