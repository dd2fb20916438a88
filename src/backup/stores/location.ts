import { stat, writeFile } from 'node:fs/promises';
import { basename, dirname, sep } from 'node:path';
import { ConfigError } from '../../config/errors.js';
import { parseS3Url } from '../../config/urls.js';
import { formatId } from '../../lib/ids.js';
import { SnapshotStreamError } from '../../storage/errors.js';
import { nullIfMissing } from '../../storage/files.js';
import { checkHash } from '../format/hash.js';
import { withBackup } from '../format/reader.js';
import { parseBackupName, scheduledAmong } from '../names.js';
import { BackupFolder } from './folder.js';
import type { BackupStore, FileStore, ListedFile } from './store.js';

const AGE_MAGIC = Buffer.from('age-encryption.org/');

/**
 * Opens a folder, or a prefix in a bucket, as a store that encrypts and verifies backups. Access to
 * a bucket is configured by the AWS environment variables. Opening sends no request. The code for
 * S3 and for encryption is loaded only when it is used.
 *
 * @param location a path, or an `s3://` URL that ends with a slash
 * @param keyFile the file with the keys that encrypt and decrypt. If null, backups are unencrypted
 *   files in etcd's format
 * @param signal cancels all requests to a bucket
 * @throws ConfigError
 */
export async function openBackupStore(
  location: string,
  keyFile: string | null,
  signal: AbortSignal,
): Promise<BackupStore> {
  const keys = keyFile === null ? null : await (await import('./age.js')).readBackupKeys(keyFile);
  const url = parseS3Url(location);
  const files: FileStore = url
    ? new (await import('./bucket.js')).BackupBucket(url.bucket, url.key, signal)
    : new BackupFolder(location);

  /** Decrypts the content of a file, if it is encrypted. */
  const open = async (name: string, chunks: AsyncIterable<Buffer>) => {
    const { start, all } = await peek(chunks, AGE_MAGIC.length);
    if (!start.equals(AGE_MAGIC)) return { content: all, isEncrypted: false };
    const location = files.describeLocation(name);
    if (keys) return { content: keys.decrypt(all, location), isEncrypted: true };
    throw new ConfigError(`${location} is encrypted; give its key with --backup-key-file`);
  };
  return {
    suffix: keys ? '.age' : '',
    describeLocation: (name) => files.describeLocation(name),
    list: () => files.list(),
    remove: (name) => files.remove(name),
    write: (name, chunks, expectedBytes) =>
      files.write(name, keys?.encrypt(chunks) ?? chunks, expectedBytes, async (stored) =>
        checkHash((await open(name, stored)).content),
      ),
    async fetch(file, copyPath) {
      const location = files.describeLocation(file.name);
      let path = copyPath;
      await files.read(file, async (stored) => {
        const { content, isEncrypted } = await open(file.name, stored);
        const mayBePlain = keys === null || (file.isNamed && !file.name.endsWith('.age'));
        if (!isEncrypted && !mayBePlain) {
          throw new ConfigError(
            `${location} is not encrypted, although --backup-key-file is set; ` +
              'if you do not trust this backup, remove it. To use it, make sure that its name ' +
              'ends with .db, and specify its full path instead of its folder',
          );
        }
        if (files.isLocal && !isEncrypted) path = location;
        else await writeFile(copyPath, content, { mode: 0o600 });
      });
      await requireTrueName(path, file, files);
      return path;
    },
  };
}

/**
 * Splits a location into two parts: the folder (or bucket prefix) and the file name. The name is
 * null if the location ends with a slash, is a whole bucket, or is a folder.
 *
 * @param missing whether a path that does not exist is treated as a file or as a folder
 */
export async function splitLocation(location: string, missing: 'file' | 'folder') {
  const url = parseS3Url(location);
  const found = url ? null : await stat(location).catch(nullIfMissing);
  const isFolder =
    ['/', sep].some((end) => location.endsWith(end)) ||
    (url ? url.key === '' : (found?.isDirectory() ?? missing === 'folder'));
  if (isFolder) return { folder: location, name: null };
  return { folder: `${dirname(location)}/`, name: basename(location) };
}

/**
 * Checks that a backup's name matches its content. A restore picks the newest backup by name, so a
 * wrong name could make it pick old data.
 */
async function requireTrueName(path: string, file: ListedFile, files: FileStore): Promise<void> {
  const location = files.describeLocation(file.name);
  const claimed = parseBackupName(location);
  if (claimed === null) return;
  // The hash is not checked here, because the code that reads the backup verifies it later.
  const found = await withBackup(path, { skipHashCheck: true }, (backup) => ({
    ...claimed,
    after: [] as readonly bigint[],
    ...backup.origin(),
    revision: backup.revision,
  }));
  const isOlder = found.revision < claimed.revision || found.index < claimed.index;
  if (isOlder || found.timelineId !== claimed.timelineId) {
    throw new SnapshotStreamError(
      `the name of ${location} does not match its content, which has revision ${found.revision}, ` +
        `index ${found.index} and timeline ${formatId(found.timelineId)}; ` +
        'to use it anyway, give it a plain name such as backup.db',
    );
  }
  // Both the file's name and its content list the timelines that this backup supersedes (`after`).
  // A restore skips the backups of every timeline that the name lists, so a wrong name could hide
  // newer backups. Reject the file if the store has backups of a timeline that only the name lists.
  //
  // A correct name can fail this check too. If another timeline ran at the same time as the
  // backup's timeline, `timelinesBefore` adds it to the name but not to the content. Rejecting such
  // a file is acceptable, because an operator has to choose between concurrent timelines anyway.
  const unproven = claimed.after.filter((id) => !found.after.includes(id));
  if (file.isNamed || unproven.length === 0) return;
  const stored = scheduledAmong((await files.list()) ?? []);
  const rival = stored.find(({ timelineId }) => unproven.includes(timelineId));
  if (rival === undefined) return;
  throw new ConfigError(
    `the name of ${location} says that this backup supersedes ${rival.name}, ` +
      'but the content of the backup does not confirm that; ' +
      'remove the wrong backup, or specify the full path of the right one instead of the folder',
  );
}

/** Reads the first bytes of a stream. `all` is the whole stream, including those bytes. */
async function peek(chunks: AsyncIterable<Buffer>, length: number) {
  const rest = chunks[Symbol.asyncIterator]();
  let read = Buffer.alloc(0);
  while (read.length < length) {
    const next = await rest.next();
    if (next.done) break;
    read = Buffer.concat([read, next.value]);
  }
  async function* all(): AsyncIterable<Buffer> {
    yield read;
    yield* { [Symbol.asyncIterator]: () => rest };
  }
  return { start: read.subarray(0, length), all: all() };
}
