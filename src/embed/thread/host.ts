import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, statfs } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { sep } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { prepareDataDir } from '../../config/directories.js';
import type { LoadedConfig, ServerConfig } from '../../config/server-config.js';
import { raisedRevision } from '../../kv/timeline.js';
import { SystemClock } from '../../lib/clock.js';
import { asError } from '../../lib/errors.js';
import { MAX_HAND_OVER_MS, MAX_UNREACHABLE_MS } from '../../lib/limits.js';
import type { Logger } from '../../lib/logger.js';
import { shellWord } from '../../lib/shell.js';
import { keepOnlyCopy } from '../../lifecycle/set-aside.js';
import { ARCHIVE_PREFIX, checkBeforeStart, dataFolders } from '../../server/data-directory.js';
import { type Server, startServer } from '../../server/server.js';
import { hasData } from '../../storage/data-directory.js';
import { DirectoryLockedError } from '../../storage/errors.js';
import { lockDirectory } from '../../storage/leveldb/directory-lock.js';
import {
  hasEmbeddedMember,
  listenPrivately,
  memberSocket,
  nodesDirectory,
} from '../member-socket.js';
import { type MemberPlan, nodeConfig } from '../node-options.js';
import {
  prepareTemporaryDirectory,
  removeTemporaryDirectory,
  touchFiles,
  unusedDirectories,
} from '../temporary-directory.js';
import { NodeServer } from './node-server.js';
import { PeerWork } from './peer-work.js';

const RETRY_MS = 25;
const TOUCH_INTERVAL_MS = 3_600_000;
/**
 * The number of election timeouts that a member with a temporary directory waits for a leader after
 * starting. If there is still no leader, the member warns that it is using files from an earlier
 * run.
 */
const FIRST_LEADER_TIMEOUTS = 5;
/** The type that Linux reports for overlayfs, in which containers have their own files. */
const OVERLAY_FILE_SYSTEM = 0x794c7630;

interface HostParts extends MemberPlan {
  readonly logger: Logger;
  /** Stops the member, or cancels its start. */
  readonly signal: AbortSignal;
}

/**
 * Runs the member of a data directory until `signal` fires. Resolves at once if another thread or
 * process already runs that member. All locks and ports are released before the promise settles.
 *
 * @throws if the member could not start, failed while running, or could not stop
 */
export async function hostMember(parts: HostParts): Promise<void> {
  const { options, isTemporary, logger, signal } = parts;
  const loaded = nodeConfig(options);
  const { config } = loaded;
  // Run these checks first, so that an error does not leave a new data directory behind.
  if (isTemporary) await prepareTemporaryDirectory(config.dataDir);
  else await checkBeforeStart(config);
  prepareDataDir(config.dataDir, 'dataDir');
  const unlock = await lockUnlessServed(config.dataDir, signal);
  if (unlock === null) return;
  const touching = isTemporary
    ? setInterval(() => void touchFiles(config.dataDir), TOUCH_INTERVAL_MS)
    : undefined;
  try {
    const nodes = new NodeServer(options, config, logger);
    // Starting the member can be slow. Listen on the socket first, so that other processes can
    // already connect and wait for the member.
    const stopListening = await listenPrivately(memberSocket(config.dataDir), (socket) =>
      nodes.accept(socket),
    );
    const isDisposable = await runMember(loaded, nodes, parts).finally(() =>
      stopListening().finally(() => nodes.close()),
    );
    if (!isTemporary) return;
    if (isDisposable) await removeFiles(config, logger);
    else logger.info({ dataDir: config.dataDir }, 'keeping the files for the next start');
  } finally {
    clearInterval(touching);
    await unlock();
  }
}

/**
 * Takes the lock that decides which thread runs the member. The lock on the data directory cannot
 * serve this purpose, because a member takes that lock only after it has tried to listen on its
 * ports. Two threads would then compete for the same ports.
 * @returns a function that releases the lock. Returns null instead if another thread holds the lock
 *   and is listening on the member's socket, or if `signal` fires during the wait
 */
async function lockUnlessServed(dataDir: string, signal: AbortSignal) {
  const directory = nodesDirectory(dataDir);
  const deadline = performance.now() + MAX_UNREACHABLE_MS;
  do {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    try {
      return await lockDirectory(directory);
    } catch (thrown) {
      // Taking the lock also fails if the previous member has just removed its temporary directory.
      // In that case, try again.
      const wasRemoved = !existsSync(directory);
      if (!(thrown instanceof DirectoryLockedError || wasRemoved)) throw thrown;
    }
    if (await hasEmbeddedMember(dataDir)) break;
    // The holder of the lock normally starts listening almost at once, so a long wait is an error.
    if (performance.now() > deadline) {
      throw new DirectoryLockedError(
        dataDir,
        'a process that is suspended or belongs to another user',
      );
    }
    await sleep(RETRY_MS);
  } while (!signal.aborted);
  return null;
}

/**
 * Starts the member, and runs it until `signal` fires or the member fails.
 * @returns true if neither the cluster nor another process needs the data directory any more, so
 *   that it can be deleted
 */
