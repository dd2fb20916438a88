import {
  admitReplica,
  checkOnlyVoter,
  describeMember,
  runRediscovery,
  unconfirmedPeers,
} from '../bootstrap/rediscovery.js';
import { runSecondClusterCheck } from '../bootstrap/second-cluster.js';
import type { Discovery } from '../bootstrap/survey.js';
import type { SelfManagementConfig } from '../config/self-management.js';
import type { ServerConfig } from '../config/server-config.js';
import { type HostPort, isWildcard, urlsOf, withHost } from '../config/urls.js';
import { SystemClock, TickClock } from '../lib/clock.js';
import type { Member } from '../member/member.js';
import type { PeerAddress } from '../raft/ports.js';
import { isSecureUrl } from '../tls/listeners.js';
import type { PeerSecurity } from '../transport/dial.js';
import {
  describeMemberAt,
  describeReplica,
  type JoinHandler,
  lacksJoinService,
} from '../transport/join.js';
import { PEER_URL } from '../transport/peer-urls.js';
import { assertResolved, discoverAddresses, type Discovered, ownAddress } from './addresses.js';
import type { Ports, Waiting } from './waiting.js';

const ADDRESS_PAUSE_MS = 1_000;
const NO_ADDRESS =
  'the address of this machine is unknown until another replica is discovered; ' +
  'to start sooner, set the peer URL to advertise';

export interface ReplicaParts extends Ports, SelfManagementConfig {
  readonly waiting: Waiting;
  /** See ServerHooks. */
  readonly signal?: AbortSignal | undefined;
  readonly discover?: (() => Promise<readonly string[]>) | undefined;
}

/** Connects a replica of a self-managed cluster to the network, for one start of a member. */
export class Replica {
  readonly #closing = new AbortController();
  #peerURLs: readonly string[] = [];
  #discovered: readonly Discovered[] = [];

  constructor(private readonly parts: ReplicaParts) {}

  /**
   * Resolves to the configuration with the address of this machine in its advertised URLs.
   *
   * @throws the reason of the signal
   */
  async advertise(): Promise<ServerConfig> {
    const { config, logger } = this.parts;
    const peerUrls = config.initialAdvertisePeerUrls;
    const host = peerUrls.find((at) => !isWildcard(at.host))?.host ?? (await this.#ownAddress());
    const complete = (at: HostPort) =>
      isWildcard(at.host) ? withHost(at, host || 'localhost') : at;
    const initialAdvertisePeerUrls = peerUrls.map(complete);
    this.#peerURLs = urlsOf(initialAdvertisePeerUrls).sort();
    logger.info({ name: config.name, peerURLs: this.#peerURLs }, 'advertising this replica');
    const advertiseClientUrls = config.advertiseClientUrls.map(complete);
    return { ...config, initialAdvertisePeerUrls, advertiseClientUrls };
  }

  close(): void {
    this.#closing.abort();
  }

  /** How a member answers other replicas. */
  handlerOf(member: Member): JoinHandler {
    const { peerTls, secret } = this.parts;
    return {
      describe: () => describeMember(member, this.#peerURLs),
      admit: async (args) => {
        this.#assertUsable(args.peerURLs);
        return admitReplica(member, args, (url) =>
          describeReplica(url, { tls: peerTls?.client, secret }, this.#closing.signal),
        );
      },
    };
  }

  /** @throws MemberError MEMBER_DATA_COPIED or MEMBER_REPLACED */
  checkOnlyVoter(member: Member): Promise<void> {
    const { leavesOnStop, signal = this.#closing.signal } = this.parts;
    const discovery = this.discovery(signal);
    return checkOnlyVoter({ member, peerURLs: this.#peerURLs, discovery, leavesOnStop });
  }

  unconfirmedPeers(member: Member): PeerAddress[] {
    return unconfirmedPeers(member, this.#peerURLs);
  }

  /** Runs until the member stops. */
  keepConnected(member: Member, onFound: (peers: readonly PeerAddress[]) => void): void {
    const { voters, leavesOnStop, logger } = this.parts;
    const discovery = this.discovery(this.#closing.signal);
    const parts = { member, clock: new TickClock(), logger, discovery };
    // While a static cluster changes over to --join, some of its members lack the service Join.
    const describe: Discovery['describe'] = (url) =>
      discovery.describe(url).catch((thrown: unknown) => {
        if (!lacksJoinService(thrown)) throw thrown;
        return describeMemberAt(url, this.securityFor(url));
      });
    const options = { peerURLs: this.#peerURLs, voters, leavesOnStop, onFound };
    void runRediscovery({ ...parts, ...options, discovery: { ...discovery, describe } });
    void runSecondClusterCheck(parts);
  }

  #assertUsable(peerURLs: readonly string[]): void {
    if (peerURLs.length === 0 || !peerURLs.every((url) => PEER_URL.test(url))) {
      throw new Error('its peer URLs are not valid');
    }
    if (this.#peerURLs.some(isSecureUrl) && !peerURLs.every(isSecureUrl)) {
      throw new Error('it advertises a URL without TLS, and the cluster uses TLS; use https://');
    }
  }

  discovery(signal: AbortSignal): Discovery {
    return {
      discover: async () => (await this.#discover(signal)).map(({ url }) => url),
      describe: async (url) => {
        assertResolved(this.#discovered.find((at) => at.url === url));
        return describeReplica(url, this.securityFor(url), signal);
      },
    };
  }

  async #discover(signal: AbortSignal): Promise<readonly Discovered[]> {
    const { config, discover = () => Promise.resolve(config.join) } = this.parts;
    const [own] = config.listenPeerUrls as [HostPort];
    this.#discovered = await discoverAddresses(discover, own, signal);
    return this.#discovered;
  }

  securityFor(url: string): PeerSecurity {
    const { peerTls, secret } = this.parts;
    const serverName = this.#discovered.find((at) => at.url === url)?.name;
    return { tls: peerTls?.client, secret, serverName };
  }

  async #ownAddress(): Promise<string> {
    const { waiting, signal = this.#closing.signal } = this.parts;
    for (;;) {
      // The loops that follow report an error of discovery.
      const address = await ownAddress(await this.#discover(signal).catch(() => []));
      signal.throwIfAborted();
      if (address !== null) return address;
      waiting.report(NO_ADDRESS);
      await new SystemClock().sleep(ADDRESS_PAUSE_MS, signal);
    }
  }
}
