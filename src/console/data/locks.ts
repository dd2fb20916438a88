/*
 * Recognizes locks, elections and jobs among the keys that have a lease. The cluster does not know
 * them, so all conclusions come from the forms of keys in src/coordination/recipes/own-keys.ts.
 */
import { groupBy } from '../../lib/group-by.js';
import { namesLease } from '../../lib/lease-names.js';
import { type LockMode, lockOwners, type LockRequest } from '../../lib/lock-owners.js';
import {
  type Label,
  parseLabel,
  permitsIn,
  PLAIN_LOCK_VALUE,
  READ_WRITE_LOCK_VALUE,
  RESERVED,
  RUN_KEYS,
} from '../../lib/recipe-keys.js';
import { mayRead } from './access.js';
import { type Bytes, decodeText } from './bytes.js';
import { deleteKey, type KeyEntry, readKey, readRange } from './keys.js';
import { forEachInParallel, type LeasedKey } from './leases.js';
import { withPrefix } from './ranges.js';

/** The read-write lock of etcd's Go client ends its keys with a Unix time in nanoseconds. */
const GO_READER_OR_WRITER = /\/(read|write)\/\d{19}$/;

/** `unknown`: the keys are `<name>/<lease ID>` with values, as elections and services have. */
export type Kind =
  'lock' | 'semaphore' | 'read-write lock' | 'election' | 'once' | 'job' | 'unknown';

/**
 * - `active`: holds the lock, leads, or runs the work.
 * - `blocked`: is first, but an older key below the name keeps it waiting.
 * - `unknown`: the keys do not tell.
 */
type Standing = 'active' | 'waiting' | 'blocked' | 'unknown';

interface Claim extends LockRequest {
  readonly name: Bytes;
  readonly kind: Kind;
  readonly entry: KeyEntry;
  /** Null if the client wrote no label. etcd's clients write none. */
  readonly label: Label | null;
}

export interface Participant extends Claim {
  readonly standing: Standing;
  /** The older key for which a `blocked` participant waits. */
  readonly blocker?: Bytes;
  /** `read` or `write` for a read-write lock, and the tick for a job. */
  readonly detail?: string | undefined;
}

export interface Queue {
  readonly name: Bytes;
  readonly kind: Kind;
  /** Oldest first. */
  readonly participants: readonly Participant[];
}

export interface Coordination {
  readonly queues: readonly Queue[];
  /** The other keys that exist while a client renews its lease. */
  readonly services: readonly LeasedKey[];
}

/** A key that has the form of a claim. Its value tells more. */
interface Candidate {
  readonly leased: LeasedKey;
  readonly name: Bytes;
  readonly kind: 'lock' | 'read-write lock' | 'once' | 'job';
  readonly label: LeasedKey | undefined;
}

/** @param keys sorted */
export async function readCoordination(
  keys: readonly LeasedKey[],
  signal: AbortSignal,
): Promise<Coordination> {
  const byKey = new Map(keys.map((leased) => [leased.key, leased]));
  const claims: Claim[] = [];
  const services = new Set<LeasedKey>();
  const candidates: Candidate[] = [];
  for (const leased of keys) {
    const candidate = toCandidate(leased, byKey);
    if (candidate) candidates.push(candidate);
    else if (!isBookkeeping(leased)) services.add(leased);
  }
  await forEachInParallel(candidates, async (candidate) => {
    const entry = await readOnce(candidate.leased, signal);
    // The key may have been deleted in the meantime.
    if (!entry) return;
    const label = candidate.label && (await readOnce(candidate.label, signal));
    const claim = toClaim(candidate, entry, parseLabel(decodeText(label?.value ?? '') ?? ''));
    if (claim) claims.push(claim);
    else services.add(candidate.leased);
  });
  claims.sort((a, b) => a.entry.createRevision - b.entry.createRevision);
  const groups = groupBy(claims, ({ name, kind }) => queueId(name, kind));
  const byId = new Map<string, Queue>();
  await forEachInParallel([...groups], async ([id, group]) => {
    byId.set(id, await toQueue(group, groups, signal));
  });
  const queues = [...byId.keys()].sort().map((id) => byId.get(id)!);
  return { queues, services: keys.filter((leased) => services.has(leased)) };
}

