import type { LoginCounts } from '../api/auth/passwords.js';
import type { HttpAccess } from '../api/http/access.js';
import { listenForClients, listenForHttp, type OpenListener } from '../api/http/listen.js';
import { httpRoutes, metricsRoutes, servedElsewhere, waitingRoutes } from '../api/http/routes.js';
import type { ClientRequests } from '../api/interceptors/interceptors.js';
import type { BackupCounts } from '../backup/schedule.js';
import { ConfigError } from '../config/errors.js';
import { heapLimits } from '../config/heap.js';
import type { ServerConfig } from '../config/server-config.js';
import { type HostPort, urlsOf, withPort } from '../config/urls.js';
import type { Logger } from '../lib/logger.js';
import { VERSION } from '../lib/version.js';
import type { Member } from '../member/member.js';
import { ConnectionBudget } from '../net/connection-budget.js';
import {
  type ConnectionLimits,
  connectionLimitsOfProcess,
  descriptorLimit,
  MIN_DESCRIPTORS,
} from '../net/descriptors.js';
import { assertCanListen } from '../net/listener.js';
import type { MemoryBudget } from '../net/memory-budget.js';
import { CallMeters } from '../rpc/call-meters.js';
import type { ServiceTable } from '../rpc/handlers.js';
import type { DiskMeters } from '../storage/leveldb/level-disk.js';
import type { CertificateInUse } from '../tls/certificate-files.js';
import type { ServerTls } from '../tls/port-tls.js';
import type { PeerMeters } from '../transport/peer-meters.js';

/** What the listeners serve. */
export interface ListenerParts {
  readonly member: Member;
  readonly tables: readonly ServiceTable[];
  readonly clientRequests: ClientRequests;
  readonly logins: LoginCounts;
  readonly disk: DiskMeters;
  /** Null when the member writes no scheduled backups. */
  readonly backups: BackupCounts | null;
  readonly peers: PeerMeters;
  /** For https URLs. */
  readonly tls: ServerTls | null;
  /** Those of all ports, for the metrics. */
  readonly certificates: () => Promise<readonly CertificateInUse[]>;
  readonly logger: Logger;
  readonly limits: ConnectionLimits;
  readonly budget: MemoryBudget;
  /** gRPC requests wait until it resolves. HTTP requests do not. */
  readonly serving: Promise<void>;
}

/** The URLs have the actual ports. */
export interface ClientListeners {
  readonly clientUrls: readonly string[];
  /** Empty unless `--listen-client-http-urls` is set. */
  readonly httpUrls: readonly string[];
  /** Closes the client connections, so that clients use another member. Metrics stay available. */
  readonly disconnectClients: () => Promise<void>;
}

/**
 * Starts the servers for gRPC, HTTP and metrics. An embedded member may have none of them, and does
 * not load their modules.
 * @param onOpened called with a function that closes a server
 * @throws ListenError
 */
export async function openClientListeners(
  config: ServerConfig,
  parts: ListenerParts,
  onOpened: (close: () => Promise<unknown>) => void,
): Promise<ClientListeners> {
  const { listenClientUrls, listenMetricsUrls, listenClientHttpUrls } = config;
  const { member, tables, backups, tls, logger, limits, budget, serving } = parts;
  if (clientSideUrls(config).length === 0) {
    return { clientUrls: [], httpUrls: [], disconnectClients: () => Promise.resolve() };
  }

  const [{ metricsPage }, { Gateway }, { consolePages }] = await Promise.all([
    import('../metrics/metrics.js'),
    import('../api/gateway/gateway.js'),
    import('../api/http/console.js'),
  ]);
  const calls = new CallMeters(config.metrics === 'extensive');
  const connections = new ConnectionBudget(limits.clients);
  const health = { successes: 0, failures: 0 };
  const metrics = metricsPage({
    ...parts,
    backups: backups &&
      config.backups && { counts: backups, intervalMs: config.backups.intervalMs },
    calls,
    connections,
    health,
  });
  const routes = { member, logger, version: VERSION, metrics, health, access: httpAccess(config) };

  const metricsServer = await listenForHttp({
    listenUrls: urlsOf(listenMetricsUrls),
    http: metricsRoutes(routes),
    tls,
    connections: new ConnectionBudget(limits.metrics),
    budget,
    logger,
  });
  onOpened(() => metricsServer.close(0));

  const shared = {
    tables,
    maxRequestBytes: config.maxRequestBytes,
    meters: calls,
    logger,
    serving,
  };
  const gateway = new Gateway(shared);
  const console = config.console === 'off' ? null : consolePages(config.console);
  // The console uses the JSON API.
  const pages = httpRoutes(config.enableGrpcGateway ? { ...routes, gateway, console } : routes);
  const isApart = listenClientHttpUrls.length > 0;
  const pagesServer = await listenForHttp({
    listenUrls: urlsOf(listenClientHttpUrls),
    http: pages,
    tls,
    connections,
    budget,
    logger,
  });
  onOpened(() => pagesServer.close(0));
  const server = await listenForClients({
    ...shared,
    connections,
    budget,
    listenUrls: urlsOf(listenClientUrls),
    tls,
    http: isApart ? servedElsewhere(VERSION) : pages,
    onDrain: () => gateway.drain(),
    maxConcurrentStreams: config.maxConcurrentStreams,
    keepaliveIntervalMs: config.grpcKeepaliveIntervalMs,
    keepaliveTimeoutMs: config.grpcKeepaliveTimeoutMs,
    keepaliveMinTimeMs: config.grpcKeepaliveMinTimeMs,
  });
  const { shutdownGraceMs } = config;
  const disconnectClients = async () =>
    void (await Promise.all([server.close(shutdownGraceMs), pagesServer.close(shutdownGraceMs)]));
  onOpened(disconnectClients);
  return {
    clientUrls: server.addresses,
    httpUrls: pagesServer.addresses,
    disconnectClients,
  };
}

