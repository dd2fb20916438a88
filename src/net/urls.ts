import { RaftkvError } from '../lib/errors.js';

/**
 * Listening on an address failed. The one-line message tells the operator how to fix the problem.
 */
export class ListenError extends RaftkvError {
  readonly code = 'LISTEN_FAILED';

  constructor(url: string, reason: string, options?: ErrorOptions) {
    super(`cannot listen on ${url}: ${reason}`, options);
  }
}

const HOST_URL = /^https?:\/\/((\[[0-9a-z:.%]+\]|[^:/?#[\]@\s]+):(\d{1,5}))\/?$/i;

/**
 * Parses `http://host:port`, `unix://path`, or their TLS forms `https` and `unixs`. Returns null if
 * the URL is invalid. For a Unix socket, the returned host is `localhost`, so the server's
 * certificate must be valid for that name.
 */
export function parseEndpoint(url: string) {
  const path = /^unixs?:\/\/(.+)$/i.exec(url)?.[1];
  if (path !== undefined) return { path, authority: 'localhost', host: 'localhost', port: 0 };
  const [, authority, host = '', digits] = HOST_URL.exec(url) ?? [];
  const port = Number(digits);
  if (authority === undefined || port > 65_535) return null;
  return { path, authority, host: host.replace(/^\[|\]$/g, ''), port };
}

/** Whether connections to the URL use TLS. */
export function isSecureUrl(url: string): boolean {
  return /^(https|unixs):/i.test(url);
}
