import { decodeCommand, isMemberChange } from '../../kv/commands.js';
import { asKvError } from '../../kv/errors.js';
import {
  changedMembers,
  decodeMemberChange,
  type MemberChange,
  memberChangeOf,
  problemOf,
} from '../../kv/members.js';
import { formatId } from '../../lib/ids.js';
import type { Configuration, LogEntry } from '../../raft/messages.js';
import type { MemberChangeRequest } from '../../rpc/generated/raftkv.raft.js';
import { MalformedMessageError } from '../../rpc/wire.js';
import { type ChangeRequest, configurationOf, membersOf } from './reconfiguration.js';

/*
 * Checks the membership changes that peers send. Other commands are ignored if they cannot be
 * applied. A change cannot be ignored: it is in force as soon as it is in the log.
 */

/** A command has six bytes for the boot id. */
const MAX_BOOT_ID = 2 ** 48 - 1;

/** Reads a change that a follower has forwarded. @throws MalformedMessageError */
export function readChangeRequest({
  bootId,
  sequence,
  isRepeated,
  change,
}: MemberChangeRequest): ChangeRequest {
  if (bootId > MAX_BOOT_ID || sequence < 0 || !Number.isSafeInteger(sequence)) {
    throw new MalformedMessageError(
      `forwarded change: boot id ${bootId} or sequence ${sequence} is out of range`,
    );
  }
  if (!change) throw new MalformedMessageError('forwarded change: the request contains no change');
  return {
    bootId,
    sequence,
    isRepeated,
    change: readChange('forwarded change', () => memberChangeOf(change)),
  };
}

/**
 * An entry has a configuration if and only if its command is a membership change, and that change
 * leads from the configuration before it to its own.
 *
 * @param removed members whose removal is applied here
 * @throws MalformedMessageError
 */
export function checkChangeEntry(
  entry: LogEntry,
  before: Configuration,
  removed: ReadonlySet<bigint>,
): void {
  const { index, payload, configuration } = entry;
  if (isMemberChange(payload) !== (configuration !== null)) {
    throw new MalformedMessageError(
      `entry ${index} has only one of membership change and configuration`,
    );
  }
  if (configuration === null) return;
  const change = readChange(`entry ${index}`, () =>
    decodeMemberChange(decodeCommand(payload).request),
  );
  const members = membersOf(before);
  const isPossible = problemOf(change, { members, removed }, Infinity) === null;
  if (
    isPossible &&
    textOf(configurationOf(changedMembers(members, change))) === textOf(configuration)
  ) {
    return;
  }
  const what = `${change.kind} ${formatId(change.id)}`;
  throw new MalformedMessageError(
    `entry ${index}: the change "${what}" does not lead to its configuration`,
  );
}

function readChange(source: string, decode: () => MemberChange): MemberChange {
  let change: MemberChange;
  try {
    change = decode();
  } catch (error) {
    const refusal = asKvError(error);
    throw refusal ? new MalformedMessageError(`${source}: ${refusal.message}`) : error;
  }
  if (change.kind === 'add' && change.id === 0n) {
    throw new MalformedMessageError(`${source}: no member has id 0`);
  }
  return change;
}

function textOf({ voters, learners }: Configuration): string {
  return `${voters.join()} ${learners.join()}`;
}
