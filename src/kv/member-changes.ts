import { formatId } from '../lib/ids.js';
import {
  MemberChange as MemberChangeCommand,
  MemberChange_Kind as Kind,
} from '../rpc/generated/raftkv.commands.js';
import { type Management, Member } from '../rpc/generated/raftkv.store.js';
import { EMPTY } from '../rpc/message.js';
import { MalformedMessageError } from '../rpc/wire.js';
import { notCapable } from './errors.js';
import { hasAnyPeerUrl, type MemberList, type MemberRecord } from './members.js';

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