async function runMember(
  { config, warnings }: LoadedConfig,
  nodes: NodeServer,
  { options, isTemporary, logger, signal }: HostParts,
): Promise<boolean> {
  for (const warning of warnings) logger.warn({ detail: warning }, 'suspicious configuration');
  if (isTemporary) await warnOfUnusedFiles(config, logger);
  else await warnOfMissingVolume(config, logger);
  let hasHandedOver = false;
  const serve = (running: Server): void => {
    const { reporter, electionTimeoutMs } = running.member;
    reporter.describeWork = async () => {
      const hasWork = await nodes.isWorking(electionTimeoutMs / 4);
      const isHandingOver = signal.aborted && !hasHandedOver;
      return { isWorking: hasWork || isHandingOver, isStopping: hasHandedOver };
    };
    nodes.serve(running);
  };
  const failed = new AbortController();
  const discover = options.cluster?.discover;
  const server: Server | void = await startServer(config, logger, {
    signal,
    hasForeignChildren: true,
    discover: typeof discover === 'function' ? discover : undefined,
    // Derive the first revision from the clock. An embedded cluster can lose all its data in normal
    // use, for example if all its replicas use temporary directories. Applications use revisions as
    // fencing tokens, so a new cluster must start above the revisions of the lost one.
    firstRevision: () => raisedRevision(0, Date.now(), logger),
    onRejoined: () => server && serve(server),
    onFailure: (error) => failed.abort(error),
  }).catch((thrown: unknown) => {
    if (!signal.aborted) throw thrown;
  });
  if (!server) {
    const isMember = await hasData(config.dataDir).catch(() => true);
    return !isMember && !(await nodes.hasSuccessor());
  }
  const over = AbortSignal.any([signal, failed.signal]);
  if (!over.aborted) {
    serve(server);
    if (isTemporary) void explainOldFiles(server, config, logger, over);
    await once(over, 'abort');
  }
  if (failed.signal.aborted) {
    const failure = asError(failed.signal.reason);
    nodes.fail(failure);
    await server.stop().catch((thrown: unknown) => {
      logger.error({ err: asError(thrown) }, 'failed to clean up after a failure');
    });
    throw failure;
  }
  const hasSuccessor = await nodes.hasSuccessor();
  const clock = new SystemClock();
  const deadline = clock.now() + MAX_HAND_OVER_MS;
  // `handOver` may transfer the leadership and have another replica replace this member as a voter.
  // That can take seconds, and other processes should be able to use the member in the meantime.
  // So call `handOver` before `drain`, which stops the nodes from sending calls.
  await server.member.selfManagement.handOver(hasSuccessor);
  hasHandedOver = true;
  const peerWork = new PeerWork(server.member, clock, logger);
  await peerWork.stayWhileNeeded(deadline);
  if (!hasSuccessor) peerWork.warnIfNeeded();
  await nodes.drain();
  await server.stop();
  return server.member.selfManagement.hasLeft;
}

async function removeFiles(config: ServerConfig, logger: Logger): Promise<void> {
  await keepOnlyCopy(dataFolders(config, logger), Date.now());
  const isKept = (name: string) => name.startsWith(ARCHIVE_PREFIX);
  const paths = await removeTemporaryDirectory(config.dataDir, isKept);
  if (paths.length === 0) return;
  logger.warn(
    { paths },
    'keeping old data that the cluster may lack; delete these paths if nobody needs them',
  );
}

/** Warns if data that is meant to persist is in a container's own file system. */
async function warnOfMissingVolume(config: ServerConfig, logger: Logger): Promise<void> {
  const { dataDir, selfManagement } = config;
  // Tests use the temporary directory on purpose.
  const isDisposable = selfManagement?.leavesOnStop ?? dataDir.startsWith(tmpdir() + sep);
  const fileSystem = await statfs(dataDir).catch(() => null);
  if (isDisposable || fileSystem?.type !== OVERLAY_FILE_SYSTEM) return;
  const remedy = selfManagement
    ? 'Mount a persistent volume there, or replace dataDir with temporary'
    : 'Mount a persistent volume there';
  logger.warn(
    { dataDir, remedy },
    'dataDir is not on a volume, and will be lost with the container',
  );
}

/**
 * Warns if the replica starts without data although other temporary data directories exist. One of
 * them may hold the replica's data, because the path of a temporary directory can change. The path
 * depends on the application, on the replica's name and peer URLs, and on which parent folder is
 * available (see `temporaryDirectories`).
 */
async function warnOfUnusedFiles({ dataDir }: ServerConfig, logger: Logger): Promise<void> {
  if (await hasData(dataDir).catch(() => true)) return;
  const unused = (await unusedDirectories()).filter((path) => path !== dataDir);
  if (unused.length === 0) return;
  const remedy =
    'If the option temporary, or the name, peer address or temporary folder of this replica has ' +
    'changed, stop it, move the new directory in dataDir away, and give that path to the ' +
    'directory that it used before. ' +
    'Do not delete directories that belong to other, stopped replicas or applications. ' +
    'A folder named set-aside-* may contain the only copy of some writes';
  logger.warn(
    { dataDir, unused, remedy },
    'starting without data, although unused data directories exist',
  );
}

/**
 * Warns if a member that started with files from an earlier run finds no leader. This function is
 * called only for a temporary data directory, where the operator may not expect files to survive a
 * restart.
 */
async function explainOldFiles(
  server: Server,
  { dataDir, electionTimeoutMs }: ServerConfig,
  logger: Logger,
  over: AbortSignal,
): Promise<void> {
  const late = new SystemClock().sleep(FIRST_LEADER_TIMEOUTS * electionTimeoutMs, over);
  const isLate = await Promise.race([late.then(() => true), server.ready.then(() => false)]);
  const { isStopped, leaderId, log } = server.member.consensus;
  if (!isLate || over.aborted || isStopped || leaderId !== null || log.lastIndex === 0) return;
  const remedy =
    'Start the other replicas. If they are lost permanently, either run ' +
    `\`raftkv repair --data-dir ${shellWord(dataDir)}\` to keep the data, ` +
    'or stop all replicas and delete this directory to discard the data';
  logger.warn(
    { dataDir, remedy },
    'restarted with data from an earlier run, but the cluster has no leader',
  );
}
