import { CommandKind, SETTINGS_VERSION } from '../../kv/commands.js';
import { raisedRevision } from '../../kv/timeline.js';
import { asError } from '../../lib/errors.js';
import { SetTimeline } from '../../rpc/generated/raftkv.commands.js';
import { Member } from '../../rpc/generated/raftkv.store.js';
import type { Propose } from '../calls.js';
import type { MemberContext } from '../context.js';
import type { ReadBarrier } from '../requests/read-barrier.js';
import type { MemberIdentity } from './member-identity.js';

const RETRY_MS = 100;

const STOP_POLL_MS = 50;

/**
 * Publishes this incarnation to the cluster, with the member's name, client URLs and command
 * version.
 *
 * It first waits until this member has applied everything that is committed. If the member's data
 * directory was emptied or is an old copy, the applied entries reveal a later incarnation, and the
 * member publishes nothing. A member that cannot reach a majority publishes nothing either.
 *
 * If the timeline has no id yet, the member proposes one before publishing. As a result, every data
 * directory that has recorded an incarnation also knows its timeline. After a restore by hand, the
 * same command makes the revision jump.
 */
export async function runPublisher(
  context: MemberContext,
  identity: MemberIdentity,
  barrier: ReadBarrier,
  propose: Propose,
): Promise<void> {
  const { memberId, clock, wallClock, random, logger, consensus, kv } = context;
  const attempt = async (): Promise<Error | null> => {
    const readError = await catchUp(context, barrier);
    if (readError) return readError;
    if (!consensus.isStopped && identity.timeline.id === 0n) {
      const id = BigInt(1 + random.below(2 ** 48 - 1));
      const revision = kv().awaitsJump ? raisedRevision(kv().revision, wallClock(), logger) : 0;
      const request = SetTimeline.encode({ id, revision });
      const error = await tryPropose(propose, CommandKind.setTimeline, request);
      if (error) return error;
    }
    if (consensus.isStopped || identity.isPublished) return null;
    await identity.record();
    return tryPropose(propose, CommandKind.publishMember, encodePublication(context, identity));
  };

  while (!consensus.isStopped && !identity.isPublished) {
    // A member that has just joined cannot publish until it has received enough of the log to find
    // itself in the member list.
    if (kv().member(memberId)) {
      const err = await attempt();
      if (err === null) return;
      logger.debug(
        { err },
        'failed to publish the name and client URLs of this member, trying again',
      );
    }
    await clock.sleep(RETRY_MS);
  }
}

/**
 * Publishes this member again whenever its zone or its `--voters` value differs from the value in
 * the member list. That can happen for two reasons: the cluster ignores both values while its
 * command version is below SETTINGS_VERSION, and `--voters` can change while the member runs.
 */
export async function keepPublished(
  context: MemberContext,
  identity: MemberIdentity,
  propose: Propose,
): Promise<void> {
  const {
    memberId,
    zone = '',
    selfManagement,
    clock,
    consensus,
    kv,
    heartbeatIntervalMs,
  } = context;
  while (!consensus.isStopped && identity.isPublished) {
    const { zone: knownZone = '', votersOption = 0 } = kv().member(memberId) ?? {};
    const isUpToDate = knownZone === zone && votersOption === (selfManagement?.voters ?? 0);
    // Keep checking only if the member is self-managed, because otherwise its options never change.
    if (isUpToDate && selfManagement === undefined) return;
    if (!isUpToDate && kv().commandVersion >= SETTINGS_VERSION) {
      await tryPropose(propose, CommandKind.publishMember, encodePublication(context, identity));
    }
    await clock.sleep(heartbeatIntervalMs);
  }
}

function encodePublication(context: MemberContext, { incarnation }: MemberIdentity): Buffer {
  const { memberId: id, name, clientURLs, commandVersion, zone, selfManagement } = context;
  const votersOption = selfManagement?.voters;
  return Member.encode({ id, name, clientURLs, commandVersion, incarnation, zone, votersOption });
}

/** Resolves to the error of the proposal, or null. */
function tryPropose(propose: Propose, kind: CommandKind, request: Buffer): Promise<Error | null> {
  return new Promise((resolve) => propose(kind, request, {}, resolve));
}

/**
 * Uses a linearizable read to wait until this member has applied all committed entries, or until
 * the member stops.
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