/**
 * Answers probes on the ports for clients while a replica is no member yet.
 *
 * @param reason what it is waiting for
 * @throws ListenError
 */
export function openWaitingListeners(
  config: ServerConfig,
  { tls, logger, limits }: Pick<ListenerParts, 'tls' | 'logger' | 'limits'>,
  reason: () => string,
): Promise<OpenListener> {
  return listenForHttp({
    listenUrls: urlsOf(clientSideUrls(config)),
    http: waitingRoutes({ logger, version: VERSION, access: httpAccess(config) }, reason),
    tls,
    connections: new ConnectionBudget(limits.clients),
    logger,
  });
}

/** All URLs to listen on, except those for peers. */
export function clientSideUrls(config: ServerConfig): HostPort[] {
  return [...config.listenClientUrls, ...config.listenMetricsUrls, ...config.listenClientHttpUrls];
}

function httpAccess(config: ServerConfig): HttpAccess {
  const ownUrls = [...config.advertiseClientUrls, ...clientSideUrls(config)];
  return {
    origins: new Set(config.cors),
    hosts: config.hostWhitelist && new Set(config.hostWhitelist.map((host) => host.toLowerCase())),
    ownHosts: new Set(ownUrls.map(({ host }) => host.toLowerCase())),
  };
}

/** @throws ListenError when a port to listen on is in use */
export async function requireFreePorts(config: ServerConfig): Promise<void> {
  for (const { url } of [...config.listenPeerUrls, ...clientSideUrls(config)]) {
    await assertCanListen(url);
  }
}

/** Replaces port 0 by a free port, in URLs to listen on and in the advertised client URLs. */
export async function chooseFreePorts(config: ServerConfig): Promise<ServerConfig> {
  // Client URLs with the same host share a port: they differ only in their scheme.
  const portOfHost = new Map<string, number>();
  const listenClientUrls: HostPort[] = [];
  for (const at of config.listenClientUrls) {
    if (!needsPort(at)) {
      listenClientUrls.push(at);
    } else {
      const port = portOfHost.get(at.host) ?? (await freePort(at.url));
      portOfHost.set(at.host, port);
      listenClientUrls.push(withPort(at, port));
    }
  }
  const advertiseClientUrls = config.advertiseClientUrls.map((url, position) => {
    const port = listenClientUrls[position]?.port ?? 0;
    return needsPort(url) && port !== 0 ? withPort(url, port) : url;
  });
  const listenMetricsUrls = await withFreePorts(config.listenMetricsUrls);
  const listenClientHttpUrls = await withFreePorts(config.listenClientHttpUrls);
  return {
    ...config,
    listenClientUrls,
    listenMetricsUrls,
    listenClientHttpUrls,
    advertiseClientUrls,
  };
}

function needsPort({ port, socketPath }: HostPort): boolean {
  return port === 0 && socketPath === null;
}

async function withFreePorts(urls: readonly HostPort[]): Promise<readonly HostPort[]> {
  const found: HostPort[] = [];
  for (const at of urls) found.push(needsPort(at) ? withPort(at, await freePort(at.url)) : at);
  return found;
}

async function freePort(url: string): Promise<number> {
  return Number(new URL(await assertCanListen(url)).port);
}

export function requireDescriptors(): void {
  const limit = descriptorLimit();
  if (limit >= MIN_DESCRIPTORS) return;
  throw new ConfigError(
    `this process may open ${limit} files, and a member needs at least ${MIN_DESCRIPTORS}; ` +
      'raise the limit with ulimit -n, or with LimitNOFILE= in systemd',
  );
}

/** Limits connections by file descriptors, and by the heap: an idle one is not in the budget. */
export function connectionLimits(): ConnectionLimits {
  const limits = connectionLimitsOfProcess();
  return { ...limits, clients: Math.min(limits.clients, heapLimits().connections) };
}
