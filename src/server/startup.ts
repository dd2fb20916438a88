import { readJwtKeys } from '../config/auth-token.js';
import { readRootPassword } from '../config/credentials.js';
import { openPeerSecret } from '../config/peer-secret.js';
import type { ReplicaOptions } from '../config/self-management.js';
import type { ServerConfig } from '../config/server-config.js';
import type { Logger } from '../lib/logger.js';
import type { Resources } from '../lib/resources.js';
import type { MembershipChange } from '../member/environment.js';
import { otherPeerUrls, type PeerNetwork } from './network.js';
import { openClientTls, openPeerTls } from './tls.js';
import type { Waiting } from './waiting.js';

export const API = { component: 'api' };
export const TRANSPORT = { component: 'transport' };

export interface ServerHooks {
  /**
   * Called once when the member fails, for example after a disk error. It does not serve requests
   * any more.
   */
  readonly onFailure: (error: Error) => void;
  /** Called after each change that a self-managed cluster makes automatically. Must not throw. */
  readonly onMembershipChange?: ((change: MembershipChange) => void) | undefined;
  /** Called when a starting member has read its keys. */
  readonly onKeysRead?: () => void;
  /** Cancels the start. Ignored once `startServer` has resolved. */
  readonly signal?: AbortSignal | undefined;
  /** In a self-managed cluster: returns the addresses of the replicas, instead of `--join`. */
  readonly discover?: (() => Promise<readonly string[]>) | undefined;
  /** In a self-managed cluster: reads `--join` and `--voters` again. Must not reject. */
  readonly reload?: (() => Promise<ReplicaOptions>) | undefined;
  /** In a self-managed cluster: returns the revision at which a new one begins. Default: 1. */
  readonly firstRevision?: () => number;
  /**
   * Called after a repair or a change of the address, and when a replica has joined its cluster
   * again. `Server.member`, `tables` and `ready` then belong to a new member.
   */
  readonly onRejoined?: () => void;
}

/** What the steps of one start of a member share. */
export interface Startup extends ServerHooks, Awaited<ReturnType<typeof readKeys>> {
  /** With the address of this machine in the advertised URLs. */
  readonly config: ServerConfig;
  readonly logger: Logger;
  readonly resources: Resources;
  readonly waiting: Waiting;
  readonly network: PeerNetwork;
}

/** The keys are read only once, even if a replica joins again, because they may come from pipes. */
export async function readKeys(config: ServerConfig, logger: Logger) {
  return {
    secret: await openPeerSecret(config, logger.child(TRANSPORT)),
    jwtKeys: config.authToken.kind === 'jwt' ? readJwtKeys(config.authToken, '--auth-token') : null,
    rootPassword: readRootPassword(config.initialRootPasswordFile),
    clientTls: await openClientTls(config, logger.child(API)),
    peerTls: await openPeerTls(config, otherPeerUrls(config), logger.child(TRANSPORT)),
  };
}
