import type { MemoryBudget } from '../admission/memory-budget.js';
import { clusterOf, hasRemoved, isReplaced } from '../bootstrap/rediscovery.js';
import { type Discovery, isSameCluster, listOf, survey } from '../bootstrap/survey.js';
import type { ServerConfig } from '../config/server-config.js';
import { urlsOf } from '../config/urls.js';
import { LimitedLog, type Logger } from '../lib/logger.js';
import type { MemberRecord } from '../member/api.js';
import type { Member } from '../member/member.js';
import type { PeerAddress } from '../raft/ports.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import type { PeerSecret } from '../tls/peer-secret.js';
import type { PortTls } from '../tls/port-tls.js';
import { describeMemberAt, type JoinHandler } from '../transport/join.js';
import { PeerMeters } from '../transport/peer-meters.js';
import { type PeerUrls, urlsById } from '../transport/peer-urls.js';
import { startPeerServer } from '../transport/server.js';
import { GrpcTransport } from '../transport/transport.js';
import { otherPeerUrls, type OwnIdentity } from './identity.js';
import { openPeerTls } from './tls.js';

/** Why a peer says that this member does not belong to the cluster any more. */
export type Rejection = 'removed' | 'replaced';

/** The connections of a member to its peers, in both directions. */
export class PeerNetwork {
  readonly transport: GrpcTransport;
  readonly meters = new PeerMeters();
  readonly #log: LimitedLog;
  #tls: PortTls | null;
  /** The last known peer URLs of the other members. */
  #urls: readonly string[];
  /** The other members, including those whose addition is not committed yet. */
  #peers: PeerUrls = new Map();

  #listed: readonly PeerAddress[] = [];
  /** Peers that discovery has found. Their URLs replace those in the list of members. */
  #found: readonly PeerAddress[] = [];

  /** Set before the first connection. */
  #member!: Member;

  constructor(
    private readonly config: ServerConfig,
    private readonly identity: OwnIdentity,
    tls: PortTls | null,
    private readonly secret: PeerSecret | null,
    private readonly onRejected: (reason: Rejection) => void,
    private readonly logger: Logger,
  ) {
    this.#log = new LimitedLog(logger);
    this.#tls = tls;
    this.#urls = otherPeerUrls(config);
    const currentTls = () => this.#tls?.client ?? null;
    const incarnations = () => this.#member.incarnations;
    this.transport = new GrpcTransport({
      clusterId: identity.clusterId,
      memberId: identity.memberId,
      logger,
      meters: this.meters,
      secret,
      get tls() {
        return currentTls();
      },
      get incarnations() {
        return incarnations();
      },
      onRemoved: () => onRejected('removed'),
      onReplaced: (url) => void this.#checkRepair(url),
      mayBeAbsent: (id) => this.#mayBeAbsent(id),
    });
  }

  readonly describe: Discovery['describe'] = (url) =>
    describeMemberAt(url, { tls: this.#tls?.client, secret: this.secret });

  /**
   * Connects to the peers of a member whose data has been loaded. Its data, not the configuration,
   * has their current URLs.
   *
   * @param found see `setFound`
   */
  async connect(member: Member, found: readonly PeerAddress[] = []): Promise<void> {
    this.#found = found;
    const urls = member.peersAndSelf().flatMap(({ peerURLs }) => peerURLs);
    this.#member = member;
    this.#tls ??= await openPeerTls(this.config, urls, this.logger);
    this.setPeers(peersOf(member));
  }

  readonly setPeers = (peers: readonly PeerAddress[]): void => {
    this.#listed = peers;
    this.setFound(this.#found);
  };

  readonly setFound = (found: readonly PeerAddress[]): void => {
    this.#found = found;
    const peers = [...new Map([...this.#listed, ...found].map((peer) => [peer.id, peer])).values()];
    if (peers.length > 0) this.#urls = peers.flatMap(({ peerURLs }) => peerURLs);
    this.#peers = urlsById(peers);
    this.transport.setPeers(peers);
  };

  /**
   * In a self-managed cluster, learners come and go with each deploy. A voter that is absent always
   * matters.
   */
  #mayBeAbsent(id: bigint): boolean {
    const members = this.#member.members();
    const record = members.find((member) => member.id === id);
    // Its addition is not applied yet.
    if (!record) return members.some(({ management }) => management);
    const { isLearner, management, incarnation } = record;
    return isLearner && !!management && (management.isStopping || !incarnation);
  }

  /** If `url` does not answer now, the next attempt to connect repeats the check. */
  async #checkRepair(url: string): Promise<void> {
    const discovery = listOf([url], this.describe);
    const { answers } = await survey(discovery, this.identity.memberId);
    if (await isReplaced(this.#member, answers, discovery, this.#log)) this.onRejected('replaced');
  }

  /** Asks the peers for the current members. Null when no peer answers. */
  async currentMembers(): Promise<readonly MemberRecord[] | null> {
    const { clusterId, memberId } = this.identity;
    const { timeline } = this.#member.incarnations;
    const { answers } = await survey(listOf(this.#urls, this.describe), memberId);
    // Each membership change adds a member or a removed id.
    const changes = ({ members, removedIds }: ClusterDescription) =>
      members.length + 2 * removedIds.length;
    const [found] = answers
      .flatMap(({ cluster }) => cluster ?? [])
      .filter((cluster) => isSameCluster(cluster, { clusterId, timeline }))
      .sort((a, b) => changes(b) - changes(a));
    if (found === undefined) return null;
    if (hasRemoved(found, this.#member)) this.onRejected('removed');
    return found.members;
  }

  /** Starts the server for peer traffic. @throws ListenError */
  listen(
    member: Member,
    maxConnections: number,
    budget: MemoryBudget,
    join?: JoinHandler,
  ): ReturnType<typeof startPeerServer> {
    const peerUrlsOf = (id: bigint) =>
      member.members().find((record) => record.id === id)?.peerURLs ?? [];
    const { listenPeerUrls } = this.config;
    // An embedded member without listen URLs uses its advertised ones when its cluster has other
    // members.
    const isConfigured = listenPeerUrls.length > 0 || peersOf(member).length === 0;
    return startPeerServer(this.transport, {
      listenUrls: isConfigured ? urlsOf(listenPeerUrls) : peerUrlsOf(member.memberId),
      tls: this.#tls?.server ?? null,
      handler: member.peerHandler,
      isRemoved: (id) => member.removedIds.has(id),
      members: () => this.#peers,
      currentMembers: async () => {
        const members = await this.currentMembers();
        return members && urlsById(members);
      },
      describeCluster: () => (member.members().length > 0 ? clusterOf(member) : null),
      maxConnections,
      budget,
      join,
    });
  }
}

function peersOf(member: Member): readonly MemberRecord[] {
  return member.members().filter((record) => record.id !== member.memberId);
}
