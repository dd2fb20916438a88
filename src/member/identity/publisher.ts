import { CommandKind, SETTINGS_VERSION } from '../../kv/commands.js';
import { asError } from '../../lib/errors.js';
import { SetTimeline } from '../../rpc/generated/raftkv.commands.js';
import { Member as MemberMessage } from '../../rpc/generated/raftkv.store.js';
import type { Propose } from '../api.js';
import type { MemberContext } from '../context.js';
import type { ReadBarrier } from '../requests/reads.js';
import type { MemberIdentity } from './member-identity.js';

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
  identity: MemberIdentity,
  barrier: ReadBarrier,
  propose: Propose,
): Promise<void> {
  const { memberId, clock, random, logger, consensus, kv } = context;
  const setTimeline = async (): Promise<Error | null> => {
    if (consensus.isStopped || identity.timeline.id !== 0n) return null;
    const id = BigInt(1 + random.below(2 ** 48 - 1));
    return proposed(propose, CommandKind.setTimeline, SetTimeline.encode({ id }));
  };
  const publish = async (): Promise<Error | null> => {
    if (consensus.isStopped || identity.isPublished) return null;
    await identity.record();
    const request = MemberMessage.encode(publication(context, identity));
    return proposed(propose, CommandKind.publishMember, request);
  };

  while (!consensus.isStopped && !identity.isPublished) {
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
 * Publishes again while the cluster's record of this member has a different zone or `--voters`
 * value than the member itself. A cluster below SETTINGS_VERSION ignores both, and `--voters` can
 * change while the member runs.
 */
export async function keepPublished(
  context: MemberContext,
  identity: MemberIdentity,
  propose: Propose,
): Promise<void> {
  const { memberId, selfManagement, clock, consensus, kv, heartbeatIntervalMs } = context;
  while (!consensus.isStopped && identity.isPublished) {
    const { zone = '', votersOption = 0 } = kv().member(memberId) ?? {};
    const wanted = publication(context, identity);
    if (zone === wanted.zone && votersOption === wanted.votersOption) {
      if (selfManagement === undefined) return;
    } else if (kv().commandVersion >= SETTINGS_VERSION) {
      await proposed(propose, CommandKind.publishMember, MemberMessage.encode(wanted));
    }
    await clock.sleep(heartbeatIntervalMs);
  }
}

function publication(context: MemberContext, { incarnation }: MemberIdentity) {
  const { memberId: id, name, clientURLs, commandVersion, zone = '', selfManagement } = context;
  const votersOption = selfManagement?.voters ?? 0;
  return { id, name, clientURLs, commandVersion, incarnation, zone, votersOption };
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