/** The claims of each queue, oldest first, by `queueId`. */
type Groups = ReadonlyMap<string, readonly Claim[]>;

/** All locks, semaphores and elections with one name share a queue. Other recipes can reuse it. */
function queueId(name: Bytes, kind: Kind): string {
  return `${name}\0${kind === 'once' || kind === 'job' ? kind : 'queue'}`;
}

/** Returns the part before `separator`, if the key ends with that and the ID of its lease. */
function beforeLeaseId({ key, lease }: LeasedKey, separator: string): Bytes | null {
  const at = key.lastIndexOf(separator);
  return at >= 0 && namesLease(key.slice(at + 1), BigInt(lease)) ? key.slice(0, at) : null;
}

function isBookkeeping(leased: LeasedKey): boolean {
  return beforeLeaseId(leased, '@') !== null || leased.key.includes(RESERVED);
}

function toCandidate(leased: LeasedKey, all: ReadonlyMap<Bytes, LeasedKey>): Candidate | null {
  const { key, lease } = leased;
  // Unlike `hexId`, this keeps a minus sign.
  const suffix = BigInt(lease).toString(16);
  // The value of a job's key is the label.
  if (key.includes(RUN_KEYS)) {
    return { leased, name: key.slice(0, key.indexOf(RUN_KEYS)), kind: 'job', label: leased };
  }
  if (isBookkeeping(leased)) return null;
  const name = key.slice(0, key.lastIndexOf('/'));
  if (beforeLeaseId(leased, '/') !== null) {
    return { leased, name, kind: 'lock', label: all.get(`${name}@${key.slice(name.length + 1)}`) };
  }
  if (GO_READER_OR_WRITER.test(key)) {
    return { leased, name, kind: 'read-write lock', label: undefined };
  }
  const label = all.get(`${key}@${suffix}`);
  return label && !all.has(`${key}/${suffix}`) ? { leased, name: key, kind: 'once', label } : null;
}

async function readOnce(leased: LeasedKey, signal: AbortSignal): Promise<KeyEntry | null> {
  return (leased.entry ??= await readKey(leased.key, signal));
}

/** Returns null if the value shows that the key is no claim. */
function toClaim({ name, kind }: Candidate, entry: KeyEntry, label: Label | null): Claim | null {
  const claim = { name, kind, entry, label };
  if (kind === 'read-write lock') return entry.value === '' ? asReaderOrWriter(claim) : null;
  if (kind !== 'lock' || entry.value === '' || entry.value === PLAIN_LOCK_VALUE) return claim;
  const permits = permitsIn(entry.value);
  if (permits !== undefined) return { ...claim, kind: 'semaphore', permits };
  if (entry.value === READ_WRITE_LOCK_VALUE) return asReaderOrWriter(claim);
  return { ...claim, kind: label ? 'election' : 'unknown' };
}

/** @param claim its name still ends with the mode */
function asReaderOrWriter(claim: Claim): Claim {
  const mode = claim.name.endsWith('/write') ? 'write' : 'read';
  const name = claim.name.replace(/\/(read|write)$/, '');
  return { ...claim, name, kind: 'read-write lock', mode };
}

