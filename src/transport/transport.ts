import { setTimeout as sleep } from 'node:timers/promises';
import { GrpcClient } from '../http2/client.js';
import { MAX_MESSAGE_BYTES } from '../lib/limits.js';
import { onAbort } from '../lib/on-abort.js';
import type { MemberId } from '../raft/messages.js';
import type { PeerAddress, PeerClient, Transport } from '../raft/ports.js';
import { type ClusterDescription, RaftService } from '../rpc/generated/raftkv.raft.js';
import { dial, type PeerSecurity } from './dial.js';
import type { RpcName, Rpcs } from './messages.js';
import { Peer, type PeerOptions, type RequestHandler } from './peer.js';
import { PeerMeters } from './peer-meters.js';

export interface GrpcTransportOptions extends PeerOptions {
  readonly meters?: PeerMeters;
}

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
  readonly #meters: PeerMeters;
  #requests: RequestHandler | null = null;

  constructor(readonly options: GrpcTransportOptions) {
    this.#meters = options.meters ?? new PeerMeters();
  }

  /** Answers the requests of peers from now on. */
  serve(requests: RequestHandler): void {
    this.#requests = requests;
  }

  /**
   * Sets all peers, and removes those that are not in the list. Connections to a peer with the same
   * URLs as before stay open.
   */
  setPeers(peers: readonly PeerAddress[]): void {
    for (const { id, peerURLs } of peers) {
      if (this.#peers.get(id)?.urls.join() !== peerURLs.join()) this.#setPeer(id, peerURLs);
    }
    for (const [id, peer] of this.#peers) {
      if (peers.some((listed) => listed.id === id)) continue;
      peer.close();
      this.#peers.delete(id);
      this.#meters.forget(id);
    }
  }

  /** Returns the Peer for a member that has connected. This member may not know its URLs yet. */
  peerOf(id: MemberId): Peer {
    return this.#peers.get(id) ?? this.#setPeer(id, []);
  }

  /** See `Peer.isRunning`. */
  async isRunning(id: MemberId, incarnationId: bigint): Promise<boolean> {
    return this.#peers.get(id)?.isRunning(incarnationId) ?? false;
  }

  #setPeer(id: MemberId, urls: readonly string[]): Peer {
    this.#peers.get(id)?.close();
    const peer = new Peer(id, [...urls], this.#meters.of(id), this.options, () => this.#requests);
    this.#peers.set(id, peer);
    return peer;
  }

  /** Closes all connections. Calls in flight and later calls resolve to null. */
  close(): void {
    this.setPeers([]);
  }

  appendEntries(
    peer: MemberId,
    args: Rpcs['appendEntries']['args'],
  ): Promise<Rpcs['appendEntries']['reply'] | null> {
    const reply = this.#call(peer, 'appendEntries', args);
    if (args.entries.length === 0) void this.#measure(peer, reply);
    return reply;
  }

  /**
   * The peer replies to a heartbeat without waiting for its disk, so the round trip measures the
   * network.
   */
  async #measure(peer: MemberId, heartbeat: Promise<unknown>): Promise<void> {
    const sentAt = performance.now();
    if (await heartbeat) {
      this.#peers.get(peer)?.meter.roundTrip.observe((performance.now() - sentAt) / 1000);
    }
  }

  async callPeer(
    peer: MemberId,
    args: Rpcs['callPeer']['args'],
    timeoutMs: number,
  ): Promise<Rpcs['callPeer']['reply'] | null> {
    const over = new AbortController();
    const timeout = sleep(timeoutMs, null, { signal: over.signal }).catch(() => null);
    const reply = await Promise.race([this.#call(peer, 'callPeer', args), timeout]);
    over.abort();
    return reply;
  }

  isDown(peer: MemberId): Promise<boolean> {
    return Promise.resolve(this.#peers.get(peer)?.isDown ?? false);
  }

  #sender<N extends RpcName>(name: N) {
    return (peer: MemberId, args: Rpcs[N]['args']) => this.#call(peer, name, args);
  }

  #call<N extends RpcName>(
    peer: MemberId,
    name: N,
    args: Rpcs[N]['args'],
  ): Promise<Rpcs[N]['reply'] | null> {
    return this.#peers.get(peer)?.call(name, args) ?? Promise.resolve(null);
  }
}

/**
 * Asks the member at `url` which cluster it belongs to. Rejects when there is no valid response.
 */
export async function describeCluster(
  url: string,
  security: PeerSecurity,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<ClusterDescription> {
  const { path, request, response } = RaftService.DescribeCluster;
  const call = { path, request: request.encode({}), timeoutMs };
  const description = response.decode(await callOnce(url, security, call, signal));
  if (description.members.some(({ id }) => id === 0n)) {
    throw new Error('the response names a member with id 0');
  }
  return description;
}

/**
 * Makes one call on a dedicated connection, without identifying as a member. Rejects with the
 * reason if the call fails.
 */
export async function callOnce(
  url: string,
  security: PeerSecurity,
  call: { readonly path: string; readonly request: Uint8Array; readonly timeoutMs: number },
  signal?: AbortSignal,
): Promise<Buffer> {
  const client = new GrpcClient({
    dial: (closing) => dial(url, security, closing),
    maxMessageBytes: MAX_MESSAGE_BYTES,
  });
  const removeListener = signal && onAbort(signal, () => client.close());
  try {
    return await client.call(call.path, call.request, call.timeoutMs);
  } finally {
    removeListener?.();
    client.close();
  }
}
