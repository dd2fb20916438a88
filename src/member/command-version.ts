import { COMMAND_VERSION, FIRST_COMMAND_VERSION } from '../kv/commands.js';
import { NewerFormatError } from '../storage/errors.js';
import { MemberError } from './errors.js';

/**
 * Throws if this member does not understand all commands of its cluster. Such a member could apply
 * a command differently from the other members, so it must stop before applying one, and must not
 * start again.
 *
 * @param used the command version of the cluster, see MemberTable
 * @throws MemberError MEMBER_OUTDATED
 */
export function requireUpToDate(used: number, understood = COMMAND_VERSION): void {
  if (used <= understood) return;
  throw new MemberError(
    'MEMBER_OUTDATED',
    `the cluster uses commands of version ${used}, ` +
      `but this build understands them only up to version ${understood}: ` +
      'start this member with the same raftkv version as the other members. Its data is intact',
  );
}

/**
 * Like `requireUpToDate`, but also throws if the version is too old.
 *
 * @throws MemberError MEMBER_OUTDATED
 * @throws NewerFormatError
 */
export function requireSupported(used: number, understood?: number): void {
  requireUpToDate(used, understood);
  if (used >= FIRST_COMMAND_VERSION) return;
  throw new NewerFormatError(
    `the data has command version ${used}, but this build reads only version ` +
      `${FIRST_COMMAND_VERSION} and later. Nothing was changed; start the version that wrote ` +
      'the data, or restore a backup',
  );
}
