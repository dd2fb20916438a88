import { formatId } from '../lib/ids.js';
import { ClusterService, type Member } from '../rpc/generated/etcdserverpb.js';
import type { Command } from './command.js';
import { withClient } from './connect.js';
import { badArguments, type Failure } from './failure.js';
import { idOf, isId } from './values.js';

type Listed = Pick<Member, 'ID' | 'name' | 'peerURLs'>;

/**
 * Resolves a member name or a hexadecimal ID to an ID. An ID need not belong to a member. Returns
 * null for an unknown name.
 *
 * @throws Failure if the text matches several members. Names need not be unique, and can look like
 *   IDs
 */
export function findMemberId(members: readonly Listed[], text: string): bigint | null {
  const id = isId(text) ? idOf(text) : null;
  const found = members.filter(({ ID, name }) => ID === id || (name !== '' && name === text));
  if (found.length <= 1) return found[0]?.ID ?? id;
  const choices = found.map(({ ID, peerURLs }) => `${formatId(ID)} at ${peerURLs.join()}`);
  throw badArguments(
    `${text} fits ${found.length} members; use the ID of one: ${choices.join(', ')}`,
  );
}

export function unknownMember(members: readonly Listed[], text: string): Failure {
  const names = members
    .map(({ ID, name }) => name || formatId(ID))
    .sort()
    .join(', ');
  return badArguments(`no member has the name or ID "${text}"; the members are ${names}`);
}

/** Lets a command whose first argument is the ID of a member accept its name too. */
export function withMemberName(command: Command): Command {
  return {
    ...command,
    async execute(line, globals) {
      const [text = '', ...rest] = line.args;
      const { members } = await withClient(globals, (client) =>
        client.call(ClusterService.MemberList, {}),
      );
      const id = findMemberId(members, text);
      if (id === null) throw unknownMember(members, text);
      return command.execute({ ...line, args: [formatId(id), ...rest] }, globals);
    },
  };
}
