import { Member } from '../../src/member/member.js';
import type { LogEntry } from '../../src/raft/messages.js';
import { RaftNode } from '../../src/raft/node.js';

/** The consensus state of a member, for the invariants, the faults and the mutations. */
export function raftOf(member: Member) {
  return RaftNode.inspect(Member.inspect(member).node);
}

/** Replaces a method of one object. `make` gets the original. */
export function override<T extends object, K extends keyof T>(
  target: T,
  name: K,
  make: (original: T[K]) => T[K],
): void {
  target[name] = make((target[name] as () => unknown).bind(target) as T[K]);
}

/** Calls `observe` before the member, which is at `lastApplied`, applies entries. */
export function beforeApply(
  member: Member,
  observe: (lastApplied: number, entries: readonly LogEntry[]) => void,
): void {
  const { applier } = Member.inspect(member);
  override(applier, 'apply', (apply) => (entries) => {
    observe(applier.lastApplied, entries);
    return apply(entries);
  });
}

/**
 * The member if it answers clients, perhaps after a pause. A joining member needs the data of the
 * cluster first.
 */
export function ifServing(member?: Member | null): Member | null {
  return !member || member.isStopped || raftOf(member).isAwaitingFirstSnapshot ? null : member;
}

/** The leader, as the members themselves believe. Of several, the one with the highest term. */
export function findLeader<T extends { readonly serving: Member | null }>(machines: readonly T[]) {
  const leaders = machines.filter(({ serving }) => serving?.isLeader);
  return leaders.sort((a, b) => b.serving!.term - a.serving!.term).at(0);
}
