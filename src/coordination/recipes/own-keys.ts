import type { Client } from '../../client/client.js';
import { ignoreReason } from '../../client/errors.js';
import { pagesOf, prefixRange, toBuffer } from '../../client/ranges.js';
import type { Bytes, CallOptions, GetResponse, KeyValue } from '../../client/types.js';
import { HEX_LEASE_ID, namesLease } from '../../lib/lease-names.js';
import { READ_WRITE_LOCK_VALUE } from '../../lib/recipe-keys.js';

/*
 * Locks and elections keep their keys below `<name>/`, as etcd's recipes do. The same
 * prefix can also contain application data, and the keys of recipes with longer names such as
 * `<name>/x`. A recipe recognises its own keys by their form, and ignores the others. Jobs and
 * assignments need not be compatible with other etcd clients, so they keep their keys below a
 * reserved prefix.
 */

/** The value that `once` writes to its key when the work is done. */
export const DONE = 'done';
/** Matches every lease ID that raftkv generates, and almost every one that etcd generates. */
const CHOSEN_LEASE_ID = /^[1-9a-f][0-9a-f]{13,15}$/;
const CONCURRENT_READS = 32;

/**
 * Whether the last segment of the name is `read` or `write`. The bare names `read` and `write`
 * match too, because the namespace in front of them may end with a slash.
 */
export function endsLikeMode(name: string): boolean {
  return /(^|\/)(read|write)$/.test(name);
}

/** Describes which keys belong to a recipe. */
export interface OwnKeys {
  readonly prefix: Bytes;
  /** @param suffix the key without the prefix */
  readonly matches: (suffix: string, kv: KeyValue) => boolean;
  /**
   * Whether one of the keys may belong to an election leader. A leader may have attached its key to
   * a different lease since creating it.
   */
  readonly hasLeaders?: boolean;
}

function keySuffix({ prefix }: OwnKeys, { key }: KeyValue): string {
  return key.toString('latin1', toBuffer(prefix).length);
}

/**
 * Whether the key has the form of the recipe's keys. The result is reliable for a newly created
 * key. If an election leader has since attached its key to another lease, this function wrongly
 * returns false. `ownAmong` handles that case.
 */
export function isOwn(keys: OwnKeys, kv: KeyValue): boolean {
  return keys.matches(keySuffix(keys, kv), kv);
}

/**
 * Returns the recipe's keys among `kvs`, oldest first. If a key may belong to an election leader
 * that has changed its lease, this function reads the key's first version to decide whether the key
 * belongs to the recipe.
 */
export async function ownAmong(
  client: Client,
  keys: OwnKeys,
  kvs: readonly KeyValue[],
  call?: CallOptions,
): Promise<KeyValue[]> {
  const own = kvs.filter((kv) => isOwn(keys, kv));
  const doubtful = kvs.filter((kv) => mayHaveChangedLease(keys, kv));
  for (let first = 0; first < doubtful.length; first += CONCURRENT_READS) {
    const reads = doubtful.slice(first, first + CONCURRENT_READS).map(async (kv) => {
      if (await wasCreatedAsOwn(client, keys, kv, call)) own.push(kv);
    });
    await Promise.all(reads);
  }
  return own.sort(oldestFirst);
}

const oldestFirst = (a: KeyValue, b: KeyValue) => a.createRevision - b.createRevision;

/**
 * Whether the key may belong to an election leader whose lease no longer matches the key's name. A
 * leader can proclaim with a different lease than it campaigned with. This happens with Go's
 * `ResumeElection` on a new session, and with `Proclaim` without a lease.
 */
function mayHaveChangedLease(keys: OwnKeys, kv: KeyValue): boolean {
  if (keys.hasLeaders !== true || kv.version === 1 || kv.lease === 0n) return false;
  return !isOwn(keys, kv) && HEX_LEASE_ID.test(keySuffix(keys, kv)) && kv.value.toString() !== DONE;
}

/**
 * Whether the key belonged to the recipe at its create revision. If that revision has been
 * compacted, this function guesses from the last part of the key: a leader's key ends in a long
 * lease ID, unlike an application's key such as `user/1`.
 */
async function wasCreatedAsOwn(client: Client, keys: OwnKeys, kv: KeyValue, call?: CallOptions) {
  const read = await client
    .get(kv.key, { revision: kv.createRevision }, call)
    .catch(ignoreReason('COMPACTED'));
  if (read === undefined) return CHOSEN_LEASE_ID.test(keySuffix(keys, kv));
  return read.kvs.some((created) => isOwn(keys, created));
}

/** The keys of the clients that own or wait for a lock, or that campaign in an election. */
export function candidateKeys(name: string): OwnKeys {
  const isReadWriteLock = ({ value }: KeyValue) =>
    endsLikeMode(name) && value.toString() === READ_WRITE_LOCK_VALUE;
  return {
    prefix: `${name}/`,
    matches: (suffix, kv) => namesLease(suffix, kv.lease) && !isReadWriteLock(kv),
    hasLeaders: true,
  };
}

/**
 * Reads the recipe's oldest keys, up to `limit` of them. This normally takes one request, in which
 * unrelated keys with the same prefix also count toward `limit`. If that request finds only
 * unrelated keys, the function scans the whole prefix. The result is therefore empty only if the
 * recipe has no keys.
 */
export async function readOldest(
  client: Client,
  keys: OwnKeys,
  limit: number,
  call?: CallOptions,
): Promise<GetResponse> {
  const { key, rangeEnd } = prefixRange(keys.prefix);
  const oldest = { rangeEnd, sortTarget: 'CREATE', sortOrder: 'ASCEND', limit } as const;
  const response = await client.get(key, oldest, call);
  const kvs = await ownAmong(client, keys, response.kvs, call);
  if (kvs.length > 0 || !response.more) return { ...response, kvs };
  return scanOldest(client, keys, limit, call);
}

/** Like `scanAt` for the current revision, but starts again if that revision is compacted. */
export async function scanOldest(
  client: Client,
  keys: OwnKeys,
  limit: number,
  call?: CallOptions,
): Promise<GetResponse> {
  for (;;) {
    const response = await scanAt(client, keys, { limit }, call).catch(ignoreReason('COMPACTED'));
    if (response) return response;
  }
}

/**
 * Reads all keys with the prefix, page by page, and returns the oldest ones that belong to the
 * recipe, up to `limit` of them. Rejects if the revision is compacted.
 */
export async function scanAt(
  client: Client,
  keys: OwnKeys,
  { limit = Infinity, revision = 0 }: { readonly limit?: number; readonly revision?: number },
  call?: CallOptions,
): Promise<GetResponse> {
  const { key, rangeEnd } = prefixRange(keys.prefix);
  // Keep the first page, because only its header has the revision at which all pages are read.
  let first: GetResponse | undefined;
  let kvs: KeyValue[] = [];
  for await (const page of pagesOf(client, key, { rangeEnd, revision }, call)) {
    first ??= page;
    kvs = [...kvs, ...(await ownAmong(client, keys, page.kvs, call))]
      .sort(oldestFirst)
      .slice(0, limit);
  }
  return { ...(first as GetResponse), kvs };
}
