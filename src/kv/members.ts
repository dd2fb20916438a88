import { formatId } from '../lib/ids.js';
import {
  MemberChange as MemberChangeCommand,
  MemberChange_Kind as Kind,
} from '../rpc/generated/raftkv.commands.js';
import { type Incarnation, type Management, Member } from '../rpc/generated/raftkv.store.js';
import { EMPTY } from '../rpc/message.js';
import { MalformedMessageError } from '../rpc/wire.js';
import { SETTINGS_VERSION } from './commands.js';
import { notCapable } from './errors.js';
import type { KvWrite } from './ports.js';
import { NO_SETTINGS, settingsAfter } from './settings.js';
import type { TimelineRecord } from './timeline.js';

/**
 * The replicated data of a member. `name` and `clientURLs` are empty until the member publishes
 * them.
 */
export interface MemberRecord {
  readonly id: bigint;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
  /** A learner receives all entries, but does not vote until it is promoted. */
  readonly isLearner: boolean;
  /**
   * The command version that the member supports. It is missing or 0 until the member publishes it.
   */
  readonly commandVersion?: number;
  /** The latest incarnation that the member has published. */
  readonly incarnation?: Incarnation | undefined;
  /** Present if the autopilot manages the member. */
  readonly management?: Management | undefined;
  /**
   * The member's `--zone` option. It is missing or empty if the member has no zone, or has not
   * published its zone yet.
   */
  readonly zone?: string;
  /**
   * The member's `--voters` option. It is missing or 0 if the member is managed manually, or has
   * not published the option yet.
   */
  readonly votersOption?: number;
}

export function isVoter(member: { readonly isLearner: boolean }): boolean {
  return !member.isLearner;
}

/**
 * Whether `latest`, the latest known incarnation of a member, has superseded `incarnation`. An
 * incarnation is one run of the member's process. A running process can have a superseded
 * incarnation only if its data directory was emptied, cloned, or replaced by an older copy.
 * Processes that run on two clones can reach the same incarnation number, so the incarnation ids
 * are compared too.
 */
export function isSuperseded(incarnation: Incarnation, latest: Incarnation | undefined): boolean {
  return (
    latest !== undefined && latest.number >= incarnation.number && latest.id !== incarnation.id
  );
}

/**
 * Formats ids, roles (voter or learner) and peer URLs as text, so that two member lists can be
 * compared. The result does not depend on the order of the members.
 */
export function membersText(
  members: readonly (Pick<MemberRecord, 'id' | 'peerURLs'> &
    Partial<Pick<MemberRecord, 'isLearner'>>)[],
): string {
  const lines = members.map(
    ({ id, isLearner = false, peerURLs }) => `${id} ${isLearner} ${peerURLs.join()}`,
  );
  return lines.sort().join('\n');
}

/*
 * A key in the table `member` is the member id (8 bytes, big-endian). The value is a
 * raftkv.store.Member.
 */
const MEMBER_KEY_BYTES = 8;

export function encodeMemberKey(id: bigint): Buffer {
  const key = Buffer.allocUnsafe(MEMBER_KEY_BYTES);
  key.writeBigUInt64BE(id);
  return key;
}

export function encodeMemberRecord(member: MemberRecord): Buffer {
  return Member.encode(member);
}

/** The record of a removed member. */
export function encodeTombstone(id: bigint): Buffer {
  return Member.encode({ id, isRemoved: true });
}

/**
 * A membership change, as a command for the state machine. The log entry that carries the command
 * also contains the new set of voters for Raft.
 */
export type MemberChange = {
  /**
   * The reason why a self-managed cluster makes this change. It is absent if an operator makes the
   * change.
   */
  readonly reason?: string;
} & (
  | {
      readonly kind: 'add';
      readonly id: bigint;
      readonly peerURLs: readonly string[];
      readonly isLearner: boolean;
      readonly management?: Management;
    }
  | { readonly kind: 'promote'; readonly id: bigint }
  | { readonly kind: 'demote'; readonly id: bigint }
  | { readonly kind: 'moveVotes'; readonly voters: readonly bigint[] }
  | { readonly kind: 'remove'; readonly id: bigint }
  | { readonly kind: 'update'; readonly id: bigint; readonly peerURLs: readonly string[] }
  | { readonly kind: 'announce'; readonly id: bigint; readonly management: Management | undefined }
);

/**
 * A change that concerns a single member. This covers every kind of change except `moveVotes`,
 * which only the leader itself proposes.
 */
export type ChangeOfOne = Extract<MemberChange, { readonly id: bigint }>;

/** Describes a change for an error message. */
export function changeText(change: MemberChange): string {
  const ids = change.kind === 'moveVotes' ? change.voters : [change.id];
  return `${change.kind} ${ids.map(formatId).join()}`;
}

/** Why a membership change is not possible. The client receives this error code. */
type ChangeProblem =
  | 'MEMBER_ID_EXISTS'
  | 'MEMBER_URL_EXISTS'
  | 'MEMBER_NOT_FOUND'
  | 'MEMBER_NOT_LEARNER'
  | 'MEMBER_TOO_MANY_LEARNERS';

