import { formatPaddedId } from '../lib/ids.js';
import type { Operation } from './context.js';

/** The cluster as one member sees it. IDs have 16 hexadecimal digits. */
export interface ClusterStatus {
  /** The ID of the cluster. */
  readonly clusterId: string;
  /** The ID of the leader, or null if the member knows no leader. */
  readonly leader: string | null;
  /** The Raft term. */
  readonly term: number;
  /** The latest revision that the member has applied. */
  readonly revision: number;
  /** All members, including members that are not running. */
  readonly members: readonly ClusterMember[];
}

/** A member in {@link ClusterStatus}. */
export interface ClusterMember {
  /** The ID of the member, as 16 hexadecimal digits. */
  readonly id: string;
  /** The name of the member. It is empty until the member has started for the first time. */
  readonly name: string;
  /** The URLs at which other members reach this member. */
  readonly peerUrls: readonly string[];
  /** The URLs at which the member serves clients. */
  readonly clientUrls: readonly string[];
  /** Whether the member is a learner. A learner receives all data, but does not vote. */
  readonly isLearner: boolean;
}

export async function readStatus(operation: Operation): Promise<ClusterStatus> {
  const { client } = operation.context;
  const { members } = await client.memberList(operation.request);
  const { header, leader, raftTerm } = await client.status(operation.request);
  return {
    clusterId: formatPaddedId(header.clusterId),
    leader: leader === 0n ? null : formatPaddedId(leader),
    term: raftTerm,
    revision: header.revision,
    members: members.map(({ ID, name, peerURLs, clientURLs, isLearner }) => ({
      id: formatPaddedId(ID),
      name,
      peerUrls: peerURLs,
      clientUrls: clientURLs,
      isLearner,
    })),
  };
}
