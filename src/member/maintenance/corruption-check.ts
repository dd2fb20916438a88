import { AlarmAction, AlarmType, encodeAlarmCommand } from '../../kv/alarms.js';
import { TRUSTED } from '../../kv/auth/permissions.js';
import { CommandKind, DIVERGED_ALARM_VERSION } from '../../kv/commands.js';
import type { KeySpaceHash } from '../../kv/hash.js';
import { formatId } from '../../lib/ids.js';
import type { MemberId } from '../../raft/messages.js';
import type { HashRequest, HashResponse } from '../../rpc/generated/raftkv.raft.js';
import type { Propose } from '../calls.js';
import type { MemberContext } from '../context.js';
import { InconsistentError } from '../errors.js';
import { ALARM_NAMES } from '../status/own-findings.js';

/** Delay before the next request to a peer that lags behind or is busy, in ms. */
const RETRY_MS = 200;
/** Maximum number of requests to one peer. */
const MAX_TRIES = 10;
/** The member id used in the alarm when members differ and no majority agrees, as in etcd. */
const UNKNOWN_MEMBER = 0n;

/**
 * The maximum number of DIVERGED alarms. There is one alarm per member id, and a caller on the peer
 * port can claim any id. Without a limit, such a caller could raise any number of alarms.
 */
const MAX_DIVERGED_ALARMS = 32;

/**
 * The leader periodically compares the key spaces of all members, and raises the alarm CORRUPT for
 * those that differ from a majority. Only a user can clear the alarm. On every member, this class
 * also answers the leader's requests for hashes.
 */
export class CorruptionChecker {
  #comparedAt: number;
  #compactionComparedAt: number;
  #isComparing = false;
  /** The latest compact revision at which all members had the same hash. */
  #equalThrough = 0;
  #isAnswering = false;
  /** The members for which an alarm has been proposed but not yet applied. */
  readonly #pendingAlarms = new Set<MemberId>();

  constructor(
    private readonly context: MemberContext,
    private readonly hashKV: (revision: number) => Promise<KeySpaceHash>,
    private readonly propose: Propose,
  ) {
    this.#comparedAt = this.#compactionComparedAt = context.clock.now();
  }

  /**
   * Compares this member's stored data with the data of its peers. This runs at startup, before the
   * member participates in consensus. Ignores peers that cannot be reached, lag behind, or have a
   * different compact revision.
   *
   * @throws InconsistentError when a peer has a different hash
   */
  async checkBeforeStart(): Promise<void> {
    const { memberId, logger, requestTimeoutMs, peerClient, kv } = this.context;
    if (peerClient === null) return;
    const { revision } = kv();
    logger.info({ timeoutMs: requestTimeoutMs }, 'starting initial corruption check');
    const { own, peers } = await this.#requestHashes(revision, 1);
    const differing = peers.filter(({ hash }) => hash.hash !== own.hash);
    for (const peer of differing) {
      const fields = {
        peer: formatId(peer.memberId),
        revision,
        hash: own.hash,
        peerHash: peer.hash.hash,
      };
      logger.warn(fields, 'found different hash values from remote peer');
    }
    if (differing.length > 0) throw new InconsistentError(memberId);
    logger.info({ peers: peers.length }, 'initial corruption checking passed; no corruption');
  }

