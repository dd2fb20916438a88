import { ConnectionBudget } from '../admission/connection-budget.js';
import type { MemoryBudget } from '../admission/memory-budget.js';
import type { HttpAccess } from '../api/http/access.js';
import { listenForClients, listenForHttp } from '../api/http/listen.js';
import { httpRoutes, metricsRoutes, servedElsewhere } from '../api/http/routes.js';
import { ConfigError } from '../config/errors.js';
import { heapLimits } from '../config/heap.js';
import { clientSideUrls, type ServerConfig } from '../config/server-config.js';
import { type HostPort, toUrls, withPort } from '../config/urls.js';
import type { Resources } from '../lib/resources.js';
import { VERSION } from '../lib/version.js';
import type { Member } from '../member/member.js';
import type { MetricsSources } from '../metrics/metrics.js';
import { connectionLimitsOfProcess, descriptorLimit, MIN_DESCRIPTORS } from '../net/descriptors.js';
import { assertCanListen } from '../net/listener.js';
import type { ServiceTable } from '../rpc/handlers.js';
import { API, type Setup } from './keys.js';

/** The components that the listeners need in order to serve requests. */
export interface ListenerParts extends Omit<MetricsSources, 'connections' | 'health'> {
  readonly member: Member;
  readonly table: ServiceTable;
  readonly budget: MemoryBudget;
  /** gRPC requests wait until this promise resolves. HTTP requests do not wait. */
  readonly serving: Promise<void>;
}

/**
 * Starts the servers for gRPC, HTTP and metrics. An embedded member may have none of these servers,
 * in which case their modules are not loaded.
 *
 * @throws ListenError
 */
export async function openClientListeners(
  setup: Setup,
  parts: ListenerParts,
  resources: Resources,
) {
  const { config, clientTls } = setup;
  const { listenClientHttpUrls, shutdownGraceMs } = config;
  const { member, table, budget, serving, calls } = parts;
  const logger = setup.logger.child(API);
  const limits = connectionLimits();
  const connections = new ConnectionBudget(limits.clients);
  const health = { successes: 0, failures: 0 };
  const sources = { ...parts, connections, health };
  const metrics = async () => (await import('../metrics/page.js')).memberMetricsText(sources);
  if (clientSideUrls(config).length === 0) {
    return { metrics, clientUrls: [], httpUrls: [], disconnectClients: null };
  }

  const [{ metricsPage }, { Gateway }, { consolePages }] = await Promise.all([
    import('../metrics/page.js'),
    import('../api/gateway/gateway.js'),
    import('../api/http/console.js'),
  ]);
  const access = httpAccess(config);
  const routes = {
    member,
    logger,
    version: VERSION,
    metrics: metricsPage(sources),
    health,
    access,
  };
  const port = { tls: clientTls?.server ?? null, connections, budget, logger };

  const metricsServer = await listenForHttp({
    ...port,
    listenUrls: toUrls(config.listenMetricsUrls),
    http: metricsRoutes(routes),
    connections: new ConnectionBudget(limits.metrics),
  });
  resources.add(() => metricsServer.close(0));

  const grpc = { table, maxRequestBytes: config.maxRequestBytes, meters: calls, logger, serving };
  const timelineId = () => member.timelineId;
  const gateway = new Gateway({ ...grpc, console: config.console, timelineId });
  const console = config.console === 'off' ? null : consolePages();
  // The console needs the JSON API, so it is served only if the gateway is enabled.
  const http = httpRoutes(config.enableGrpcGateway ? { ...routes, gateway, console } : routes);
  const httpServer = await listenForHttp({
    ...port,
    listenUrls: toUrls(listenClientHttpUrls),
    http,
  });
  resources.add(() => httpServer.close(0));
  const server = await listenForClients({
    ...port,
    ...grpc,
    listenUrls: toUrls(config.listenClientUrls),
    http: listenClientHttpUrls.length > 0 ? servedElsewhere(VERSION) : http,
    onDrain: () => gateway.drain(),
    maxConcurrentStreams: config.maxConcurrentStreams,
    keepaliveIntervalMs: config.grpcKeepaliveIntervalMs,
    keepaliveTimeoutMs: config.grpcKeepaliveTimeoutMs,
    keepaliveMinTimeMs: config.grpcKeepaliveMinTimeMs,
  });
  /** Closes the client connections, so that clients use another member. Metrics stay available. */
  const disconnectClients = () =>
    Promise.all([server.close(shutdownGraceMs), httpServer.close(shutdownGraceMs)]);
  resources.add(disconnectClients);
  return {
    metrics,
    clientUrls: server.addresses,
    httpUrls: httpServer.addresses,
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

/**
 * Replaces port 0 with a free port in the client, metrics and HTTP listen URLs. An advertised
 * client URL with port 0 gets the port of the corresponding listen URL.
 */
export async function chooseFreePorts(config: ServerConfig): Promise<ServerConfig> {
  const listenClientUrls = await withFreePorts(config.listenClientUrls);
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

async function withFreePorts(urls: readonly HostPort[]): Promise<HostPort[]> {
  // Choose one free port per host. Two URLs with port 0 and the same host differ only in their
  // scheme, so they can share the port.
  const ports = new Map<string, number>();
  for (const { url, host } of urls.filter(needsPort)) ports.set(host, await assertCanListen(url));
  return urls.map((at) => (needsPort(at) ? withPort(at, ports.get(at.host) ?? 0) : at));
}

export function requireDescriptors(): void {
  const limit = descriptorLimit();
  if (limit >= MIN_DESCRIPTORS) return;
  throw new ConfigError(
    `this process can open only ${limit} files, but a member needs at least ${MIN_DESCRIPTORS}; ` +
      'raise the limit with ulimit -n, or with LimitNOFILE= in systemd',
  );
}

/**
 * Limits the number of connections according to the available file descriptors and the heap size.
 * The heap size matters here because idle connections use memory that is not charged to the memory
 * budget.
 */
export function connectionLimits() {
  const limits = connectionLimitsOfProcess();
  return { ...limits, clients: Math.min(limits.clients, heapLimits().connections) };
}
