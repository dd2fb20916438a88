import { ConfigError } from './errors.js';

/** A URL to listen on or to advertise. */
export interface HostPort {
  /** Without a trailing slash. */
  readonly url: string;
  /** A name or an address. IPv6 addresses have no brackets. Empty for a Unix domain socket. */
  readonly host: string;
  /** 0 means any free port. The port is also 0 for a Unix domain socket. */
  readonly port: number;
  /** Whether the scheme is `https` or `unixs`. */
  readonly isSecure: boolean;
  /** The path of the Unix domain socket, or null for a TCP URL. */
  readonly socketPath: string | null;
}

/**
 * Parses an `http://host:port`, `https://host:port`, `unix://path` or `unixs://path` URL.
 * @throws ConfigError
 */
export function parseUrl(option: string, text: string): HostPort {
  const isSecure = /^(https|unixs):/i.test(text);
  const [, socketPath] = /^unixs?:\/\/(.+)$/i.exec(text) ?? [];
  if (socketPath) return { url: text, host: '', port: 0, isSecure, socketPath };
  const [, ipv6, host = ipv6, digits] =
    /^https?:\/\/(?:\[([0-9a-f:.%]+)\]|([^/:@?#[\]\s]+)):(\d{1,5})\/?$/i.exec(text) ?? [];
  const port = Number(digits);
  if (host && port <= 65_535) {
    return { url: text.replace(/\/$/, ''), host, port, isSecure, socketPath: null };
  }
  const problem = host ? '; the port must be between 0 and 65535' : urlProblem(text);
  throw new ConfigError(`${option}: expected http://host:port, found "${text}"${problem}`);
}

function urlProblem(text: string): string {
  if (/^unixs?:/i.test(text)) return '; add the socket path, as in unix:///run/raftkv.sock';
  if (text === '') return '; remove the empty entry';
  if (!text.includes('://')) return '; add http:// in front';
  if (/^https?:\/\/(\[[^\]]*\]|[^/:]+)\/?$/.test(text)) return '; the port is missing';
  if (/^https?:\/\/[^/]+\/./.test(text)) return '; remove the path';
  return '';
}

/** Parses a comma-separated list of URLs, and drops duplicates. @throws ConfigError */
export function parseUrls(option: string, text: string): HostPort[] {
  const urls = text.split(',').map((part) => parseUrl(option, part.trim()));
  return [...new Map(urls.map((at) => [at.url, at])).values()];
}

/** Whether the host stands for all addresses of the machine. */
export function isWildcard(host: string): boolean {
  return host === '0.0.0.0' || host === '::';
}

/** Derives the URL to advertise from a listen URL. A wildcard host becomes localhost. */
export function advertised(listen: HostPort): HostPort {
  return isWildcard(listen.host) ? withHost(listen, 'localhost') : listen;
}

/** Formats host and port as in a URL, with brackets around an IPv6 address. */
export function formatAddress(host: string, port: number): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

export function tcpUrl(host: string, port: number, isSecure: boolean): HostPort {
  const url = `${isSecure ? 'https' : 'http'}://${formatAddress(host, port)}`;
  return { url, host, port, isSecure, socketPath: null };
}

export function withPort(at: HostPort, port: number): HostPort {
  return tcpUrl(at.host, port, at.isSecure);
}

export function toUrls(addresses: readonly HostPort[]): string[] {
  return addresses.map(({ url }) => url);
}

/** Whether two lists contain the same URLs, in any order. */
export function hasSameUrls(urls: readonly string[], other: readonly string[]): boolean {
  return urls.toSorted().join() === other.toSorted().join();
}

export function withHost(at: HostPort, host: string): HostPort {
  return tcpUrl(host, at.port, at.isSecure);
}

const S3_URL = /^s3:\/\/([\w.-]+)(?:\/([^?#]*))?$/;

/** Returns null if the text is a file path rather than an S3 URL. */
export function parseS3Url(text: string): { bucket: string; key: string } | null {
  const [, bucket, key = ''] = S3_URL.exec(text) ?? [];
  return bucket === undefined ? null : { bucket, key };
}
