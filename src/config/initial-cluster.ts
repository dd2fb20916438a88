import { createHash } from 'node:crypto';
import { ConfigError } from './errors.js';
import { splitList } from './go-flags.js';
import { parseUrl } from './urls.js';

/** A member in `--initial-cluster`. */
export interface InitialMember {
  readonly name: string;
  readonly peerURLs: readonly string[];
}

/**
 * Parses a list such as `n1=http://h1:2380,n2=http://h2:2380`. A member with several peer URLs
 * appears in the list once for each URL.
 *
 * @throws ConfigError
 */
export function parseInitialCluster(text: string, option = '--initial-cluster'): InitialMember[] {
  const members = new Map<string, string[]>();
  const ownerByUrl = new Map<string, string>();
  for (const part of splitList(text, option)) {
    const [, name = '', urlText = ''] = /^(.*?)=(.*)/s.exec(part) ?? [];
    if (name === '') {
      throw new ConfigError(`${option}: expected name=http://host:port entries, found "${part}"`);
    }
    const { url } = parseUrl(option, urlText);
    const owner = ownerByUrl.get(url);
    if (owner !== undefined) {
      throw new ConfigError(
        owner === name
          ? `${option}: ${name}=${url} is listed twice; list it once`
          : `${option}: ${owner} and ${name} have the same URL ${url}`,
      );
    }
    members.set(name, [...(members.get(name) ?? []), url]);
    ownerByUrl.set(url, name);
  }
  return [...members].map(([name, peerURLs]) => ({ name, peerURLs }));
}

/** The inverse of parseInitialCluster. */
export function initialClusterText(members: readonly InitialMember[]): string {
  return members.flatMap(({ name, peerURLs }) => peerURLs.map((url) => `${name}=${url}`)).join();
}

export interface IdentifiedMember extends InitialMember {
  readonly id: bigint;
}

/**
 * Derives the id of a member as etcd does: the first eight bytes of the SHA-1 hash of its sorted
 * peer URLs and the cluster token. All members compute the same ids from the same flags.
 */
export function deriveMemberId(peerURLs: readonly string[], clusterToken: string): bigint {
  return hashToId(peerURLs.toSorted().join('') + clusterToken);
}

/**
 * Derives the cluster id as etcd does: the first eight bytes of the SHA-1 hash of the sorted member
 * ids.
 */
export function deriveClusterId(memberIds: readonly bigint[]): bigint {
  const hex = memberIds.map((id) => id.toString(16).padStart(16, '0'));
  return hashToId(Buffer.from(hex.sort().join(''), 'hex'));
}

function hashToId(data: string | Buffer): bigint {
  return createHash('sha1').update(data).digest().readBigUInt64BE();
}

/** Derives the cluster id and the member ids. The returned members are in ascending order of id. */
export function identifyCluster(
  members: readonly InitialMember[],
  clusterToken: string,
): { readonly clusterId: bigint; readonly members: readonly IdentifiedMember[] } {
  const identified = members
    .map((member) => ({ ...member, id: deriveMemberId(member.peerURLs, clusterToken) }))
    .sort((a, b) => (a.id < b.id ? -1 : 1));
  return { clusterId: deriveClusterId(identified.map((member) => member.id)), members: identified };
}

/**
 * The initial records for the members in --initial-cluster. Each member publishes its name and
 * client URLs when it starts.
 */
export function initialMemberRecords(members: readonly IdentifiedMember[]) {
  return members.map(({ id, peerURLs }) => {
    return { id, name: '', peerURLs, clientURLs: [], isLearner: false };
  });
}
