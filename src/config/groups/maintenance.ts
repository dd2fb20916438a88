import {
  backupLocation,
  boolean,
  DAY,
  duration,
  file,
  oneOf,
  option,
  size,
  text,
  wholeNumber,
} from '../option.js';

const YEAR = 366 * DAY;
export const GIB = 1024 ** 3;

export const DEFAULT_QUOTA_BYTES = 2 * GIB;
export const DEFAULT_RETENTION_HOURS = 1;

export const maintenance = {
  quotaBackendBytes: option({
    flag: 'quota-backend-bytes',
    kind: size(),
    defaultText: '0',
    help:
      'Storage limit of the key space, such as 4Gi, the same on all members. Above it, ' +
      'only reads and deletes are accepted. ' +
      `0: ${DEFAULT_QUOTA_BYTES / GIB} GiB; negative: no limit.`,
  }),
  autoCompactionMode: option({
    flag: 'auto-compaction-mode',
    kind: oneOf('periodic', 'revision'),
    defaultText: 'periodic',
    help:
      'Interpretation of --auto-compaction-retention: ' +
      'periodic (time) or revision (number of revisions).',
  }),
  autoCompactionRetention: option({
    flag: 'auto-compaction-retention',
    kind: text,
    defaultText: null,
    help:
      'History to keep: a duration (hours without a unit) or a number of revisions. 0: all. ' +
      `Default: ${DEFAULT_RETENTION_HOURS}h, or 0 with revision.`,
  }),
  initialCorruptCheck: option({
    flag: 'initial-corrupt-check',
    kind: boolean,
    help:
      'Compare the data with the other members before serving. ' +
      'The member does not start when the data differs.',
  }),
  corruptCheckTimeMs: option({
    flag: 'corrupt-check-time',
    kind: duration(0, YEAR),
    defaultText: '0s',
    help:
      'Interval at which the leader compares all data of all members, such as 12h, ' +
      'and raises the CORRUPT alarm when it differs. 0s: never.',
  }),
  compactHashCheckEnabled: option({
    flag: 'compact-hash-check-enabled',
    kind: boolean,
    help:
      'Let the leader compare what the members have kept, after each compaction. ' +
      'Must be the same on all members.',
  }),
  compactHashCheckTimeMs: option({
    flag: 'compact-hash-check-time',
    kind: duration(1_000, YEAR),
    defaultText: '1m',
    help: 'Interval of the comparison that --compact-hash-check-enabled enables.',
  }),
  backupDir: option({
    flag: 'backup-dir',
    kind: backupLocation,
    help:
      'Folder or s3://BUCKET/PREFIX/ for scheduled backups. A cluster without data returns ' +
      'from the newest one. The folder must exist, on another disk than the data. ' +
      'S3 needs AWS_REGION or ' +
      'AWS_ENDPOINT_URL, and a role or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. ' +
      'Empty: no backups.',
  }),
  backupIntervalMs: option({
    flag: 'backup-interval',
    kind: duration(1_000, YEAR),
    defaultText: '24h',
    help: 'Time between two backups.',
  }),
  backupRetention: option({
    flag: 'backup-retention',
    kind: wholeNumber(0, 100_000),
    defaultText: '7',
    help: 'Number of backups to keep. 0: all. Those from before a restore are never removed.',
  }),
  backupKeyFile: option({
    flag: 'backup-key-file',
    kind: file,
    help:
      'Path to a key from age-keygen. It encrypts scheduled backups, and decrypts them for ' +
      'a restore. Further keys in the file only decrypt. Keep a copy: no backup has it.',
  }),
  restoreFrom: option({
    flag: 'restore-from',
    kind: backupLocation,
    help:
      'Backup with which a new cluster begins, instead of the newest in --backup-dir: a file, or ' +
      'the newest one of a folder or of s3://BUCKET/PREFIX/. With none on all members, it begins ' +
      'empty. It has no effect while any member has data. Remove it afterwards.',
  }),
};
