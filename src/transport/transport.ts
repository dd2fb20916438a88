import { within } from '../net/within.js';
import { type MemberId, statusRequest } from '../raft/messages.js';
import type { PeerAddress, PeerClient, Transport } from '../raft/ports.js';
import type { Args, RequestHandler, RpcName } from './messages.js';
import { Peer, type PeerOptions } from './peer.js';
import { PeerMeters } from './peer-meters.js';

/**
 * Exchanges requests and responses with the other members, over the streams of proto/raft.proto.
 */
export class GrpcTransport implements Transport, PeerClient {
  readonly requestVote = this.#sender('requestVote');
  readonly installSnapshot = this.#sender('installSnapshot');
  readonly timeoutNow = this.#sender('timeoutNow');
  readonly forwardProposals = this.#sender('forwardProposals');
  readonly readIndex = this.#sender('readIndex');
  readonly forwardRequest = this.#sender('forwardRequest');
  readonly #peers = new Map<MemberId, Peer>();
  readonly meters = new PeerMeters();
  #requests: RequestHandler | null = null;

  constructor(readonly options: PeerOptions) {}

  /** Answers the requests of peers from now on. */
  serve(requests: RequestHandler): void {
    this.#requests = requests;
  }

  /**
   * Replaces the list of peers, and disconnects from those that are not in the new list. If a
   * peer's URLs have not changed, its connections stay open.
   */
  setPeers(peers: readonly PeerAddress[]): void {
    for (const { id, peerURLs } of peers) {
      if (this.#peers.get(id)?.urls.join() !== peerURLs.join()) this.#setPeer(id, peerURLs);
    }
    for (const [id, peer] of this.#peers) {
      if (peers.some((listed) => listed.id === id)) continue;
      peer.close();
      this.#peers.delete(id);
      this.meters.forget(id);
    }
  }

  /**
   * Returns the Peer object for a member that has connected to this one. If that member is not
   * known yet, adds a Peer without URLs for it.
   */
  getOrAddPeer(id: MemberId): Peer {
    return this.#peers.get(id) ?? this.#setPeer(id, []);
  }

  #setPeer(id: MemberId, urls: readonly string[]): Peer {
    this.#peers.get(id)?.close();
    const peer = new Peer(id, [...urls], this.meters.of(id), this.options, () => this.#requests);
    this.#peers.set(id, peer);
    return peer;
  }

  /** Closes all connections. Calls in flight and later calls resolve to null. */
  close(): void {
    this.setPeers([]);
  }

  appendEntries(peer: MemberId, args: Args<'appendEntries'>) {
    const reply = this.#call(peer, 'appendEntries', args);
    if (args.entries.length > 0) return reply;
    // Measure the round-trip time only for heartbeats. The peer replies to them without waiting for
    // its disk, so the time reflects only the network latency.
    const sentAt = performance.now();
    void reply.then((answer) => {
      if (answer) {
        this.#peers.get(peer)?.meter.roundTrip.observe((performance.now() - sentAt) / 1000);
      }
    });
    return reply;
  }

  callPeer(peer: MemberId, args: Args<'callPeer'>, timeoutMs: number) {
    return within(timeoutMs, this.#call(peer, 'callPeer', args));
  }

  /** Tells the peers that this member is shutting down gracefully. */
  async announceStop(timeoutMs: number): Promise<void> {
    const args = { originId: this.options.memberId, request: statusRequest({ isStopping: true }) };
    await Promise.all([...this.#peers.keys()].map((id) => this.callPeer(id, args, timeoutMs)));
  }

  isConnected(peer: MemberId): boolean {
    return this.#peers.get(peer)?.isConnected ?? false;
  }

  async isDown(peer: MemberId): Promise<boolean> {
    return this.#peers.get(peer)?.isDown ?? false;
  }

  #sender<N extends RpcName>(name: N) {
    return (peer: MemberId, args: Args<N>) => this.#call(peer, name, args);
  }

  #call<N extends RpcName>(peer: MemberId, name: N, args: Args<N>) {
    return this.#peers.get(peer)?.call(name, args) ?? Promise.resolve(null);
  }
}
