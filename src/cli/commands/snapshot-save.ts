import { createHash } from 'node:crypto';
import { createReadStream, existsSync, statSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';
import { isatty } from 'node:tty';
import type { EtcdBackup } from '../../backup/format/reader.js';
import { ClientError } from '../../client/errors.js';
import { parseS3Url } from '../../config/urls.js';
import { replaceFile } from '../../lib/files.js';
import { MaintenanceService, type SnapshotResponse } from '../../rpc/generated/etcdserverpb.js';
import { ClusterStatusService } from '../../rpc/generated/raftkv.status.js';
import { keyFile, openLocation, withTemporaryFile } from '../backups.js';
import { defineCommand, type Globals } from '../command.js';
import { withClient, withEndpoint } from '../connect.js';
import { badArguments, commandError, ExitCode, explain, Failure } from '../failure.js';
import { value } from '../flags.js';
import { interruption } from '../processes.js';
import { withProgress } from '../progress.js';
import { note, writeOut } from '../stdio.js';

const STDOUT = 1;
const HASH_BYTES = 32;
const FULL_PIPE_PAUSE_MS = 1;

export const save = defineCommand({
  usage: 'snapshot save <location>',
  description:
    'Saves a snapshot to a file, to s3://BUCKET/KEY, or with - to standard output. ' +
    'In a folder or in s3://BUCKET/PREFIX/, it is named like a scheduled backup, ' +
    'and counts as one. ' +
    'It contains keys with their history, leases, users and roles. ' +
    'Of several endpoints, it uses the one with the latest data. ' +
    'The file appears only after it is complete, verified and synced to disk.',
  flags: {
    'data-dir': value(
      'save the data directory of a stopped member instead, even if its log is damaged',
    ),
    'wal-dir': value('with --data-dir: the separate directory of its Raft log'),
    'backup-key-file': keyFile,
  },
  examples: [
    'raftkv snapshot save backup.db  # restore it with raftkv server --restore-from',
    'raftkv snapshot save s3://my-bucket/raftkv/ --backup-key-file backup.key',
    'raftkv snapshot save - | gzip > backup.db.gz',
    'raftkv snapshot save backup.db --data-dir n1  # from a member that does not start',
  ],
  async run({ args: [path = ''], flags, globals }) {
    const [dataDir, walDir] = [flags['data-dir'], flags['wal-dir']];
    const keyPath = flags['backup-key-file'];
    if (dataDir === '' && walDir !== '') {
      throw badArguments('--wal-dir needs --data-dir');
    }
    if (path === '-') {
      if (dataDir !== '' || keyPath !== '') {
        throw badArguments(`${dataDir ? '--data-dir' : '--backup-key-file'} needs a file, not -`);
      }
      return explained(globals, () => saveToStdout(globals));
    }
    if (keyPath === '' && dataDir === '' && (await openLocation(path, '')).name === null) {
      await explained(globals, () => requireUnencryptedBackups(globals, path));
    }
    const signal = interruption();
    let version = '';
    const saveTo = (file: string): Promise<void> =>
      dataDir !== ''
        ? saveStopped(dataDir, walDir || null, file, signal)
        : explained(globals, async () => void (version = await saveToFile(globals, file, signal)));
    try {
      const { nameForBackup } = await import('../../backup/names.js');
      const location = await saveAt(path, nameForBackup, keyPath, signal, saveTo);
      await writeOut([
        `Snapshot saved at ${location}\n`,
        version === '' ? '' : `Server version ${version}\n`,
      ]);
    } catch (thrown) {
      const { UnverifiedBackupError } = await import('../../backup/stores/store.js');
      if (!signal.aborted || thrown instanceof UnverifiedBackupError) throw thrown;
      throw new Failure(ExitCode.interrupted, `interrupted; nothing was saved at ${path}`);
    }
  },
});

/**
 * Returns the path or URL of the backup.
 *
 * @param nameFor names it, if `location` is a folder or prefix
 * @param saveTo writes it to a file, without encryption
 */
export async function saveAt(
  location: string,
  nameFor: (time: number, backup: EtcdBackup) => string,
  keyPath: string,
  signal: AbortSignal,
  saveTo: (file: string) => Promise<void>,
): Promise<string> {
  const { store, name } = await openLocation(location, keyPath, signal);
  if (name?.endsWith('.age') && keyPath === '') {
    throw badArguments(`${location} would not be encrypted; add --backup-key-file, or omit .age`);
  }
  if (name !== null && keyPath === '' && !parseS3Url(location)) {
    await saveTo(location);
    return location;
  }
  const { withBackup } = await import('../../backup/format/reader.js');
  const time = Date.now();
  return withTemporaryFile('snapshot.db', async (file) => {
    await saveTo(file);
    const fullName = (backup: EtcdBackup) => nameFor(time, backup) + store.suffix;
    const stored = name ?? (await withBackup(file, { skipHashCheck: true }, fullName));
    // The file is opened only when the store starts reading, so that its errors have a listener.
    const chunks: AsyncIterable<Buffer> = {
      [Symbol.asyncIterator]: () => createReadStream(file, { signal })[Symbol.asyncIterator](),
    };
    await store.write(stored, chunks, statSync(file).size);
    return store.locationOf(stored);
  });
}

/**
 * Fails if the cluster encrypts its backups. A restore that has a key does not accept an
 * unencrypted backup from a folder, and would wait instead.
 */
async function requireUnencryptedBackups(globals: Globals, folder: string): Promise<void> {
  const answer = await withClient(globals, (client) =>
    client.call(ClusterStatusService.Members, {}).catch((thrown: unknown) => {
      // etcd does not have this service.
      if (thrown instanceof ClientError && thrown.code !== 'CLIENT_UNREACHABLE') return null;
      throw thrown;
    }),
  );
  if (!answer?.members.some(({ status }) => status?.backups?.isEncrypted)) return;
  throw commandError(
    `nothing was saved: the cluster encrypts its backups, and one without encryption in ` +
      `${folder} could block a restore; give --backup-key-file, or name a file in another folder`,
  );
}

/** As in etcdctl, all failures of a transfer have one exit code. */
async function explained(globals: Globals, work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (thrown) {
    const failure = explain(thrown, globals);
    throw failure === null ? thrown : new Failure(ExitCode.interrupted, failure.message);
  }
}

/** Resolves to the version of the server. */
export async function saveToFile(
  globals: Globals,
  path: string,
  signal: AbortSignal,
): Promise<string> {
  requireDirectoryOf(path);
  const { verifyBackup } = await import('../../backup/restore/manual.js');
  let version = '';
  await replaceFile(path, async ({ fd }, partialPath) => {
    version = await receive(globals, (blob) => writeAll(fd, blob), { signal });
    await verifyBackup(partialPath);
    signal.throwIfAborted();
  });
  return version;
}

/** Output cannot be taken back, so only the exit code shows whether the snapshot is complete. */
async function saveToStdout(globals: Globals): Promise<void> {
  if (isatty(STDOUT)) {
    throw badArguments('a snapshot is binary; redirect it to a file or pipe');
  }
  const hash = createHash('sha256');
  let tail: Buffer = Buffer.alloc(0);
  await receive(globals, (blob) => {
    writeAll(STDOUT, blob);
    const unhashed = Buffer.concat([tail, blob]);
    hash.update(unhashed.subarray(0, -HASH_BYTES));
    tail = unhashed.subarray(-HASH_BYTES);
  });
  if (hash.digest().equals(tail)) return;
  throw commandError('the snapshot is damaged: its SHA-256 is wrong; save it again');
}

/** Writes synchronously, so that received data does not pile up in memory. */
function writeAll(fd: number, blob: Uint8Array): void {
  for (let at = 0; at < blob.length;) {
    try {
      at += writeSync(fd, blob, at);
    } catch (thrown) {
      // Standard output may be a non-blocking pipe.
      if ((thrown as NodeJS.ErrnoException).code !== 'EAGAIN') throw thrown;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, FULL_PIPE_PAUSE_MS);
    }
  }
}

