// What the keys of recipes-child.ts mean. It does not use the library's rules, which it must check.
import type { KeyValue } from '../../src/etcd.js';
import { type Intervention, PERMITS } from './history.js';

/** The objects whose clients wait in a queue of keys. */
export const QUEUES = ['lock', 'parentLock', 'semaphore', 'readWriteLock', 'election'];
export const PREFIXES = [
  ...[...QUEUES, 'job', 'assign'].map((name) => `${name}/`),
  'once-',
  'counter-',
];
/** Data below the name of a lock. */
export const NOTE = 'parentLock/note';

const CLAIMS = [
  new RegExp(`^(${QUEUES.join('|')})/(?:read/|write/)?[0-9a-f]+$`),
  /^((?:once|counter)-\d+)$/,
  /^(job)\/@raftkv\/job\/active\/runs\//,
  /^(assign)\/@raftkv\/assign\/items\/(\w+)$/,
];
const JOB_CURSOR = 'job/@raftkv/job/active/cursor';

/** The object that the key claims or stores. Undefined for all other keys. */
export function objectOf({ key }: KeyValue): string | undefined {
  const matches = CLAIMS.map((pattern) => pattern.exec(key.toString()));
  return matches.find(Boolean)?.slice(1).join('-');
}

/** Returns the keys of an object, oldest first. */
export function keysOf(object: string, kvs: readonly KeyValue[]): KeyValue[] {
  const own = kvs.filter((kv) => objectOf(kv) === object);
  return own.sort((a, b) => a.createRevision - b.createRevision);
}

/** Returns the oldest key that does not own the lock, if `kvs` are all keys at one revision. */
export function firstWaiter(object: string, kvs: readonly KeyValue[]): KeyValue | undefined {
  if (!QUEUES.includes(object)) return undefined;
  const queue = keysOf(object, kvs);
  if (object === 'semaphore') return queue[PERMITS];
  const isReader = ({ key }: KeyValue) => key.includes('/read/');
  return queue.find((kv, place) => place > 0 && !(isReader(kv) && isReader(queue[0]!)));
}

type Effect = Pick<Intervention, 'tokens' | 'firstWaiter' | 'value'>;

/** Undefined if the deletion did not touch the object. `before` has all keys just before it. */
export function effectOfDeletion(
  object: string,
  deleted: readonly KeyValue[],
  before: readonly KeyValue[],
): Effect | undefined {
  const tokens = keysOf(object, deleted).map((kv) => kv.createRevision);
  const isReset =
    object === 'job'
      ? deleted.some(({ key }) => key.toString() === JOB_CURSOR)
      : tokens.length > 0 && /^(once|counter)-/.test(object);
  if (tokens.length === 0 && !isReset) return undefined;
  const value = isReset ? 0 : undefined;
  return { tokens, value, firstWaiter: firstWaiter(object, before)?.createRevision };
}

/** @param kvs all keys just after a restore or a repair */
export function effectOfJump(object: string, kvs: readonly KeyValue[]): Effect {
  const own = keysOf(object, kvs);
  const text = own[0]?.value.toString() ?? '0';
  const value = Number(object.startsWith('counter-') ? text : text === 'done');
  return { tokens: own.map((kv) => kv.createRevision), value };
}
