import { groupBy } from '../../lib/group-by.js';
import { call } from './api.js';
import { type Bytes, decodeText } from './bytes.js';
import { hexId } from './format.js';
import { type KeyEntry, readKey } from './keys.js';

export interface LeaseDetails {
  /** The lease ID in decimal, as the JSON API returns it. */
  readonly id: string;
  readonly remainingSeconds: number;
  readonly grantedSeconds: number;
  readonly keys: readonly Bytes[];
}

/** Returns the IDs of all leases in a stable order. */
export async function readLeaseIds(signal: AbortSignal): Promise<readonly string[]> {
  const { leases = [] } = await call<{ leases?: readonly { readonly ID: string }[] }>(
    'lease/leases',
    {},
    signal,
  );
  return leases.map(({ ID }) => ID).sort();
}

/** Returns null if the lease has expired. */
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

const PARALLEL = 16;

async function forEachInParallel<Item>(
  items: readonly Item[],
  run: (item: Item) => Promise<void>,
): Promise<void> {
  const remaining = items.values();
  const worker = async (): Promise<void> => {
    for (const item of remaining) await run(item);
  };
  await Promise.all(Array.from({ length: PARALLEL }, worker));
}

/** A key that exists while a client renews its lease, such as the address of a service. */
interface LeasedKey {
  readonly key: Bytes;
  readonly lease: LeaseDetails;
}

/** A client that holds or waits for a lock, or that leads or campaigns in an election. */
export interface Participant extends LeasedKey {
  /** The name of the lock or election, or the key that was passed to `Coordinator.once`. */
  readonly name: Bytes;
  readonly kind: 'lock' | 'election' | 'once';
  readonly entry: KeyEntry;
  /** Null if the client wrote no label. etcd's clients write none. */
  readonly label: Label | null;
}

/**
 * The details that a raftkv client publishes about itself. They are stored in the key
 * `<name>@<id of its lease>`.
 */
interface Label {
  readonly host: string;
  readonly pid: number;
  readonly since: Date;
}

/**
 * The maximum number of already known leases that are read again in one refresh. Leases that have
 * the key of a `Participant` are always read, and do not count towards this limit.
 */
const MAX_REREAD = 50;
/** The maximum number of new leases that are read in one refresh. */
const MAX_NEW = 500;

/**
 * Finds locks and elections by their keys: each participant has the key `<name>/<id of its lease>`.
 * The clients of etcd and of raftkv both use this form.
 *
 * Each lease must be read with a separate request. To limit the number of requests, a call rereads
 * all leases of participants, but at most MAX_REREAD of the other leases, in rotation.
 *
 * @param leases the leases that earlier calls have read, ordered from least to most recently read.
 *   This call updates the map
 */
export async function readCoordination(leases: Map<string, LeaseDetails>, signal: AbortSignal) {
  const ids = new Set(await readLeaseIds(signal));
  for (const id of leases.keys()) if (!ids.has(id)) leases.delete(id);
  const unread = [...ids].filter((id) => !leases.has(id));
  const known = groupBy(leases.keys(), (id) => listKeys(leases.get(id)!).some(isParticipant));
  const withLock = known.get(true) ?? [];
  const others = known.get(false) ?? [];
  const wanted = [...unread.splice(0, MAX_NEW), ...withLock, ...others.slice(0, MAX_REREAD)];
  await forEachInParallel(wanted, async (id) => {
    const lease = await readLease(id, signal);
    leases.delete(id);
    if (lease) leases.set(id, lease);
  });
  const keys = [...leases.values()].flatMap(listKeys).sort((a, b) => (a.key < b.key ? -1 : 1));
  const participants: Participant[] = [];
  await forEachInParallel(keys.filter(isParticipant), async (leased) => {
    const participant = await readParticipant(leased, signal);
    if (participant) participants.push(participant);
  });
  participants.sort((a, b) => a.entry.createRevision - b.entry.createRevision);
  // A `Coordinator.once` call and an unrelated lock can use the same name, so keep them in separate
  // groups.
  const queues = groupBy(participants, ({ name, kind }) => `${name}\0${kind === 'once'}`);
  return {
    /** The participants of each lock or election. The first is the lock's holder or the leader. */
    queues: [...queues].sort(([a], [b]) => (a < b ? -1 : 1)),
    registrations: keys.filter((leased) => !isParticipant(leased) && !isBookkeeping(leased)),
    /** The number of leases whose keys are not known yet. */
    unread: unread.length,
  };
}

function listKeys(lease: LeaseDetails): LeasedKey[] {
  return lease.keys.map((key) => ({ key, lease }));
}

function isQueued({ key, lease }: LeasedKey): boolean {
  return key.endsWith(`/${hexId(lease.id)}`);
}

function queueName(leased: LeasedKey): Bytes {
  return isQueued(leased) ? leased.key.slice(0, leased.key.lastIndexOf('/')) : leased.key;
}

function findLabelKey(leased: LeasedKey): Bytes | undefined {
  const key = `${queueName(leased)}@${hexId(leased.lease.id)}`;
  return leased.lease.keys.includes(key) ? key : undefined;
}

/** Whether the key holds a `Label`, or is an internal key of a job or an assignment. */
function isBookkeeping({ key, lease }: LeasedKey): boolean {
  return key.endsWith(`@${hexId(lease.id)}`) || key.includes('/@raftkv/');
}

/**
 * Whether the key marks a running job. Such a key has the `Label` as its value, so there is no
 * separate label key.
 */
function isJobRun({ key }: LeasedKey): boolean {
  return key.includes('/@raftkv/job/active/runs/');
}

/**
 * Whether the key represents a running job, a participant in a lock or an election, or the claim
 * that `Coordinator.once` holds while its work runs. Such a claim is recognised by its lease, which
 * has only two keys: the claim and its label.
 */
function isParticipant(leased: LeasedKey): boolean {
  if (isJobRun(leased)) return true;
  if (isBookkeeping(leased)) return false;
  return isQueued(leased) || (leased.lease.keys.length === 2 && findLabelKey(leased) !== undefined);
}

/** Returns null if the participant's key has been deleted in the meantime. */
async function readParticipant(
  leased: LeasedKey,
  signal: AbortSignal,
): Promise<Participant | null> {
  const labelKey = isJobRun(leased) ? leased.key : findLabelKey(leased);
  const { entry } = await readKey(leased.key, signal);
  if (!entry) return null;
  const label = labelKey === undefined ? null : (await readKey(labelKey, signal)).entry;
  // The value of a lock's key is either empty or a marker that starts with `@raftkv/`. A key with
  // any other value belongs to an election.
  const isLock = entry.value === '' || entry.value.startsWith('@raftkv/');
  const queueKind = isLock ? 'lock' : 'election';
  const kind = isQueued(leased) ? queueKind : 'once';
  return {
    ...leased,
    name: queueName(leased),
    kind,
    entry,
    label: label && parseLabel(label.value),
  };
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
