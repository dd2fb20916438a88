import { CommandKind } from '../../kv/commands.js';
import { asError } from '../../lib/errors.js';
import { Member as MemberMessage } from '../../rpc/generated/raftkv.store.js';
import { commandVersionOf } from '../command-version.js';
import type { Member } from '../member.js';

const RETRY_PAUSE_MS = 100;

const STOP_POLL_MS = 50;

/**
 * Publishes this start to the cluster, with the member's name, client URLs and command version.
 *
 * Before that it waits until this member has applied everything that is committed. So a member with
 * an emptied or old data directory, or one that reaches no majority, publishes nothing.
 */
export async function runPublisher(member: Member): Promise<void> {
  const { memberId: id, name, clientURLs } = member.options;
  const start = member.starts.own;
  const request = MemberMessage.encode({
    id,
    name,
    clientURLs,
    commandVersion: commandVersionOf(member.options),
    start,
  });
  while (!member.isStopped && !isPublished(member)) {
    if (!member.members().some((known) => known.id === id)) {
      await member.clock.sleep(RETRY_PAUSE_MS); // it has joined, and has not received the log yet
      continue;
    }
    const error = (await catchUp(member)) ?? (await publish(member, request));
    if (error === null) return;
    member.logger.debug({ err: error }, 'publication failed, trying again');
    await member.clock.sleep(RETRY_PAUSE_MS);
  }
}

async function publish(member: Member, request: Uint8Array): Promise<Error | null> {
  if (member.isStopped) return null;
  await member.starts.record();
  return new Promise((resolve) => member.propose(CommandKind.publishMember, request, {}, resolve));
}

/**
 * Waits until everything that is committed is applied here, or until the member stops.
 *
 * @returns the error of the read, or null
 */
async function catchUp(member: Member): Promise<Error | null> {
  let outcome: Error | null | undefined;
  const read = member.linearizableRead().then(
    () => (outcome = null),
    (thrown: unknown) => (outcome = asError(thrown)),
  );
  while (outcome === undefined && !member.isStopped) {
    await Promise.race([read, member.clock.sleep(STOP_POLL_MS)]);
  }
  return outcome ?? null;
}

/** Whether this start is in the applied list of members. */
export function isPublished(member: Member): boolean {
  const known = member.members().find(({ id }) => id === member.options.memberId);
  return known?.start?.id === member.starts.own.id;
}
