import { asError } from '../lib/errors.js';
import { areDifferent, type Timeline } from '../raft/timeline.js';
import type { Replica } from '../rpc/generated/raftkv.join.js';

/** How a replica of a self-managed cluster finds the others. All calls have a time limit. */
export interface Discovery {
  /** The peer URLs of the replicas, with or without this one. May be late or incomplete. */
  discover(): Promise<readonly string[]>;
  /** Rejects with the reason if there is no answer. */
  describe(url: string): Promise<Replica>;
}

/** A replica, and the URL at which it has answered. */
export interface ReplicaAnswer extends Replica {
  readonly url: string;
}

/** The result of asking all replicas once. */
export interface Survey {
  /** One for each other replica, also if it has several addresses. Sorted by `url`. */
  readonly answers: readonly ReplicaAnswer[];
  /** The answers with the id of this replica: its own, and those from copies of its data. */
  readonly withOwnId: readonly ReplicaAnswer[];
  /** What is unknown, such as a discovered address without an answer. Empty: all have answered. */
  readonly gaps: readonly string[];
}

/**
 * Asks all discovered addresses. Never rejects.
 *
 * @param known further addresses to ask. It is no gap if one of them does not answer
 */
export async function survey(
  discovery: Discovery,
  ownId: bigint,
  known: readonly string[],
): Promise<Survey> {
  const gaps: string[] = [];
  let discovered: readonly string[] = [];
  try {
    discovered = await discovery.discover();
    if (discovered.length === 0) gaps.push('discovery has found no address');
  } catch (thrown) {
    gaps.push(`discovery has failed: ${asError(thrown).message}`);
  }
  const answers = new Map<bigint, ReplicaAnswer>();
  const withOwnId: ReplicaAnswer[] = [];
  const ask = async (url: string): Promise<void> => {
    try {
      const replica = await discovery.describe(url);
      const answer = { ...replica, url };
      // Anybody can forward a call, so an address that the replica names itself comes first.
      const isPreferred = replica.peerURLs.includes(url) || !answers.has(replica.id);
      if (replica.id === ownId) withOwnId.push(answer);
      else if (isPreferred) answers.set(replica.id, answer);
    } catch (thrown) {
      if (discovered.includes(url)) gaps.push(`no answer from ${url}: ${asError(thrown).message}`);
    }
  };
  await Promise.all([...new Set([...discovered, ...known])].map(ask));
  const sorted = [...answers.values()].sort((a, b) => (a.url < b.url ? -1 : 1));
  return { answers: sorted, withOwnId, gaps: gaps.sort() };
}

interface ClusterIdentity {
  readonly clusterId: bigint;
  readonly timeline: Timeline | undefined;
}

/** The cluster id is not enough: each restore with the same flags has the same one. */
export function isSameCluster(one: ClusterIdentity, other: ClusterIdentity): boolean {
  if (one.clusterId !== other.clusterId || !one.timeline || !other.timeline) return false;
  return !areDifferent(one.timeline, other.timeline);
}
