import { statSync } from 'node:fs';
import { gatherOptions, reloadingReplicaOptions, resolveOptions } from '../config/config.js';
import { readablePath } from '../config/credentials.js';
import { isExposed, listDirectories, prepareDataDir } from '../config/directories.js';
import { withDiscovered } from '../config/discovery-srv.js';
import { ConfigError } from '../config/errors.js';
import * as serverFlags from '../config/flags.js';
import { peerPortError } from '../config/image.js';
import type { LoadedConfig } from '../config/server-config.js';
import { toUrls } from '../config/urls.js';
import { SystemClock } from '../lib/clock.js';
import { asError, RaftkvError } from '../lib/errors.js';
import { IS_WINDOWS, isPassingError } from '../lib/files.js';
import { formatId } from '../lib/ids.js';
import { STOP_MARGIN_MS } from '../lib/limits.js';
import type { Logger } from '../lib/logger.js';
import { keepNextTickFast } from '../lib/next-tick.js';
import { shellWord } from '../lib/shell.js';
import { COMMIT, VERSION, versionText } from '../lib/version.js';
import { checkBeforeStart } from '../server/data-directory.js';
import { checkImageVolume } from '../server/image-volume.js';
import type { Server } from '../server/server.js';
import type { ServerHooks } from '../server/startup.js';
import { explainFileError, hasData } from '../storage/data-directory.js';
import { releaseOutputFilesAtExit, startExitWatchdog } from './exit.js';
import { limitYoungGeneration, tuneGarbageCollector, tuneMalloc } from './memory-tuning.js';
import { ignorePipeErrors, note, writeOut } from './output.js';
import { parseCommandLine } from './parse.js';
import { onSignals, STOP_WITH_STDIN, UNUSABLE_DATA } from './processes.js';
import { systemdNotifier } from './systemd.js';

/** Exit codes of `raftkv server`. */
const OK = 0;
const FAILED = 1;
const BAD_ARGUMENTS = 2;
const CONFIGURATION_CODES = new Set(['CONFIG_INVALID', 'TLS_BAD_FILE', 'AUDIT_BAD_FILE']);
const UNUSABLE_DATA_CODES = new Set([
  'MEMBER_INCONSISTENT',
  'RAFT_DIVERGED',
  'STORAGE_DAMAGE',
  'STORAGE_OTHER_MEMBER',
  'STORAGE_LOG_ELSEWHERE',
  'STORAGE_INCOMPLETE_RESTORE',
  'STORAGE_NEWER_FORMAT',
  'KV_DAMAGED_STORE',
  'MEMBER_REMOVED',
  'MEMBER_REPLACED',
  'MEMBER_CANNOT_REPAIR',
  'MEMBER_DATA_LOST',
  'MEMBER_DATA_COPIED',
  'MEMBER_OUTDATED',
]);

/** The entry point for `raftkv server`. It does not load the other commands, which saves memory. */
export async function main([, ...args]: readonly string[]): Promise<void> {
  ignorePipeErrors();
  if (args.some((arg) => /^--?version$/.test(arg))) await writeOut([versionText()]);
  else process.exitCode = await runServer(() => parseServerFlags(args));
}

/** @throws ConfigError */
export function parseServerFlags(words: readonly string[]): serverFlags.FlagTexts {
  const line = parseCommandLine(words, { flags: {}, server: serverFlags });
  if (line.args.length === 0) return line.serverFlags;
  throw new ConfigError(
    `"${line.args[0]}" is not a flag: raftkv server takes only flags, such as --name n1`,
  );
}

/** Runs `raftkv server`. Returns the exit code when the server has stopped. */
export async function runServer(readFlags: () => serverFlags.FlagTexts): Promise<number> {
  // SIGHUP tells the member to reopen its log files. This empty handler keeps the signal from
  // terminating a member that has no log files, or has not opened them yet.
  process.on('SIGHUP', () => undefined);
  if (process.env[STOP_WITH_STDIN]) {
    process.stdin.on('close', () => process.kill(process.pid, 'SIGTERM'));
    // The open pipe must not keep a member alive that has failed to start.
    process.stdin.resume().unref();
  }
  releaseOutputFilesAtExit();
  tuneMalloc();
  keepNextTickFast();
  try {
    const gathered = await gatherOptions(readFlags(), process.env);
    await checkImageVolume(gathered);
    const discovered = await withDiscovered(gathered, hasData);
    const { config, warnings } = resolveOptions(discovered, process.stderr.isTTY);
    await checkBeforeStart(config);
    const { dataDir, walDir } = config;
    prepareDataDir(dataDir);
    if (walDir !== null) prepareDataDir(walDir, '--wal-dir');
    const exposed = listDirectories(config)
      .filter(isExposed)
      .map((path) => `${path} is accessible to other users; run chmod 700 ${shellWord(path)}`);
    const { openLogger } = await import('./logging.js');
    const loaded = { config, warnings: [...warnings, ...exposed] };
    const logger = openLogger(config);
    // Reload the configuration only from a regular file, because a pipe can be read only once.
    const file = config.selfManagement && gathered.configFile;
    const reload =
      file && statSync(readablePath(file)).isFile()
        ? await reloadingReplicaOptions(file, () => gatherOptions(readFlags(), process.env), logger)
        : undefined;
    return await serve(loaded, gathered, logger, reload);
  } catch (thrown) {
    // After a failed start, disk writes or DNS lookups may still hang in the thread pool and block
    // the exit.
    if (!(thrown instanceof ConfigError)) startExitWatchdog();
    // Expected errors are printed as one line, without a stack trace.
    const error = explainFileError(thrown);
    if (!(error instanceof RaftkvError)) throw error;
    // Append the error code, so that the user can look it up in docs/reference/errors.md. Omit it
    // for configuration errors, which explain themselves.
    const isConfiguration = CONFIGURATION_CODES.has(error.code);
    note(`raftkv: ${error.message}${isConfiguration ? '' : ` (${error.code})`}`);
    if (!isConfiguration) return exitCodeFor(error);
    return isPassingError(error) ? FAILED : BAD_ARGUMENTS;
  }
}

