import { decodeCommand } from '../../kv/commands.js';
import { decodeMemberChange, membersText } from '../../kv/members.js';
import { REMOVED_PEER_TIMEOUTS } from '../../raft/node.js';
import type { PeerAddress } from '../../raft/ports.js';
import type { MemberContext } from '../context.js';
import type { KnownMembers } from '../identity/known-members.js';

/**
 * The peer URLs of all other members. Contains members whose addition is not committed yet, because
 * their votes may be needed for it. Removed members stay for some election timeouts, so that they
 * learn of their removal.
 */
export class PeerAddresses {
  #current: readonly PeerAddress[] | null = null;
  /** Removed members. They stay until the clock reads `until` (ms). */
  readonly #removed = new Map<bigint, { readonly address: PeerAddress; readonly until: number }>();

  constructor(
    private readonly context: MemberContext,
    private readonly knownMembers: KnownMembers,
    /** Called with all addresses when one has changed. */
    private readonly onChange: (peers: readonly PeerAddress[]) => void,
  ) {}

  /** Called when the members or the Raft configuration may have changed. */
  refresh(): void {
    const { clock, electionTimeoutMs } = this.context;
    const members = this.current();
    for (const address of this.#current ?? []) {
      if (members.has(address.id) || this.#removed.has(address.id)) continue;
      this.#removed.set(address.id, {
        address,
        until: clock.now() + (REMOVED_PEER_TIMEOUTS + 1) * electionTimeoutMs,
      });
    }
    for (const [id, { until }] of this.#removed) {
      if (members.has(id) || until <= clock.now()) this.#removed.delete(id);
    }
    const peers = [
      ...members.values(),
      ...[...this.#removed.values()].map(({ address }) => address),
    ];
    if (this.#current && membersText(this.#current) === membersText(peers)) return;
    this.#current = peers;
    this.onChange(peers);
  }

  /** Called by runRequestTimeouts. */
  expire(now: number): void {
    for (const { until } of this.#removed.values()) if (until <= now) return this.refresh();
  }

  /** The other members, by ID. */
  current(): Map<bigint, PeerAddress> {
    const { consensus, lastApplied, memberId } = this.context;
    const peers = new Map<bigint, PeerAddress>();
    for (const { id, peerURLs } of this.knownMembers.list()) peers.set(id, { id, peerURLs });
    for (const { payload } of consensus.log.changesAfter(lastApplied())) {
      if (payload.length === 0) continue; // the end of a joint change
      const change = decodeMemberChange(decodeCommand(payload).request);
      // A member keeps its old URLs until the update is committed. Otherwise it could not receive
      // the entry.
      if (change.kind === 'add') peers.set(change.id, { id: change.id, peerURLs: change.peerURLs });
    }
    peers.delete(memberId);
    return peers;
  }
}
