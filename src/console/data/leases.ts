import { call } from './api.js';
import { type Bytes, decodeText } from './bytes.js';
import { hexId } from './cluster.js';
import { type KeyEntry, readKey } from './keys.js';

export interface LeaseDetails {
  /** Decimal, as the JSON API has it. */
  readonly id: string;
  readonly remainingSeconds: number;
  readonly grantedSeconds: number;
  readonly keys: readonly Bytes[];
}

const PARALLEL = 16;

/** Returns the IDs of all leases in a stable order. */
export async function readLeaseIds(signal: AbortSignal): Promise<readonly string[]> {
  const { leases = [] } = await call<{ leases?: readonly { readonly ID: string }[] }>(
    'lease/leases',
    {},
    signal,
  );
  return leases.map(({ ID }) => ID).sort();
}

/** Null if it has expired. */
export async function readLease(id: string, signal: AbortSignal): Promise<LeaseDetails | null> {
  const {
    TTL = '0',
    grantedTTL = '0',
    keys = [],
  } = await call<{
    readonly TTL?: string;
    readonly grantedTTL?: string;
    readonly keys?: readonly string[];
  }>('lease/timetolive', { ID: id, keys: true }, signal);
  if (Number(TTL) < 0) return null;
  return {
    id,
    remainingSeconds: Number(TTL),
    grantedSeconds: Number(grantedTTL),
    keys: keys.map(atob),
  };
}

async function inParallel<Item, Result>(
  items: readonly Item[],
  run: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < items.length) {
      const at = next++;
      results[at] = await run(items[at] as Item);
    }
  };
  await Promise.all(Array.from({ length: PARALLEL }, worker));
  return results;
}

/** A client that holds a lock or leads, or waits for it. */
export interface Participant {
  readonly entry: KeyEntry;
  readonly lease: LeaseDetails;
  /** Null if the client wrote no label. etcd's clients write none. */
  readonly label: Label | null;
}

/** What a client of raftkv says about itself, in the key `<name>@<id of its lease>`. */
interface Label {
  readonly host: string;
  readonly pid: number;
  readonly since: Date;
}

/** The participants of a lock or an election, in order. The first one holds the lock, or leads. */
export interface LockQueue {
  /** For the kind `once`, there is only one participant, which runs the work. */
  readonly kind: 'lock' | 'election' | 'once';
  readonly name: Bytes;
  readonly participants: readonly Participant[];
}

/** A key that exists while a client renews its lease, such as the address of a service. */
interface Registration {
  readonly key: Bytes;
  readonly lease: LeaseDetails;
}

export interface Coordination {
  readonly queues: readonly LockQueue[];
  readonly registrations: readonly Registration[];
  /** Leases whose keys are not known yet. */
  readonly unread: number;
}

/** The maximum number of leases without a lock that are read again in one refresh. */
const MAX_REREAD = 50;
/** The maximum number of new leases that are read in one refresh. */
const MAX_NEW = 500;

/**
 * Finds locks and elections by their keys: each participant has the key `<name>/<id of its lease>`.
 * etcd's clients and raftkv's use the same keys. Each lease needs a request of its own, so only the
 * leases of locks are read each time, and the other leases are read in rotation.
 */
export class CoordinationReader {
  /** The known leases, with the most recently read one last. */
  readonly #leases = new Map<string, LeaseDetails>();

