import { type MemberRecord, membersText } from '../../kv/members.js';
import type { RaftStoreOnDisk } from '../../storage/raft-store.js';
import type { MemberContext } from '../context.js';

/**
 * Keeps a copy of the member list outside the key space. A member needs the addresses and
 * incarnations of its peers even when its key space is damaged, or before it has received the
 * cluster's data.
 */
export class KnownMembers {
  constructor(
    private readonly context: MemberContext,
    /** Keeps the list beside the log. */
    private readonly store: Pick<RaftStoreOnDisk, 'knownMembers' | 'saveKnownMembers'>,
    /** Stops the member. */
    private readonly fail: (error: unknown) => void,
  ) {}

  /** The applied members, including this one, or the last known members if none are applied. */
  list(): readonly MemberRecord[] {
    const members = this.context.members();
    return members.length > 0 ? members : this.store.knownMembers;
  }

  /** Called when the members may have changed. */
  save(): void {
    const members = this.list();
    const known = this.store.knownMembers;
    const hasSameIncarnations = members.every(
      ({ incarnation }, place) => incarnation?.id === known[place]?.incarnation?.id,
    );
    if (hasSameIncarnations && membersText(members) === membersText(known)) return;
    this.store.saveKnownMembers(members).catch(this.fail);
  }
}
