/*
 * Implements `raftkv snapshot restore` for a running cluster (docs/contributing/design/backups.md).
 */
import { randomInt } from 'node:crypto';
import { open, stat } from 'node:fs/promises';
import { type BackupReading, withBackup } from '../../backup/format/reader.js';
import { describeShortage, expectedRevision } from '../../backup/format/uploaded.js';
import { nameForSafetyBackup, parseBackupName } from '../../backup/names.js';
import type { Client } from '../../client/client.js';
import { ClientError } from '../../client/errors.js';
import { PART_BYTES, restoreCluster } from '../../client/restore.js';
import { SystemClock } from '../../lib/clock.js';
import { asError } from '../../lib/errors.js';
import { formatId, formatPaddedId, shownName } from '../../lib/ids.js';
import { leaseMask } from '../../lib/lease-names.js';
import { MIN_FREE_BYTES } from '../../lib/limits.js';
import { shellWord } from '../../lib/shell.js';
import { pluralize } from '../../lib/text.js';
import { AuthService } from '../../rpc/generated/etcdserverpb.js';
import {
  ClusterStatusService,
  type DescribedMember,
  RestoreRequest_Step as Step,
  RestoreService,
} from '../../rpc/generated/raftkv.status.js';
import { EtcdError, ProtocolText } from '../../rpc/status.js';
import { findBackup, openLocation, withLocalFile } from '../backups.js';
import type { Globals } from '../command.js';
import { explain, withClient } from '../connect.js';
import { commandError } from '../failure.js';
import { confirm } from '../input.js';
import { humanBytes, note, withProgress, writeLine, writeOut } from '../output.js';
import { interruption } from '../processes.js';
import { saveAt, saveToFile } from './snapshot-save.js';

/**
 * Each member's disk needs room for three times the size of the backup: for the uploaded file, for
 * the restored records, and for LevelDB's compactions.
 */
const COPIES = 3;
/** How long the command waits for the first scheduled backup after the restore. */
const BACKUP_WAIT_MS = 20_000;
const BACKUP_POLL_MS = 250;

export interface RunningRestore extends BackupReading {
  readonly globals: Globals;
  readonly keyPath: string;
  /**
   * Where to save the cluster's current state before the restore. An empty string means next to the
   * backup that is being restored.
   */
  readonly saveTo: string;
  readonly isConfirmed: boolean;
}

type Backup = Awaited<ReturnType<typeof inspect>>;

export async function restoreRunning(location: string, options: RunningRestore): Promise<void> {
  const { store, name } = await openLocation(location, options.keyPath);
  const file = await findBackup(store, name);
  const saveTo = options.saveTo || store.describeLocation('');
  await withClient(options.globals, async (client) => {
    const { members } = await client.call(ClusterStatusService.Members, {});
    const isEncrypted = members.some(({ status }) => status?.backups?.isEncrypted);
    if (isEncrypted && options.keyPath === '' && options.saveTo === '') {
      throw commandError(
        'nothing was restored: the cluster encrypts its backups, but its current state would be ' +
          `saved to ${saveTo} without encryption; specify --backup-key-file, ` +
          'or use --save-to to choose a safe location',
      );
    }
    const hasBackups = members.some(({ status }) => status?.backups);
    let hasBegun = false;
    const restore = async (path: string): Promise<void> => {
      const backup = await inspect(path, store.describeLocation(file.name), options);
      const diskBytes = COPIES * backup.sizeBytes + MIN_FREE_BYTES;
      const shortage = describeShortage(members, { ...backup, diskBytes }, humanBytes);
      if (shortage) throw commandError(`nothing was restored: ${shortage}`);
      await writeLine(await describeConsequences(client, members, backup, saveTo));
      if (!options.isConfirmed) await confirm('restore the backup', 'nothing was restored');
      hasBegun = true;
      const signal = interruption();
      const revision = await execute(client, backup, { ...options, saveTo }, signal);
      if (hasBackups) await reportFirstBackup(client, revision, signal);
    };
    await withLocalFile(store, file, restore, () => hasBegun);
  });
}

/** Cancels the restore in progress. Rejects if the restore has already replaced the data. */
export async function cancelRunning(client: Client): Promise<void> {
  const { members } = await client.call(ClusterStatusService.Members, {});
  const ids = new Set(members.map(({ status }) => status?.restoreId ?? 0n).filter(Boolean));
  if (ids.size === 0) throw commandError('no restore is in progress');
  for (const id of ids) {
    await client.call(RestoreService.Restore, { step: Step.CANCEL, id });
    try {
      // Send an empty upload to find out whether the cancellation came in time. A cancelled restore
      // refuses further steps, whereas a completed one accepts and ignores them.
      await client.call(RestoreService.Upload, { id });
    } catch (thrown) {
      if (isRefusal(thrown)) continue;
      throw thrown;
    }
    throw commandError(
      'it is too late to cancel, because the backup has already replaced the data; ' +
        'to get the previous data back, restore the file named before-restore-* (see --save-to)',
    );
  }
  await writeLine('The restore was cancelled, and writes are accepted again.');
}

function isRefusal(thrown: unknown): boolean {
  return thrown instanceof ClientError && thrown.message.includes(ProtocolText.restoreFailed);
}

/** Verifies a backup in a local file, and describes it. */
async function inspect(path: string, location: string, reading: BackupReading) {
  const { size: sizeBytes } = await stat(path);
  return withBackup(path, reading, (backup) => {
    backup.verify();
    return { ...backup.census(Infinity), location, path, sizeBytes };
  });
}

