/* Compares a file with the keys of a cluster. */
import type { Client } from '../../client/client.js';
import { hasReason } from '../../client/errors.js';
import { keyOf } from '../../client/messages.js';
import { pagesOf, prefixRange, ZERO_BYTE } from '../../client/ranges.js';
import type { KeyValue } from '../../client/types.js';
import { RESERVED } from '../../lib/recipe-keys.js';
import { commandError } from '../failure.js';
import { bytesOf, type FileEntry, invalidAt, showKey, toBytes } from './entries.js';

/** What an import does to one key. */
export interface Change {
  /** The whole key, with one character per byte. */
  readonly key: string;
  /** The new value as the file has it, or null to delete the key. */
  readonly text: string | null;
  /** The key's revision when it was read, or 0 if it did not exist. */
  readonly modRevision: number;
  /** The key's value when it was read. Only kept for `--diff`. */
  readonly previous?: Buffer | undefined;
}

export interface Comparison {
  /** In the order of their keys. */
  readonly changes: readonly Change[];
  /** The revision at which the keys were read. */
  readonly revision: number;
}

/** A checked file, and where its keys go. */
export interface Source {
  readonly name: string;
  /** In the order of their keys. */
  readonly entries: readonly FileEntry[];
  /** One character per byte. */
  readonly prefix: string;
}

/** Whether a key belongs to a running program. An export omits it, and an import spares it. */
export function isLeftOut({ key, lease }: KeyValue): boolean {
  return lease !== 0n || key.includes(RESERVED);
}

/**
 * Finds the changes that make the cluster match the file.
 * @throws Failure if the file has a key that must not be imported
 */
export async function compareWithCluster(
  client: Client,
  source: Source,
  { prune: prunes, diff }: Readonly<Record<'prune' | 'diff', boolean>>,
): Promise<Comparison> {
  const { name, entries, prefix } = source;
  assertImportable(source);
  const changes: Change[] = [];
  let position = 0;
  const nextKey = (): string | undefined => entries[position] && prefix + entries[position]!.key;
  const addUpTo = (end?: string): void => {
    for (let key; (key = nextKey()) !== undefined && (end === undefined || key < end); position++) {
      changes.push({ key, text: entries[position]!.text, modRevision: 0 });
    }
  };
  const compare = (stored: KeyValue): void => {
    const key = keyOf(stored.key);
    const { modRevision } = stored;
    const previous = diff ? stored.value : undefined;
    addUpTo(key);
    if (nextKey() !== key) {
      if (prunes && !isLeftOut(stored)) changes.push({ key, text: null, modRevision, previous });
      return;
    }
    const { text, line } = entries[position++]!;
    if (stored.lease !== 0n) {
      const problem = `${showKey(key)} has a lease in the cluster, and would never expire again`;
      throw invalidAt(name, line, `${problem}; remove it from the file, or delete it first`);
    }
    if (!stored.value.equals(bytesOf(text))) changes.push({ key, text, modRevision, previous });
  };

  const keyAt = (index: number): string => prefix + (entries.at(index)?.key ?? '\0');
  const { key: start, rangeEnd } = prunes
    ? prefixRange(toBytes(prefix))
    : spanOf(keyAt(0), keyAt(-1));
  let revision = 0;
  for (let from: Buffer | null = start; from !== null;) {
    const pages = pagesOf(client, from, { rangeEnd, revision });
    from = null;
    for await (const { header, kvs, more } of pages) {
      revision ||= header.revision;
      const firstPosition = position;
      kvs.forEach(compare);
      // A whole page without a key of the file: skip the other keys that the file does not name.
      if (prunes || !more || position > firstPosition) continue;
      from = toBytes(nextKey()!);
      break;
    }
  }
  addUpTo();
  return { changes, revision };
}

/** Half of the smallest default jump of a restore, because the backup has an older revision. */
const MIN_JUMP = 500_000_000;

/**
 * Checks that no key of a change was written or deleted after the revision `since`.
 * @throws Failure
 */
export async function assertUnchanged(
  client: Client,
  { changes, revision }: Comparison,
  since: number,
): Promise<void> {
  const refuse = (problem: string): never => {
    throw commandError(`${problem}, so nothing was written; review a new dry run`);
  };
  if (since > revision) refuse(`the cluster is at revision ${revision}, not yet at ${since}`);
  const written = changes.find(({ modRevision }) => modRevision > since);
  if (written) refuse(`${showKey(written.key)} was written after revision ${since}`);
  // A restore brings back old keys with their old revisions, so only its jump gives it away.
  if (changes.length > 0 && revision - since > MIN_JUMP) {
    refuse(`the cluster has been restored since revision ${since}`);
  }
  const added = changes.filter(({ modRevision }) => modRevision === 0).map(({ key }) => key);
  if (added.length === 0 || since === revision) return;
  // Only the history shows whether a key that is missing now has been deleted.
  const findDeleted = async (): Promise<void> => {
    const missing = new Set(added);
    const { key, rangeEnd } = spanOf(added[0]!, added.at(-1)!);
    for await (const { kvs } of pagesOf(client, key, {
      rangeEnd,
      revision: since,
      keysOnly: true,
    })) {
      const deleted = kvs.map((kv) => keyOf(kv.key)).find((one) => missing.has(one));
      if (deleted) refuse(`${showKey(deleted)} was deleted after revision ${since}`);
    }
  };
  await findDeleted().catch((thrown: unknown) => {
    if (!hasReason(thrown, 'COMPACTED')) throw thrown;
    refuse(`revision ${since} is compacted, and ${showKey(added[0]!)} may have been deleted since`);
  });
}

function assertImportable({ name, entries, prefix }: Source): void {
  for (const { key, line } of entries) {
    if (prefix === '' && key === '') {
      throw invalidAt(name, line, 'the key is empty, which is possible only with --prefix');
    }
    if ((prefix + key).includes(RESERVED)) {
      const problem = `${showKey(prefix + key)} contains ${RESERVED}, which is reserved for jobs`;
      throw invalidAt(name, line, `${problem}; remove it from the file`);
    }
  }
}

function spanOf(first: string, last: string): { key: Buffer; rangeEnd: Buffer } {
  return { key: toBytes(first), rangeEnd: Buffer.concat([toBytes(last), ZERO_BYTE]) };
}
