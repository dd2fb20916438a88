import { rm } from 'node:fs/promises';
import { basename, dirname, join, relative, resolve, sep } from 'node:path';
import { ConfigError } from '../config/errors.js';
import { identifyCluster, type InitialMember } from '../config/initial-cluster.js';
import { checkWalDir, flagOf } from '../config/server-config.js';
import { type BackupReading, type EtcdBackup, withBackup } from '../member/etcd-backup.js';
import { restoreMember } from '../member/restore.js';
import { renameDurably } from '../storage/files.js';
import { openDataDirectory } from '../storage/level-disk.js';

export { inspectBackup, verifyBackup } from '../member/etcd-backup.js';

export interface Restore extends BackupReading {
  readonly backup: string;
  readonly dataDir: string;
  /** `--wal-dir` of the new member. Default: in `dataDir`. */
  readonly walDir?: string | null;
  /** The member to create. One of `members`. */
  readonly name: string;
  readonly members: readonly InitialMember[];
  readonly clusterToken: string;
  /** How much to increase the latest revision. Marks all earlier revisions as compacted. Default: 0. */
  readonly bumpRevision?: number;
}

/** Leaves room for new revisions below 2^53. */
const MAX_REVISION = 2 ** 52;

/** Creates the data directory of a new member from a backup. Returns its revision. */
export function restoreBackup(restore: Restore): Promise<number> {
  return withBackup(restore.backup, restore, (backup) => createMember(backup, restore));
}

async function createMember(backup: EtcdBackup, restore: Restore): Promise<number> {
  const { dataDir, name, members, clusterToken, walDir = null, bumpRevision = 0 } = restore;
  checkWalDir(dataDir, walDir, flagOf);
  checkRevision(backup.revision, bumpRevision);
  const cluster = identifyCluster(members, clusterToken);
  const own = cluster.members.find((member) => member.name === name);
  if (own === undefined) throw new TypeError(`${name} is not in members`);
  const options = {
    memberId: own.id,
    clusterId: cluster.clusterId,
    bumpRevision,
    members: cluster.members.map(({ id, peerURLs }) => {
      return { id, name: '', peerURLs, clientURLs: [], isLearner: false };
    }),
  };
  // Write to a temporary directory, and rename it at the end: an incomplete data directory must not be used.
  const path = resolve(dataDir);
  const logPath = walDir === null ? null : resolve(walDir);
  const { parts, dataPart, logPart } = layOut(path, logPath);
  const removeParts = async () => {
    for (const { part } of parts) await rm(part, { recursive: true, force: true });
  };
  await removeParts();
  const placed: string[] = [];
  try {
    const directory = await openDataDirectory(dataPart, { logDir: logPart });
    try {
      await restoreMember(directory.disk, backup, options);
    } finally {
      await directory.close();
    }
    for (const { whole, part } of parts) {
      await renameDurably(dirname(whole), basename(part), basename(whole));
      placed.push(whole);
    }
    return backup.revision + bumpRevision;
  } catch (thrown) {
    await removeParts();
    for (const whole of placed) await rm(whole, { recursive: true, force: true });
    throw thrown;
  }
}

interface Layout {
  /** Directories to rename at the end, in this order. */
  readonly parts: readonly { readonly whole: string; readonly part: string }[];
  /** Temporary paths of the data and the log. */
  readonly dataPart: string;
  readonly logPart: string | null;
}

/** The log is renamed first, so that a data directory always has one. If one directory is inside the other, a single rename suffices. */
function layOut(path: string, logPath: string | null): Layout {
  const partOf = (whole: string) => `${whole}.restoring`;
  const isWithin = (inner: string, outer: string) => inner.startsWith(outer.endsWith(sep) ? outer : outer + sep);
  const data = { whole: path, part: partOf(path) };
  if (logPath === null) return { parts: [data], dataPart: data.part, logPart: null };
  const log = { whole: logPath, part: partOf(logPath) };
  if (isWithin(logPath, path)) {
    return { parts: [data], dataPart: data.part, logPart: join(data.part, relative(path, logPath)) };
  }
  if (isWithin(path, logPath)) {
    return { parts: [log], dataPart: join(log.part, relative(logPath, path)), logPart: log.part };
  }
  return { parts: [log, data], dataPart: data.part, logPart: log.part };
}

function checkRevision(revision: number, bumpRevision: number): void {
  if (revision + bumpRevision <= MAX_REVISION) return;
  const sum = `revision ${revision} of the backup and ${bumpRevision}`;
  throw new ConfigError(`--bump-revision: the sum of ${sum} is above ${MAX_REVISION}`);
}
