import type { PeerAddress } from '../../../src/raft/ports.js';
import type { Introduction } from '../../../src/rpc/generated/raftkv.raft.js';
import { createTransport } from '../../../src/testing/simulation/network.js';
import type { Handshake, HandshakeAnswer } from '../../../src/transport/handshake.js';
import { PORT_CLOSED } from './addresses.js';
import type { MemberProcess } from './clusters.js';
import type { World } from './world.js';

const STATUS = {
  case: 'status',
  value: {
    healthMaxAgeMs: 0,
    isRepairing: false,
    isStopping: false,
    asksAboutWork: false,
    callsVoters: false,
  },
} as const;
let endpoints = 0n;

/** One end of a connection on which both members have accepted each other. */
interface Link {
  readonly peer: Connections;
  readonly incarnationId: bigint | undefined;
  /** Closes both ends. */
  readonly close: () => void;
}

/**
 * The connections of one incarnation of a member, as in src/transport. It dials the URLs that it is
 * given, so a message can reach a copy of the member for which it is meant.
 */
export class Connections {
  /** Its address in the network, which would otherwise route by the member ID. */
  readonly endpoint = ++endpoints;
  readonly transport;
  handshake!: Handshake;
  readonly #boot: number;
  readonly #urls = new Map<bigint, readonly string[]>();
  readonly #own = new Map<bigint, Link>();
  readonly #incoming = new Map<bigint, Link>();
  readonly #attempts = new Map<bigint, Promise<unknown>>();
  readonly #closedPorts = new Set<bigint>();

  constructor(
    private readonly world: World,
    readonly process: MemberProcess,
  ) {
    this.#boot = process.boot;
    const sending = world.network.transport(process);
    this.transport = createTransport(
      async (rpc, peer, args, timeoutMs) => {
        if (!this.peerOf(peer)) await this.#attempts.get(peer);
        const to = this.peerOf(peer);
        return to ? sending[rpc](to.endpoint, args, timeoutMs) : null;
      },
      async (peer) => !this.peerOf(peer) && this.#closedPorts.has(peer),
    );
  }

  /** The process that gets the messages for a member. */
  peerOf(id: bigint): Connections | undefined {
    return this.#linkTo(id)?.peer;
  }

  setPeers(peers: readonly PeerAddress[]): void {
    for (const id of [...this.#urls.keys(), ...this.#incoming.keys()]) {
      const urls = peers.find((peer) => peer.id === id)?.peerURLs;
      if (urls && urls.join() === this.#urls.get(id)?.join()) continue;
      this.#urls.delete(id);
      for (const links of [this.#own, this.#incoming]) links.get(id)?.close();
    }
    for (const { id, peerURLs } of peers.filter((peer) => !this.#urls.has(peer.id))) {
      const urls = [...peerURLs];
      this.#urls.set(id, urls);
      if (urls.length > 0) void this.world.spawn(this.#keepConnected(id, urls));
    }
  }

  /** Ends all connections. The peers notice it after `delayMs`. */
  reset(delayMs: number): void {
    for (const { close } of [...this.#own.values(), ...this.#incoming.values()]) {
      this.world.scheduler.after(delayMs, 'connection reset', close);
    }
  }

  #linkTo(id: bigint): Link | undefined {
    return this.#own.get(id) ?? this.#incoming.get(id);
  }

  async #keepConnected(id: bigint, urls: readonly string[]): Promise<void> {
    const { scheduler, profile } = this.world;
    const maxPauseMs = profile.raft.electionTimeoutMs;
    for (let failures = 0; this.#urls.get(id) === urls; failures++) {
      let onClosed!: () => void;
      const closed = new Promise<void>((resolve) => (onClosed = resolve));
      const attempt = this.#dial(id, urls, onClosed);
      this.#attempts.set(id, attempt);
      if (await attempt) await closed.then(() => (failures = 0));
      const pauseMs = Math.min((maxPauseMs / 20) * 2 ** failures, maxPauseMs);
      await new Promise<void>((resolve) =>
        scheduler.afterOn(this.process, this.#boot, pauseMs, 'backoff', resolve),
      );
    }
  }

  /** Resolves to whether a connection was opened. */
  async #dial(id: bigint, urls: readonly string[], onClosed: () => void): Promise<boolean> {
    const { addresses, profile } = this.world;
    const ours = this.handshake.introduce(id, false);
    const reply = await addresses
      .call(
        this.process,
        urls[0]!,
        2 * profile.raft.electionTimeoutMs,
        async ({ process, onCalled }) => {
          onCalled?.(ours);
          const peer = process?.connections;
          if (!peer || !process.member) throw new Error('the called replica is not a member yet');
          return { peer, ...(await peer.#answer(ours)) };
        },
      )
      .catch((error: Error) => error);
    const isPortClosed = reply instanceof Error && reply.message === PORT_CLOSED;
    this.#closedPorts[isPortClosed ? 'add' : 'delete'](id);
    if (reply instanceof Error || this.#urls.get(id) !== urls) return false;
    const { peer, introduction: theirs, refusal } = reply;
    if (!theirs) this.handshake.onRefused(id, refusal!.message);
    if (!theirs || this.handshake.checkAnswer(theirs) || refusal) return false;
    if (peer.process.connections !== peer) return false;

    const close = (): void => {
      if (this.#own.get(id)?.close === close) this.#own.delete(id);
      if (peer.#incoming.get(ours.fromId)?.close === close) peer.#incoming.delete(ours.fromId);
      onClosed();
    };
    peer.#incoming.get(ours.fromId)?.close();
    peer.#incoming.set(ours.fromId, { peer: this, incarnationId: ours.incarnation?.id, close });
    this.#own.set(id, { peer, incarnationId: theirs.incarnation?.id, close });
    return true;
  }

  #answer(introduction: Introduction): Promise<HandshakeAnswer> {
    const { fromId } = introduction;
    const request = { originId: this.process.id, request: STATUS };
    const timeoutMs = this.world.profile.raft.electionTimeoutMs;
    return this.handshake.answer(introduction, {
      checkCertificate: () => null,
      isRunning: async (incarnationId) =>
        this.#linkTo(fromId)?.incarnationId === incarnationId &&
        (await this.transport.callPeer(fromId, request, timeoutMs)) !== null,
    });
  }
}
