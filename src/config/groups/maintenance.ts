import {
  backupLocation,
  boolean,
  DAY,
  type Definitions,
  duration,
  file,
  oneOf,
  size,
  text,
  wholeNumber,
} from '../option.js';

const YEAR = 366 * DAY;
export const GIB = 1024 ** 3;

export const DEFAULT_QUOTA_BYTES = 2 * GIB;
export const DEFAULT_RETENTION_HOURS = 1;

export const maintenance = {
  quotaBackendBytes: {
    kind: size(),
    defaultText: '0',
    help:
      'Storage limit of the key space, such as 4Gi. Must be the same on all members. ' +
      'Above it, only reads and deletes are accepted. ' +
      `0: ${DEFAULT_QUOTA_BYTES / GIB} GiB; negative: no limit.`,
  },
  autoCompactionMode: {
    kind: oneOf('periodic', 'revision'),
    defaultText: 'periodic',
    help:
      'Interpretation of --auto-compaction-retention: ' +
      'periodic (time) or revision (number of revisions).',
  },
  autoCompactionRetention: {
    kind: text,
    defaultText: null,
    help:
      'History to keep: a duration (a plain number means hours) or a number of revisions. ' +
      '0: all. ' +
      `Default: ${DEFAULT_RETENTION_HOURS}h, or 0 in revision mode.`,
  },
  initialCorruptCheck: {
    kind: boolean,
    help:
      'Compare the data with the other members before serving. ' +
      'The member does not start when the data differs.',
  },
  corruptCheckTimeMs: {
    kind: duration(0, YEAR),
    defaultText: '0s',
    help:
      'Interval at which the leader compares all data of all members, such as 12h, ' +
      'and raises the CORRUPT alarm when it differs. 0s: never.',
  },
  compactHashCheckEnabled: {
    kind: boolean,
    help:
      'After each compaction, let the leader compare the data that the members have kept. Must ' +
      'be the same on all members.',
  },
  compactHashCheckTimeMs: {
    kind: duration(1_000, YEAR),
    defaultText: '1m',
    help: 'Interval of the comparison that --compact-hash-check-enabled enables.',
  },
  backupDir: {
    kind: backupLocation,
    help:
      'Folder or s3://BUCKET/PREFIX/ for scheduled backups. A cluster without data is restored ' +
      'from the newest backup. The folder must exist, and should be on a different disk than the ' +
      'data. S3 needs AWS_REGION or AWS_ENDPOINT_URL, and either a role or AWS_ACCESS_KEY_ID and ' +
      'AWS_SECRET_ACCESS_KEY. Empty: no backups.',
  },
  backupIntervalMs: {
    kind: duration(1_000, YEAR),
    defaultText: '24h',
    help: 'Time between two backups.',
  },
  backupRetention: {
    kind: wholeNumber(0, 100_000),
    defaultText: '7',
    help: 'Number of backups to keep. 0: all. Backups from before a restore are never removed.',
  },
  backupKeyFile: {
    kind: file,
    help:
      'Path to a key created by age-keygen. It encrypts scheduled backups, and decrypts them for ' +
      'a restore. Further keys in the file are used only to decrypt. Keep a copy, because the ' +
      'backups cannot be restored without it.',
  },
  restoreFrom: {
    kind: backupLocation,
    help:
      'Backup from which a new cluster starts, instead of the newest one in --backup-dir. Give a ' +
      'file, or a folder or s3://BUCKET/PREFIX/ to use the newest backup there. With "none" on ' +
      'all members, the cluster starts empty. It has no effect while any member has data. Remove ' +
      'it afterwards.',
  },
} satisfies Definitions;
