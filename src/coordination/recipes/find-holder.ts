import { ITEM_KEYS, RUN_KEYS } from '../../lib/recipe-keys.js';
import type { Operation } from '../context.js';
import type { Holder } from '../types.js';
import { readIfPermitted, toHolder } from './holder.js';
import { readOwner } from './lock.js';
import { anyLockKeys, mayShare, ownersAmong } from './lock-kinds.js';
import { claimHolder } from './once.js';
import { readOldest, scanOldest } from './own-keys.js';

/** Finds the holder of `name`, whichever recipe uses that name. */
export async function findHolder(operation: Operation, name: string): Promise<Holder | undefined> {
  const holder = (await lockHolders(operation, name)) ?? (await claimHolder(operation, name));
  if (holder !== undefined) return holder;
  // `name` may be `<assignment>/<item>` or `<job>/<tick>`. Try each slash as the separator, because
  // names and items can contain slashes themselves.
  for (const { index } of name.matchAll(/\//g)) {
    for (const folder of [ITEM_KEYS, RUN_KEYS]) {
      const key = name.slice(0, index) + folder + name.slice(index + 1);
      const kv = await readIfPermitted(operation, key);
      // An assigned item or a job run stores the holder's label (host, pid and time) in its own
      // key. There is no separate label key, so pass `kv` as the label too.
      if (kv !== undefined && kv.lease !== 0n) return toHolder(kv, kv);
    }
  }
  return undefined;
}

/** Returns the oldest owner of a lock. If the lock can be shared, the result lists all owners. */
async function lockHolders(operation: Operation, name: string): Promise<Holder | undefined> {
  const { client } = operation.context;
  const keys = anyLockKeys(name);
  const [oldest] = (await readOldest(client, keys, 1, operation.series)).kvs;
  if (oldest === undefined) return undefined;
  if (!mayShare(name, oldest)) return readOwner(operation, oldest);
  const { kvs } = await scanOldest(client, keys, Infinity, operation.series);
  const holders = await Promise.all(ownersAmong(name, kvs).map((kv) => readOwner(operation, kv)));
  return holders[0] && { ...holders[0], holders };
}
