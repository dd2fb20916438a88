import type { AuditLog } from '../api/interceptors/audit-log.js';
import { readJwtKeys } from '../config/auth-token.js';
import { directoriesOf } from '../config/directories.js';
import { openPeerSecret } from '../config/peer-secret.js';
import type { ServerConfig } from '../config/server-config.js';
import { formatId } from '../lib/ids.js';
import type { Logger } from '../lib/logger.js';
import type { MembershipChange } from '../member/membership/change-reporter.js';
import { hasData } from '../storage/data-directory.js';
import { waitForDiskSpace } from '../storage/files.js';
import { removeGarbage } from '../storage/garbage.js';
import { openDataDirectory } from '../storage/leveldb/level-disk.js';
import type { PortTls } from '../tls/port-tls.js';
import { applyForceNewCluster } from './force-new-cluster.js';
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
   * Called when a replica has joined a self-managed cluster again, after its member was removed.
   * `Server.member`, `tables` and `ready` are then those of a new member, with another id.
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
  /** Only in a self-managed cluster. */
  readonly replica?: Replica;
}

export type Data = Awaited<ReturnType<typeof openData>>;

/** Read once, also if a replica joins again, because they may come from pipes. */
export async function readSecrets(config: ServerConfig, logger: Logger) {
  return {
    secret: await openPeerSecret(config, logger.child(TRANSPORT)),
    jwtKeys: config.authToken.kind === 'jwt' ? readJwtKeys(config.authToken, '--auth-token') : null,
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
  await applyForceNewCluster(config, directory.disk, logger);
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
  return openDataDirectory(dataDir, { logDir: walDir, isSynced: !unsafeNoFsync });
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
