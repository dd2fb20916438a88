import { type MemberRecord, membersText } from '../../kv/members.js';

export interface KnownMembersParts {
  /** The members that the key space has. None while it is empty or damaged. */
  readonly members: () => readonly MemberRecord[];
  /** Keeps the list beside the log. */
  readonly store: {
    readonly knownMembers: readonly MemberRecord[];
    saveKnownMembers(members: readonly MemberRecord[]): Promise<void>;
  };
  /** Stops the member. */
  readonly fail: (error: unknown) => void;
}

/**
 * Keeps a copy of the list of members outside the key space. A member needs the addresses and
 * starts of its peers also when its key space is damaged, or before it has received the data of the
 * cluster.
 */
export class KnownMembers {
  constructor(private readonly parts: KnownMembersParts) {}

  /** The applied members, with this one, or else the last known ones. */
  list(): readonly MemberRecord[] {
    const members = this.parts.members();
    return members.length > 0 ? members : this.parts.store.knownMembers;
  }

  /** Called when the members may have changed. */
  save(): void {
    const { store, fail } = this.parts;
    const members = this.list();
    const known = store.knownMembers;
    const hasSameIncarnations = members.every(
      ({ incarnation }, place) => incarnation?.id === known[place]?.incarnation?.id,
    );
    if (hasSameIncarnations && membersText(members) === membersText(known)) return;
    store.saveKnownMembers(members).catch(fail);
  }
}
