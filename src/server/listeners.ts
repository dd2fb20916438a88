import { ConnectionBudget } from '../admission/connection-budget.js';
import type { MemoryBudget } from '../admission/memory-budget.js';
import type { HttpAccess } from '../api/http/access.js';
import { listenForClients, listenForHttp } from '../api/http/listen.js';
import { httpRoutes, metricsRoutes, servedElsewhere } from '../api/http/routes.js';
import { ConfigError } from '../config/errors.js';
import { heapLimits } from '../config/heap.js';
import { clientSideUrls, type ServerConfig } from '../config/server-config.js';
import { type HostPort, urlsOf, withPort } from '../config/urls.js';
import type { Logger } from '../lib/logger.js';
import { VERSION } from '../lib/version.js';
import type { Member } from '../member/member.js';
import type { MetricsSources } from '../metrics/metrics.js';
import {
  type ConnectionLimits,
  connectionLimitsOfProcess,
  descriptorLimit,
  MIN_DESCRIPTORS,
} from '../net/descriptors.js';
import { assertCanListen } from '../net/listener.js';
import { CallMeters } from '../rpc/call-meters.js';
import type { ServiceTable } from '../rpc/handlers.js';
import type { ServerTls } from '../tls/port-tls.js';

/** What the listeners serve. */
export interface ListenerParts extends Omit<MetricsSources, 'calls' | 'connections' | 'health'> {
  readonly member: Member;
  readonly tables: readonly ServiceTable[];
  /** For https URLs. */
  readonly tls: ServerTls | null;
  readonly logger: Logger;
  readonly budget: MemoryBudget;
  /** gRPC requests wait until it resolves. HTTP requests do not. */
  readonly serving: Promise<void>;
}

/** The URLs have the actual ports. */
export interface ClientListeners {
  readonly clientUrls: readonly string[];
  /** Empty unless `--listen-client-http-urls` is set. */
  readonly httpUrls: readonly string[];
  /** The member's metrics without the process metrics, available even if the member has no port. */
  readonly metrics: () => Promise<string>;
  /** Closes the client connections, so that clients use another member. Metrics stay available. */
  readonly disconnectClients: () => Promise<unknown>;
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
  onOpened: (close: () => unknown) => void,
): Promise<ClientListeners> {
  const { listenClientUrls, listenMetricsUrls, listenClientHttpUrls } = config;
  const { member, tables, tls, logger, budget, serving } = parts;
  const calls = new CallMeters(config.metrics === 'extensive');
  const limits = connectionLimits();
  const connections = new ConnectionBudget(limits.clients);
  const health = { successes: 0, failures: 0 };
  const sources = { ...parts, calls, connections, health };
  const withoutPorts: ClientListeners = {
    clientUrls: [],
    httpUrls: [],
    metrics: async () => (await import('../metrics/metrics.js')).memberMetrics(sources),
    disconnectClients: () => Promise.resolve(),
  };
  if (clientSideUrls(config).length === 0) return withoutPorts;

  const [{ metricsPage }, { Gateway }, { consolePages }] = await Promise.all([
    import('../metrics/metrics.js'),
    import('../api/gateway/gateway.js'),
    import('../api/http/console.js'),
  ]);
  const metrics = metricsPage(sources);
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
  const disconnectClients = () =>
    Promise.all([server.close(shutdownGraceMs), pagesServer.close(shutdownGraceMs)]);
  onOpened(disconnectClients);
  return {
    ...withoutPorts,
    clientUrls: server.addresses,
    httpUrls: pagesServer.addresses,
    disconnectClients,
  };
}

export function httpAccess(config: ServerConfig): HttpAccess {
  const ownUrls = [...config.advertiseClientUrls, ...clientSideUrls(config)];
  return {
    origins: new Set(config.cors),
    hosts: config.hostWhitelist && new Set(config.hostWhitelist.map((host) => host.toLowerCase())),
    ownHosts: new Set(ownUrls.map(({ host }) => host.toLowerCase())),
  };
}

/** @throws ListenError when a port to listen on is in use */
export async function requireFreePorts(config: ServerConfig, signal?: AbortSignal): Promise<void> {
  for (const { url } of [...config.listenPeerUrls, ...clientSideUrls(config)]) {
    await assertCanListen(url, signal);
  }
}

/** Replaces port 0 by a free port, in URLs to listen on and in the advertised client URLs. */
export async function chooseFreePorts(config: ServerConfig): Promise<ServerConfig> {
  // Client URLs with the same host share a port, because they differ only in their scheme.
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
  return {
    ...config,
    listenClientUrls,
    advertiseClientUrls,
    listenMetricsUrls: await withFreePorts(config.listenMetricsUrls),
    listenClientHttpUrls: await withFreePorts(config.listenClientHttpUrls),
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

/**
 * Limits connections by file descriptors and by heap size, because idle connections are not charged
 * to the memory budget.
 */
export function connectionLimits(): ConnectionLimits {
  const limits = connectionLimitsOfProcess();
  return { ...limits, clients: Math.min(limits.clients, heapLimits().connections) };
}
