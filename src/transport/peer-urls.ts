/**
 * The peer URLs that a member can connect to: `http://host:port`, https, `unix://path` or unixs.
 */
export const PEER_URL = /^(https?:\/\/[^/\s]+:\d+|unixs?:\/\/.+)$/i;

/** Returns the socket path, or the host and port, to connect to for a peer URL. */
export function dialTargetOf(
  url: string,
): { readonly path: string } | { readonly host: string; readonly port: number } {
  const path = /^unixs?:\/\/(.+)$/i.exec(url)?.[1];
  return path === undefined
    ? { host: hostOf(url), port: Number(/:(\d+)\/?$/.exec(url)?.[1]) }
    : { path };
}

/** The `:authority` of calls. */
export function authorityOf(url: string): string {
  return /^https?:\/\/([^/]+)/i.exec(url)?.[1] ?? 'localhost';
}

/**
 * The host that the certificate of the member at `url` must be valid for. For a Unix socket this is
 * localhost.
 */
export function hostOf(url: string): string {
  const [, host = 'localhost'] = /^https?:\/\/(.*):\d+\/?$/i.exec(url) ?? [];
  return host.replace(/^\[|\]$/g, '');
}
