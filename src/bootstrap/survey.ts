import type { Candidate } from '../backup/restore/offers.js';
import { asError } from '../lib/errors.js';
import { areDifferent, type Timeline } from '../raft/timeline.js';
import { Replica } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';

/** How a process finds the others. All calls have a time limit. */
export interface Discovery {
  /** Their peer URLs, with or without its own. May be late or incomplete. */
  discover(): Promise<readonly string[]>;
  /** Rejects with the reason if there is no answer. */
  describe(url: string): Promise<Replica>;
}

/** The discovery of a static cluster. */
export function listOf(urls: readonly string[], describe: Discovery['describe']): Discovery {
  return { discover: () => Promise.resolve(urls), describe };
}

/** The values of the fields that a process does not set. */
export const NO_ANSWER = Replica.decode(Replica.encode({}));

/** A process, and the URL at which it has answered. */
export interface Answer extends Replica {
  readonly url: string;
}

export type MemberAnswer = Answer & { readonly cluster: ClusterDescription };

/** The result of asking all addresses once. */
export interface Survey {
  /** One for each other process, also if it answers at several addresses. Sorted by `url`. */
  readonly answers: readonly Answer[];
  /** The answers with the id of this process: its own, and those from copies of its data. */
  readonly withOwnId: readonly Answer[];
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
  known: readonly string[] = [],
): Promise<Survey> {
  const gaps: string[] = [];
  let discovered: readonly string[] = [];
  try {
    discovered = await discovery.discover();
    if (discovered.length === 0) gaps.push('discovery has found no address');
  } catch (thrown) {
    gaps.push(`discovery has failed: ${asError(thrown).message}`);
  }
  const ask = (url: string): Promise<Answer[]> =>
    discovery.describe(url).then(
      (replica) => [{ ...replica, url }],
      (thrown: unknown) => {
        const gap = `no answer from ${url}: ${asError(thrown).message}`;
        if (discovered.includes(url)) gaps.push(gap);
        return [];
      },
    );
  const all = (await Promise.all([...new Set([...known, ...discovered])].map(ask))).flat();
  // Anybody can forward a call, and a copy of a member answers at another address than the known.
  const preferred = [...all.filter(isDirect), ...all];
  const answers = preferred
    .filter((answer, place) => place === preferred.findIndex((one) => isSameMember(one, answer)))
    .filter(({ id }) => id !== ownId)
    .sort((a, b) => (a.url < b.url ? -1 : 1));
  return { answers, withOwnId: all.filter(({ id }) => id === ownId), gaps: gaps.sort() };
}

/** A copy of a member keeps its id when a repair makes it a cluster of its own. */
function isSameMember(one: Answer, other: Answer): boolean {
  if (one.id !== other.id) return false;
  return !one.cluster || !other.cluster || one.cluster.clusterId === other.cluster.clusterId;
}

/** Whether the process has answered at a URL that it advertises. */
export function isDirect({ url, peerURLs }: Answer): boolean {
  return peerURLs.includes(url);
}

export function hasCluster(answer: Answer): answer is MemberAnswer {
  return answer.cluster !== undefined;
}

/** The cluster has committed an entry. Until then it admits nobody, and has nothing to lose. */
export function isEstablished({ members, timeline }: ClusterDescription): boolean {
  return members.some(({ name }) => name !== '') || (timeline?.id ?? 0n) !== 0n;
}

export function urlOf({ peerURLs }: Pick<Replica, 'peerURLs'>): string {
  return peerURLs.toSorted()[0] ?? '';
}

export function candidateOf(replica: Replica): Candidate {
  return { url: urlOf(replica), restore: replica.restore };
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
