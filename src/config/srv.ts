import { resolveHost, resolveService } from '../lib/names.js';

/** Host and port of a service in DNS (RFC 2782). */
export interface SrvTarget {
  /** Without the trailing dot. */
  readonly host: string;
  readonly port: number;
}

/** DNS queries. Tests replace them. */
export interface Resolver {
  /** Rejects if the name does not exist or DNS does not respond. */
  services(name: string): Promise<readonly SrvTarget[]>;
  /** IPv4 and IPv6 addresses of a host. Rejects if it has none. */
  addresses(host: string, signal?: AbortSignal): Promise<readonly string[]>;
}

/** Uses the DNS configuration of the operating system. */
export const systemResolver: Resolver = {
  async services(name) {
    const records = await resolveService(name);
    // Sorted by priority and weight, so that all members use the same order.
    return records
      .toSorted((a, b) => a.priority - b.priority || b.weight - a.weight)
      .map(({ name: host, port }) => ({ host: host.replace(/\.$/, ''), port }));
  },
  addresses: resolveHost,
};

/**
 * Returns the SRV record name as in etcd, such as `_etcd-server._tcp.example.com`, or
 * `_etcd-server-blue._tcp.example.com` if the name is `blue`.
 */
export function srvName(service: string, name: string, domain: string): string {
  return `_${service}${name === '' ? '' : `-${name}`}._tcp.${domain}`;
}

/** Formats host and port as in a URL, with brackets around an IPv6 address. */
export function targetAddress({ host, port }: SrvTarget): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}
