import { ignoreReason } from '../../client/errors.js';
import { opPut } from '../../client/messages.js';
import type { KeyValue } from '../../client/types.js';
import { RaftkvError } from '../../lib/errors.js';
import { formatPaddedId } from '../../lib/ids.js';
import { namesLease } from '../../lib/lease-names.js';
import { parseLabel } from '../../lib/recipe-keys.js';
import { toDate } from '../../lib/this-process.js';
import { type Context, type Operation, run, type Task } from '../context.js';
import { CoordinationError, hasWaitedTooLong } from '../errors.js';
import type { Cancellable, Holder } from '../types.js';
import type { Operations } from '../values.js';

/*
 * A label records which process holds a lock, leads an election or runs the work of `once`, and
 * since when. Elections and `once` already use the values of their keys for data that other clients
 * read, so the label is stored in a separate key, `<name>@<lease id>`. The label's key is
 * deliberately outside the prefix `<name>/`, because etcd's clients treat every key with that
 * prefix as a candidate. The label's key is attached to the holder's lease, and is deleted with
 * the holder's key.
 */

/**
 * When a call times out, it looks up the current holder so that the error can name the holder. This
 * constant is the timeout of that lookup.
 */
const LOOKUP_TIMEOUT_MS = 1_000;

/** Returns a label that names this process and the current time. */
export function createLabel({ process }: Context): string {
  const { host, pid } = process;
  return JSON.stringify({ host, pid, since: toDate(process.unixMs()).toISOString() });
}

export function labelKey(name: string, lease: bigint): string {
  return `${name}@${lease.toString(16)}`;
}

export function putLabel(context: Context, name: string, lease: bigint): Operations {
  return [opPut(labelKey(name, lease), createLabel(context), { lease })];
}

/**
 * Calls `send` with the operations that write the label. `send` includes them in a transaction. If
 * permission is denied, this function calls `send` again without these operations, because the user
 * may be permitted to write the recipe's own keys but not the label's key.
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

/**
 * Reads the label of the client that holds `name`, and returns a description of that client.
 * @param owner the key that the client created in order to hold `name`
 */
export async function readHolder(
  operation: Operation,
  name: string,
  owner: KeyValue,
): Promise<Holder> {
  // A restore changes the ID of a lease, but not the keys that are named after it.
  const id = owner.key.toString('latin1', owner.key.lastIndexOf('/') + 1);
  const key = namesLease(id, owner.lease) ? `${name}@${id}` : labelKey(name, owner.lease);
  return toHolder(owner, await readIfPermitted(operation, key));
}

export function toHolder({ createRevision, lease }: KeyValue, label?: KeyValue): Holder {
  const labelled = label && parseLabel(label.value.toString());
  return { token: createRevision, lease: formatPaddedId(lease), ...labelled };
}

export function isLabel(value: string): boolean {
  return parseLabel(value) !== null;
}

/**
 * Rethrows an error. If it is a timeout error, this function first looks up the current holder and
 * adds the holder to the error. The error stays unchanged if there is no holder or the lookup
 * fails.
 */
export async function rethrowWithHolder(
  context: Context,
  error: unknown,
  options: Cancellable | undefined,
  find: Task<Holder | undefined>,
): Promise<never> {
  if (!hasWaitedTooLong(error, options)) throw error;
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
