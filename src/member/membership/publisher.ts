import { CommandKind } from '../../kv/commands.js';
import type { MemberRecord } from '../../kv/members.js';
import type { Clock } from '../../lib/clock.js';
import { asError } from '../../lib/errors.js';
import type { Logger } from '../../lib/logger.js';
import type { RaftStatus } from '../../raft/status.js';
import { SetTimeline } from '../../rpc/generated/raftkv.commands.js';
import { Member as MemberMessage } from '../../rpc/generated/raftkv.store.js';
import type { Propose } from '../api.js';
import type { MemberTimeline } from './member-timeline.js';
import type { MemberIncarnations } from './member-incarnations.js';

const RETRY_PAUSE_MS = 100;

const STOP_POLL_MS = 50;

export interface PublisherParts {
  /** What is published besides the start. */
  readonly self: Pick<MemberRecord, 'id' | 'name' | 'clientURLs'> & {
    readonly commandVersion: number;
  };
  readonly clock: Clock;
  readonly logger: Logger;
  readonly consensus: Pick<RaftStatus, 'isStopped'>;
  readonly incarnations: Pick<MemberIncarnations, 'own' | 'isPublished' | 'record'>;
  readonly timeline: Pick<MemberTimeline, 'proposal'>;
  readonly members: () => readonly MemberRecord[];
  readonly propose: Propose;
  readonly linearizableRead: () => Promise<void>;
}

/**
 * Publishes this incarnation to the cluster, with the member's name, client URLs and command
 * version.
 *
 * Before that it waits until this member has applied everything that is committed. So a member with
 * an emptied or old data directory, or one that reaches no majority, publishes nothing.
 *
 * It also sets the id of the timeline if there is none. That comes first, so that a data directory
 * that has recorded an incarnation knows its timeline. In an upgrade it comes last: the publication
 * of the last member shows that all understand the command.
 */
export async function runPublisher(parts: PublisherParts): Promise<void> {
  const { self, clock, logger, consensus, incarnations, timeline, members } = parts;
  const request = MemberMessage.encode({ ...self, incarnation: incarnations.own });
  while (!consensus.isStopped && (!incarnations.isPublished || timeline.proposal() !== null)) {
    if (!members().some(({ id }) => id === self.id)) {
      await clock.sleep(RETRY_PAUSE_MS); // it has joined, and has not received the log yet
      continue;
    }
    const error =
      (await catchUp(parts)) ?? (await setTimeline(parts)) ?? (await publish(parts, request));
    if (error === null && timeline.proposal() === null) return;
    if (error) logger.debug({ err: error }, 'publication failed, trying again');
    await clock.sleep(RETRY_PAUSE_MS);
  }
}

async function setTimeline({
  consensus,
  timeline,
  propose,
}: PublisherParts): Promise<Error | null> {
  const id = timeline.proposal();
  if (consensus.isStopped || id === null) return null;
  const request = SetTimeline.encode({ id });
  return new Promise((resolve) => propose(CommandKind.setTimeline, request, {}, resolve));
}

async function publish(
  { consensus, incarnations, propose }: PublisherParts,
  request: Uint8Array,
): Promise<Error | null> {
  if (consensus.isStopped || incarnations.isPublished) return null;
  await incarnations.record();
  return new Promise((resolve) => propose(CommandKind.publishMember, request, {}, resolve));
}

/**
 * Waits until everything that is committed is applied here, or until the member stops.
 *
 * @returns the error of the read, or null
 */
async function catchUp({
  clock,
  consensus,
  linearizableRead,
}: PublisherParts): Promise<Error | null> {
  let outcome: Error | null | undefined;
  const read = linearizableRead().then(
    () => (outcome = null),
    (thrown: unknown) => (outcome = asError(thrown)),
  );
  while (outcome === undefined && !consensus.isStopped) {
    await Promise.race([read, clock.sleep(STOP_POLL_MS)]);
  }
  return outcome ?? null;
}
