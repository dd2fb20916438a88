import { computed, signal } from '@preact/signals';
import { access } from './access.js';
import { call, Code, hasCode } from './api.js';
import type { Bytes } from './bytes.js';
import { type KeyEvent, type Mirror, type Position, synchronize } from './changes.js';
import { serving } from './cluster.js';
import { number } from './format.js';
import { type KeyEntry, NO_LEASE, saveKey, scanKeys } from './keys.js';
import { Live } from './live.js';
import { ALL_KEYS, covers, type Scope } from './ranges.js';
import { perSession } from './session.js';

export interface Lease {
  readonly remainingSeconds: number;
  readonly grantedSeconds: number;
  /** Sorted. Null if they were not requested, or if the user may not read all of them. */
  readonly keys: readonly Bytes[] | null;
  /** When `keys` was read, in milliseconds since 1970. */
  readonly keysReadAt: number;
}

interface TimeToLiveResponse {
  readonly TTL?: string;
  readonly grantedTTL?: string;
  readonly keys?: readonly string[];
}

/** Returns the decimal IDs of all leases in a stable order. Needs read permission for all keys. */
export async function readLeaseIds(signal: AbortSignal): Promise<readonly string[]> {
  const { leases = [] } = await call<{ leases?: readonly { readonly ID: string }[] }>(
    'lease/leases',
    {},
    signal,
  );
  return leases.map(({ ID }) => ID).sort();
}

/** Returns null if the lease has ended. */
export async function readLease(
  id: string,
  withKeys: boolean,
  signal?: AbortSignal,
): Promise<Lease | null> {
  try {
    const request = { ID: id, keys: withKeys };
    const response = await call<TimeToLiveResponse>('lease/timetolive', request, signal);
    const { TTL = '0', grantedTTL = '0', keys = [] } = response;
    if (Number(TTL) < 0) return null;
    return {
      remainingSeconds: Number(TTL),
      grantedSeconds: Number(grantedTTL),
      keys: withKeys ? keys.map((key) => atob(key)).sort() : null,
      keysReadAt: Date.now(),
    };
  } catch (error) {
    if (withKeys && hasCode(error, Code.PERMISSION_DENIED)) return readLease(id, false, signal);
    throw error;
  }
}

/** The pause between two reads of the keys of a lease, for each key that it has. */
const PAUSE_MS_PER_KEY = 20;

/**
 * Reads the remaining time again, and the keys less often the more there are. Keys that were
 * refused are not requested again, because the audit log records each refusal.
 */
export async function rereadLease(
  id: string,
  { keys, keysReadAt }: Lease,
  signal: AbortSignal,
): Promise<Lease | null> {
  const areKeysDue = keys !== null && Date.now() - keysReadAt >= keys.length * PAUSE_MS_PER_KEY;
  const lease = await readLease(id, areKeysDue, signal);
  return lease && !areKeysDue ? { ...lease, keys, keysReadAt } : lease;
}

export async function revokeLease(id: string): Promise<void> {
  await call('lease/revoke', { ID: id });
}

/** Creates a key that expires, unless it exists. If that fails, the new lease is revoked. */
export async function createExpiringKey(key: Bytes, value: Bytes, ttlSeconds: number) {
  const { ID } = await call<{ readonly ID: string }>('lease/grant', { TTL: ttlSeconds });
  let isSaved = false;
  try {
    ({ isSaved } = await saveKey(key, value, null, ID));
    return { isSaved };
  } finally {
    // If this fails too, the lease still expires by itself. The first error matters more.
    if (!isSaved) await revokeLease(ID).catch(() => undefined);
  }
}

/** A key that is attached to a lease. Each change of the key creates a new object. */
export interface LeasedKey {
  readonly key: Bytes;
  /** The lease ID in decimal. */
  readonly lease: string;
  /** Set if the key has been read with its value. */
  entry?: KeyEntry | null;
}

/** The number of requests that one task sends at once. It leaves connections for other windows. */
const PARALLEL = 3;

export async function forEachInParallel<Item>(
  items: readonly Item[],
  run: (item: Item) => Promise<void>,
): Promise<void> {
  const remaining = items.values();
  const worker = async (): Promise<void> => {
    for (const item of remaining) await run(item);
  };
  await Promise.all(Array.from({ length: PARALLEL }, worker));
}

/** All keys that the user may read and that have a lease. */
class LeasedKeys implements Mirror {
  readonly maxLag = 100_000;
  /** The number of leases or keys that the first read has examined so far. */
  readonly #examined = signal(0);
  readonly progress = computed(() => `Searching … ${number(this.#examined.value)} examined.`);
  readonly live = new Live((signal) => this.read(signal));
  #keys = new Map<Bytes, LeasedKey>();
  #sorted: readonly LeasedKey[] | null = null;
  #position: Position | undefined;

  constructor(readonly scope: Scope) {}

  /** Returns the current keys, sorted. */
  async read(signal: AbortSignal): Promise<readonly LeasedKey[]> {
    this.#position = await synchronize(this, this.#position, signal);
    return (this.#sorted ??= [...this.#keys.values()].sort((a, b) => (a.key < b.key ? -1 : 1)));
  }

  /**
   * Reads each lease, or scans the keys. A scan transfers the values, because `keys_only` omits the
   * lease. Listing the leases is refused if any of them has a key that the user may not read.
   */
  async reload(signal: AbortSignal): Promise<void> {
    const keys = new Map<Bytes, LeasedKey>();
    this.#examined.value = 0;
    const ids = covers(this.scope, ALL_KEYS) ? await readLeaseIds(signal) : null;
    if (ids && ids.length <= estimateScanCost()) {
      await forEachInParallel(ids, async (lease) => {
        const found = await readLease(lease, true, signal);
        for (const key of found?.keys ?? []) keys.set(key, { key, lease });
        this.#examined.value++;
      });
    } else {
      for await (const entries of scanKeys(this.scope, true, signal)) {
        for (const entry of entries) record(keys, entry);
        this.#examined.value += entries.length;
      }
    }
    this.#keys = keys;
    this.#sorted = null;
  }

  apply(events: readonly KeyEvent[]): void {
    for (const { entry } of events) {
      if (entry.lease !== NO_LEASE || this.#keys.has(entry.key)) this.#sorted = null;
      record(this.#keys, entry);
    }
  }
}

/** A scan reads about this many keys, or this many bytes, in the time of one small request. */
const KEYS_PER_REQUEST = 50;
const BYTES_PER_REQUEST = 50_000;

/** Returns the number of small requests that take as long as a scan of all keys. */
function estimateScanCost(): number {
  const status = serving.peek()?.status;
  if (!status) return Infinity;
  const { keys = '0', db_size_in_use_bytes: bytes = '0' } = status;
  return Number(keys) / KEYS_PER_REQUEST + Number(bytes) / BYTES_PER_REQUEST;
}

/** Values up to this size are kept, which saves the page Locks a request for each of its keys. */
const MAX_KEPT_BYTES = 1024;

/** The entry of a deletion has no lease. */
function record(keys: Map<Bytes, LeasedKey>, entry: KeyEntry): void {
  const { key, lease, value } = entry;
  if (lease === NO_LEASE) keys.delete(key);
  else keys.set(key, { key, lease, entry: value.length <= MAX_KEPT_BYTES ? entry : null });
}

const readable = computed(() => access.value.readable);

/** The pages Locks and Leases share it, so that only the first visit reads all leases. */
export const leasedKeys = perSession(() => new LeasedKeys(readable.value));
