import { randomBytes } from 'node:crypto';
import type { AuditLog } from '../api/interceptors/audit-log.js';
import { awaitReplacement, isSupersededError } from '../bootstrap/unusable-data.js';
import { readJwtKeys } from '../config/auth-token.js';
import { readRootPassword } from '../config/credentials.js';
import { directoriesOf } from '../config/directories.js';
import { heapLimits } from '../config/heap.js';
import { openPeerSecret } from '../config/peer-secret.js';
import type { ServerConfig } from '../config/server-config.js';
import { SystemClock } from '../lib/clock.js';
import { formatId } from '../lib/ids.js';
import type { Logger } from '../lib/logger.js';
import { isDamage } from '../member/member-disk.js';
import type { MembershipChange } from '../member/membership/change-reporter.js';
import { repairIfDue, type RepairTrigger } from '../member/membership/repair.js';
import { hasData, storedIdentity } from '../storage/data-directory.js';
import { LogElsewhereError } from '../storage/errors.js';
import { waitForDiskSpace } from '../storage/files.js';
import { removeGarbage } from '../storage/garbage.js';
import { openDataDirectory } from '../storage/leveldb/level-disk.js';
import type { PortTls } from '../tls/port-tls.js';
import { DESCRIBE_TIMEOUT_MS } from '../transport/join.js';
import { describeCluster } from '../transport/transport.js';
import { ownIdentity } from './identity.js';
import { Replica } from './replica.js';
import type { Waiting } from './waiting.js';

export const API = { component: 'api' };
export const TRANSPORT = { component: 'transport' };

export interface ServerHooks {
  /**
   * Called once when the member fails, for example after a disk error. It does not serve requests
   * any more.
   */
  readonly onFailure: (error: Error) => void;
  /** Called after each change that a self-managed cluster makes by itself. Must not throw. */
  readonly onMembershipChange?: ((change: MembershipChange) => void) | undefined;
  /** Called when a starting member has read its keys. */
  readonly onKeysRead?: () => void;
  /** Cancels the start. Ignored once `startServer` has resolved. */
  readonly signal?: AbortSignal | undefined;
  /** In a self-managed cluster: returns the addresses of the replicas, instead of `--join`. */
  readonly discover?: (() => Promise<readonly string[]>) | undefined;
  /** In a self-managed cluster: returns the revision at which a new one begins. Default: 1. */
  readonly firstRevision?: () => number;
  /**
   * Called after a repair, and when a replica has joined a self-managed cluster again.
   * `Server.member`, `tables` and `ready` are then those of a new member.
   */
  readonly onRejoined?: () => void;
}

/** Closes resources in the reverse order in which they were opened. */
export class Resources {
  readonly #closers: (() => unknown)[] = [];

  add(close: () => unknown): void {
    this.#closers.push(close);
  }

  /** Closes all resources even if some fail. Rejects with the first error. */
  async close(): Promise<void> {
    const errors: unknown[] = [];
    for (const close of this.#closers.splice(0).reverse()) {
      try {
        await close();
      } catch (thrown) {
        errors.push(thrown);
      }
    }
    if (errors.length > 0) throw errors[0];
  }
}

/** What the steps of a start share. */
export interface Startup extends ServerHooks, Awaited<ReturnType<typeof readSecrets>> {
  readonly clientTls: PortTls | null;
  readonly peerTls: PortTls | null;
  readonly config: ServerConfig;
  readonly logger: Logger;
  readonly resources: Resources;
  readonly waiting: Waiting;
  /** See MemberStart. */
  readonly repair: RepairTrigger | null;
  readonly formerPeerUrls: readonly string[];
  readonly refusal: Error | null;
  /** Only in a self-managed cluster. */
  readonly replica?: Replica;
}

export type Data = Awaited<ReturnType<typeof openData>>;

