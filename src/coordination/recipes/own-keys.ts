import type { Client } from '../../client/client.js';
import { hasReason } from '../../client/errors.js';
import { pagesOf, toBuffer } from '../../client/ranges.js';
import type { Bytes, CallOptions, GetResponse, KeyValue } from '../../client/types.js';
import type { Context } from '../context.js';
import { badArgument } from '../errors.js';
import { oldestIn, prefixRange } from '../values.js';

/*
 * Locks, elections and queues keep their keys below `<name>/`, as etcd's recipes do. Data and the
 * keys of longer names can be there too. A recipe recognises its own keys by their form, and
 * ignores the others. Jobs and assignments share no keys with other clients, so theirs are in a
 * reserved place.
 */

const RESERVED = '/@raftkv/';

/** The value of a key of `once` whose work is done. */
export const DONE = 'done';
/** The form of all lease IDs that raftkv chooses, and of almost all of etcd and of 0.2.0. */
const CHOSEN_LEASE_ID = /^[1-9a-f][0-9a-f]{13,15}$/;
/** The name of a lease, as Go's %x writes it. */
const ANY_LEASE_ID = /^-?[1-9a-f][0-9a-f]{0,15}$/;
const CONCURRENT_READS = 32;

/**
 * The read-write lock `x` has keys of the same form as the locks `x/read` and `x/write`. These
 * values tell them apart. A key without them, as of Go and of 0.2.0, counts for both.
 */
export const OF_READ_WRITE_LOCK = '@raftkv/read-write-lock';
export const OF_PLAIN_LOCK = '@raftkv/lock';

/** The slash can also be the end of the namespace. */
export function endsLikeMode(name: string): boolean {
  return /(^|\/)(read|write)$/.test(name);
}

/** The prefix of one kind of keys of a job or an assignment. */
export function reservedPrefix(name: string, kind: 'job/' | 'assign/'): string {
  return name + RESERVED + kind;
}

/** Makes sure that the keys of one job or assignment are never among those of another. */
export function requireUnreserved({ prefix }: Context, name: string): void {
  if (!`${prefix}${name}/`.includes(RESERVED)) return;
  throw badArgument(`${RESERVED} is reserved, but is part of ${prefix}${name}/: use another name`);
}

/** The keys of a recipe. */
export interface OwnKeys {
  readonly prefix: Bytes;
  /** @param suffix the key without the prefix */
  readonly matches: (suffix: string, kv: KeyValue) => boolean;
  /** They include those of leaders that have changed their lease. */
  readonly hasLeaders?: boolean;
}

function suffixOf({ prefix }: OwnKeys, { key }: KeyValue): string {
  return key.toString('latin1', toBuffer(prefix).length);
}

/** Whether its form shows that it is an own key. A key that was just created needs no more. */
export function isOwn(keys: OwnKeys, kv: KeyValue): boolean {
  return keys.matches(suffixOf(keys, kv), kv);
}

/** Whether the suffix is the key's own lease ID. npm's `etcd3` writes it in decimal digits. */
export function namesLease(suffix: string, lease: bigint): boolean {
  return lease !== 0n && (suffix === lease.toString(16) || suffix === lease.toString());
}

/** The own keys among `kvs`, the oldest first. Reads the history of those that leave a doubt. */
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
  return own.sort((a, b) => a.createRevision - b.createRevision);
}

/**
 * A leader can proclaim with another lease than that of its campaign. Go's `ResumeElection` with a
 * new session does this, and `Proclaim` without a lease.
 */
function mayHaveChangedLease(keys: OwnKeys, kv: KeyValue): boolean {
  if (keys.hasLeaders !== true || kv.version === 1 || kv.lease === 0n) return false;
  return !isOwn(keys, kv) && ANY_LEASE_ID.test(suffixOf(keys, kv)) && kv.value.toString() !== DONE;
}

/** After a compaction, only the length of the name tells a leader from data such as `user/1`. */
async function wasCreatedAsOwn(client: Client, keys: OwnKeys, kv: KeyValue, call?: CallOptions) {
  try {
    const { kvs } = await client.get(kv.key, { revision: kv.createRevision }, call);
    return kvs.some((created) => isOwn(keys, created));
  } catch (thrown) {
    if (!hasReason(thrown, 'COMPACTED')) throw thrown;
    return CHOSEN_LEASE_ID.test(suffixOf(keys, kv));
  }
}

/** The keys of those who own or wait for a lock, or who take part in an election. */
export function candidatesOf(name: string): OwnKeys {
  const isOfOther = ({ value }: KeyValue) =>
    endsLikeMode(name) && value.toString() === OF_READ_WRITE_LOCK;
  return {
    prefix: `${name}/`,
    matches: (suffix, kv) => namesLease(suffix, kv.lease) && !isOfOther(kv),
    hasLeaders: true,
  };
}

/**
 * Reads up to `limit` of the oldest own keys, and at least one if there is any. Takes one request,
 * unless other keys are older.
 */
export async function readOldest(
  client: Client,
  keys: OwnKeys,
  limit: number,
  call?: CallOptions,
): Promise<GetResponse> {
  const range = prefixRange(keys.prefix);
  const response = await client.get(range.key, oldestIn(range, limit), call);
  const kvs = await ownAmong(client, keys, response.kvs, call);
  if (kvs.length > 0 || !response.more) return { ...response, kvs };
  return scanOldest(client, keys, limit, call);
}

/** Reads all keys with the prefix in pages, and returns the `limit` oldest own keys. */
export async function scanOldest(
  client: Client,
  keys: OwnKeys,
  limit: number,
  call?: CallOptions,
): Promise<GetResponse> {
  const { key, rangeEnd } = prefixRange(keys.prefix);
  for (;;) {
    // Only the header of the first page has the revision at which all pages are read.
    let first: GetResponse | undefined;
    let kvs: KeyValue[] = [];
    try {
      for await (const page of pagesOf(client, key, { rangeEnd }, call)) {
        first ??= page;
        kvs = [...kvs, ...(await ownAmong(client, keys, page.kvs, call))]
          .sort((a, b) => a.createRevision - b.createRevision)
          .slice(0, limit);
      }
      return { ...(first as GetResponse), kvs };
    } catch (thrown) {
      if (!hasReason(thrown, 'COMPACTED')) throw thrown;
    }
  }
}
