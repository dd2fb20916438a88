import { COMMAND_VERSION } from '../kv/commands.js';
import { MemberError } from './errors.js';

/**
 * A member that does not understand all commands of its cluster could apply them differently from
 * the others. It must stop before that, and must not start again.
 *
 * @param used the version of the cluster, see MemberTable
 * @throws MemberError MEMBER_OUTDATED
 */
export function requireUpToDate(used: number, understood = COMMAND_VERSION): void {
  if (used <= understood) return;
  throw new MemberError(
    'MEMBER_OUTDATED',
    `the cluster uses commands of version ${used}, ` +
      `this build understands them up to version ${understood}: ` +
      'start this member with the version of the other members. Its data are intact',
  );
}