/** Read once, also if a replica joins again, because they may come from pipes. */
export async function readSecrets(config: ServerConfig, logger: Logger) {
  return {
    secret: await openPeerSecret(config, logger.child(TRANSPORT)),
    jwtKeys: config.authToken.kind === 'jwt' ? readJwtKeys(config.authToken, '--auth-token') : null,
    rootPassword: readRootPassword(config.initialRootPasswordFile),
  };
}

/** In a self-managed cluster: answers probes from now on, and derives the advertised URLs. */
export async function withReplica(startup: Startup): Promise<Startup> {
  const { config, resources } = startup;
  if (config.selfManagement === null) return startup;
  await startup.waiting.openProbes();
  const replica = new Replica({ ...startup, ...config.selfManagement });
  resources.add(() => replica.close());
  return { ...startup, replica, config: await replica.advertise() };
}

/** Opens the data directory and the audit log, and finds out which member this is. */
export async function openData(startup: Startup) {
  const { config, logger, resources, signal } = startup;
  const directory = await openDirectory(config, logger, signal);
  resources.add(() => directory.close());
  signal?.throwIfAborted();
  const security = { tls: startup.peerTls?.client ?? null, secret: startup.secret };
  await repairIfDue(startup.repair, {
    disk: directory.disk,
    logger,
    newId: randomBytes(8).readBigUInt64BE(),
    wallClock: Date.now,
    describeCluster: (url) => describeCluster(url, security, DESCRIBE_TIMEOUT_MS),
  });
  const identity = await ownIdentity({ ...startup, disk: directory.disk });
  const ids = {
    memberId: formatId(identity.memberId),
    clusterId: formatId(identity.clusterId),
  };
  logger.info(ids, 'starting as member of a cluster');
  signal?.throwIfAborted();
  const audit = await openAudit(config, logger);
  resources.add(() => audit?.close());
  return { directory, identity, audit };
}

/**
 * Rejects with the error of a start. A replica whose data are damaged or superseded first waits
 * until its cluster can replace them, and then rejects with an error that makes it join again.
 */
export async function replaceIfUnusable(thrown: unknown, startup: Startup): Promise<never> {
  const { config, logger, replica, waiting, signal = new AbortController().signal } = startup;
  // With --wal-dir, a log that is missing is more likely a disk that is not mounted.
  const isLogLost = thrown instanceof LogElsewhereError && config.walDir === null;
  const isDamaged = isDamage(thrown) || isLogLost;
  if (!replica || !config.selfManagement || !(isDamaged || isSupersededError(thrown))) throw thrown;
  logger.error({ err: thrown }, `the data of this member are ${isDamaged ? 'damaged' : 'refused'}`);
  await waiting.openProbes();
  const marker = await storedIdentity(config.dataDir).catch(() => null);
  throw await awaitReplacement(thrown, {
    memberId: marker?.memberId ?? null,
    name: config.name,
    voters: config.selfManagement.voters,
    clock: new SystemClock(),
    discovery: replica.discovery(signal),
    onWait: (reason) => waiting.report(reason),
    signal,
  });
}

/** Removes garbage if the disk is full, waits for free disk space, and opens the data directory. */
async function openDirectory(
  config: ServerConfig,
  logger: Logger,
  signal: AbortSignal | undefined,
): ReturnType<typeof openDataDirectory> {
  const { dataDir, walDir, unsafeNoFsync } = config;
  const makeRoom = async () => !(await hasData(dataDir)) || removeGarbage(dataDir, walDir, logger);
  for (const path of directoriesOf(config)) {
    await waitForDiskSpace(path, logger, signal, makeRoom);
  }
  const { bufferScale } = heapLimits();
  return openDataDirectory(dataDir, { logDir: walDir, isSynced: !unsafeNoFsync, bufferScale });
}

/** The module is loaded only when it is used. @throws AuditFileError */
async function openAudit(
  { auditLog, name }: ServerConfig,
  logger: Logger,
): Promise<AuditLog | null> {
  if (auditLog === null) return null;
  const { AuditLog } = await import('../api/interceptors/audit-log.js');
  return AuditLog.open({ path: auditLog, member: name, logger });
}
