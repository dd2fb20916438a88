import { asError } from '../lib/errors.js';
import { resolveHost, resolveService } from '../lib/names.js';
import { type HostPort, tcpUrl } from './urls.js';

/** Host and port of a service in DNS (RFC 2782). */
export interface SrvTarget {
  /** Without the trailing dot. */
  readonly host: string;
  readonly port: number;
}

/** Performs DNS queries. Tests substitute their own implementation. */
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
    // Put the preferred targets first: sort by ascending priority, and within one priority by
    // descending weight (RFC 2782).
    return records
      .toSorted((a, b) => a.priority - b.priority || b.weight - a.weight)
      .map(({ name: host, port }) => ({ host: host.replace(/\.$/, ''), port }));
  },
  addresses: resolveHost,
};

/**
 * Looks up the SRV records of a service as etcd does: first the records for TLS endpoints, such as
 * `_etcd-server-ssl._tcp.example.com`, and then those for endpoints without TLS, such as
 * `_etcd-server._tcp.example.com`.
 *
 * @param suffix the value of `--discovery-srv-name`. For example, the suffix `blue` turns
 *   `_etcd-server` into `_etcd-server-blue`
 * @returns the URLs that were found, and a message for each lookup that has failed
 */
export async function lookUpService(
  resolver: Resolver,
  service: 'etcd-server' | 'etcd-client',
  suffix: string,
  domain: string,
) {
  const urls: HostPort[] = [];
  const failures: string[] = [];
  for (const isSecure of [true, false]) {
    const name = `_${service}${isSecure ? '-ssl' : ''}${suffix && `-${suffix}`}._tcp.${domain}`;
    try {
      for (const { host, port } of await resolver.services(name)) {
        urls.push(tcpUrl(host, port, isSecure));
      }
    } catch (thrown) {
      failures.push(`${name}: ${asError(thrown).message}`);
    }
  }
  return { urls, failures };
}
