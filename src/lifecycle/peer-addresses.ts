import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import type { LimitedLog, Logger } from '../lib/logger.js';
import type { Member } from '../member/member.js';
import type { PeerAddress } from '../raft/ports.js';
import type { Stay } from './decision.js';
import { hasMoved } from './member-rules.js';
import { allUrls } from './survey.js';

/**
 * Tracks the addresses at which a member calls its peers. This class also prevents a clone from
 * connecting to the original's cluster. A clone is a replica that runs on a copy of the data
 * directory of another member, the original.
 *
 * A replica calls its peers at their discovered addresses until the replica has a leader and is in
 * the member list with its current URLs. Under this rule, any two members can connect. If neither
 * has moved, the member list has the URLs of both. If one has moved, it finds the other through
 * discovery, and a connection in one direction is enough.
 *
 * A replica that starts at a new address may be a clone. Such a replica treats all its peers as
 * unconfirmed, and calls only the peers that discovery finds. This restriction ends when discovery
 * finds a peer at that peer's listed address, or when the member list has new addresses for all
 * unconfirmed peers.
 */
export class PeerAddresses {
  /**
   * The peers in the member list, including those whose addition is in the log but not applied yet.
   */
  listed: readonly PeerAddress[];
  /**
   * The peers that were in the member list when this member started, with the URLs that they had
   * then. Empty unless this member may be a clone.
   */
  unconfirmed: readonly PeerAddress[];
  /** The peers that surveys have found. Their URLs replace the listed ones. */
  readonly #found = new Map<bigint, PeerAddress>();

  /**
   * @param own the address at which this member can be reached now, or null for a static member,
   *   whose address never changes
   */
  constructor(
    private readonly member: Member,
    private readonly own: PeerAddress | null,
    private readonly onChange: (peers: readonly PeerAddress[]) => void,
  ) {
    this.listed = member.knownMembers.peerAddresses();
    this.unconfirmed = this.hasMoved ? this.listed : [];
  }

  /** Whether this member runs at URLs that differ from its URLs in the member list. */
  get hasMoved(): boolean {
    return this.own !== null && hasMoved(this.own, this.member.knownMembers.list());
  }

  /** The URLs in the member list. Empty if this member may be a clone. */
  get confirmedUrls(): string[] {
    return this.#mayBeClone ? [] : allUrls(this.member.knownMembers.list());
  }

  /** All peers, with the URLs at which this member may call them. */
  get current(): PeerAddress[] {
    const missing = this.missing.map((id) => ({ id, peerURLs: [] }));
    const all = [...this.listed, ...missing, ...this.#found.values()];
    return [...new Map(all.map((peer) => [peer.id, peer])).values()];
  }

  get #mayBeClone(): boolean {
    return this.unconfirmed.length > 0;
  }

  /**
   * The peers that this member must not call yet. A member that may be a clone calls a peer only
   * after discovering it through `--join`. For any other member, the list is empty.
   */
  get missing(): bigint[] {
    const listed = this.#mayBeClone ? this.listed.map(({ id }) => id) : [];
    return listed.filter((id) => !this.#found.has(id) && !this.member.kv().removedMembers.has(id));
  }

  /**
   * Switches from the discovered URLs back to the URLs in the member list. Call this when the
   * member has a leader and is listed with its current URLs.
   */
  useMemberList(): void {
    const { member, listed, unconfirmed } = this;
    const hasList = member.members().some(({ id }) => id === member.memberId);
    if (!hasList || this.#found.size + unconfirmed.length === 0) return;
    // Do not switch while an unconfirmed peer is listed with the same URLs as when this member
    // started. If that peer was cloned too, those URLs lead to the original peer, not to the clone.
    const isStillListed = (peer: PeerAddress) =>
      listed.some(({ id }) => id === peer.id) && !hasMoved(peer, listed);
    if (unconfirmed.some(isStillListed)) return;
    this.#found.clear();
    this.unconfirmed = [];
    this.onChange(this.current);
  }

  /**
   * Connects to the peers that a survey has found. If this member has moved, also records its new
   * address in the member list.
   */
  async reconnect({ peers, isConfirmed }: Stay, logger: Logger, log: LimitedLog): Promise<void> {
    const { member, own } = this;
    if (own === null) return;
    for (const peer of peers) this.#found.set(peer.id, peer);
    if (isConfirmed) this.unconfirmed = [];
    this.onChange(this.current);
    const missing = this.missing.map(formatId);
    if (missing.length > 0) {
      // Leave this member's old address in the member list for now, so that this member still
      // treats its peers as unconfirmed if it restarts.
      const text = 'this member has a new address, and cannot find all of its peers through --join';
      return log.warn('moved', { missing }, text);
    }
    if (!this.hasMoved || member.consensus.leaderId === null) return;
    const { peerURLs } = own;
    try {
      // Update the peers' addresses first, and this member's address last. Once this member's new
      // address is listed, a restart would make it trust all URLs in the member list. If this
      // member is a clone, a peer URL that was not updated would lead it to the original cluster.
      for (const peer of this.#mayBeClone ? this.#found.values() : []) {
        if (!hasMoved(peer, member.knownMembers.list())) continue;
        await member.membership.change({ kind: 'update', ...peer });
      }
      await member.membership.change({ kind: 'update', ...own });
      logger.info({ peerURLs }, 'changed the peer URLs of this member');
    } catch (thrown) {
      const fields = { peerURLs, reason: asError(thrown).message };
      log.warn('update', fields, 'failed to change the peer URLs of this member');
    }
  }
}
