import { join } from 'node:path';
import type { MemoryBudget } from '../admission/memory-budget.js';
import { openBackupStore } from '../backup/stores/location.js';
import { recordSeenCluster } from '../bootstrap/joining-member.js';
import { ReplicaLife } from '../bootstrap/replica-life.js';
import type { ServerConfig } from '../config/server-config.js';
import { asError } from '../lib/errors.js';
import { replaceFile } from '../lib/files.js';
import type { Logger } from '../lib/logger.js';
import type { Member } from '../member/member.js';
import type { MemberId } from '../raft/messages.js';
import type { ServiceTable } from '../rpc/handlers.js';
import { storedIdentity } from '../storage/data-directory.js';
import { finishSettingAside, SET_ASIDE, setAside } from '../storage/set-aside.js';
import { keepOtherCluster } from './data-directory.js';
import { otherPeerUrls } from './identity.js';
import { chooseFreePorts, requireDescriptors, requireFreePorts } from './listeners.js';
import { serveClients } from './serve-clients.js';
import { startMember } from './start-member.js';
import {
  API,
  openData,
  readSecrets,
  replaceIfUnusable,
  Resources,
  type ServerHooks,
  type Startup,
  TRANSPORT,
  withReplica,
} from './startup.js';
import { openClientTls, openPeerTls } from './tls.js';
import { Waiting } from './waiting.js';

/** A running member with its listeners. The daemon and embedded members use the same. */
export interface Server {
  readonly member: Member;
  /** The services for clients, for callers in this process. */
  readonly tables: readonly ServiceTable[];
  readonly budget: MemoryBudget;
  /** URLs with the actual ports. Empty without listeners of the kind. */
  readonly clientUrls: readonly string[];
  readonly httpUrls: readonly string[];
  readonly peerUrls: readonly string[];
  /**
   * Resolves when the member has published its name and client URLs, and has applied all entries
   * that were committed before. In a self-managed cluster it also has the vote that it is due.
   * Never resolves after `stop`.
   */
  readonly ready: Promise<void>;
  /** The metrics of the member without those of the process, in the text format of Prometheus. */
  readonly metrics: () => Promise<string>;
  /** Whether a peer has answered recently. */
  readonly reaches: (peer: MemberId) => boolean;
  /** Reopens the audit log, after it was rotated. */
  reopenFiles(): void;
  /**
   * Hands leadership and vote over, waits up to `--shutdown-grace` for requests in progress, and
   * closes the data directory. Can be called several times.
   */
  stop(): Promise<void>;
}

/**
 * Starts a member and its listeners. When it rejects, everything has been closed again. A replica
 * without data first waits until it can join or bootstrap a cluster.
 */
export async function startServer(
  given: ServerConfig,
  logger: Logger,
  hooks: ServerHooks,
): Promise<Server> {
  requireDescriptors();
  const config = await chooseFreePorts(given);
  const parts = { ...hooks, ...(await readSecrets(config, logger)), config, logger };
  const { onFailure, onRejoined = () => undefined } = hooks;
  const isSelfManaged = config.selfManagement !== null;
  if (isSelfManaged) await finishSettingAside(config);
  const life = await ReplicaLife.start(
    {
      logger,
      start: (start) => startOnce({ ...parts, ...start }),
      setAside: isSelfManaged ? (isKept) => emptyDirectory(config, logger, isKept) : null,
      onRejoined,
      onFailure,
    },
    hooks.signal,
    config.forceNewCluster ? 'flag' : null,
  );
  return {
    ...life.current,
    get member() {
      return life.current.member;
    },
    get budget() {
      return life.current.budget;
    },
    get tables() {
      return life.current.tables;
    },
    get ready() {
      return life.current.ready;
    },
    metrics: () => life.current.metrics(),
    reaches: (peer) => life.current.reaches(peer),
    reopenFiles: () => life.current.reopenFiles(),
    stop: () => life.stop(),
  };
}

/** A replica that has kept data must never bootstrap an empty cluster in their place. */
async function emptyDirectory(config: ServerConfig, logger: Logger, isKept: boolean) {
  const { dataDir } = config;
  if (!isKept) return setAside(config, false);
  const former = await storedIdentity(dataDir).catch(() => null);
  const writeFile = (name: string, content: Buffer) =>
    replaceFile(join(dataDir, name), (file) => file.writeFile(content));
  await recordSeenCluster({ writeFile }, former?.clusterId ?? 0n);
  await keepOtherCluster(config);
  await setAside(config, true);
  logger.warn({ path: join(dataDir, SET_ASIDE) }, 'set the data aside');
}

async function startOnce(
  parts: Omit<Startup, 'clientTls' | 'peerTls' | 'resources' | 'waiting'>,
): Promise<Server> {
  const { config, logger } = parts;
  const resources = new Resources();
  try {
    parts.signal?.throwIfAborted();
    const clientTls = await openClientTls(config, logger.child(API));
    const peerTls = await openPeerTls(config, otherPeerUrls(config), logger.child(TRANSPORT));
    parts.onKeysRead?.();
    const waiting = new Waiting({ ...parts, clientTls, peerTls });
    resources.add(() => waiting.closeProbes());
    return await start({ ...parts, clientTls, peerTls, resources, waiting });
  } catch (thrown) {
    await resources.close().catch((error: unknown) => {
      logger.error({ err: asError(error) }, 'failed to clean up after a failed start');
    });
    throw thrown;
  }
}

/**
 * Each step needs the results of those before it. A stop closes in the reverse order: clients,
 * peers, member, data.
 */
async function start(given: Startup): Promise<Server> {
  const { resources, signal } = given;
  // Wrong options and ports must fail before the identity is stored: it depends on the peer URLs.
  const { backups, backupKeyFile } = given.config;
  if (backups) await openBackupStore(backups.directory, backupKeyFile, AbortSignal.abort());
  await requireFreePorts(given.config, signal);
  const startup = await withReplica(given);
  const onFailure = (thrown: unknown) => replaceIfUnusable(thrown, startup);
  if (startup.refusal) await onFailure(startup.refusal);
  const data = await openData(startup).catch(onFailure);
  const running = await startMember(startup, data).catch(onFailure);
  const { member, peers, peerUrls } = running;
  const { services, ready, metrics, urls } = await serveClients(startup, data, running);
  resources.add(() => member.handOver());
  resources.add(() => services.health.setServing(false));
  signal?.throwIfAborted();

  let stopping: Promise<void> | null = null;
  return {
    member,
    tables: services.tables,
    budget: running.budget,
    ...urls,
    peerUrls,
    ready,
    metrics,
    reaches: (peer) => peers.meters.of(peer).isActive,
    reopenFiles: () => data.audit?.reopen(),
    stop: () => (stopping ??= resources.close()),
  };
}
