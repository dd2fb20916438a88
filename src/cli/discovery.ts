import { type Resolver, srvName, systemResolver, targetAddress } from '../config/srv.js';
import { asError } from '../lib/errors.js';
import { commandError } from './failure.js';
import { note } from './stdio.js';

/** SRV services, and the scheme of their endpoints. */
const SERVICES = [
  ['etcd-client-ssl', 'https'],
  ['etcd-client', 'http'],
] as const;

export interface SrvDiscovery {
  readonly domain: string;
  /** `--discovery-srv-name`. Can be empty. */
  readonly serviceName: string;
  /** `--insecure-discovery`: include endpoints without TLS. */
  readonly isInsecure: boolean;
}

/** Looks up endpoints in SRV records, as etcdctl does. @throws Failure */
export async function discoverEndpoints(
  { domain, serviceName, isInsecure }: SrvDiscovery,
  resolver: Resolver = systemResolver,
): Promise<readonly string[]> {
  const endpoints: string[] = [];
  const failures: string[] = [];
  for (const [service, scheme] of SERVICES) {
    try {
      const targets = await resolver.services(srvName(service, serviceName, domain));
      endpoints.push(...targets.map((target) => `${scheme}://${targetAddress(target)}`));
    } catch (thrown) {
      failures.push(asError(thrown).message);
    }
  }
  if (failures.length === SERVICES.length) {
    throw commandError(`dns lookup errors: ${failures.join(' and ')}`);
  }
  if (isInsecure) return endpoints;
  const isTaken = (endpoint: string) => endpoint.startsWith('https:');
  for (const endpoint of endpoints) {
    if (!isTaken(endpoint)) note(`ignoring discovered insecure endpoint "${endpoint}"`);
  }
  return endpoints.filter(isTaken);
}