  async read(signal: AbortSignal): Promise<Coordination> {
    const ids = await readLeaseIds(signal);
    const existing = new Set(ids);
    const known = [...this.#leases.values()].filter(
      ({ id }) => existing.has(id) || !this.#leases.delete(id),
    );
    const unread = ids.filter((id) => !this.#leases.has(id));
    const wanted = [
      ...unread.splice(0, MAX_NEW),
      ...known.filter(hasLock).map(({ id }) => id),
      ...known
        .filter((lease) => !hasLock(lease))
        .slice(0, MAX_REREAD)
        .map(({ id }) => id),
    ];
    await inParallel(wanted, async (id) => {
      const lease = await readLease(id, signal);
      this.#leases.delete(id);
      if (lease) this.#leases.set(id, lease);
    });
    const attached = [...this.#leases.values()].flatMap((lease) =>
      lease.keys.map((key) => ({ key, lease })),
    );
    const queued = await inParallel(attached.filter(isParticipant), (one) =>
      readParticipant(one, signal),
    );
    return {
      queues: queuesOf(queued.filter((one) => one !== null)),
      registrations: attached
        .filter((one) => !isParticipant(one) && !isBookkeeping(one))
        .sort((a, b) => (a.key < b.key ? -1 : 1)),
      unread: unread.length,
    };
  }
}

function isQueued({ key, lease }: Registration): boolean {
  return key.endsWith(`/${hexId(lease.id)}`);
}

/** The name of a lock or an election, or the key of `once`. */
function nameOf(one: Registration): Bytes {
  return isQueued(one) ? one.key.slice(0, one.key.lastIndexOf('/')) : one.key;
}

function labelKeyOf(one: Registration): Bytes | undefined {
  const key = `${nameOf(one)}@${hexId(one.lease.id)}`;
  return one.lease.keys.includes(key) ? key : undefined;
}

/** Whether the key is a label, or belongs to a job or an assignment. */
function isBookkeeping({ key, lease }: Registration): boolean {
  return key.endsWith(`@${hexId(lease.id)}`) || key.includes('/@raftkv/');
}

/** The value of such a key is its label. */
function isRunOfJob({ key }: Registration): boolean {
  return key.includes('/@raftkv/job/active/runs/');
}

/** The claim of `once` is a key with a label, and its lease has no other keys. */
function isParticipant(one: Registration): boolean {
  if (isRunOfJob(one)) return true;
  if (isBookkeeping(one)) return false;
  return isQueued(one) || (one.lease.keys.length === 2 && labelKeyOf(one) !== undefined);
}

function hasLock(lease: LeaseDetails): boolean {
  return lease.keys.some((key) => isParticipant({ key, lease }));
}

/** Null if it has left meanwhile. */
async function readParticipant(
  one: Registration,
  signal: AbortSignal,
): Promise<Participant | null> {
  const labelKey = isRunOfJob(one) ? one.key : labelKeyOf(one);
  const { entry } = await readKey(one.key, signal);
  const label = labelKey === undefined ? null : (await readKey(labelKey, signal)).entry;
  return entry && { entry, lease: one.lease, label: label && parseLabel(label.value) };
}

function parseLabel(value: Bytes): Label | null {
  try {
    const { host, pid, since } = JSON.parse(decodeText(value) ?? '') as Record<string, unknown>;
    const date = new Date(String(since));
    const isValid = typeof host === 'string' && typeof pid === 'number' && !isNaN(date.getTime());
    return isValid ? { host, pid, since: date } : null;
  } catch {
    return null;
  }
}

/** The lock `x/read` and the read-write lock `x` can be distinguished by their values. */
function isValueOfLock(value: Bytes): boolean {
  return value === '' || value.startsWith('@raftkv/');
}

function queuesOf(participants: readonly Participant[]): readonly LockQueue[] {
  const queues = new Map<string, LockQueue>();
  const oldestFirst = [...participants].sort(
    (a, b) => a.entry.createRevision - b.entry.createRevision,
  );
  for (const one of oldestFirst) {
    const attached = { key: one.entry.key, lease: one.lease };
    const name = nameOf(attached);
    // A lock and a claim can have the same name.
    const id = isQueued(attached) ? `${name}/` : `${name}@`;
    const queueKind = isValueOfLock(one.entry.value) ? 'lock' : 'election';
    const kind = isQueued(attached) ? queueKind : 'once';
    const queue = queues.get(id) ?? { kind, name, participants: [] };
    queues.set(id, { ...queue, participants: [...queue.participants, one] });
  }
  return [...queues.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}
