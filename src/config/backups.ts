import { isAbsolute, relative, resolve, sep } from 'node:path';
import { ConfigError } from './errors.js';
import type { NameOf, OptionKey, OptionValues } from './options.js';
import { parseS3Url } from './urls.js';

/** The backups that a cluster writes on a schedule. */
export interface BackupPlan {
  /** A path, or an `s3://` URL that ends with a slash. */
  readonly directory: string;
  readonly intervalMs: number;
  /** The number of backups to keep. 0: all. */
  readonly retention: number;
}

/** The value of `--restore-from` that starts an empty cluster even though backups exist. */
export const NO_RESTORE = 'none';

/** The options that need `--backup-dir`. ServerConfig has them only in its BackupPlan. */
const SCHEDULE_KEYS = ['backupIntervalMs', 'backupRetention'] as const;
export type ScheduleKey = (typeof SCHEDULE_KEYS)[number];

/** @throws ConfigError */
export function resolveBackups(
  values: OptionValues,
  dataDir: string,
  nameOf: NameOf,
): { readonly backups: BackupPlan | null; readonly restoreFrom: string | null } {
  const { backupDir, backupIntervalMs: intervalMs, backupRetention: retention } = values;
  if (backupDir === null) return { backups: null, restoreFrom: values.restoreFrom };
  const isBucket = parseS3Url(backupDir) !== null;
  if (!isBucket && isInside(backupDir, dataDir)) {
    throw new ConfigError(
      `${nameOf('backupDir')} ${backupDir} is inside ${nameOf('dataDir')} ${dataDir}: ` +
        'backups would be lost with the data; use another directory',
    );
  }
  const directory = isBucket ? backupDir.replace(/\/?$/, '/') : backupDir;
  const isSame = values.restoreFrom?.replace(/\/$/, '') === backupDir.replace(/\/$/, '');
  const restoreFrom = isSame ? null : values.restoreFrom;
  return { backups: { directory, intervalMs, retention }, restoreFrom };
}

function isInside(path: string, directory: string): boolean {
  const way = relative(resolve(directory), resolve(path));
  return way.split(sep)[0] !== '..' && !isAbsolute(way);
}

/** Rejects a backup schedule without a destination. @throws ConfigError */
export function requireBackupDir(
  { backupDir }: OptionValues,
  isGiven: (key: OptionKey) => boolean,
  nameOf: NameOf,
): void {
  const given = SCHEDULE_KEYS.find(isGiven);
  if (backupDir !== null || given === undefined) return;
  throw new ConfigError(
    `${nameOf(given)} is set, but no backups are written without ${nameOf('backupDir')}; ` +
      'set it to a folder or to s3://BUCKET/PREFIX/',
  );
}
