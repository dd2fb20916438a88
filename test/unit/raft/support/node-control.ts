import { RaftNode } from '../../../../src/raft/node.js';
import { startElection } from '../../../../src/raft/rpc/request-vote.js';

// For the tests of other folders, which do not look into consensus themselves.

/** Starts an election now, without waiting for the election timeout. */
export function campaign(node: RaftNode): void {
  startElection(RaftNode.inspect(node));
}

/** Resolves when the log is on disk through `index`. */
export async function untilSaved(node: RaftNode, index: number): Promise<void> {
  await RaftNode.inspect(node).disk.untilSaved(index);
}