/** Receives a snapshot from one of the endpoints. Resolves to the version of the server. */
function receive(
  globals: Globals,
  onBlob: (blob: Uint8Array) => void,
  options: { readonly signal?: AbortSignal } = {},
): Promise<string> {
  return withProgress('Saving', async (report) => {
    const endpoints = await latestEndpoints(globals, options);
    let version = '';
    let isUnconfirmed = false;
    let doneBytes = 0;
    const onResponse = (response: SnapshotResponse): void => {
      onBlob(response.blob);
      ({ version, raftkvIsUnconfirmed: isUnconfirmed } = response);
      doneBytes += response.blob.length;
      report(doneBytes, doneBytes + response.remainingBytes);
    };
    await withClient({ ...globals, endpoints }, (client) =>
      client.receive(MaintenanceService.Snapshot, {}, onResponse, options),
    );
    if (isUnconfirmed) {
      note('warning: the member reaches no majority, so the snapshot may lack acknowledged writes');
    }
    return version;
  });
}

/**
 * Returns a list with the single best endpoint. Among those that respond, it prefers voters, then
 * members that have a leader, then the highest revision.
 */
async function latestEndpoints(
  globals: Globals,
  options: { readonly signal?: AbortSignal },
): Promise<Globals['endpoints']> {
  if (globals.endpoints.length === 1) return globals.endpoints;
  const results = await Promise.allSettled(
    globals.endpoints.map(async (endpoint) => {
      const { header, isLearner, leader } = await withEndpoint(globals, endpoint, (client) =>
        client.call(MaintenanceService.Status, {}, options),
      );
      return { endpoint, isLearner, hasLeader: leader !== 0n, ...header };
    }),
  );
  const answers = results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []));
  // A learner that was added by hand sends no snapshot.
  const [latest] = answers.toSorted(
    (a, b) =>
      Number(a.isLearner) - Number(b.isLearner) ||
      Number(b.hasLeader) - Number(a.hasLeader) ||
      b.revision - a.revision,
  );
  if (latest === undefined) throw (results[0] as PromiseRejectedResult).reason;
  const other = answers.find(({ clusterId }) => clusterId !== latest.clusterId);
  if (other === undefined) return [latest.endpoint];
  const both = `${latest.endpoint} and ${other.endpoint}`;
  throw commandError(`${both} belong to different clusters; use only one of them`);
}

function requireDirectoryOf(path: string): void {
  const directory = dirname(path);
  if (existsSync(directory)) return;
  throw commandError(`directory ${directory} does not exist; create it first`);
}

async function saveStopped(
  dataDir: string,
  walDir: string | null,
  path: string,
  signal: AbortSignal,
): Promise<void> {
  requireDirectoryOf(path);
  const { saveDirectory } = await import('../../backup/save-directory.js');
  const { revision, loss } = await withProgress('Saving', (report) =>
    saveDirectory(dataDir, walDir, path, (savedBytes) => {
      signal.throwIfAborted();
      report(savedBytes);
    }),
  );
  if (loss !== null) {
    note(`warning: the snapshot may lack acknowledged writes after revision ${revision}: ${loss}`);
  }
}
