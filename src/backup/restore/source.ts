import { access, constants, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { listDirectories, restrictToOwner } from '../../config/directories.js';
import { ConfigError } from '../../config/errors.js';
import { heapLimits, MEMORY_TOLERANCE } from '../../config/heap.js';
import type { ServerConfig } from '../../config/server-config.js';
import { parseS3Url } from '../../config/urls.js';
import { raisedRevision } from '../../kv/timeline.js';
import type { Clock } from '../../lib/clock.js';
import { asError } from '../../lib/errors.js';
import { PARTIAL } from '../../lib/files.js';
import type { Logger } from '../../lib/logger.js';
import type { Disk } from '../../storage/disk.js';
import { SnapshotStreamError } from '../../storage/errors.js';
import { type EtcdBackup, withBackup } from '../format/reader.js';
import { candidatesAmong, isBackupName, parseBackupName } from '../names.js';
import { splitLocation } from '../stores/location.js';
import type { BackupStore, StoredFile } from '../stores/store.js';
import { buildOffer, type Listing, NOTHING } from './listing.js';
import { type ClusterMember, restoreMember } from './new-member.js';
import { type Choice, restoredFrom, type Restorer } from './offers.js';

/**
 * If a backup is encrypted or stored in a bucket, it is first copied to this file in the data
 * directory.
 */
const DOWNLOAD = `restore.db${PARTIAL}`;
/** The backups are listed again after this time. */
const REFRESH_MS = 3_000;

interface Found extends StoredFile {
  readonly store: BackupStore;
  readonly location: string;
  readonly isNamed: boolean;
}

export interface RestoreSourceParts {
  readonly config: Pick<ServerConfig, 'dataDir' | 'walDir' | 'backups' | 'restoreFrom'>;
  /** The member's data directory, which has no data yet. */
  readonly disk: Disk;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly openStore: (location: string) => Promise<BackupStore>;
  /** Cancels the member's startup. */
  readonly signal: AbortSignal;
}

/** Removes the local copy of a backup. The copy may also be a leftover from a killed process. */
export function removeDownload(dataDir: string): Promise<void> {
  return rm(join(dataDir, DOWNLOAD), { force: true });
}

/**
 * Finds and restores backups. It looks in `--backup-dir`, and in the file, folder or bucket that
 * `--restore-from` names.
 */
export class RestoreSource implements Restorer {
  offer;
  #found: Found[] = [];
  #refreshAt = -Infinity;
  /** The `fileVersion` of each file that was found to be damaged. */
  readonly #damaged = new Set<string>();

  constructor(private readonly parts: RestoreSourceParts) {
    const unread = unknown('it has not read its backups yet');
    this.offer = buildOffer(unread, parts.config.restoreFrom === null ? NOTHING : unread);
  }

  async refresh(): Promise<void> {
    if (this.parts.clock.now() < this.#refreshAt) return;
    const { backups, restoreFrom } = this.parts.config;
    this.#found = [];
    const scheduled = await this.#list(backups?.directory ?? null, true);
    this.offer = buildOffer(scheduled, await this.#list(restoreFrom, false));
    this.#refreshAt = this.parts.clock.now() + REFRESH_MS;
  }

  async restore(cluster: ClusterMember, choice: Choice): Promise<boolean> {
    const { config, logger } = this.parts;
    // If `--restore-from` names a file in `--backup-dir`, only the second entry has `isNamed`.
    const backup = this.#found.findLast(({ location }) => location === choice.location);
    if (backup === undefined) return false;
    logger.info({ backup: backup.location }, 'restoring a backup');
    try {
      const path = await this.#fetch(backup);
      if (path === null) return false;
      await this.#restoreFile(path, choice, cluster);
      return true;
    } catch (thrown) {
      if (!(thrown instanceof SnapshotStreamError)) throw thrown;
      const reason = asError(thrown.cause ?? thrown).message;
      logger.error({ backup: backup.location, reason }, 'skipping a damaged backup');
      this.#damaged.add(fileVersion(backup));
      this.#refreshAt = -Infinity;
      await this.refresh();
      return false;
    } finally {
      await removeDownload(config.dataDir);
    }
  }

  /**
   * Returns the path of the backup, or null if it cannot be read right now. An unreadable backup is
   * not marked as damaged, so a temporary failure never causes an older backup to be restored.
   */
  async #fetch(found: Found): Promise<string | null> {
    try {
      const path = await found.store.fetch(found, join(this.parts.config.dataDir, DOWNLOAD));
      await access(path, constants.R_OK);
      return path;
    } catch (thrown) {
      if (thrown instanceof SnapshotStreamError) throw thrown;
      this.parts.signal.throwIfAborted();
      this.offer = { ...this.offer, problem: asError(thrown).message, isUnknown: true };
      this.#refreshAt = this.parts.clock.now() + REFRESH_MS;
      return null;
    }
  }

  async #restoreFile(path: string, choice: Choice, cluster: ClusterMember): Promise<void> {
    const { config, disk, logger, signal } = this.parts;
    const { location, passedOver, unread } = choice;
    for (const directory of listDirectories(config)) restrictToOwner(directory);
    await withBackup(path, {}, async (backup) => {
      const content = requireFit(backup, location);
      const revision = raisedRevision(backup.revision, Date.now(), logger);
      await restoreMember(disk, backup, {
        ...cluster,
        bumpRevision: revision - backup.revision,
        restoredFrom: restoredFrom(location, passedOver),
        automaticRestore: { timeMs: Date.now(), backup: location, keys: content.keys },
        onProgress: () => signal.throwIfAborted(),
      });
      const time = parseBackupName(location)?.time;
      const age = time && {
        backupTime: new Date(time).toISOString(),
        ageSeconds: Math.round((Date.now() - time) / 1000),
      };
      const revisions = { backupRevision: backup.revision, revision };
      logger.warn(
        { backup: location, ...age, ...content, ...revisions, passedOver, unread },
        'restored a backup, all changes after it are lost',
      );
    });
  }

  /** Adds the backups at `location` to `#found`. */
  async #list(location: string | null, isFolder: boolean): Promise<Listing> {
    if (location === null) return NOTHING;
    const { openStore, signal } = this.parts;
    try {
      const { folder, name } = isFolder
        ? { folder: location, name: null }
        : await splitLocation(location, 'folder');
      const store = await openStore(folder);
      const files = await store.list();
      const isNamed = name !== null;
      const found = (files ?? [])
        .filter((file) => (name === null ? isBackupName(file.name) : file.name === name))
        .map((file) => ({ ...file, store, isNamed, location: store.describeLocation(file.name) }));
      if (files === null || (isNamed && found.length === 0)) return missing(location);
      this.#found = this.#found.concat(found);
      const damaged = found.filter((file) => this.#damaged.has(fileVersion(file)));
      const intact = found.filter((file) => !damaged.includes(file));
      const candidates = new Set(isNamed ? intact : candidatesAmong(intact));
      return {
        ...NOTHING,
        locations: found.map((file) => file.location),
        damaged: damaged.map((file) => file.location),
        superseded: intact.filter((file) => !candidates.has(file)).map((file) => file.location),
        isNamed,
      };
    } catch (thrown) {
      signal.throwIfAborted();
      return unknown(asError(thrown).message);
    }
  }
}

/**
 * Checks that the backup fits into the heap, and returns a summary of its content for the log.
 * @throws ConfigError
 */
function requireFit(backup: EtcdBackup, location: string) {
  const { keyBytes } = heapLimits();
  const maxBytes = MEMORY_TOLERANCE * keyBytes;
  const { keys, users, isAuthEnabled, memoryBytes } = backup.census(maxBytes);
  if (memoryBytes <= maxBytes) return { keys, users, isAuthEnabled };
  throw new ConfigError(
    `${location} does not fit into the heap: its keys (${keys} or more) need more than the ` +
      `${Math.round(keyBytes / 2 ** 20)} MiB that are available for keys. Nothing was restored. ` +
      'Give each member as much memory as the members of the old cluster had: ' +
      'raise the memory limit of its container, or raise --max-old-space-size in NODE_OPTIONS; ' +
      'see docs/explanation/space-and-memory.md',
  );
}

/** Identifies one version of a file. The result changes when the file is replaced. */
function fileVersion({ location, modifiedTime, sizeBytes }: Found): string {
  return [location, modifiedTime, sizeBytes].join();
}

function unknown(problem: string): Listing {
  return { ...NOTHING, problem, isUnknown: true };
}

/**
 * Returns the listing for a location that does not exist. The listing reports a problem rather than
 * an empty folder, because the folder may be on a volume that is not mounted.
 */
function missing(location: string): Listing {
  const remedy = parseS3Url(location)
    ? 'if you mean a prefix, end the URL with a slash'
    : 'put the backup there, or create the folder if the cluster is new';
  return { ...NOTHING, problem: `${location} does not exist; ${remedy}` };
}
