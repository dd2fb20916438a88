import { ConnectionBudget } from '../admission/connection-budget.js';
import { listenForHttp, type OpenListener } from '../api/http/listen.js';
import { waitingRoutes } from '../api/http/routes.js';
import { clientSideUrls } from '../config/server-config.js';
import { toUrls } from '../config/urls.js';
import { VERSION } from '../lib/version.js';
import type { WaitingPeer, WaitingPorts } from '../lifecycle/ports.js';
import { openPeerPort, type PeerServer } from '../transport/server.js';
import type { Setup } from './keys.js';
import { connectionLimits, httpAccess } from './listeners.js';

/**
 * The reason for waiting is first logged after FIRST_REPORT_MS, and then every REPORT_INTERVAL_MS.
 */
const FIRST_REPORT_MS = 2_000;
const REPORT_INTERVAL_MS = 10_000;
const STARTING = 'the member is starting';
const CANNOT_ADMIT = 'the replica that was asked is itself still waiting to join a cluster';

/**
 * Keeps the ports of a process open while the process waits to become a member, and records why it
 * is still waiting. During this time the client ports serve only HTTP and not gRPC, so that clients
 * choose another endpoint. Each method that opens ports may be called more than once, and may throw
 * ListenError.
 */
export class Waiting implements WaitingPorts {
  #reason = STARTING;
  #reportAt = performance.now() + FIRST_REPORT_MS;
  #probes: OpenListener | undefined;
  #peerPort: PeerServer | undefined;

  constructor(private readonly setup: Setup) {}

  /** Like `report`, but logs nothing. */
  show(reason: string): Promise<void> {
    this.#reason = reason;
    return this.openProbes();
  }

  clear(): void {
    this.#reason = STARTING;
  }

  async report(reason: string): Promise<void> {
    await this.show(reason);
    if (performance.now() < this.#reportAt) return;
    this.#reportAt = performance.now() + REPORT_INTERVAL_MS;
    this.setup.logger.warn({ reason }, 'waiting to join a cluster');
  }

  async openProbes(): Promise<void> {
    const { config, clientTls, logger } = this.setup;
    const options = { logger, version: VERSION, access: httpAccess(config) };
    this.#probes ??= await listenForHttp({
      listenUrls: toUrls(clientSideUrls(config)),
      http: waitingRoutes(options, () => this.#reason),
      tls: clientTls?.server ?? null,
      connections: new ConnectionBudget(connectionLimits().clients),
      logger,
    });
  }

  async closeProbes(): Promise<void> {
    await this.#probes?.close(0);
    this.#probes = undefined;
    this.clear();
  }

  async openPeerPort({ describe, onCalled }: WaitingPeer): Promise<void> {
    const { config, peerTls } = this.setup;
    this.#peerPort ??= await openPeerPort(this.setup, {
      listenUrls: toUrls(config.listenPeerUrls),
      tls: peerTls?.server ?? null,
      maxConnections: connectionLimits().peers,
      onCalled,
      join: { describe, admit: () => Promise.reject(new Error(CANNOT_ADMIT)) },
    });
  }

  async closePeerPort(): Promise<void> {
    this.clear();
    await this.#peerPort?.close();
    this.#peerPort = undefined;
  }
}
