import { type MemberRecord, membersText } from '../../kv/members.js';
import type { RaftStoreOnDisk } from '../../storage/raft-store.js';
import type { MemberContext } from '../context.js';

/**
 * Keeps a copy of the list of members outside the key space. A member needs the addresses and
 * incarnations of its peers also when its key space is damaged, or before it has received the data
 * of the cluster.
 */
export class KnownMembers {
  constructor(
    private readonly context: MemberContext,
    /** Keeps the list beside the log. */
    private readonly store: Pick<RaftStoreOnDisk, 'knownMembers' | 'saveKnownMembers'>,
    /** Stops the member. */
    private readonly fail: (error: unknown) => void,
  ) {}

  /** The applied members, with this one, or else the last known ones. */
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
