import { CommandKind, SETTINGS_VERSION } from '../../kv/commands.js';
import { asError } from '../../lib/errors.js';
import { SetTimeline } from '../../rpc/generated/raftkv.commands.js';
import { Member as MemberMessage } from '../../rpc/generated/raftkv.store.js';
import type { Propose } from '../api.js';
import type { MemberContext } from '../context.js';
import type { ReadBarrier } from '../requests/reads.js';
import type { MemberIncarnations } from './member-incarnations.js';

const RETRY_PAUSE_MS = 100;

const STOP_POLL_MS = 50;

/**
 * Publishes this incarnation to the cluster, with the member's name, client URLs and command
 * version.
 *
 * Before that it waits until this member has applied everything that is committed. So a member with
 * an emptied or old data directory, or one that reaches no majority, publishes nothing.
 *
 * It also sets the id of the timeline if there is none. That comes first, so that a data directory
 * that has recorded an incarnation knows its timeline.
 */
export async function runPublisher(
  context: MemberContext,
  incarnations: MemberIncarnations,
  barrier: ReadBarrier,
  propose: Propose,
): Promise<void> {
  const { memberId, clock, random, logger, consensus, kv } = context;
  const setTimeline = async (): Promise<Error | null> => {
    if (consensus.isStopped || incarnations.timeline.id !== 0n) return null;
    const id = BigInt(1 + random.below(2 ** 48 - 1));
    return proposed(propose, CommandKind.setTimeline, SetTimeline.encode({ id }));
  };
  const publish = async (): Promise<Error | null> => {
    if (consensus.isStopped || incarnations.isPublished) return null;
    await incarnations.record();
    return proposed(propose, CommandKind.publishMember, publicationOf(context, incarnations));
  };

  while (!consensus.isStopped && !incarnations.isPublished) {
    // A member that has joined must receive the log first.
    if (kv().member(memberId)) {
      const error = (await catchUp(context, barrier)) ?? (await setTimeline()) ?? (await publish());
      if (error === null) return;
      logger.debug({ err: error }, 'publication failed, trying again');
    }
    await clock.sleep(RETRY_PAUSE_MS);
  }
}

/**
 * A cluster below SETTINGS_VERSION ignores the zone and the `--voters` of a publication. So this
 * repeats the publication when the cluster has reached that version.
 */
export async function completePublication(
  context: MemberContext,
  incarnations: MemberIncarnations,
  propose: Propose,
): Promise<void> {
  const { memberId, zone = '', selfManagement, clock, consensus, kv } = context;
  while (!consensus.isStopped && incarnations.isPublished) {
    const own = kv().member(memberId);
    const isComplete = !own?.zone === !zone && !own?.votersOption === !selfManagement;
    if (isComplete) return;
    if (kv().commandVersion >= SETTINGS_VERSION) {
      await proposed(propose, CommandKind.publishMember, publicationOf(context, incarnations));
    }
    await clock.sleep(RETRY_PAUSE_MS);
  }
}

function publicationOf(context: MemberContext, { own: incarnation }: MemberIncarnations): Buffer {
  const { memberId: id, name, clientURLs, commandVersion, zone = '', selfManagement } = context;
  const options = { zone, votersOption: selfManagement?.voters ?? 0 };
  return MemberMessage.encode({ id, name, clientURLs, commandVersion, incarnation, ...options });
}

function proposed(propose: Propose, kind: CommandKind, request: Buffer): Promise<Error | null> {
  return new Promise((resolve) => propose(kind, request, {}, resolve));
}

/**
 * Waits until everything that is committed is applied here, or until the member stops.
 *
 * @returns the error of the read, or null
 */
async function catchUp(
  { clock, consensus }: MemberContext,
  barrier: ReadBarrier,
): Promise<Error | null> {
  let outcome: Error | null | undefined;
  const read = barrier.passed().then(
    () => (outcome = null),
    (thrown: unknown) => (outcome = asError(thrown)),
  );
  while (outcome === undefined && !consensus.isStopped) {
    await Promise.race([read, clock.sleep(STOP_POLL_MS)]);
  }
  return outcome ?? null;
}
