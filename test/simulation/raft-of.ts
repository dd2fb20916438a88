import { Member } from '../../src/member/member.js';
import { RaftNode } from '../../src/raft/node.js';
import type { Raft } from '../../src/raft/raft.js';

/** The consensus state of a member, for the invariants, the faults and the mutations. */
export function raftOf(member: Member): Raft {
  return RaftNode.inspect(Member.inspect(member).node);
}
