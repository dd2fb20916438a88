import type { IncomingMessage, ServerResponse } from 'node:http';
import { isIP } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { sendText } from './http-server.js';

/**
 * Which HTTP requests are accepted. The restrictions protect against web pages that someone in this
 * network opens in a browser.
 */
export interface HttpAccess {
  /** Other origins whose pages may send requests (`--cors`); `*` permits all. */
  readonly origins: ReadonlySet<string>;
  /**
   * The host names that requests may use (`--host-whitelist`); `*` accepts any. Null accepts any
   * name, except in requests from browsers.
   */
  readonly hosts: ReadonlySet<string> | null;
  /** The hosts in the URLs of this member, which are always accepted. */
  readonly ownHosts: ReadonlySet<string>;
}

export const DEFAULT_ACCESS: HttpAccess = { origins: new Set(), hosts: null, ownHosts: new Set() };

/**
 * Rejects requests that a page of another site may have sent, and answers CORS preflights. gRPC
 * calls need no such check, because a browser sends a request with gRPC's content type to another
 * origin only after a preflight. See docs/decisions/0009-reject-requests-of-other-sites.md.
 *
 * @returns false when the request was answered
 */
export function admit(
  access: HttpAccess,
  request: IncomingMessage,
  response: ServerResponse,
): boolean {
  const { origins } = access;
  const { origin } = request.headers;
  const isListed = origins.has('*') || (origin !== undefined && origins.has(origin));
  const host = withoutPort(readAuthority(request));
  if (!isHostAccepted(access, host, request, isListed)) {
    sendText(response, 421, unknownHost(host));
    return false;
  }
  if (!isListed && isFromOtherOrigin(request)) {
    sendText(response, 403, unknownOrigin(origin));
    return false;
  }
  if (isListed) allowOrigin(response, origins.has('*') ? '*' : (origin as string));
  if (request.method !== 'OPTIONS') return true;
  response.writeHead(200, { 'content-length': 0 }).end();
  return false;
}

/**
 * Protects against DNS rebinding: a page points its own host name at this member's address, so that
 * the browser treats the member as the page's own server. With TLS this is impossible, because the
 * certificate of the member does not contain that name.
 */
function isHostAccepted(
  { hosts, ownHosts }: HttpAccess,
  host: string,
  request: IncomingMessage,
  isListed: boolean,
): boolean {
  if ((request.socket as Partial<TLSSocket>).encrypted === true) return true;
  if (hosts === null ? isListed || !isFromBrowser(request) : hosts.has('*') || hosts.has(host)) {
    return true;
  }
  return isIP(host) !== 0 || /^(?:.+\.)?localhost$/.test(host) || ownHosts.has(host);
}

/**
 * Whether a browser may have sent the request. After DNS rebinding, browsers send no `Sec-Fetch-*`
 * headers, and no `Origin` with GET, but they always send `Accept-Language`. The fetch function of
 * Node.js sends that header too. It can be recognized because, unlike any browser, it sends
 * `Sec-Fetch-Mode` without `Sec-Fetch-Site`.
 */
function isFromBrowser({ method, headers }: IncomingMessage): boolean {
  if (headers.origin !== undefined || headers['sec-fetch-site'] !== undefined) return true;
  const isRead = method === 'GET' || method === 'HEAD';
  return (
    isRead && headers['accept-language'] !== undefined && headers['sec-fetch-mode'] === undefined
  );
}

function isFromOtherOrigin(request: IncomingMessage): boolean {
  const { origin, 'sec-fetch-site': site } = request.headers;
  if (site !== undefined) {
    return site !== 'same-origin' && site !== 'none' && !isNavigation(request);
  }
  return origin !== undefined && origin.replace(/^https?:\/\//, '') !== readAuthority(request);
}

/**
 * Whether the request results from the user following a link. Such a request is harmless, because
 * the page with the link cannot read the response.
 */
function isNavigation({ method, headers }: IncomingMessage): boolean {
  return (
    method === 'GET' &&
    headers['sec-fetch-mode'] === 'navigate' &&
    headers['sec-fetch-dest'] === 'document'
  );
}

function allowOrigin(response: ServerResponse, origin: string): void {
  response.setHeader('access-control-allow-headers', 'accept, content-type, authorization');
  response.setHeader('access-control-allow-methods', 'POST, GET, OPTIONS, PUT, DELETE');
  response.setHeader('access-control-allow-origin', origin);
  // A cache must not use the response for another origin.
  if (origin !== '*') response.setHeader('vary', 'Origin');
}

/**
 * Returns the host and port that the client has addressed. HTTP/2 sends them in the pseudo-header
 * `:authority`.
 */
function readAuthority({ headers }: IncomingMessage): string {
  return (headers.host ?? String(headers[':authority'] ?? '')).toLowerCase();
}

function withoutPort(authority: string): string {
  return /^\[([^\]]*)\](:\d+)?$/.exec(authority)?.[1] ?? authority.replace(/:\d*$/, '');
}

function unknownHost(host: string): string {
  const name = JSON.stringify(host);
  return (
    `raftkv does not accept requests for the host name ${name}, ` +
    'because they could come from a malicious web page (DNS rebinding).\n' +
    'Use an address or an advertised name of this member, ' +
    `or allow the name with --host-whitelist ${name}.\n`
  );
}

function unknownOrigin(origin: string | undefined): string {
  const page = origin === undefined ? 'another site' : JSON.stringify(origin);
  return (
    `raftkv does not accept requests from web pages of ${page}.\n` +
    `To allow them, start the member with --cors ${JSON.stringify(origin ?? '*')}.\n`
  );
}
