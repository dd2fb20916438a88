import { asError } from '../lib/errors.js';
import { hasStarted } from '../lib/ids.js';
import { Replica } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';

/** How long a process waits by default for another process to answer a survey. */
export const DESCRIBE_TIMEOUT_MS = 2_000;

/** The interface through which a process finds other processes. All calls have a time limit. */
export interface Discovery {
  /**
   * Returns the peer URLs of the discovered processes, which may include this process. The list may
   * be outdated or incomplete.
   */
  readonly discover: () => Promise<readonly string[]>;
  /**
   * Asks the process at `url` to describe itself. Rejects with the reason if there is no answer.
   */
  readonly describe: (url: string, timeoutMs?: number) => Promise<Replica>;
}

/**
 * A survey answer in which every field has its default value. A process copies these defaults into
 * its own answer, so that it need not set every field.
 */
export const NO_ANSWER = Replica.decode(Replica.encode({}));

/** The answer of a process to a survey, with the URL at which the process has answered. */
export interface SurveyAnswer extends Replica {
  readonly url: string;
}

export type MemberAnswer = SurveyAnswer & { readonly cluster: ClusterDescription };

/** The result of asking all addresses once. */
export interface Survey {
  /**
   * The answers of the other processes, sorted by `url`. A process appears only once, even if it
   * answers at several addresses.
   */
  readonly answers: readonly SurveyAnswer[];
  /** Like `answers`, but only for the discovered addresses. */
  readonly discovered: readonly SurveyAnswer[];
  /**
   * The answers that carry the ID of this process. They come from this process itself, or from
   * processes that run on a clone of its data directory.
   */
  readonly withOwnId: readonly SurveyAnswer[];
  /**
   * Describes what the survey could not find out, such as a discovered address that did not answer.
   * Empty if all addresses answered.
   */
  readonly gaps: readonly string[];
}

/**
 * Asks the process at each discovered address to describe itself. Never rejects.
 *
 * @param known further addresses to ask. If one of them does not answer, that is not recorded in
 *   `gaps`
 */
export async function survey(
  discovery: Discovery,
  ownId: bigint,
  known: readonly string[] = [],
  timeoutMs = DESCRIBE_TIMEOUT_MS,
): Promise<Survey> {
  const gaps: string[] = [];
  let discovered: readonly string[] = [];
  try {
    discovered = await discovery.discover();
    if (discovered.length === 0) gaps.push('discovery found no address');
  } catch (thrown) {
    gaps.push(`discovery failed: ${asError(thrown).message}`);
  }
  const ask = (url: string): Promise<SurveyAnswer[]> =>
    discovery.describe(url, timeoutMs).then(
      (replica) => [{ ...replica, url }],
      (thrown: unknown) => {
        const gap = `no answer from ${url}: ${asError(thrown).message}`;
        if (discovered.includes(url)) gaps.push(gap);
        return [];
      },
    );
  const all = (await Promise.all([...new Set([...known, ...discovered])].map(ask))).flat();
  const others = all.filter(({ id }) => id !== ownId);
  return {
    answers: oneForEach(others),
    discovered: oneForEach(others.filter(({ url }) => discovered.includes(url))),
    withOwnId: all.filter(({ id }) => id === ownId),
    gaps: gaps.sort(),
  };
}

/** A survey of the given URLs, without discovery. */
export function ask(urls: readonly string[], describe: Discovery['describe'], ownId: bigint) {
  return survey({ discover: async () => urls, describe }, ownId);
}

/**
 * Keeps one answer per process, and prefers an answer from a URL that the process advertises. An
 * answer from another URL may have come through a proxy, or from a clone of the member.
 */
function oneForEach(answers: readonly SurveyAnswer[]): SurveyAnswer[] {
  const preferred = [...answers.filter(isDirect), ...answers];
  return preferred
    .filter(
      (answer, index) =>
        index === preferred.findIndex((candidate) => isSameMember(candidate, answer)),
    )
    .sort((a, b) => (a.url < b.url ? -1 : 1));
}

/**
 * Whether two answers come from the same member. The cluster ids are compared too, because two
 * clusters can contain the same member id: a repair on a cloned data directory creates a separate
 * cluster, in which the clone keeps the member id of the original.
 */
function isSameMember(answer: SurveyAnswer, other: SurveyAnswer): boolean {
  if (answer.id !== other.id) return false;
  return !answer.cluster || !other.cluster || answer.cluster.clusterId === other.cluster.clusterId;
}

/** Whether the process has answered at a URL that it advertises. */
export function isDirect({ url, peerURLs }: SurveyAnswer): boolean {
  return peerURLs.includes(url);
}

export function hasCluster(answer: SurveyAnswer): answer is MemberAnswer {
  return answer.cluster !== undefined;
}

export function hasLeader({ leaderId }: Replica): boolean {
  return leaderId !== 0n;
}

/**
 * Whether the cluster has committed an entry. Until its first commit, a cluster admits no replicas
 * and has no data to lose.
 */
export function isEstablished({ members, timeline }: ClusterDescription): boolean {
  return members.some(hasStarted) || (timeline?.id ?? 0n) !== 0n;
}

/** Whether the cluster began with the data of a backup. */
export function isRestored({ timeline }: ClusterDescription): boolean {
  return (timeline?.origin ?? 0n) !== 0n;
}

/** The URL that identifies a process in messages, and that is used to sort processes. */
export function primaryUrl({ peerURLs }: Pick<Replica, 'peerURLs'>): string {
  return peerURLs.toSorted()[0] ?? '';
}

export function allUrls(members: readonly Pick<Replica, 'peerURLs'>[]): string[] {
  return members.flatMap(({ peerURLs }) => peerURLs);
}

export function toCandidate(replica: Replica) {
  return { url: primaryUrl(replica), restore: replica.restore };
}
