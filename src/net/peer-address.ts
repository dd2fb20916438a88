import { isIP } from 'node:net';

interface Ends {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
}

/**
 * Converts an IPv4-mapped address such as `::ffff:10.0.0.7` to `10.0.0.7`. A listener for both IPv4
 * and IPv6 sees IPv4 clients in the mapped form.
 */
export function unmapped(address: string): string {
  return address.replace(/^::ffff:(?=\d+\.)/i, '');
}

/** Converts an IPv6 address to its short form. Returns any other host unchanged. */
export function shortHost(host: string): string {
  return isIP(host) === 6 ? new URL(`http://[${host}]`).hostname.slice(1, -1) : host;
}

/** The IP address of the client. Undefined for a Unix socket. */
export function remoteIp({ remoteAddress }: Ends): string | undefined {
  return remoteAddress && unmapped(remoteAddress);
}

/** The address of the client: `10.0.0.7:51234`, `[2001:db8::7]:51234`, or `@` for a Unix socket. */
export function formatRemoteAddress(connection: object): string {
  const { remotePort } = connection as Ends;
  const remoteAddress = remoteIp(connection);
  if (remoteAddress === undefined) return '@';
  return `${remoteAddress.includes(':') ? `[${remoteAddress}]` : remoteAddress}:${remotePort ?? 0}`;
}

export function withoutPort(address: string): string {
  return address.replace(/:\d+$/, '');
}
