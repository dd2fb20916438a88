import { formatId, hasStarted, shownName } from '../lib/ids.js';
import { ClusterService, type Member } from '../rpc/generated/etcdserverpb.js';
import type { Invocation } from './command.js';
import { send } from './connect.js';
import { badArguments, type Failure } from './failure.js';
import { isId, parseId } from './flags.js';

type Listed = Pick<Member, 'ID' | 'name' | 'peerURLs'>;

/**
 * Resolves a member name or a hexadecimal ID to an ID. A hexadecimal ID is returned even if no
 * member has it. Returns null for an unknown name.
 *
 * @throws Failure if the text matches several members. This can happen because names need not be
 *   unique, and because a name can look like an ID
 */
export function findMemberId(members: readonly Listed[], text: string): bigint | null {
  const id = isId(text) ? parseId(text) : null;
  const found = members.filter(
    ({ ID, name }) => ID === id || (hasStarted({ name }) && name === text),
  );
  if (found.length <= 1) return found[0]?.ID ?? id;
  const choices = found.map(({ ID, peerURLs }) => `${formatId(ID)} at ${peerURLs.join()}`);
  throw badArguments(
    `${text} matches ${found.length} members; use the ID of one: ${choices.join(', ')}`,
  );
}

export function unknownMember(members: readonly Listed[], text: string): Failure {
  const names = members
    .map(({ ID, name }) => shownName({ id: ID, name }))
    .sort()
    .join(', ');
  return badArguments(`no member has the name or ID "${text}"; the members are ${names}`);
}

/** Finds the member whose name or ID is the first argument of a command. @throws Failure */
export async function findMember({ args: [text = ''], globals }: Invocation) {
  const { members } = await send(globals, ClusterService.MemberList, {});
  const ID = findMemberId(members, text);
  if (ID === null) throw unknownMember(members, text);
  return { ID };
}
