import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { LRUCache } from 'lru-cache';
import { parseAddress } from '../config/self-management.js';
import { type Resolver, systemResolver } from '../config/srv.js';
import { type HostPort, withHost } from '../config/urls.js';
import { DISCOVERY_TIMEOUT_MS } from '../lib/limits.js';
import { isLoopback } from '../lib/names.js';
import { within } from '../net/within.js';

/**
 * How long discovery waits for DNS to resolve one name. The limit keeps one unanswered lookup from
 * delaying the results for the other names.
 */
const NAME_WAIT_MS = 1_000;

/**
 * The result of the last DNS lookup of each name. It is used if a new lookup does not finish within
 * NAME_WAIT_MS.
 */
const lastResults = new LRUCache<string, readonly string[]>({ max: 1_000, ttl: 60_000 });

/** The address of a replica. */
export interface Discovered extends HostPort {
  /**
   * The host name that was resolved to this address. The replica's certificate must be valid for
   * this name.
   */
  readonly name: string;
}

/**
 * Looks up the IP addresses of the replicas in DNS. If a name has no address, the unresolved name
 * is returned instead, so that it counts as an unreachable replica.
 *
 * @param entries a function that lists the hosts to look up, each as `host:port` or as a URL
 * @param own the peer URL that this replica listens on
 * @throws ConfigError if an entry is malformed. Also throws if `entries` rejects or if discovery
 *   times out.
 */
export async function discoverAddresses(
  entries: () => Promise<readonly string[]>,
  own: HostPort,
  signal: AbortSignal,
  resolver: Pick<Resolver, 'addresses'> = systemResolver,
): Promise<Discovered[]> {
  /**
   * Returns the addresses of a host. The list is empty if the host has no address, or if its first
   * lookup has not finished yet.
   */
  const lookUp = async (host: string) => {
    const lookup = resolver.addresses(host, signal).catch(() => []);
    const recorded = lookup.then((addresses) => lastResults.set(host, addresses));
    await within(NAME_WAIT_MS, recorded, signal);
    return lastResults.get(host) ?? [];
  };
  const resolve = async (entry: string): Promise<Discovered[]> => {
    const at = parseAddress('discover', entry, own.isSecure);
    const all = at.socketPath === null ? await lookUp(at.host) : [];
    // A peer with both IPv4 and IPv6 addresses might listen on only one family, so prefer the
    // family that this replica listens on.
    const preferred = all.filter((address) => isIP(address) === (isIP(own.host) || 4));
    const hosts = preferred.length > 0 ? preferred : all;
    const addresses = hosts.length > 0 ? hosts.map((host) => withHost(at, host)) : [at];
    return addresses.map((address) => ({ ...address, name: at.host || 'localhost' }));
  };
  const resolveAll = async () => (await Promise.all((await entries()).map(resolve))).flat();
  const found = await within(DISCOVERY_TIMEOUT_MS, resolveAll(), signal);
  if (signal.aborted) throw new Error('this replica is stopping');
  if (found === null) throw new Error(`no result within ${DISCOVERY_TIMEOUT_MS / 1000} s`);
  return found;
}

/**
 * Returns the address at which the other replicas can reach this machine. This is normally the
 * source address of the route to those replicas. If there is no route, this function returns the
 * machine's external address, or null if the machine does not have exactly one. IPv6 addresses
 * count only if there is no external IPv4 address.
 */
export async function ownAddress(replicas: readonly HostPort[]): Promise<string | null> {
  const routed = await routedAddress(replicas);
  if (routed) return routed;
  // Skip IPv6 addresses with a scope id, because they are valid only on their own link.
  const all = Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .filter(({ internal, scopeid }) => !internal && !scopeid);
  const ipv4 = all.filter(({ family }) => family === 'IPv4');
  const [only, ...others] = ipv4.length > 0 ? ipv4 : all;
  return others.length === 0 ? (only?.address ?? null) : null;
}

/** The address from which this machine reaches the other replicas. Null if there is no route. */
export async function routedAddress(replicas: readonly HostPort[]): Promise<string | null> {
  // Prefer a replica that is not at a loopback address. The list can include this machine, whose
  // name often resolves to a loopback address. The route to such an address would make this
  // function return a loopback address, which other machines cannot reach.
  const remote = replicas.filter(({ host }) => !isLoopback(host));
  const target = (remote.length > 0 ? remote : replicas).find(({ host }) => isIP(host) !== 0);
  if (!target) return null;
  // Connecting a datagram socket selects a route, and sends nothing.
  const socket = createSocket(isIP(target.host) === 6 ? 'udp6' : 'udp4');
  try {
    socket.connect(target.port, target.host);
    await once(socket, 'connect');
    return socket.address().address;
  } catch {
    return null;
  } finally {
    socket.close();
  }
}
