import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import type { Logger } from '../../lib/logger.js';
import { ETCD_CLUSTER_VERSION, ETCD_VERSION } from '../../lib/version.js';
import type { MemberApi } from '../../member/api.js';
import { ProtocolText } from '../../rpc/status.js';
import type { Gateway } from '../gateway/gateway.js';
import { admit, DEFAULT_ACCESS, type HttpAccess } from './access.js';
import type { ConsolePages } from './console.js';
import { sendText } from './http-server.js';
import { type HealthCounts, type Page, probes } from './probes.js';

/** The page /metrics. */
export interface MetricsPage {
  readonly contentType: string;
  text(): Promise<string>;
}

interface ListenerOptions {
  readonly logger: Logger;
  /** raftkv's version, for the `server` header of each response. */
  readonly version: string;
  readonly access?: HttpAccess;
}

export interface HttpRoutesOptions extends ListenerOptions {
  readonly member: MemberApi;
  readonly health?: HealthCounts;
  /** Provides the content of /metrics. If this option is not set, /metrics is not served. */
  readonly metrics?: MetricsPage;
  /** Handles paths below /v3/. */
  readonly gateway?: Gateway;
  /** Answers requests for the web console. */
  readonly console?: ConsolePages | null;
}

/**
 * Handles HTTP requests on the client port as etcd does: probes, /version, /metrics and the JSON
 * gateway.
 */
export function httpRoutes(options: HttpRoutesOptions): RequestListener {
  const { gateway, version, console } = options;
  const pages = monitoringPages(options);
  const text = JSON.stringify({
    etcdserver: ETCD_VERSION,
    etcdcluster: ETCD_CLUSTER_VERSION,
    storage: ETCD_CLUSTER_VERSION,
    raftkv: version,
  });
  pages.set('/version', async () => ({ status: 200, text, contentType: 'application/json' }));
  return createListener(options, async (path, request, response) => {
    if (gateway?.handle(path, request, response) || console?.(path, request, response)) return;
    await sendPage(pages, path, response, console ? ['/console'] : []);
  });
}

/** Handles requests on a separate port for probes and Prometheus (`--listen-metrics-urls`). */
export function metricsRoutes(options: Omit<HttpRoutesOptions, 'gateway'>): RequestListener {
  const pages = monitoringPages(options);
  return createListener(options, (path, _request, response) => sendPage(pages, path, response));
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
      'Misdirected Request: this URL serves only gRPC; ' +
        'send HTTP requests to a URL listed in --listen-client-http-urls\n',
    );
  };
}

/**
 * Handles requests while this process (started with `--join`) is not a member yet. Only the
 * liveness probe succeeds.
 */
export function waitingRoutes(options: ListenerOptions, reason: () => string): RequestListener {
  return createListener(options, async (path, _request, response) => {
    if (/^\/livez(\/|$)/.test(path)) sendText(response, 200, 'ok\n');
    else sendText(response, 503, `${ProtocolText.waiting}${reason()}\n`);
  });
}

function monitoringPages(options: HttpRoutesOptions): Map<string, Page> {
  const { member, logger, metrics, health = { successes: 0, failures: 0 } } = options;
  const pages = new Map(probes(member, logger, health));
  if (metrics) {
    const { contentType } = metrics;
    pages.set('/metrics', async () => ({ status: 200, text: await metrics.text(), contentType }));
  }
  return pages;
}

async function sendPage(
  pages: ReadonlyMap<string, Page>,
  path: string,
  response: ServerResponse,
  otherPaths: readonly string[] = [],
): Promise<void> {
  const { method, url = '' } = response.req;
  const page = pages.get(path);
  if (!page) {
    const hint = path === '/' ? overview([...otherPaths, ...pages.keys()]) : '';
    return sendText(response, 404, `404 page not found\n${hint}`);
  }
  // etcd's handler for /metrics also answers HEAD.
  if (method !== 'GET' && !(method === 'HEAD' && path === '/metrics')) {
    response.setHeader('allow', 'GET');
    return sendText(response, 405, 'Method Not Allowed\n');
  }
  const [, query] = url.split('?', 2);
  const { status, text, contentType } = await page(new URLSearchParams(query));
  sendText(response, status, text, contentType);
}

/**
 * Returns the text that people see when they open the member's root URL in a browser. The text is
 * sent with status 404, because etcd returns 404 for that URL.
 */
function overview(paths: readonly string[]): string {
  const topLevel = paths.filter((path) => path.lastIndexOf('/') === 0);
  return (
    `\nThis is a member of a raftkv cluster. Pages: ${topLevel.join(', ')}\n` +
    'To read or write keys, use this URL with raftkv, etcdctl or another etcd client, ' +
    'or use the JSON API: POST /v3/kv/range\n'
  );
}

/**
 * Extracts and decodes the path of a request. It does not use `URL`, which would throw for
 * malformed input.
 */
function decodePath(url = ''): string {
  const [path = ''] = url.replace(/^https?:\/\/[^/?]*/i, '').split('?', 1);
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}

function createListener(
  { logger, version, access = DEFAULT_ACCESS }: ListenerOptions,
  serve: (path: string, request: IncomingMessage, response: ServerResponse) => Promise<void>,
): RequestListener {
  return (request, response) => {
    response.setHeader('server', `raftkv/${version}`);
    if (!admit(access, request, response)) return;
    serve(decodePath(request.url), request, response).catch((err: unknown) => {
      logger.error({ err }, 'http request failed unexpectedly');
      if (!response.headersSent) sendText(response, 500, 'Internal Server Error\n');
      else response.destroy();
    });
  };
}
