import { isIP } from 'node:net';
import type { ServerConfig } from '../config/server-config.js';
import { type HostPort, isWildcard, toUrls, withHost } from '../config/urls.js';
import { SystemClock } from '../lib/clock.js';
import { isLoopback } from '../lib/names.js';
import type { Network } from '../lifecycle/ports.js';
import { DESCRIBE_TIMEOUT_MS, type Discovery, type Survey } from '../lifecycle/survey.js';
import type { AdmitArgs } from '../rpc/generated/raftkv.join.js';
import {
  ADMIT_TIMEOUT_MS,
  askReplica,
  askStaticMember,
  requestAdmission,
} from '../transport/join.js';
import { discoverAddresses, type Discovered, ownAddress, routedAddress } from './addresses.js';
import { otherPeerUrls, type Setup } from './keys.js';
import type { Waiting } from './waiting.js';

const ADDRESS_RETRY_MS = 1_000;
const NO_ADDRESS =
  'the address of this machine is unknown until another replica is discovered; ' +
  'to start sooner, set the advertised peer URL explicitly';

/** Finds the other processes of the cluster, and sends them requests that are not part of Raft. */
export class PeerNetwork implements Network {
  /**
   * The TLS settings for peers. This field starts as null if the options do not require TLS. It is
   * then set later if the member's stored data shows that its peers use TLS.
   */
  tls: Setup['peerTls'];
  readonly #ask;
  #discovered: readonly Discovered[] = [];
  /**
   * The automatically detected address that this process advertises. Null if the options specify
   * the address explicitly.
   */
  #derivedHost: string | null = null;
  /** A replica that has answered, and the address from which this machine reached it. */
  #provenRoute: { readonly from: string; readonly to: HostPort } | undefined;

  /** @param entries a function that returns the addresses listed in `--join` */
  constructor(
    private readonly setup: Setup,
    private readonly entries: () => Promise<readonly string[]>,
  ) {
    this.tls = setup.peerTls;
    this.#ask = setup.config.selfManagement ? askReplica : askStaticMember;
  }

  /**
   * Returns a copy of the replica's configuration in which the address of this machine replaces
   * each wildcard host in the advertised URLs.
   *
   * @throws `signal.reason` if the signal is aborted
   */
  async advertise(waiting: Waiting, signal: AbortSignal): Promise<ServerConfig> {
    const { config, logger } = this.setup;
    const given = config.initialAdvertisePeerUrls.find((at) => !isWildcard(at.host))?.host;
    if (given === undefined) this.#derivedHost = await this.#awaitAddress(waiting, signal);
    const host = (given ?? this.#derivedHost) || 'localhost';
    const complete = (at: HostPort) => (isWildcard(at.host) ? withHost(at, host) : at);
    const initialAdvertisePeerUrls = config.initialAdvertisePeerUrls.map(complete);
    const peerURLs = toUrls(initialAdvertisePeerUrls);
    logger.info({ name: config.name, peerURLs }, 'advertising this replica');
    const advertiseClientUrls = config.advertiseClientUrls.map(complete);
    return { ...config, initialAdvertisePeerUrls, advertiseClientUrls };
  }

  /**
   * Trusts only a route over which a replica has answered. While a link is down, the routing table
   * points to another interface, at which the peers may never reach this machine.
   */
  async hasNewAddress({ discovered, withOwnId, gaps }: Survey): Promise<boolean> {
    if (this.#derivedHost === null) return false;
    const proven = this.#provenRoute;
    if (proven && (await routedAddress([proven.to])) === this.#derivedHost) return false;
    const isAlone = discovered.length === 0 && gaps.length === 0;
    const urls = (isAlone ? withOwnId : discovered).map(({ url }) => url);
    for (const to of this.#discovered) {
      if (!urls.includes(to.url) || isLoopback(to.host)) continue;
      const from = await routedAddress([to]);
      if (from !== null) this.#provenRoute = { from, to };
      if (from === this.#derivedHost) return false;
    }
    return this.#provenRoute !== proven;
  }

  discovery(signal: AbortSignal): Discovery {
    const { config } = this.setup;
    const isStatic = config.selfManagement === null;
    return {
      discover: async () => (isStatic ? otherPeerUrls(config) : toUrls(await this.#find(signal))),
      describe: async (url, timeoutMs = DESCRIBE_TIMEOUT_MS) => {
        const at = this.#discovered.find((address) => address.url === url);
        // Do not connect to a name that discovery could not resolve. The connection might succeed,
        // but it would reach only one of the replicas behind that name. The caller would not notice
        // that the other replicas were never asked.
        if (at?.socketPath === null && isIP(at.host) === 0) {
          throw new Error('the name has no address, or DNS does not answer');
        }
        return this.#ask({ ...this.#callTo(url, signal), timeoutMs });
      },
    };
  }

  describePeer(url: string, signal: AbortSignal) {
    const call = this.#callTo(url, signal);
    return this.#ask({ ...call, serverName: undefined, timeoutMs: DESCRIBE_TIMEOUT_MS });
  }

  admit(url: string, args: AdmitArgs, signal: AbortSignal) {
    return requestAdmission({ ...this.#callTo(url, signal), timeoutMs: ADMIT_TIMEOUT_MS }, args);
  }

  async #find(signal: AbortSignal): Promise<readonly Discovered[]> {
    const [own] = this.setup.config.listenPeerUrls as [HostPort];
    this.#discovered = await discoverAddresses(this.entries, own, signal);
    return this.#discovered;
  }

  #callTo(url: string, signal: AbortSignal) {
    const serverName = this.#discovered.find((at) => at.url === url)?.name;
    return { url, signal, tls: this.tls?.client, secret: this.setup.secret, serverName };
  }

  async #awaitAddress(waiting: Waiting, signal: AbortSignal): Promise<string> {
    if (this.#provenRoute) return this.#provenRoute.from;
    for (;;) {
      // Ignore discovery errors here. Discovery runs again when the replica asks the other replicas
      // for their state, and any discovery error is reported then.
      const address = await ownAddress(await this.#find(signal).catch(() => []));
      signal.throwIfAborted();
      if (address !== null) return address;
      await waiting.report(NO_ADDRESS);
      await new SystemClock().sleep(ADDRESS_RETRY_MS, signal);
    }
  }
}