/** The current members and the ids of removed ones. */
export interface MemberList {
  readonly members: readonly MemberRecord[];
  readonly removed: ReadonlySet<bigint>;
}

/**
 * Returns the reason why a change is not possible, or null if it is possible. The checks run in the
 * same order as in etcd.
 *
 * A self-managed member may have the same URL as another member, because a new replica can be given
 * the address of a member that has not been removed yet.
 *
 * @param maxLearners the maximum number of learners. Self-managed learners and manually managed
 *   learners are counted separately
 */
export function findChangeProblem(
  change: MemberChange,
  { members, removed }: MemberList,
  maxLearners: number,
): ChangeProblem | null {
  if (change.kind === 'moveVotes') {
    return change.voters.every((id) => members.some((member) => member.id === id))
      ? null
      : 'MEMBER_NOT_FOUND';
  }
  if (removed.has(change.id)) return 'MEMBER_NOT_FOUND';
  const known = members.find((member) => member.id === change.id);
  if (change.kind === 'add') {
    if (known) return 'MEMBER_ID_EXISTS';
    if (!change.management && hasAnyPeerUrl(members, change.peerURLs)) return 'MEMBER_URL_EXISTS';
    const learners = members.filter(({ isLearner }) => isLearner);
    const managed = learners.filter(({ management }) => management).length;
    const alike = change.management ? managed : learners.length - managed;
    return change.isLearner && alike >= maxLearners ? 'MEMBER_TOO_MANY_LEARNERS' : null;
  }
  if (!known) return 'MEMBER_NOT_FOUND';
  if (change.kind === 'promote') return known.isLearner ? null : 'MEMBER_NOT_LEARNER';
  if (change.kind !== 'update' || known.management) return null;
  const others = members.filter((member) => member.id !== change.id);
  return hasAnyPeerUrl(others, change.peerURLs) ? 'MEMBER_URL_EXISTS' : null;
}

/** Whether one of `members` has one of these peer URLs. */
export function hasAnyPeerUrl(members: readonly MemberRecord[], urls: readonly string[]): boolean {
  return members.some((member) => member.peerURLs.some((url) => urls.includes(url)));
}

/** The members after the change, in no particular order. */
export function changedMembers(
  members: readonly MemberRecord[],
  change: MemberChange,
): MemberRecord[] {
  if (change.kind === 'moveVotes') {
    return members.map((member) => ({ ...member, isLearner: !change.voters.includes(member.id) }));
  }
  const { id } = change;
  const changed = (fields: Partial<MemberRecord>) =>
    members.map((member) => (member.id === id ? { ...member, ...fields } : member));
  switch (change.kind) {
    case 'add': {
      const { peerURLs, isLearner, management } = change;
      return [...members, { id, name: '', peerURLs, clientURLs: [], isLearner, management }];
    }
    case 'promote':
      return changed({ isLearner: false });
    case 'demote':
      return changed({ isLearner: true });
    case 'remove':
      return members.filter((member) => member.id !== id);
    case 'update':
      return changed({ peerURLs: change.peerURLs });
    case 'announce':
      return changed({ management: change.management });
  }
}

const EMPTY_MEMBER = Member.decode(EMPTY);

const KINDS = {
  add: Kind.ADD,
  promote: Kind.PROMOTE,
  demote: Kind.DEMOTE,
  remove: Kind.REMOVE,
  update: Kind.UPDATE,
  announce: Kind.ANNOUNCE,
};

/** Encodes the request of `CommandKind.changeMember`. */
export function encodeMemberChange(change: MemberChange): Buffer {
  return MemberChangeCommand.encode(memberChangeMessage(change));
}

export function memberChangeMessage(change: MemberChange): MemberChangeCommand {
  if (change.kind === 'moveVotes') {
    const { voters, reason = '' } = change;
    return { kind: Kind.MOVE_VOTES, member: undefined, reason, voters };
  }
  const { kind, reason = '', ...member } = change;
  return { kind: KINDS[kind], member: { ...EMPTY_MEMBER, ...member }, reason, voters: [] };
}

/**
 * @throws MalformedMessageError if the request is malformed
 * @throws KvError KV_NOT_CAPABLE if the kind of change is unknown
 */
export function decodeMemberChange(request: Uint8Array): MemberChange {
  return parseMemberChange(MemberChangeCommand.decode(request));
}

/** @throws KvError KV_NOT_CAPABLE for an unknown kind */
export function parseMemberChange(command: MemberChangeCommand): MemberChange {
  const change = changeWithoutReason(command);
  return command.reason === '' ? change : { ...change, reason: command.reason };
}

