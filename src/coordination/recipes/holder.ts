import { ClientError, hasReason } from '../../client/errors.js';
import { opPut } from '../../client/messages.js';
import type { KeyValue, Txn } from '../../client/types.js';
import { formatPaddedId } from '../../lib/ids.js';
import { dateOf } from '../../lib/this-process.js';
import { type Context, type Operation, run } from '../context.js';
import { CoordinationError } from '../errors.js';
import type { Holder } from '../types.js';

/*
 * A label says which process holds a lock, a term or a claim, and since when. It is a separate key,
 * `<name>@<lease id>`, because other clients read the values of elections and of `once`. It is not
 * below `<name>/`, where etcd's clients would mistake it for a candidate. It is attached to the
 * holder's lease, and is deleted with it.
 */

/** How long a call may take after its timeout to look up the holder for its error. */
const LOOKUP_TIMEOUT_MS = 1_000;

export type Operations = NonNullable<Txn['success']>;

/** The value of a label. */
export function labelOf({ process }: Context): string {
  const { host, pid } = process;
  return JSON.stringify({ host, pid, since: dateOf(process.unixMs()) });
}

function labelKey(name: string, lease: bigint): string {
  return `${name}@${lease.toString(16)}`;
}

export function putLabel(context: Context, name: string, lease: bigint): Operations {
  return [opPut(labelKey(name, lease), labelOf(context), { lease })];
}

/**
 * Sends a transaction that includes the operations in `label`. If permission is denied, it retries
 * without them, because the user's permissions may cover only the keys of the recipe itself.
 */
export async function withLabel<T>(
  label: Operations,
  send: (label: Operations) => Promise<T>,
): Promise<T> {
  try {
    return await send(label);
  } catch (thrown) {
    if (!hasReason(thrown, 'PERMISSION_DENIED')) throw thrown;
    return send([]);
  }
}

/** Reads a key. Returns undefined if it does not exist or the user may not read it. */
export async function readIfPermitted(
  { client }: Context,
  { request }: Operation,
  key: string,
): Promise<KeyValue | undefined> {
  try {
    return (await client.get(key, {}, request)).kvs[0];
  } catch (thrown) {
    if (hasReason(thrown, 'PERMISSION_DENIED')) return undefined;
    throw thrown;
  }
}

/** @param owner the key of the client that holds `name` */
export async function readHolder(
  context: Context,
  operation: Operation,
  name: string,
  owner: KeyValue,
): Promise<Holder> {
  const label = await readIfPermitted(context, operation, labelKey(name, owner.lease));
  return holderOf(owner, label);
}

/** The holder of a key whose own value is a label: a run of a job, or an item of `assign`. */
export async function labelledHolder(
  context: Context,
  operation: Operation,
  key: string,
): Promise<Holder | undefined> {
  const kv = await readIfPermitted(context, operation, key);
  return kv === undefined || kv.lease === 0n ? undefined : holderOf(kv, kv);
}

function holderOf({ createRevision, lease }: KeyValue, label?: KeyValue): Holder {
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
    const date = dateOf(String(since));
    const isValid = typeof host === 'string' && typeof pid === 'number' && !isNaN(date.getTime());
    return isValid ? { host, pid, since: date } : {};
  } catch {
    return {};
  }
}

/** Returns the text that follows "held by" in an error message. */
function describeHolder({ host, pid, since, lease }: Holder): string {
  return since === undefined
    ? `the client with lease ${lease}`
    : `process ${pid} on ${host} since ${since.toISOString()}`;
}

/** Adds the holder to a timeout error, if there is a holder and the cluster answers in time. */
export async function withHolder(
  context: Context,
  timeout: CoordinationError,
  find: (operation: Operation) => Promise<Holder | undefined>,
): Promise<CoordinationError> {
  try {
    const holder = await run(context, { timeoutMs: LOOKUP_TIMEOUT_MS }, find);
    if (holder === undefined) return timeout;
    const message = `${timeout.message}: it is held by ${describeHolder(holder)}`;
    return new CoordinationError(timeout.code, message, { retryable: true, holder });
  } catch (thrown) {
    if (thrown instanceof ClientError || thrown instanceof CoordinationError) return timeout;
    throw thrown;
  }
}
