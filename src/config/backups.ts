import { isAbsolute, relative, resolve, sep } from 'node:path';
import { ConfigError } from './errors.js';
import type { OptionNames, OptionValues } from './options.js';
import { parseS3Url } from './urls.js';

/** The backups that a cluster writes on a schedule. */
export interface BackupPlan {
  /** A path, or an `s3://` URL that ends with a slash. */
  readonly directory: string;
  readonly intervalMs: number;
  /** The number of backups to keep. 0 means that all backups are kept. */
  readonly retention: number;
}

/** The value of `--restore-from` that starts an empty cluster even though backups exist. */
export const NO_RESTORE = 'none';

/**
 * The options that can be set only together with `--backup-dir`. In ServerConfig they are not
 * top-level fields, but part of the BackupPlan.
 */
export const SCHEDULE_KEYS = ['backupIntervalMs', 'backupRetention'] as const;
export type ScheduleKey = (typeof SCHEDULE_KEYS)[number];

/** @throws ConfigError */
export function resolveBackups(
  values: OptionValues,
  dataDir: string,
  names: OptionNames,
): { readonly backups: BackupPlan | null; readonly restoreFrom: string | null } {
  const { backupDir, backupIntervalMs: intervalMs, backupRetention: retention } = values;
  if (backupDir === null) return { backups: null, restoreFrom: values.restoreFrom };
  const isBucket = parseS3Url(backupDir) !== null;
  if (!isBucket && isInside(backupDir, dataDir)) {
    throw new ConfigError(
      `${names.backupDir} ${backupDir} is inside ${names.dataDir} ${dataDir}, ` +
        'so the backups would be lost with the data; use another directory',
    );
  }
  const directory = isBucket ? backupDir.replace(/\/?$/, '/') : backupDir;
  const isSame = values.restoreFrom?.replace(/\/$/, '') === backupDir.replace(/\/$/, '');
  const restoreFrom = isSame ? null : values.restoreFrom;
  return { backups: { directory, intervalMs, retention }, restoreFrom };
}

function isInside(path: string, directory: string): boolean {
  const relativePath = relative(resolve(directory), resolve(path));
  return relativePath.split(sep)[0] !== '..' && !isAbsolute(relativePath);
}
