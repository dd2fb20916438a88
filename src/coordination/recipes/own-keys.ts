import type { Client } from '../../client/client.js';
import { hasReason } from '../../client/errors.js';
import { pagesOf, toBuffer } from '../../client/ranges.js';
import type { Bytes, CallOptions, GetResponse, KeyValue } from '../../client/types.js';
import { oldestIn, prefixRange } from '../values.js';

/*
 * Locks, elections and queues keep their keys below `<name>/`, as etcd's recipes do. Data and the
 * keys of longer names can be there too. A recipe recognises its own keys by their form, and
 * ignores the others.
 */

/** The value of a key of `once` whose work is done. */
export const DONE = 'done';
/** The form of all lease IDs that raftkv chooses, and of almost all of etcd and of 0.2.0. */
const CHOSEN_LEASE_ID = /^[1-9a-f][0-9a-f]{13,15}$/;

/** The keys of a recipe. */
export interface OwnKeys {
  readonly prefix: Bytes;
  /** @param suffix the key without the prefix */
  readonly matches: (suffix: string, kv: KeyValue) => boolean;
}

export function isOwn({ prefix, matches }: OwnKeys, kv: KeyValue): boolean {
  return matches(kv.key.toString('latin1', toBuffer(prefix).length), kv);
}

/** Whether the suffix is the key's own lease ID. npm's `etcd3` writes it in decimal digits. */
export function namesLease(suffix: string, lease: bigint): boolean {
  return lease !== 0n && (suffix === lease.toString(16) || suffix === lease.toString());
}

/**
 * Whether the key may be that of a leader that has proclaimed with another lease than that of its
 * campaign. Go's `ResumeElection` with a new session does this, and `Proclaim` without a lease.
 */
function hasChangedLease(suffix: string, { lease, version, value }: KeyValue): boolean {
  return version > 1 && lease !== 0n && CHOSEN_LEASE_ID.test(suffix) && value.toString() !== DONE;
}

/** The keys of those who own or wait for a lock, or who take part in an election. */
export function candidatesOf(name: string): OwnKeys {
  return {
    prefix: `${name}/`,
    matches: (suffix, kv) => namesLease(suffix, kv.lease) || hasChangedLease(suffix, kv),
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
  const kvs = response.kvs.filter((kv) => isOwn(keys, kv));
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
        kvs = [...kvs, ...page.kvs.filter((kv) => isOwn(keys, kv))]
          .sort((a, b) => a.createRevision - b.createRevision)
          .slice(0, limit);
      }
      return { ...(first as GetResponse), kvs };
    } catch (thrown) {
      if (!hasReason(thrown, 'COMPACTED')) throw thrown;
    }
  }
}
