import { ConfigError } from '../config/errors.js';
import type { ServerConfig } from '../config/server-config.js';
import { type HostPort, isWildcard, urlsOf, withHost } from '../config/urls.js';
import { SystemClock } from '../lib/clock.js';
import type { Network } from '../lifecycle/ports.js';
import { DESCRIBE_TIMEOUT_MS, type Discovery } from '../lifecycle/survey.js';
import type { AdmitArgs, Replica } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import type { PortTls } from '../tls/port-tls.js';
import type { PeerSecurity } from '../transport/dial.js';
import { askReplica, askStaticMember, requestAdmission } from '../transport/join.js';
import {
  assertResolved,
  discoverAddresses,
  type Discovered,
  hasLostAddress,
  ownAddress,
  routedAddress,
} from './addresses.js';
import type { Ports, Waiting } from './waiting.js';

const ADDRESS_PAUSE_MS = 1_000;
const NO_ADDRESS =
  'the address of this machine is unknown until another replica is discovered; ' +
  'to start sooner, set the peer URL to advertise';

/** How a process finds the others, and calls them outside of consensus. */
export class PeerNetwork implements Network {
  /** Replaced when only the member's stored data show that its peers use TLS. */
  tls: PortTls | null;
  readonly #ask: typeof askReplica;
  #discovered: readonly Discovered[] = [];
  /** The address that the process advertises, unless the options name one. */
  #derivedHost: string | null = null;

  /** @param entries returns the entries of `--join` */
  constructor(
    private readonly ports: Ports,
    private readonly entries: () => Promise<readonly string[]>,
  ) {
    this.tls = ports.peerTls;
    this.#ask = ports.config.selfManagement ? askReplica : askStaticMember;
  }

  /**
   * Resolves to the configuration of a replica, with the address of this machine in its advertised
   * URLs.
   *
   * @throws the reason of the signal
   */
  async advertise(waiting: Waiting, signal: AbortSignal): Promise<ServerConfig> {
    const { config, logger } = this.ports;
    const given = config.initialAdvertisePeerUrls.find((at) => !isWildcard(at.host))?.host;
    if (given === undefined) this.#derivedHost = await this.#awaitAddress(waiting, signal);
    const host = (given ?? this.#derivedHost) || 'localhost';
    const complete = (at: HostPort) => (isWildcard(at.host) ? withHost(at, host) : at);
    const initialAdvertisePeerUrls = config.initialAdvertisePeerUrls.map(complete);
    const peerURLs = urlsOf(initialAdvertisePeerUrls);
    logger.info({ name: config.name, peerURLs }, 'advertising this replica');
    const advertiseClientUrls = config.advertiseClientUrls.map(complete);
    return { ...config, initialAdvertisePeerUrls, advertiseClientUrls };
  }

  async hasNewAddress(): Promise<boolean> {
    if (this.#derivedHost === null || !hasLostAddress(this.#derivedHost)) return false;
    const routed = await routedAddress(this.#discovered);
    return routed !== null && routed !== this.#derivedHost;
  }

  discovery(signal: AbortSignal): Discovery {
    const { config } = this.ports;
    const isStatic = config.selfManagement === null;
    return {
      discover: async () => (isStatic ? otherPeerUrls(config) : urlsOf(await this.#find(signal))),
      describe: async (url, timeoutMs = DESCRIBE_TIMEOUT_MS) => {
        assertResolved(this.#discovered.find((at) => at.url === url));
        return this.#ask(url, this.#securityFor(url), timeoutMs, signal);
      },
    };
  }

  describePeer(url: string, signal: AbortSignal): Promise<Replica> {
    const security = { ...this.#securityFor(url), serverName: undefined };
    return this.#ask(url, security, DESCRIBE_TIMEOUT_MS, signal);
  }

  admit(url: string, args: AdmitArgs, signal: AbortSignal): Promise<ClusterDescription> {
    return requestAdmission(url, this.#securityFor(url), args, signal);
  }

  async #find(signal: AbortSignal): Promise<readonly Discovered[]> {
    const [own] = this.ports.config.listenPeerUrls as [HostPort];
    this.#discovered = await discoverAddresses(this.entries, own, signal);
    return this.#discovered;
  }

  #securityFor(url: string): PeerSecurity {
    const serverName = this.#discovered.find((at) => at.url === url)?.name;
    return { tls: this.tls?.client, secret: this.ports.secret, serverName };
  }

  async #awaitAddress(waiting: Waiting, signal: AbortSignal): Promise<string> {
    for (;;) {
      // Discovery errors are ignored here, because the surveys that follow report them.
      const address = await ownAddress(await this.#find(signal).catch(() => []));
      signal.throwIfAborted();
      if (address !== null) return address;
      await waiting.report(NO_ADDRESS);
      await new SystemClock().sleep(ADDRESS_PAUSE_MS, signal);
    }
  }
}

/** The peer URLs of the other members in --initial-cluster. Empty when the flag is invalid. */
export function otherPeerUrls({ bootstrap, name }: ServerConfig): string[] {
  if (bootstrap instanceof ConfigError) return [];
  return bootstrap.members
    .filter((member) => member.name !== name)
    .flatMap(({ peerURLs }) => peerURLs);
}