function changeWithoutReason({ kind, member, voters }: MemberChangeCommand): MemberChange {
  if (kind === Kind.MOVE_VOTES) return { kind: 'moveVotes', voters };
  if (member === undefined) {
    throw new MalformedMessageError('the membership change contains no member');
  }
  const { id, peerURLs, isLearner, management } = member;
  switch (kind) {
    case Kind.ADD:
      return { kind: 'add', id, peerURLs, isLearner, ...(management && { management }) };
    case Kind.PROMOTE:
      return { kind: 'promote', id };
    case Kind.DEMOTE:
      return { kind: 'demote', id };
    case Kind.ANNOUNCE:
      return { kind: 'announce', id, management };
    case Kind.REMOVE:
      return { kind: 'remove', id };
    case Kind.UPDATE:
      return { kind: 'update', id, peerURLs };
    default:
      throw notCapable(`membership change ${kind} is unknown`);
  }
}

/**
 * The members of the cluster.
 *
 * Invariant: an id never belongs to both a current member and a removed one, and a removed id stays
 * removed.
 */
export class MemberTable {
  readonly #members = new Map<bigint, MemberRecord>();
  readonly #removed = new Set<bigint>();
  /** The ids of the members that have changed since the last call of takeWrites(). */
  readonly #changed = new Set<bigint>();

  /**
   * @param commandVersion the command version that the cluster may use. It is the lowest of the
   *   versions that the members, including learners, have published. It never decreases, because
   *   the log may already contain commands of this version
   */
  constructor(
    records: readonly Member[],
    public commandVersion: number,
    public timeline: TimelineRecord,
    public settings = NO_SETTINGS,
  ) {
    for (const { isRemoved, ...member } of records) {
      if (isRemoved) this.#removed.add(member.id);
      else this.#members.set(member.id, member);
    }
  }

  /** The number of records in this table, including the records of removed members. */
  get size(): number {
    return this.#members.size + this.#removed.size;
  }

  get removed(): ReadonlySet<bigint> {
    return this.#removed;
  }

  /** Sets the timeline id, unless it is already set. */
  setTimelineId(id: bigint): void {
    if (this.timeline.id === 0n) this.timeline = { ...this.timeline, id };
  }

  setVoterCount(voters: number): void {
    this.settings = { ...this.settings, voters };
  }

  get(id: bigint): MemberRecord | undefined {
    return this.#members.get(id);
  }

  /** Returns the members, sorted by id. */
  list(): readonly MemberRecord[] {
    return [...this.#members.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  set(record: MemberRecord): void {
    this.#members.set(record.id, record);
    this.#changed.add(record.id);
  }

  /**
   * Records the data that a member publishes. Does nothing if the member is not in the table, for
   * example because it was removed. Also does nothing if the member has already published a later
   * incarnation.
   *
   * If two processes run on copies of one data directory, the incarnation check accepts only the
   * process that publishes first. The check is part of the replicated state machine, so it works
   * even if the two processes never contact the same member.
   */
  publish({
    id,
    name,
    clientURLs,
    commandVersion,
    zone,
    votersOption,
    incarnation = { number: 0, id: 0n },
  }: Omit<Member, 'peerURLs' | 'isLearner' | 'isRemoved' | 'management'>): void {
    const known = this.#members.get(id);
    if (known === undefined || isSuperseded(incarnation, known.incarnation)) return;
    // Check the command version that the cluster had before this entry, even if this entry raises
    // the version. An older build may still apply this entry, and that build does not record `zone`
    // and `votersOption`. Newer builds must omit them too, so that all members end up with the same
    // state.
    const options = this.commandVersion >= SETTINGS_VERSION && { zone, votersOption };
    this.set({ ...known, name, clientURLs, commandVersion, incarnation, ...options });
    this.#onMembersChanged();
  }

  /**
   * Applies a membership change. The change has already taken effect in Raft, so it cannot be
   * rejected.
   *
   * @throws Error when the change is not possible, which means that Raft and this table disagree
   *   about the members
   */
  change(change: MemberChange): void {
    const members = this.list();
    const problem = findChangeProblem(change, { members, removed: this.#removed }, Infinity);
    if (problem !== null && problem !== 'MEMBER_URL_EXISTS') {
      throw new Error(`the change "${changeText(change)}" is not possible: ${problem}`);
    }
    const ids = change.kind === 'moveVotes' ? this.#members.keys() : [change.id];
    for (const id of ids) this.#changed.add(id);
    if (change.kind === 'remove') this.#removed.add(change.id);
    this.#members.clear();
    for (const member of changedMembers(members, change)) this.#members.set(member.id, member);
    this.#onMembersChanged();
  }

  /**
   * Updates the cluster's command version and settings. Both depend on what all members have
   * published. For example, the command version rises when the last member with an older version is
   * upgraded or removed.
   */
  #onMembersChanged(): void {
    const members = [...this.#members.values()];
    const published = members.map(({ commandVersion = 0 }) => commandVersion);
    if (published.length > 0) {
      this.commandVersion = Math.max(this.commandVersion, Math.min(...published));
    }
    this.settings = settingsAfter(this.settings, members);
  }

  /** Returns the changes since the last call, to be written to the store. */
  takeWrites(): KvWrite[] {
    const writes = [...this.#changed].map((id): KvWrite => {
      const member = this.#members.get(id);
      const value = member ? encodeMemberRecord(member) : encodeTombstone(id);
      return { table: 'member', key: encodeMemberKey(id), value };
    });
    this.#changed.clear();
    return writes;
  }
}