async function describeConsequences(
  client: Client,
  members: readonly DescribedMember[],
  backup: Backup,
  saveTo: string,
): Promise<string> {
  const { header, enabled } = await client.call(AuthService.AuthStatus, {});
  const keys = members.find(({ id }) => id === header.memberId)?.status?.keys ?? 0;
  const { revision } = header;
  const raised = expectedRevision(revision, members, backup, Date.now());
  const names = (some: readonly DescribedMember[]) => some.map(shownName).join(', ');
  const silent = members.filter(({ status }) => status === undefined);
  const lines = [
    `Cluster ${formatPaddedId(header.clusterId)} (${names(members)}) has ` +
      `${pluralize(keys, 'key')}, at revision ${revision}.`,
    `${backup.location} has ${pluralize(backup.keys, 'key')} and ` +
      `${pluralize(backup.users, 'user')}, at revision ${backup.revision}.`,
    '',
    '- The backup replaces all keys, leases, users and roles. All newer changes are lost.',
    `- The current state is first saved at "${saveTo}".`,
    '- Writes are refused until the restore ends.',
    '- All clients lose their leases and locks. A lock can be granted again before its owner',
    '  has noticed that. New fencing tokens are higher than the old ones.',
    '- Nobody renews the leases of the backup. Their keys and locks stay until their TTL ends.',
    '- All watches and other streams are closed.',
    `- The revision jumps to about ${raised}.`,
  ];
  if (raised >= 2 ** 31) lines.push('  Clients that keep revisions in 32 bits will not work.');
  if (enabled) {
    lines.push(
      '- Authentication stays enabled, and current users with the root role are kept unchanged.',
      '  All other users, including deleted administrators, are restored from the backup',
      '  with their old passwords and roles.',
    );
  } else if (backup.isAuthEnabled) {
    lines.push('- The backup enables authentication. You must then log in as one of its users.');
  }
  if (silent.length > 0) {
    lines.push(
      `- These members do not answer, and will catch up when they return: ${names(silent)}.`,
    );
  }
  return `${lines.join('\n')}\n`;
}

/**
 * Runs the restore. Resolves to the new revision, or to null if this client may no longer read the
 * revision because the restore has enabled authentication.
 */
async function execute(
  client: Client,
  backup: Backup,
  options: RunningRestore,
  signal: AbortSignal,
): Promise<number | null> {
  const id = leaseMask(randomInt(2 ** 32));
  const file = await open(backup.path);
  let isFinishing = false;
  let saved = '';
  try {
    const revision = await withProgress('Restoring', (report) =>
      restoreCluster(client, {
        id,
        backup: backup.location,
        backupTimelineId: parseBackupName(backup.location)?.timelineId,
        sizeBytes: backup.sizeBytes,
        save: async () => void (saved = await saveCurrentState(id, options, signal)),
        async read(offset) {
          report(offset, backup.sizeBytes);
          const part = await file.read(Buffer.allocUnsafe(PART_BYTES), 0, PART_BYTES, offset);
          return part.buffer.subarray(0, part.bytesRead);
        },
        onFinishing: () => (isFinishing = true),
        clock: new SystemClock(),
        signal,
      }),
    );
    const at = revision === null ? '' : `, at revision ${revision}`;
    await writeOut([
      `Restored ${backup.location} as timeline ${formatId(id)}${at}.\n`,
      `To undo it, restore ${shellWord(saved)}\n`,
    ]);
    return revision;
  } catch (thrown) {
    const outcome =
      isFinishing && !isRefusal(thrown)
        ? 'the backup may have been restored (see `raftkv status`)'
        : 'nothing was restored';
    const reason = signal.aborted ? 'interrupted' : describeError(thrown, options.globals);
    throw commandError(`${outcome}: ${reason}`);
  } finally {
    await file.close();
  }
}

/** Waits until the restored data has been backed up, or warns that it has not. Never rejects. */
async function reportFirstBackup(client: Client, revision: number | null, signal: AbortSignal) {
  const clock = new SystemClock();
  const end = clock.now() + BACKUP_WAIT_MS;
  while (revision !== null && clock.now() < end && !signal.aborted) {
    const answer = await client
      .call(ClusterStatusService.Members, {}, { signal })
      .catch(() => null);
    const isBackedUp = answer?.members.some(
      ({ status }) =>
        status?.backups && status.revision >= revision && status.backups.ageSeconds >= 0,
    );
    if (isBackedUp) return note('A scheduled backup of the restored data has been written.');
    await clock.sleep(BACKUP_POLL_MS, signal);
  }
  note(
    'warning: if the cluster loses all its disks before `raftkv status` shows a good backup, ' +
      'it will revert to the data that it had before this restore',
  );
}

async function saveCurrentState(id: bigint, options: RunningRestore, signal: AbortSignal) {
  const { globals, saveTo, keyPath } = options;
  const save = async (file: string): Promise<void> => {
    await saveToFile(globals, file, signal);
    if (await withBackup(file, {}, (saved) => saved.hasLease(id))) return;
    throw commandError(
      'the restore was cancelled, or the member that sent the state lags behind; ' +
        'try another endpoint',
    );
  };
  return saveAt(saveTo, nameForSafetyBackup, keyPath, signal, save).catch((thrown: unknown) => {
    const reason = describeError(thrown, globals);
    throw commandError(`the current state was not saved (see --save-to): ${reason}`);
  });
}

function describeError(thrown: unknown, globals: Globals): string {
  if (thrown instanceof ClientError && thrown.message.includes(EtcdError.notCapable)) {
    return (
      'a member has never started, or has not started since an upgrade, ' +
      'so it may not support a restore; start or remove that member'
    );
  }
  return (explain(thrown, globals) ?? asError(thrown)).message;
}
