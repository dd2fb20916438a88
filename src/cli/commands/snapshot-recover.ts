/* Implements `raftkv snapshot recover`, which copies missing keys from a backup to the cluster. */
import type { EtcdBackup } from '../../backup/format/reader.js';
import type { Client } from '../../client/client.js';
import { keyOf, opTxn } from '../../client/messages.js';
import type { Txn } from '../../client/types.js';
import { RESERVED } from '../../lib/recipe-keys.js';
import { StringMap } from '../../lib/seeded-map.js';
import { pluralize } from '../../lib/text.js';
import { findBackup, keyFileOrVariable, openLocation, withLocalFile } from '../backups.js';
import { defineCommand } from '../command.js';
import { withClient } from '../connect.js';
import { commandError } from '../failure.js';
import { integer, toggle } from '../flags.js';
import { note, quote, writeLine } from '../output.js';
import { CONCURRENT_PARTS, isTooLarge, partsOf, writeOrHalve } from '../transfer/parts.js';

/** By default, a transaction and a nested one can have 128 operations together. */
const PART_KEYS = 100;

export const recover = defineCommand({
  usage: 'snapshot recover <location> <prefix>',
  description:
    'Copies the keys with a prefix from a snapshot to the running cluster. ' +
    'Skips keys that exist in the cluster, keys that had a lease, and the state of jobs.',
  flags: {
    before: integer('take the keys as they were before this revision; 0 takes the latest', 0),
    'list-deletions': toggle('only list the revisions that deleted keys which can be recovered'),
    'dry-run': toggle('only list the keys that would be written'),
    'backup-key-file': keyFileOrVariable,
  },
  examples: ['raftkv snapshot recover backup.db app/ --before 812'],
  async run({ args: [location = '', prefix = ''], flags, globals }) {
    const { withBackup } = await import('../../backup/format/reader.js');
    const { store, name } = await openLocation(location, flags['backup-key-file']);
    await withLocalFile(store, await findBackup(store, name), (path) =>
      withBackup(path, {}, (backup) => {
        if (flags['list-deletions']) return listDeletions(backup, keyOf(prefix));
        const options = { before: flags.before || Infinity, isDryRun: flags['dry-run'] };
        return withClient(globals, (client) => copyKeys(client, backup, keyOf(prefix), options));
      }),
    );
  },
});

/**
 * The keys of a job are valid only together. The old record of a tick, or an old cursor, would make
 * the job repeat finished ticks.
 */
const isJobState = (key: string): boolean => key.includes(RESERVED);

const quoteKey = (key: string): string => quote(Buffer.from(key, 'latin1'));

/** Omits the routine deletions of locks, leases and jobs, whose keys are never recovered. */
async function listDeletions(backup: EtcdBackup, prefix: string): Promise<void> {
  const leased = new StringMap<true>();
  const deletions = new Map<number, { first: string; count: number }>();
  let current = { revision: 0, first: '', count: 0 };
  for (const { main, kv } of backup.changes(prefix)) {
    const hadLease = leased.get(kv.key);
    if (kv.lease === 0n) leased.delete(kv.key);
    else leased.set(kv.key, true);
    if (kv.version > 0 || main <= backup.compactRevision) continue;
    if (current.revision !== main) current = { revision: main, first: kv.key, count: 0 };
    current.count++;
    if (!hadLease && !isJobState(kv.key)) deletions.set(main, current);
  }
  if (deletions.size === 0) note('the history in this snapshot has no such deletion');
  for (const [revision, { first, count }] of deletions) {
    const key = quoteKey(first);
    await writeLine(
      `revision ${revision} deleted ${pluralize(count, 'key')}, starting with ${key}`,
    );
  }
}

interface Pair {
  readonly key: string;
  readonly value: Buffer;
}

/**
 * Writes the pairs whose keys do not exist, and returns for each pair whether its key was missing.
 * Returns null if the member refuses several pairs as too many or too large.
 */
async function putMissing(
  client: Client,
  part: readonly Pair[],
  isDryRun: boolean,
): Promise<boolean[] | null> {
  const txns = part.map(({ key, value }): Txn => ({
    compare: [{ key, targetUnion: { case: 'version', value: 0 } }],
    success: isDryRun ? [] : [{ request: { case: 'requestPut', value: { key, value } } }],
  }));
  // Without nesting, one key fits even the lowest limit on operations.
  if (txns.length === 1) return [(await client.txn(txns[0]!)).succeeded];
  try {
    const { responses } = await client.txn({ success: txns.map(opTxn) });
    return responses.map(
      ({ response }) => response?.case === 'responseTxn' && response.value.succeeded,
    );
  } catch (thrown) {
    if (isTooLarge(thrown)) return null;
    throw thrown;
  }
}

/** Reads the backup twice, so that the values need not fit into memory. */
async function copyKeys(
  client: Client,
  backup: EtcdBackup,
  prefix: string,
  { before, isDryRun }: { readonly before: number; readonly isDryRun: boolean },
) {
  if (before <= backup.compactRevision) {
    throw commandError(`revision ${before - 1} is compacted in this snapshot; use an older one`);
  }
  const revisions = new StringMap<number>();
  for (const { main, kv } of backup.changes(prefix)) {
    if (main >= before) break;
    if (kv.version > 0) revisions.set(kv.key, main);
    else revisions.delete(kv.key);
  }
  if (revisions.size === 0) {
    throw commandError('found no keys with this prefix; see --list-deletions and --before');
  }
  const counts = { written: 0, existing: 0, leased: 0, ofJobs: 0 };
  function* recoverable(): Generator<Pair, void> {
    for (const { main, kv } of backup.changes(prefix)) {
      if (kv.version === 0 || revisions.get(kv.key) !== main) continue;
      if (kv.lease !== 0n) counts.leased++;
      else if (isJobState(kv.key)) counts.ofJobs++;
      else yield kv;
    }
  }
  // The writers share one iterator, so each part goes to one of them.
  const parts = partsOf(
    recoverable(),
    PART_KEYS,
    ({ key, value }) => 2 * key.length + value.length,
  );
  const tryWrite = async (part: readonly Pair[]): Promise<boolean> => {
    const wasMissing = await putMissing(client, part, isDryRun);
    if (wasMissing === null) return false;
    const written = part.filter((_, index) => wasMissing[index]);
    counts.written += written.length;
    counts.existing += part.length - written.length;
    if (isDryRun) for (const { key } of written) await writeLine(quoteKey(key));
    return true;
  };
  const write = async (): Promise<void> => {
    for (const part of parts) await writeOrHalve(part, tryWrite);
  };
  await Promise.all(Array.from({ length: CONCURRENT_PARTS }, write));
  await writeLine(
    `${isDryRun ? 'Would recover' : 'Recovered'} ${pluralize(counts.written, 'key')}. ` +
      `Skipped ${counts.existing} that existed, and ${counts.leased} with a lease.`,
  );
  if (counts.ofJobs > 0) {
    await writeLine(
      `Skipped ${pluralize(counts.ofJobs, 'key')} of jobs, so that no tick runs again.`,
    );
  }
}
