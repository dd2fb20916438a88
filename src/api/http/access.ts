import type { IncomingMessage, ServerResponse } from 'node:http';
import { isIP } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { shellWord } from '../../lib/shell.js';
import { sendText } from './http-server.js';

/**
 * Defines which HTTP requests are accepted. The restrictions protect the member from malicious web
 * pages, which could reach it through the browser of someone on the same network.
 */
export interface HttpAccess {
  /** Other origins whose pages may send requests (`--cors`); `*` permits all. */
  readonly origins: ReadonlySet<string>;
  /**
   * The host names to which requests may be addressed (`--host-whitelist`). `*` allows any name. If
   * this field is null, only requests from browsers have their host name checked.
   */
  readonly hosts: ReadonlySet<string> | null;
  /** The host names that appear in this member's own URLs. They are always accepted. */
  readonly ownHosts: ReadonlySet<string>;
}

export const DEFAULT_ACCESS: HttpAccess = { origins: new Set(), hosts: null, ownHosts: new Set() };

/**
 * Rejects requests that may have been sent by a web page from another site, and answers CORS
 * preflights. gRPC calls need no such check, because a browser must send a preflight before any
 * cross-origin request that has gRPC's content type. See
 * docs/decisions/0009-reject-requests-of-other-sites.md.
 *
 * @returns false if this function has already answered the request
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
 * Checks the host name of a request to protect against DNS rebinding. In that attack, a web page
 * makes its own host name resolve to this member's address, so that the browser treats the member
 * as the page's own server. The attack is impossible with TLS, because the member's certificate
 * does not contain the attacker's host name.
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
 * Whether a browser may have sent the request.
 *
 * In a DNS rebinding attack, a browser's GET request has neither `Origin` nor `Sec-Fetch-*`
 * headers, so it is recognized by `Accept-Language`. Node's `fetch` sends that header too, but it
 * also sends `Sec-Fetch-Mode` without `Sec-Fetch-Site`. No browser sends that combination, so such
 * a request does not count as a browser's.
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
  // This response is specific to one origin, so tell caches not to reuse it for other origins.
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
    `or allow the name with --host-whitelist ${shellWord(host)}.\n`
  );
}

function unknownOrigin(origin: string | undefined): string {
  const page = origin === undefined ? 'another site' : JSON.stringify(origin);
  return (
    `raftkv does not accept requests from web pages served by ${page}.\n` +
    `To allow them, start the member with --cors ${shellWord(origin ?? '*')}.\n`
  );
}
