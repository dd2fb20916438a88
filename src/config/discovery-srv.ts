import { RaftkvError } from '../lib/errors.js';
import { ConfigError } from './errors.js';
import type { GatheredOptions } from './flags.js';
import { type OptionKey, options } from './options.js';
import { lookUpService, type Resolver, systemResolver } from './srv.js';
import { advertised, type HostPort, toUrls } from './urls.js';

/** DNS has no usable records for the members of the cluster. */
class DiscoveryError extends RaftkvError {
  readonly code = 'CONFIG_DISCOVERY_FAILED';
}

type GivenOptions = GatheredOptions['given'];

/**
 * If `--discovery-srv` is set, looks up the members in DNS and adds them to the options as the
 * value of `--initial-cluster`. The lookup is skipped if this member already has data.
 *
 * @param hasData returns whether the given data directory contains a member's data
 * @throws DiscoveryError, ConfigError
 */
export async function withDiscovered(
  gathered: GatheredOptions,
  hasData: (dataDir: string) => Promise<boolean>,
  resolver: Resolver = systemResolver,
): Promise<GatheredOptions> {
  const { given } = gathered;
  if (optionText(given, 'discoverySrv') === '') return gathered;
  if (await hasData(optionText(given, 'dataDir') || `${optionText(given, 'name')}.raftkv`)) {
    return gathered;
  }
  const members = { place: '--discovery-srv', text: await discoverMembers(given, resolver) };
  return { ...gathered, given: new Map(given).set('initial-cluster', members) };
}

/** Returns the text for `--initial-cluster`. */
async function discoverMembers(given: GivenOptions, resolver: Resolver): Promise<string> {
  const domain = optionText(given, 'discoverySrv');
  const name = optionText(given, 'name');
  const suffix = optionText(given, 'discoverySrvName');
  const { urls, failures } = await lookUpService(resolver, 'etcd-server', suffix, domain);
  if (urls.length === 0) {
    throw new DiscoveryError(`error querying DNS SRV records: ${failures.join('; ')}`);
  }
  const own = await withAddresses(ownUrls(given), resolver);
  const members: string[] = [];
  let nextNumber = 0;
  let isListed = false;
  for (const { url, port, isSecure, addresses } of await withAddresses(urls, resolver)) {
    const ownUrl = own.find(
      (other) =>
        other.port === port && other.addresses.some((address) => addresses.includes(address)),
    );
    if (ownUrl === undefined) {
      // DNS does not give the names of the other members, so use numbers as placeholders until
      // those members start and publish their names. Skip a number that equals this member's name.
      if (String(nextNumber) === name) nextNumber++;
      members.push(`${nextNumber++}=${url}`);
    } else if (ownUrl.isSecure === isSecure) {
      isListed = true;
      members.push(`${name}=${url}`);
    } else {
      throw new DiscoveryError(
        `bootstrap at ${url} from DNS has scheme mismatch with expected peer ${ownUrl.url}`,
      );
    }
  }
  if (isListed) return members.join();
  throw new DiscoveryError(
    `cannot find local member "${name}" (${toUrls(own).join()}) ` +
      `in SRV records of ${domain}: ${members.join()}`,
  );
}

/** Adds to each URL the list of its host's addresses. The list includes the host name itself. */
function withAddresses(urls: readonly HostPort[], resolver: Resolver) {
  return Promise.all(
    urls.map(async (at) => {
      const resolved = await resolver.addresses(at.host).catch(() => []);
      return { ...at, addresses: [at.host.toLowerCase(), ...resolved] };
    }),
  );
}

function ownUrls(given: GivenOptions): readonly HostPort[] {
  const read = (key: 'initialAdvertisePeerUrls' | 'listenPeerUrls') => {
    const { flag, read } = options[key];
    return read(given.get(flag)?.text, `--${flag}`);
  };
  return read('initialAdvertisePeerUrls') ?? (read('listenPeerUrls') ?? []).map(advertised);
}

function optionText(given: GivenOptions, key: OptionKey): string {
  return given.get(options[key].flag)?.text ?? options[key].defaultText ?? '';
}

/** @throws ConfigError when --discovery-srv is given with --initial-cluster or --join */
export function checkDiscoveryFlags(given: GivenOptions): void {
  if (optionText(given, 'discoverySrv') === '') return;
  if (optionText(given, 'join') !== '') {
    throw new ConfigError('--join and --discovery-srv cannot be used together; remove one');
  }
  if (optionText(given, 'initialCluster') === '') return;
  throw new ConfigError(
    'multiple discovery or bootstrap flags are set. ' +
      'Choose one of "initial-cluster" or "discovery-srv"',
  );
}