  /**
   * Starts a comparison if one is due. It compares either the current key spaces, or the data that
   * the last compaction has kept.
   */
  step(): void {
    const { clock, consensus, comparison, kv } = this.context;
    if (comparison === undefined || !consensus.isLeader || this.#isComparing) return;
    const { revision, compactRevision } = kv();
    const { intervalMs, compactionIntervalMs } = comparison;
    const now = clock.now();
    if (intervalMs !== null && now - this.#comparedAt >= intervalMs) {
      this.#comparedAt = now;
      this.#compare(revision);
    } else if (
      compactionIntervalMs !== null &&
      now - this.#compactionComparedAt >= compactionIntervalMs
    ) {
      this.#compactionComparedAt = now;
      if (compactRevision > this.#equalThrough) this.#compare(compactRevision);
    }
  }

  /**
   * Raises the alarm DIVERGED for `peer`, if this member is a leader that a majority still follows.
   */
  reportDiverged(peer: MemberId): void {
    const { consensus, kv } = this.context;
    if (!consensus.knowsRecentCommits() || kv().commandVersion < DIVERGED_ALARM_VERSION) return;
    const count = kv().alarms.list(AlarmType.diverged).length + this.#pendingAlarms.size;
    if (count < MAX_DIVERGED_ALARMS) this.#raiseAlarm(AlarmType.diverged, peer);
  }

  /**
   * Answers a peer's hash request. Only one hash is computed at a time, because computing a hash
   * reads the whole key space.
   */
  async answer({ revision }: HashRequest): Promise<HashResponse> {
    if (this.#isAnswering) return { hash: undefined };
    this.#isAnswering = true;
    try {
      return { hash: await this.hashKV(revision) };
    } catch {
      // The revision is compacted or not applied yet, or a snapshot is replacing the data.
      return { hash: undefined };
    } finally {
      this.#isAnswering = false;
    }
  }

  #compare(revision: number): void {
    const { memberId, members, peerClient, logger } = this.context;
    if (peerClient === null) return;
    this.#isComparing = true;
    this.#requestHashes(revision, MAX_TRIES)
      .then(({ own, peers }) => {
        const clusterSize = members().length;
        const corrupt = membersThatDiffer([{ memberId, hash: own }, ...peers], clusterSize);
        for (const id of corrupt) this.#raiseAlarm(AlarmType.corrupt, id);
        if (corrupt.length > 0) return;
        logger.debug({ revision, peers: peers.length }, 'finished peer corruption check');
        if (peers.length === clusterSize - 1) this.#equalThrough = own.compactRevision;
      })
      .catch((err: unknown) =>
        logger.warn({ err }, 'failed to compare the data of the members, trying again later'),
      )
      .finally(() => (this.#isComparing = false));
  }

  /**
   * Collects the hashes at `revision` from this member and its peers. A peer is left out if it
   * returns no hash, or if its compact revision differs from this member's.
   */
  async #requestHashes(revision: number, tries: number) {
    const { memberId, clock, logger, requestTimeoutMs, peerClient, consensus, members } =
      this.context;
    const own = await this.hashKV(revision);
    const call = { originId: memberId, request: { case: 'hash', value: { revision } } } as const;
    const ask = async (peer: MemberId): Promise<MemberHash | null> => {
      for (let left = tries; left > 0 && !consensus.isStopped; left--) {
        if (left < tries) await clock.sleep(RETRY_MS);
        const reply = await peerClient?.callPeer(peer, call, requestTimeoutMs);
        const hash = reply?.response?.case === 'hash' ? reply.response.value.hash : undefined;
        if (hash?.compactRevision === own.compactRevision) return { memberId: peer, hash };
      }
      logger.warn(
        { peer: formatId(peer), revision },
        'cannot fetch comparable hash from remote peer',
      );
      return null;
    };
    const ids = members().map(({ id }) => id);
    const answers = await Promise.all(ids.filter((id) => id !== memberId).map(ask));
    return { own, peers: answers.filter((answer) => answer !== null) };
  }

  #raiseAlarm(type: AlarmType, memberId: MemberId): void {
    const { kv, logger } = this.context;
    if (kv().alarms.find(type, memberId) || this.#pendingAlarms.has(memberId)) return;
    const alarm = ALARM_NAMES[type];
    logger.error(
      { differing: formatId(memberId), alarm },
      'found data inconsistency between members',
    );
    const command = encodeAlarmCommand({ action: AlarmAction.activate, memberId, type }, false);
    this.#pendingAlarms.add(memberId);
    this.propose(CommandKind.alarm, command, { caller: TRUSTED }, (error) => {
      this.#pendingAlarms.delete(memberId);
      if (error) logger.warn({ err: error, alarm }, 'failed to raise an alarm, trying again later');
    });
  }
}

export interface MemberHash {
  readonly memberId: MemberId;
  readonly hash: KeySpaceHash;
}

/**
 * Returns the members that differ from the majority, or UNKNOWN_MEMBER if members differ and no
 * majority agrees.
 *
 * @param hashes the hashes, all for the same revision and compact revision
 * @param clusterSize number of members in the cluster, including those without a hash
 */
export function membersThatDiffer(
  hashes: readonly MemberHash[],
  clusterSize: number,
): readonly MemberId[] {
  const counts = new Map<number, number>();
  for (const { hash } of hashes) counts.set(hash.hash, (counts.get(hash.hash) ?? 0) + 1);
  if (counts.size <= 1) return [];
  const common = [...counts].find(([, count]) => 2 * count > clusterSize)?.[0];
  if (common === undefined) return [UNKNOWN_MEMBER];
  return hashes.filter(({ hash }) => hash.hash !== common).map(({ memberId }) => memberId);
}
