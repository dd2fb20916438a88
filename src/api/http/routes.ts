import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { asError } from '../../lib/errors.js';
import type { Logger } from '../../lib/logger.js';
import { ETCD_CLUSTER_VERSION, ETCD_VERSION } from '../../lib/version.js';
import type { MemberApi } from '../../member/api.js';
import type { Gateway } from '../gateway/gateway.js';
import { admit, DEFAULT_ACCESS, type HttpAccess } from './access.js';
import type { ConsolePages } from './console.js';
import { sendContent, sendJson, sendNotFound, sendText } from './http-server.js';
import { type HealthCounts, type Probe, probes } from './probes.js';

/** The page /metrics. */
export interface MetricsPage {
  readonly contentType: string;
  text(): Promise<string>;
}

export interface HttpRoutesOptions {
  readonly member: MemberApi;
  readonly logger: Logger;
  /** raftkv's version, for the `server` header of each response. */
  readonly version: string;
  readonly health?: HealthCounts;
  /** Without it, /metrics does not exist. */
  readonly metrics?: MetricsPage;
  /** Handles paths below /v3/. */
  readonly gateway?: Gateway;
  /** Answers requests for the web console. */
  readonly console?: ConsolePages | null;
  readonly access?: HttpAccess;
}

/** Answers a request for one path. */
type Route = (query: URLSearchParams, response: ServerResponse) => Promise<void>;

/**
 * Handles HTTP requests on the client port as etcd does: probes, /version, /metrics and the JSON
 * gateway.
 */
export function httpRoutes(options: HttpRoutesOptions): RequestListener {
  const { gateway, version, console } = options;
  const routes = routesOf(options);
  routes.set('/version', async (_query, response) => {
    const versions = {
      etcdserver: ETCD_VERSION,
      etcdcluster: ETCD_CLUSTER_VERSION,
      storage: ETCD_CLUSTER_VERSION,
    };
    sendJson(response, 200, { ...versions, raftkv: version });
  });
  return listenerOf(options, async (request, response) => {
    const path = pathOf(request);
    if (gateway?.handle(path, request, response) || console?.(path, request, response)) return;
    await follow(routes, request, response, console ? ['/console'] : []);
  });
}

/** Handles requests on a separate port for probes and Prometheus (`--listen-metrics-urls`). */
export function metricsRoutes(options: Omit<HttpRoutesOptions, 'gateway'>): RequestListener {
  const routes = routesOf(options);
  return listenerOf(options, (request, response) => follow(routes, request, response));
}

/**
 * Rejects HTTP requests on the gRPC port when HTTP has a port of its own
 * (`--listen-client-http-urls`).
 */
export function servedElsewhere(version: string): RequestListener {
  return (_request, response) => {
    response.setHeader('server', `raftkv/${version}`);
    sendText(
      response,
      421,
      'Misdirected Request: this URL is for gRPC alone, HTTP is at --listen-client-http-urls\n',
    );
  };
}

/** Handles requests for a replica that is not a member yet. Only the liveness probe succeeds. */
export function waitingRoutes(
  options: Pick<HttpRoutesOptions, 'logger' | 'version' | 'access'>,
  reason: () => string,
): RequestListener {
  return listenerOf(options, async (request, response) => {
    if (/^\/livez(\/|$)/.test(pathOf(request))) sendText(response, 200, 'ok\n');
    else sendText(response, 503, `waiting to join a cluster: ${reason()}\n`);
  });
}

function routesOf({
  member,
  logger,
  metrics,
  health = { successes: 0, failures: 0 },
}: HttpRoutesOptions): Map<string, Route> {
  const routes = new Map<string, Route>();
  for (const [path, probe] of probes(member, logger, health)) routes.set(path, routeOf(probe));
  if (metrics) {
    routes.set('/metrics', async (_query, response) =>
      sendContent(response, 200, metrics.contentType, await metrics.text()),
    );
  }
  return routes;
}

function routeOf(probe: Probe): Route {
  return async (query, response) => {
    const { status, text } = await probe(query);
    sendText(response, status, text);
  };
}

async function follow(
  routes: ReadonlyMap<string, Route>,
  request: IncomingMessage,
  response: ServerResponse,
  otherPages: readonly string[] = [],
): Promise<void> {
  const path = pathOf(request);
  const route = routes.get(path);
  if (!route) {
    const pages = [...otherPages, ...routes.keys()].filter((page) => page.lastIndexOf('/') === 0);
    return path === '/' ? sendText(response, 404, overview(pages)) : sendNotFound(response);
  }
  // etcd's handler for /metrics also answers HEAD.
  if (request.method !== 'GET' && !(request.method === 'HEAD' && path === '/metrics')) {
    response.setHeader('allow', 'GET');
    return sendText(response, 405, 'Method Not Allowed\n');
  }
  const [, query = ''] = (request.url ?? '').split('?', 2);
  return route(new URLSearchParams(query), response);
}

/** The text for people who open the address in a browser. The status is 404, as in etcd. */
function overview(pages: readonly string[]): string {
  return (
    '404 page not found\n\n' +
    `This is a member of a raftkv cluster. Pages: ${pages.join(', ')}\n` +
    'For keys, use the client URL with raftkv, etcdctl or another client of etcd, ' +
    'or the JSON API: POST /v3/kv/range\n'
  );
}

/** The decoded path. Not parsed with `URL`, which would throw for malformed input. */
function pathOf({ url = '' }: IncomingMessage): string {
  const [path = ''] = url.replace(/^https?:\/\/[^/?]*/i, '').split('?', 1);
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}

function listenerOf(
  {
    logger,
    version,
    access = DEFAULT_ACCESS,
  }: Pick<HttpRoutesOptions, 'logger' | 'version' | 'access'>,
  serve: (request: IncomingMessage, response: ServerResponse) => Promise<void>,
): RequestListener {
  return (request, response) => {
    response.setHeader('server', `raftkv/${version}`);
    if (!admit(access, request, response)) return;
    serve(request, response).catch((thrown: unknown) => {
      const error = asError(thrown);
      logger.error({ err: error }, 'http request failed unexpectedly');
      if (!response.headersSent) sendText(response, 500, 'Internal Server Error\n');
      else response.destroy();
    });
  };
}
