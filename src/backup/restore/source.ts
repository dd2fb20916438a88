import { access, constants, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type Directories, directoriesOf, restrictToOwner } from '../../config/directories.js';
import { parseS3Url } from '../../config/urls.js';
import { raisedRevision } from '../../kv/raise-revision.js';
import { asError } from '../../lib/errors.js';
import { PARTIAL } from '../../lib/files.js';
import type { Logger } from '../../lib/logger.js';
import type { RestoreOffer, RestoreOffer_Backup } from '../../rpc/generated/raftkv.join.js';
import type { Disk } from '../../storage/disk.js';
import { SnapshotStreamError } from '../../storage/errors.js';
import { withBackup } from '../format/reader.js';
import { openBackupStore, splitLocation } from '../stores/location.js';
import {
  type BackupStore,
  isBackupName,
  parseBackupName,
  type StoredFile,
} from '../stores/store.js';
import { type ClusterMember, restoreMember } from './new-member.js';
import { newestOf, type Restorer } from './offers.js';

/** In the data directory: the copy of a backup that is encrypted or in a bucket. */
const DOWNLOAD = `restore.db${PARTIAL}`;
/** The source is listed again after this time. */
const REFRESH_MS = 3_000;

export interface Found extends RestoreOffer_Backup {
  readonly store: BackupStore;
  readonly name: string;
  readonly sizeBytes: number;
  /** Changes when the file is replaced. */
  readonly version: string;
}

export interface RestoreSourceParts {
  readonly config: Directories & { readonly backupKeyFile: string | null };
  /** Without data. */
  readonly disk: Disk;
  readonly logger: Logger;
  /** Cancels the start. */
  readonly signal: AbortSignal;
}

/** Removes the copy of a backup, also that of a process that was killed. */
export function removeDownload(dataDir: string): Promise<void> {
  return rm(join(dataDir, DOWNLOAD), { force: true });
}

/**
 * The file, folder or bucket of `--restore-from`.
 *
 * Invariant: `offer` has neither a backup nor a problem only after a folder or bucket was listed,
 * and had no backup at all. Only then may the cluster begin empty.
 */
export class RestoreSource implements Restorer {
  offer = unknown('it has not read its backups yet');
  #offered: Found | undefined;
  #refreshAt = 0;
  /** The versions of the files that were rejected. */
  readonly #damaged = new Set<string>();

  constructor(
    private readonly location: string,
    private readonly parts: RestoreSourceParts,
  ) {}

  async refresh(): Promise<void> {
    if (performance.now() < this.#refreshAt) return;
    try {
      const found = await this.#list();
      if (typeof found === 'string') this.#setOffer(undefined, found);
      else this.#offerNewest(found);
    } catch (thrown) {
      this.#onUnreadable(thrown);
    }
    this.#refreshAt = performance.now() + REFRESH_MS;
  }

  async restore(cluster: ClusterMember): Promise<boolean> {
    const { config, logger } = this.parts;
    const backup = this.#offered;
    if (backup === undefined) return false;
    logger.info({ backup: backup.location }, 'restoring a backup');
    try {
      const path = await this.#fetch(backup);
      if (path !== null) await this.#restoreFile(path, backup, cluster);
      return path !== null;
    } catch (thrown) {
      if (!(thrown instanceof SnapshotStreamError)) throw thrown;
      const reason = asError(thrown.cause ?? thrown).message;
      logger.error({ backup: backup.location, reason }, 'skipping a damaged backup');
      this.#damaged.add(backup.version);
      this.#refreshAt = 0;
      await this.refresh();
      return false;
    } finally {
      await removeDownload(config.dataDir);
    }
  }

  /** Null if it cannot be read now. That is no reason to use an older one. */
  async #fetch(found: Found): Promise<string | null> {
    try {
      const path = await found.store.fetch(found, join(this.parts.config.dataDir, DOWNLOAD));
      await access(path, constants.R_OK);
      return path;
    } catch (thrown) {
      if (thrown instanceof SnapshotStreamError) throw thrown;
      this.#onUnreadable(thrown);
      this.#refreshAt = performance.now() + REFRESH_MS;
      return null;
    }
  }

  async #restoreFile(path: string, found: Found, cluster: ClusterMember): Promise<void> {
    const { config, disk, logger, signal } = this.parts;
    for (const directory of directoriesOf(config)) restrictToOwner(directory);
    await withBackup(path, {}, async (backup) => {
      const revision = raisedRevision(backup.revision, Date.now(), logger);
      const bumpRevision = revision - backup.revision;
      const onProgress = (): void => signal.throwIfAborted();
      await restoreMember(disk, backup, { ...cluster, bumpRevision, onProgress });
      logger.warn(
        {
          backup: found.location,
          backupTime: new Date(found.time).toISOString(),
          ageSeconds: Math.round((Date.now() - found.time) / 1000),
          backupRevision: backup.revision,
          revision,
        },
        'restored a backup, all changes after it are lost',
      );
    });
  }

  /** Resolves to the backups, or to what is missing. */
  async #list(): Promise<Found[] | string> {
    const { location } = this;
    const { config, signal } = this.parts;
    const { folder, name } = await splitLocation(location, 'folder');
    const store = await openBackupStore(folder, config.backupKeyFile, signal);
    const files = await store.list();
    if (name === null && files !== null) {
      return files.filter((file) => isBackupName(file.name)).map((file) => foundOf(store, file));
    }
    const file = files?.find((one) => one.name === name);
    if (file) return [{ ...foundOf(store, file), isNamed: true }];
    const remedy = parseS3Url(location)
      ? 'end the URL with a slash if it is a prefix'
      : 'put the backup there, or create the folder if the cluster is new';
    return `${location} does not exist; ${remedy}`;
  }

  #offerNewest(found: readonly Found[]): void {
    const newest = newestOf(found.filter(({ version }) => !this.#damaged.has(version)));
    const hasOnlyDamaged = newest === undefined && found.length > 0;
    const problem = `${this.location} has only damaged backups; use another one`;
    this.#setOffer(newest, hasOnlyDamaged ? problem : '');
  }

  #setOffer(backup: Found | undefined, problem: string): void {
    const wasEmpty = this.offer.backup === undefined && this.offer.problem === '';
    if (backup === undefined && problem === '' && !wasEmpty) {
      this.parts.logger.warn({ location: this.location }, 'found no backup to restore');
    }
    this.#offered = backup;
    this.offer = { backup, problem, isUnknown: false };
  }

  #onUnreadable(thrown: unknown): void {
    this.parts.signal.throwIfAborted();
    this.#offered = undefined;
    this.offer = unknown(asError(thrown).message);
  }
}

function unknown(problem: string): RestoreOffer {
  return { backup: undefined, problem, isUnknown: true };
}

export function foundOf(store: BackupStore, { name, modifiedTime, sizeBytes }: StoredFile): Found {
  const {
    time = Math.floor(modifiedTime),
    series = '',
    revision = 0,
  } = parseBackupName(name) ?? {};
  const version = [name, modifiedTime, sizeBytes].join();
  const location = store.locationOf(name);
  return { store, name, sizeBytes, version, location, time, series, revision, isNamed: false };
}
