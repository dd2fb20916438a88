import { isAbsolute, relative, resolve } from 'node:path';
import { ConfigError } from './errors.js';
import type { Kind } from './option.js';

/** The backups that a cluster writes on a schedule. */
export interface BackupPlan {
  /** A path, or an `s3://` URL that ends with a slash. */
  readonly directory: string;
  readonly intervalMs: number;
  /** The number of backups to keep. 0: all. */
  readonly retention: number;
}

const S3_URL = /^s3:\/\/([\w.-]+)(?:\/([^?#]*))?$/;

/** Null for a path. */
export function parseS3Url(text: string): { bucket: string; key: string } | null {
  const [, bucket, key = ''] = S3_URL.exec(text) ?? [];
  return bucket === undefined ? null : { bucket, key };
}

/** A path or an `s3://` URL. An empty text means none. */
export const backupLocation: Kind<string | null> = {
  label: 'path|URL',
  parse(given, name) {
    if (!given.includes('://') || S3_URL.test(given)) return given || null;
    // The text is not repeated, because such a URL often contains a secret.
    throw new ConfigError(
      `${name}: expected a path or s3://BUCKET/PREFIX/, found another URL; ` +
        'give the address of the store in AWS_ENDPOINT_URL, ' +
        'and the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    );
  },
};

/** The options that need `--backup-dir`. ServerConfig has them only in its BackupPlan. */
const SCHEDULE_KEYS = ['backupIntervalMs', 'backupRetention'] as const;
export type ScheduleKey = (typeof SCHEDULE_KEYS)[number];

interface BackupOptions extends Readonly<Record<ScheduleKey, number>> {
  readonly backupDir: string | null;
  readonly restoreFrom: string | null;
}

type NameOf = (key: keyof BackupOptions | 'dataDir') => string;

/** @throws ConfigError */
export function resolveBackups(
  values: BackupOptions,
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
  const restoreFrom = values.restoreFrom === backupDir ? directory : values.restoreFrom;
  return { backups: { directory, intervalMs, retention }, restoreFrom };
}

function isInside(path: string, directory: string): boolean {
  const way = relative(resolve(directory), resolve(path));
  return !(way === '..' || way.startsWith('../') || isAbsolute(way));
}

/** Rejects a backup schedule without a destination. @throws ConfigError */
export function requireBackupDir(
  { backupDir }: BackupOptions,
  isGiven: (key: keyof BackupOptions) => boolean,
  nameOf: NameOf,
): void {
  const given = SCHEDULE_KEYS.find(isGiven);
  if (backupDir !== null || given === undefined) return;
  throw new ConfigError(
    `${nameOf(given)} is set, but no backups are written without ${nameOf('backupDir')}; ` +
      'set it to a folder or to s3://BUCKET/PREFIX/',
  );
}
