import { asError, RaftkvError } from '../lib/errors.js';
import { ConfigError } from './errors.js';
import type { GatheredOptions } from './flags.js';
import type { Given } from './option.js';
import { options } from './options.js';
import { type Resolver, srvName, type SrvTarget, systemResolver, targetAddress } from './srv.js';
import { advertised, type HostPort, urlsOf } from './urls.js';

/** DNS has no usable records for the members of the cluster. */
class DiscoveryError extends RaftkvError {
  readonly code = 'CONFIG_DISCOVERY_FAILED';
}

/** SRV services, and the scheme of their URLs. */
const SERVICES = [
  ['etcd-server-ssl', 'https'],
  ['etcd-server', 'http'],
] as const;

/**
 * With `--discovery-srv`, looks up the members in DNS and adds them as `--initial-cluster`. A
 * member with data does not need DNS.
 *
 * @param hasData whether a data directory contains a member
 * @throws DiscoveryError, ConfigError
 */
export async function withDiscovered(
  gathered: GatheredOptions,
  hasData: (dataDir: string) => Promise<boolean>,
  resolver: Resolver = systemResolver,
): Promise<GatheredOptions> {
  const { given } = gathered;
  if (textOf(given, 'discoverySrv') === '') return gathered;
  if (await hasData(textOf(given, 'dataDir') || `${textOf(given, 'name')}.raftkv`)) return gathered;
  const members = { place: '--discovery-srv', text: await membersOf(given, resolver) };
  return { ...gathered, given: new Map(given).set('initial-cluster', members) };
}

async function membersOf(given: ReadonlyMap<string, Given>, resolver: Resolver): Promise<string> {
  const domain = textOf(given, 'discoverySrv');
  const name = textOf(given, 'name');
  const own = ownUrls(given);
  const ownAddresses = await Promise.all(
    own.map(async (url) => ({ url, addresses: await addressesOf(url, resolver) })),
  );
  const members: string[] = [];
  const failures: string[] = [];
  let nextNumber = 0;
  let isListed = false;
  for (const [service, scheme] of SERVICES) {
    const recordName = srvName(service, textOf(given, 'discoverySrvName'), domain);
    const targets = await resolver.services(recordName).catch((thrown: unknown) => {
      failures.push(`${recordName}: ${asError(thrown).message}`);
      return [];
    });
    const resolved = await Promise.all(
      targets.map(async (target) => ({ target, addresses: await addressesOf(target, resolver) })),
    );
    for (const { target, addresses } of resolved) {
      const url = `${scheme}://${targetAddress(target)}`;
      const ownUrl = ownAddresses.find((candidate) =>
        candidate.addresses.some((one) => addresses.includes(one)),
      )?.url;
      if (ownUrl !== undefined && ownUrl.isSecure !== (scheme === 'https')) {
        throw new DiscoveryError(
          `bootstrap at ${url} from DNS for ${service} has scheme mismatch with expected peer ` +
            `${ownUrl.url}`,
        );
      }
      isListed ||= ownUrl !== undefined;
      // Members publish their names when they start. Until then they are numbered; skip a number
      // that is this member's name.
      if (ownUrl === undefined && String(nextNumber) === name) nextNumber++;
      members.push(`${ownUrl === undefined ? String(nextNumber++) : name}=${url}`);
    }
  }
  if (members.length === 0) {
    throw new DiscoveryError(`error querying DNS SRV records: ${failures.join('; ')}`);
  }
  if (isListed) return members.join();
  const urls = urlsOf(own).join();
  throw new DiscoveryError(
    `cannot find local member "${name}" (${urls}) in SRV records of ${domain}: ${members.join()}`,
  );
}

/**
 * The host name and its addresses, each with the port. Two URLs that share an entry belong to the
 * same member.
 */
async function addressesOf({ host, port }: SrvTarget, resolver: Resolver): Promise<string[]> {
  const addresses = await resolver.addresses(host).catch(() => []);
  return [host, ...addresses].map((address) => `${address.toLowerCase()} ${port}`);
}

function ownUrls(given: ReadonlyMap<string, Given>): readonly HostPort[] {
  const read = (key: 'initialAdvertisePeerUrls' | 'listenPeerUrls') => {
    const { flag, read } = options[key];
    return read(given.get(flag)?.text, `--${flag}`);
  };
  return read('initialAdvertisePeerUrls') ?? (read('listenPeerUrls') ?? []).map(advertised);
}

function textOf(given: ReadonlyMap<string, Given>, key: keyof typeof options): string {
  return given.get(options[key].flag)?.text ?? options[key].defaultText ?? '';
}

/** @throws ConfigError when --discovery-srv is given with --initial-cluster or --join */
export function checkDiscoveryFlags(given: ReadonlyMap<string, Given>): void {
  if (textOf(given, 'discoverySrv') === '') return;
  if (textOf(given, 'join') !== '') {
    throw new ConfigError('--join and --discovery-srv cannot be used together; remove one');
  }
  if (textOf(given, 'initialCluster') === '') return;
  throw new ConfigError(
    'multiple discovery or bootstrap flags are set. ' +
      'Choose one of "initial-cluster" or "discovery-srv"',
  );
}
