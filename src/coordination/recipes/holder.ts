import { ignoreReason } from '../../client/errors.js';
import { opPut } from '../../client/messages.js';
import type { KeyValue } from '../../client/types.js';
import { RaftkvError } from '../../lib/errors.js';
import { formatPaddedId } from '../../lib/ids.js';
import { toDate } from '../../lib/this-process.js';
import { type Context, type Operation, run, type Task } from '../context.js';
import { CoordinationError, hasCode } from '../errors.js';
import type { Holder } from '../types.js';
import type { Operations } from '../values.js';

/*
 * A label says which process holds a lock, a leadership or a claim of `once`, and since when. The
 * label is stored in a separate key, `<name>@<lease id>`, because the key of an election or of
 * `once` already has a value that other clients read. The label's key is not below `<name>/`, where
 * etcd's clients would mistake it for a candidate. It is attached to the holder's lease, and is
 * deleted with that lease.
 */

/**
 * When a call times out, it looks up the current holder to name it in the error. This is the
 * timeout of that lookup.
 */
const LOOKUP_TIMEOUT_MS = 1_000;

/** The value of a label. */
export function createLabel({ process }: Context): string {
  const { host, pid } = process;
  return JSON.stringify({ host, pid, since: toDate(process.unixMs()) });
}

function labelKey(name: string, lease: bigint): string {
  return `${name}@${lease.toString(16)}`;
}

export function putLabel(context: Context, name: string, lease: bigint): Operations {
  return [opPut(labelKey(name, lease), createLabel(context), { lease })];
}

/**
 * Calls `send`, which sends a transaction, with the operations that write the label. If permission
 * is denied, calls `send` again without them, because the user may be permitted to write the
 * recipe's own keys but not the label's key.
 */
export async function withLabel<T>(
  label: Operations,
  send: (label: Operations) => Promise<T>,
): Promise<T> {
  return (await send(label).catch(ignoreReason('PERMISSION_DENIED'))) ?? send([]);
}

/** Reads a key. Returns undefined if it does not exist or the user may not read it. */
export async function readIfPermitted(
  operation: Operation,
  key: string,
): Promise<KeyValue | undefined> {
  return (await operation.get(key).catch(ignoreReason('PERMISSION_DENIED')))?.kv;
}

/** @param owner the key of the client that holds `name` */
export async function readHolder(
  operation: Operation,
  name: string,
  owner: KeyValue,
): Promise<Holder> {
  return toHolder(owner, await readIfPermitted(operation, labelKey(name, owner.lease)));
}

export function toHolder({ createRevision, lease }: KeyValue, label?: KeyValue): Holder {
  const labelled = label && parseLabel(label.value.toString());
  return { token: createRevision, lease: formatPaddedId(lease), ...labelled };
}

export function isLabel(value: string): boolean {
  return parseLabel(value).pid !== undefined;
}

/** Parses a label. Returns an empty object if another program wrote the key. */
function parseLabel(value: string): Pick<Holder, 'host' | 'pid' | 'since'> {
  try {
    const { host, pid, since } = JSON.parse(value) as Record<string, unknown>;
    const date = toDate(String(since));
    const isValid = typeof host === 'string' && typeof pid === 'number' && !isNaN(date.getTime());
    return isValid ? { host, pid, since: date } : {};
  } catch {
    return {};
  }
}

/**
 * Rethrows an error. A timeout error is first extended with the current holder, if there is one and
 * the cluster answers in time.
 */
export async function rethrowWithHolder(
  context: Context,
  error: unknown,
  timeoutCode: 'COORDINATION_TIMEOUT' | 'COORDINATION_LOCK_TIMEOUT',
  find: Task<Holder | undefined>,
): Promise<never> {
  if (!hasCode(error, timeoutCode)) throw error;
  const holder = await run(context, { timeoutMs: LOOKUP_TIMEOUT_MS }, find).catch(
    (thrown: unknown) => {
      throw thrown instanceof RaftkvError ? error : thrown;
    },
  );
  if (holder === undefined) throw error;
  const { host, pid, since, lease } = holder;
  const who = since
    ? `process ${pid} on ${host} since ${since.toISOString()}`
    : `the client with lease ${lease}`;
  const message = `${error.message}: it is held by ${who}`;
  throw new CoordinationError(error.code, message, { retryable: true, holder });
}