/** @param claims the claims with one name, oldest first */
async function toQueue(
  claims: readonly Claim[],
  groups: Groups,
  signal: AbortSignal,
): Promise<Queue> {
  const first = claims[0]!;
  const { name } = first;
  const kind = knownKind(claims);
  if (kind === 'once') return { name, kind, participants: [{ ...first, standing: 'active' }] };
  if (kind === 'job') return { name, kind, participants: claims.map(toJobRun) };
  // etcd's clients store no kind, so all claims without a mode share the kind that is known.
  const plainKind = knownKind(claims.filter(({ mode }) => !mode));
  const owners = ownersAmong(claims);
  const participants: Participant[] = [];
  for (const claim of claims) {
    const shown = { ...claim, kind: claim.mode ? claim.kind : plainKind, detail: claim.mode };
    if (shown.kind === 'unknown') participants.push({ ...shown, standing: 'unknown' });
    else if (!owners.has(claim)) participants.push({ ...shown, standing: 'waiting' });
    else participants.push({ ...shown, ...(await checkOwner(claim, groups, signal)) });
  }
  return { name, kind, participants };
}

function knownKind(claims: readonly Claim[]): Kind {
  return claims.find(({ kind }) => kind !== 'unknown')?.kind ?? 'unknown';
}

function toJobRun(claim: Claim): Participant {
  const detail = claim.entry.key.slice(claim.name.length + RUN_KEYS.length);
  return { ...claim, standing: 'active', detail };
}

/** Applies the library's rule, except that a reader of the Go client waits only for writers. */
function ownersAmong(claims: readonly Claim[]): ReadonlySet<Claim> {
  const owners = new Set(lockOwners(claims, (claim) => claim));
  for (const claim of claims) {
    if (claim.mode === 'write') break;
    if (claim.mode === 'read' && claim.entry.value === '') owners.add(claim);
  }
  return owners;
}

type Verdict = Pick<Participant, 'standing' | 'blocker'>;

/** No key can become older than a claim, so a claim that has no blocker never gets one. */
const unblocked = new WeakSet<KeyEntry>();

/**
 * Looks for a key outside the queue that keeps its first clients waiting. The Lock and Election
 * services and etcd's clients wait for older keys below the name, whatever their form.
 */
async function checkOwner(claim: Claim, groups: Groups, signal: AbortSignal): Promise<Verdict> {
  const { name, entry, label, mode, permits } = claim;
  if (entry.value === READ_WRITE_LOCK_VALUE) return checkReaderOrWriter(claim, groups);
  if (label || permits !== undefined || unblocked.has(entry)) return { standing: 'active' };
  const range = withPrefix(mode === 'read' ? `${name}/write` : `${name}/`);
  if (!mayRead(range)) return { standing: 'unknown' };
  const older = { max_create_revision: entry.createRevision - 1, limit: 1, keys_only: true };
  const [blocker] = (await readRange(range, older, signal)).entries;
  if (blocker) return { standing: 'blocked', blocker: blocker.key };
  unblocked.add(entry);
  return { standing: 'active' };
}

/**
 * The key of an etcd lock named `x/write` or `x/read` could also belong to the read-write lock `x`,
 * so raftkv's readers and writers wait for it.
 */
function checkReaderOrWriter({ name, mode, entry }: Claim, groups: Groups): Verdict {
  const blockingModes: readonly LockMode[] = mode === 'read' ? ['write'] : ['read', 'write'];
  const blocker = blockingModes
    .flatMap((other) => groups.get(queueId(`${name}/${other}`, 'lock')) ?? [])
    .filter((other) => !other.mode && other.entry.value === '')
    .find((other) => other.entry.createRevision < entry.createRevision);
  return blocker ? { standing: 'blocked', blocker: blocker.entry.key } : { standing: 'active' };
}

/** Deletes a participant's key, but not a later key with the same name. */
export async function release(seen: KeyEntry): Promise<void> {
  const { isSaved, entry } = await deleteKey(seen);
  if (isSaved) return;
  // If the deletion failed only because the key was modified, try again. The leader of an election
  // may change its value at any time.
  if (entry?.createRevision === seen.createRevision) return release(entry);
  throw new Error('This client has already left, so nothing was released.');
}
