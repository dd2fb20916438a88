import type { OpenListener } from '../api/http/listen.js';
import type { Restorer } from '../backup/restore/offers.js';
import type { SelfManagementConfig } from '../config/self-management.js';
import type { ServerConfig } from '../config/server-config.js';
import { type HostPort, isWildcard, urlsOf, withHost } from '../config/urls.js';
import { SystemClock, TickClock } from '../lib/clock.js';
import { SystemRandom } from '../lib/random.js';
import type { Member } from '../member/member.js';
import type { Discovery } from '../bootstrap/survey.js';
import { JoiningMember, type NewIdentity, WAITING_TO_JOIN } from '../bootstrap/joining-member.js';
import { admitReplica, describeMember, runRediscovery } from '../bootstrap/rediscovery.js';
import type { ConnectionLimits } from '../net/descriptors.js';
import type { PeerAddress } from '../raft/ports.js';
import { isSecureUrl } from '../tls/listeners.js';
import type { PeerSecurity } from '../transport/dial.js';
import { describeReplica, type JoinHandler, requestAdmission } from '../transport/join.js';
import { PEER_URL } from '../transport/peer-urls.js';
import { discoverAddresses, type Discovered, ownAddress } from './addresses.js';
import { openWaitingListeners, openWaitingPeerPort, type Ports } from './listeners.js';

const ADDRESS_PAUSE_MS = 1_000;
const NO_ADDRESS =
  'the address of this machine is unknown until another replica is discovered; ' +
  'to start sooner, set the peer URL to advertise';

export interface ReplicaParts extends Ports, SelfManagementConfig {
  /** See ServerHooks. */
  readonly signal?: AbortSignal | undefined;
  readonly discover?: (() => Promise<readonly string[]>) | undefined;
  readonly firstRevision?: () => number;
}

/**
 * Connects the rules of a self-managed cluster (src/member/membership) to the network, for one
 * start of a member.
 */
export class Replica {
  readonly #closing = new AbortController();
  /** Cancels a call of the start. */
  readonly #starting: AbortSignal;
  #peerURLs: readonly string[] = [];
  #discovered: readonly Discovered[] = [];
  #probes: OpenListener | null = null;
  #reason = (): string => 'the member is starting';

  constructor(private readonly parts: ReplicaParts) {
    this.#starting = parts.signal ?? this.#closing.signal;
  }

  /**
   * Answers probes until `closeProbes`. Resolves to the configuration with the address of this
   * machine in its advertised URLs.
   *
   * @throws ListenError, or the reason of the signal
   */
  async open(limits: ConnectionLimits): Promise<ServerConfig> {
    const { config, logger } = this.parts;
    this.#probes = await openWaitingListeners(this.parts, limits, () => this.#reason());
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

  async closeProbes(): Promise<void> {
    await this.#probes?.close(0);
  }

  close(): Promise<void> {
    this.#closing.abort();
    return this.closeProbes();
  }

  /** For a replica without data: waits until it has joined or bootstrapped a cluster. */
  readonly join = async (restorer: Restorer | null): Promise<NewIdentity> => {
    const { logger, secret, voters, allowsBootstrap } = this.parts;
    const signal = this.#starting;
    const discovery = this.#discovery(signal);
    const describe: Discovery['describe'] = async (url) => {
      const replica = await discovery.describe(url);
      // Do not wait for the log to learn that the cluster has no members of 0.2.0.
      secret?.upgrade.follow(() => replica.cluster?.commandVersion ?? 0);
      return replica;
    };
    const joining = new JoiningMember({
      peerURLs: this.#peerURLs,
      zone: this.parts.config.zone,
      voters,
      allowsBootstrap,
      clock: new SystemClock(),
      firstRevision: this.parts.firstRevision ?? (() => 1),
      random: new SystemRandom(),
      logger,
      discovery: { ...discovery, describe },
      admit: (url, args) => requestAdmission(url, this.#securityFor(url), args, signal),
      restorer,
    });
    this.#reason = () => joining.reason;
    const server = await openWaitingPeerPort(this.parts, () => joining.describe());
    return joining.run(signal).finally(() => server.close());
  };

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

  /** Runs until the member stops. */
  keepConnected(member: Member, onFound: (peers: readonly PeerAddress[]) => void): void {
    const { voters, logger } = this.parts;
    const discovery = this.#discovery(this.#closing.signal);
    const clock = new TickClock();
    const peerURLs = this.#peerURLs;
    void runRediscovery({ member, peerURLs, voters, clock, logger, discovery, onFound });
  }

  #assertUsable(peerURLs: readonly string[]): void {
    if (peerURLs.length === 0 || !peerURLs.every((url) => PEER_URL.test(url))) {
      throw new Error('its peer URLs are not valid');
    }
    if (this.#peerURLs.some(isSecureUrl) && !peerURLs.every(isSecureUrl)) {
      throw new Error('it advertises a URL without TLS, and the cluster uses TLS; use https://');
    }
  }

  #discovery(signal: AbortSignal): Discovery {
    return {
      discover: async () => (await this.#discover(signal)).map(({ url }) => url),
      describe: (url) => describeReplica(url, this.#securityFor(url), signal),
    };
  }

  async #discover(signal: AbortSignal): Promise<readonly Discovered[]> {
    const { config, discover = () => Promise.resolve(config.join) } = this.parts;
    const [own] = config.listenPeerUrls as [HostPort];
    this.#discovered = await discoverAddresses(discover, own, signal);
    return this.#discovered;
  }

  #securityFor(url: string): PeerSecurity {
    const { peerTls, secret } = this.parts;
    const serverName = this.#discovered.find((at) => at.url === url)?.name;
    return { tls: peerTls?.client, secret, serverName };
  }

  async #ownAddress(): Promise<string> {
    const signal = this.#starting;
    for (let attempt = 0; ; attempt++) {
      // The loops that follow report an error of discovery.
      const address = await ownAddress(await this.#discover(signal).catch(() => []));
      signal.throwIfAborted();
      if (address !== null) return address;
      this.#reason = () => NO_ADDRESS;
      if (attempt === 1) this.parts.logger.warn({ reason: NO_ADDRESS }, WAITING_TO_JOIN);
      await new SystemClock().sleep(ADDRESS_PAUSE_MS, signal);
    }
  }
}