async function serve(
  { config, warnings }: LoadedConfig,
  gathered: serverFlags.GatheredOptions,
  logger: Logger,
  reload: ServerHooks['reload'],
): Promise<number> {
  const notifySystemd = systemdNotifier(logger);
  const exitWith = (error: Error, message: string): never => {
    startExitWatchdog();
    logger.fatal({ err: error }, message);
    process.exit(exitCodeFor(error));
  };
  process.on('uncaughtException', (error) => exitWith(error, 'unexpected error, exiting'));
  const onStarted = limitYoungGeneration();

  for (const warning of warnings) logger.warn({ detail: warning }, 'suspicious configuration');
  const etcdVariables = serverFlags.etcdVariables(gathered);
  if (etcdVariables.length > 0) {
    logger.info({ variables: etcdVariables }, 'using the environment variables of etcd');
  }
  logger.info(
    {
      version: VERSION,
      commit: COMMIT,
      node: process.version,
      dataDir: config.dataDir,
      listenPeerUrls: toUrls(config.listenPeerUrls),
      listenClientUrls: toUrls(config.listenClientUrls),
    },
    'starting member',
  );
  const { startServer } = await import('../server/server.js');
  let requestStop: (cause: string) => void;
  const stopCause = new Promise<string>((resolve) => (requestStop = resolve));
  const aborted = new AbortController();
  let delay: AbortController | null = null;
  const onSignal = (signal: string): void => {
    if (delay) return delay.abort();
    if (aborted.signal.aborted) {
      startExitWatchdog();
      logger.warn({ signal }, 'received a second signal, exiting');
      process.exit(FAILED);
    }
    requestStop(signal);
    aborted.abort();
  };
  let server: Server;
  // Logs that the member is ready, and notifies systemd. The process may stop its member and start
  // a new one, for example to rejoin the cluster. This function then runs again for the new member,
  // because the previous one may never have become ready.
  const reportReady = (): void =>
    void server.ready.then(() => {
      const { term, leaderId } = server.member.status();
      logger.info(
        {
          clientUrls: server.clientUrls,
          httpUrls: server.httpUrls.length > 0 ? server.httpUrls : undefined,
          term,
          leaderId: leaderId === null ? undefined : formatId(leaderId),
        },
        'ready to serve client requests',
      );
      notifySystemd();
    });
  try {
    server = await startServer(config, logger, {
      onFailure: (error) => {
        if (wasRemoved(error)) requestStop('removed');
        else exitWith(error, 'member failed, exiting');
      },
      // A key file may be a pipe that never closes. A signal can interrupt reading from such a pipe
      // only if the signal has no handler, so the handlers are installed after the keys have been
      // read.
      onKeysRead: () => onSignals(STOP_SIGNALS, onSignal),
      reload,
      onRejoined: reportReady,
      signal: aborted.signal,
    });
  } catch (thrown) {
    if (!aborted.signal.aborted || thrown instanceof RaftkvError) throw thrown;
    logger.info({ signal: await stopCause }, 'stopped before the member started');
    return OK;
  }
  const own = server.member.members().find(({ id }) => id === server.member.memberId);
  const unreachable = peerPortError(gathered.given, own?.peerURLs ?? []);
  if (unreachable !== null) {
    await server.stop();
    throw unreachable;
  }
  tuneGarbageCollector();
  onStarted?.();
  reportReady();

  process.on('SIGHUP', () => server.reopenFiles());

  const signal = await stopCause;
  if (config.shutdownDelayMs > 0 && !server.member.isStopped) {
    logger.info({ signal, delayMs: config.shutdownDelayMs }, 'failing readiness before stopping');
    server.announceStop();
    delay = new AbortController();
    await new SystemClock().sleep(config.shutdownDelayMs, delay.signal);
    delay = null;
  }
  logger.info({ signal, graceMs: config.shutdownGraceMs }, 'stopping member');
  const tooLong = setTimeout(
    () => exitWith(new Error('the member did not stop in time'), 'stopping timed out, exiting'),
    config.shutdownGraceMs + STOP_MARGIN_MS,
  );
  try {
    await server.stop();
  } catch (thrown) {
    exitWith(asError(thrown), 'failed to stop the member');
  }
  clearTimeout(tooLong);
  logger.info({}, 'member stopped');
  // Do not wait for open sockets or timers.
  process.exit(OK);
}

function exitCodeFor(error: Error): number {
  if (error instanceof ConfigError) return BAD_ARGUMENTS;
  return error instanceof RaftkvError && UNUSABLE_DATA_CODES.has(error.code)
    ? UNUSABLE_DATA
    : FAILED;
}

/** A member that was removed from its cluster exits without an error. */
function wasRemoved(error: Error): boolean {
  return error instanceof RaftkvError && error.code === 'MEMBER_REMOVED';
}

/**
 * The signals that stop the member. When one arrives, the member shuts down gracefully. If another
 * arrives during the shutdown, the process exits immediately. On Windows, these signals are caused
 * by Ctrl-C, Ctrl-Break, and closing the console.
 */
const STOP_SIGNALS: NodeJS.Signals[] = IS_WINDOWS
  ? ['SIGINT', 'SIGBREAK', 'SIGHUP']
  : ['SIGTERM', 'SIGINT'];
