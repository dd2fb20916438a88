import { type Alarm, type AlarmRequest, AlarmType, encodeAlarmCommand } from '../../kv/alarms.js';
import { TRUSTED } from '../../kv/auth/permissions.js';
import { CommandKind } from '../../kv/commands.js';
import type { KvResult } from '../../kv/results.js';
import type { PeerClient } from '../../raft/ports.js';
import { CompactionRequest } from '../../rpc/generated/etcdserverpb.js';
import type { PeerRequest, PeerResponse } from '../../rpc/generated/raftkv.raft.js';
import { type CallContext, promised } from '../api.js';
import { MemberError } from '../errors.js';
import type { Member } from '../member.js';
import type { AutoCompaction } from '../options.js';
import { DiskSpace } from '../space/disk-space.js';
import { NoSpaceAlarm } from '../space/no-space-alarm.js';
import type { OpenViews } from '../space/open-views.js';
import type { SpaceReclaimer } from '../space/space-reclaimer.js';
import { MaintenanceMeters } from '../status/meters.js';
import { CorruptionChecker } from './corruption-check.js';

/** How often a member runs its maintenance, in ms. */
export const MAINTENANCE_POLL_MS = 500;

/**
 * Maintenance of one member: alarms, quota, auto compaction, defragmentation, corruption checks.
 */
export class Maintenance {
  /** Durations of maintenance tasks, for the metrics. */
  readonly meters = new MaintenanceMeters();
  readonly disk: DiskSpace;
  readonly corruption: CorruptionChecker;
  readonly noSpaceAlarm: NoSpaceAlarm;
  readonly #compactor: AutoCompactor | null;
  #defragmentation: Promise<void> | null = null;

  constructor(
    private readonly member: Member,
    private readonly reclaimer: SpaceReclaimer,
    private readonly views: OpenViews,
    peerClient: PeerClient | null,
  ) {
    this.disk = new DiskSpace(member, peerClient);
    this.corruption = new CorruptionChecker(member, peerClient);
    this.noSpaceAlarm = new NoSpaceAlarm(member, this.disk);
    const { autoCompaction } = member.options;
    this.#compactor =
      autoCompaction === undefined ? null : new AutoCompactor(member, autoCompaction);
  }

  get quotaBytes(): number | null {
    return this.member.options.quotaBytes ?? null;
  }

  /** Memory that the keys and leases need, and may need. */
  get memory(): { readonly usedBytes: number; readonly maxBytes: number } {
    const { options, applier } = this.member;
    return { usedBytes: applier.kv.memoryBytes, maxBytes: options.maxMemoryBytes ?? Infinity };
  }

  /** Answers requests of peers about the disk and the key space of this member. */
  async answer({ request }: PeerRequest): Promise<PeerResponse['response']> {
    if (request?.case === 'diskSpace') {
      return { case: 'diskSpace', value: await this.disk.answer() };
    }
    return request?.case === 'hash'
      ? { case: 'hash', value: await this.corruption.answer(request.value) }
      : undefined;
  }

  /**
   * Active alarms, as this member has applied them.
   *
   * @param type an AlarmType; 0 or absent: all types
   */
  alarms(type?: number): readonly Alarm[] {
    return this.member.applier.kv.alarms.list(type);
  }

  get hasCorruptAlarm(): boolean {
    return this.member.applier.kv.alarms.has(AlarmType.corrupt);
  }

  /** Raises or clears an alarm. The body of the result is an AlarmResponse without its header. */
  setAlarm(request: AlarmRequest, call: CallContext = {}): Promise<KvResult> {
    const command = encodeAlarmCommand(request, false);
    return promised((done) => this.member.propose(CommandKind.alarm, command, call, done));
  }

  /**
   * Rejects with KV_NO_SPACE if the disk has too little free space for it. Callers during a
   * defragmentation wait for the same one.
   */
  defragment(): Promise<void> {
    return (this.#defragmentation ??= this.#defragment().finally(
      () => (this.#defragmentation = null),
    ));
  }

  async #defragment(): Promise<void> {
    const { clock } = this.member;
    const startedAt = clock.now();
    await this.member.applier.flush();
    await this.reclaimer.defragment();
    this.meters.defragmentations.observe((clock.now() - startedAt) / 1000);
    await this.member.measure();
  }

  /** Runs until the member stops. */
  async run(): Promise<void> {
    while (!this.member.isStopped) {
      await this.member.clock.sleep(MAINTENANCE_POLL_MS);
      if (this.member.isStopped || this.member.applier.isInstalling) continue;
      this.#compactor?.step();
      this.corruption.step();
      await this.disk.step();
      this.noSpaceAlarm.step();
      await this.views.limit(this.member.clock.now(), this.disk.isLow);
    }
  }

  /** Runs until the member stops. Separate from run(), which must not wait for it. */
  async runReclaimer(): Promise<void> {
    const { member } = this;
    while (!member.isStopped) {
      await member.clock.sleep(MAINTENANCE_POLL_MS);
      if (member.isStopped || member.applier.isInstalling) continue;
      if (await this.reclaimer.reclaim()) await member.measure();
    }
  }
}

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
/** How often history is compacted by revision, in ms. As in etcd. */
const REVISION_INTERVAL_MS = 5 * MINUTE_MS;
/** Maximum number of samples of the revision. */
const MAX_SAMPLES = 1000;

/** The revision at one point in time. */
interface RevisionSample {
  /** Clock reading (ms). */
  readonly at: number;
  readonly revision: number;
}

/**
 * Compacts history automatically (`--auto-compaction-mode`). Every member records revisions with
 * their times, so that a new leader knows the age of each revision. Only the leader compacts. After
 * a start, a member does not know the age of older revisions, and waits.
 */
class AutoCompactor {
  readonly #samples: RevisionSample[] = [];
  readonly #intervalMs: number;
  #checkedAt = -Infinity;
  #isUnderWay = false;

  constructor(
    private readonly member: Member,
    private readonly policy: AutoCompaction,
  ) {
    this.#intervalMs =
      policy.mode === 'periodic' ? intervalMs(policy.retentionMs) : REVISION_INTERVAL_MS;
  }

  /** Compacts history if it is time. Called every MAINTENANCE_POLL_MS. */
  step(): void {
    const now = this.member.clock.now();
    if (now - this.#checkedAt < this.#intervalMs) return;
    this.#checkedAt = now;
    const { logger, revision, compactRevision } = this.member;
    const target = this.#target(now, revision);
    if (target <= Math.max(compactRevision, 0) || !this.member.isLeader || this.#isUnderWay) return;
    this.#isUnderWay = true;
    const request = CompactionRequest.encode({ revision: target });
    this.member.propose(CommandKind.compact, request, { caller: TRUSTED }, (error) => {
      this.#isUnderWay = false;
      if (error) {
        logger.debug(
          { err: error, revision: target },
          'auto compaction failed; it will be repeated',
        );
      } else {
        logger.info({ revision: target }, 'compacted history automatically');
      }
    });
  }

  #target(now: number, revision: number): number {
    const { policy } = this;
    if (policy.mode === 'revision') return revision - policy.retainedRevisions;
    this.#samples.push({ at: now, revision });
    const since = now - policy.retentionMs;
    // Keeps the latest sample that is older than the retention.
    while ((this.#samples[1]?.at ?? Infinity) <= since) this.#samples.shift();
    const [first] = this.#samples;
    return first !== undefined && first.at <= since ? first.revision : 0;
  }
}

/**
 * A tenth of the retention and at most six minutes. Longer if there would be more than MAX_SAMPLES.
 */
function intervalMs(retentionMs: number): number {
  return Math.max(Math.min(retentionMs, HOUR_MS) / 10, retentionMs / MAX_SAMPLES);
}

/**
 * Resolves when the compaction at `revision` has removed the old revisions from the disk. As in
 * etcd, this has no timeout.
 */
export async function untilCompacted(member: Member, revision: number): Promise<void> {
  while (member.applier.kv.compaction.flushed < revision) {
    if (member.isStopped) {
      throw new MemberError(
        'MEMBER_STOPPED',
        'the history is compacted, but the member stopped before it was removed',
      );
    }
    await member.clock.sleep(FLUSH_POLL_MS);
  }
}

const FLUSH_POLL_MS = 100;
/**
 * Applied changes are written to disk after this time, in ms, or when they have reached
 * FLUSH_BYTES.
 */
export const FLUSH_INTERVAL_MS = 500;
const FLUSH_BYTES = 4 * 1024 * 1024;
const MEASURE_INTERVAL_MS = 5000;
/** Keys that one step of a compaction reads. */
export const COMPACTION_STEP_KEYS = 1000;
/** Short, because a compaction must remove revisions faster than clients can write them. */
const COMPACTION_PAUSE_MS = 1;

/**
 * Runs as long as the member: writes applied changes to the store of the state machine in the
 * background, and removes compacted history in small steps.
 */
export async function runFlusher(member: Member): Promise<void> {
  const { clock } = member;
  const { flushIntervalMs = FLUSH_INTERVAL_MS } = member.options.tuning ?? {};
  let flushedAt = clock.now();
  let measuredAt = -Infinity;
  let hasHistoryLeft = false;
  while (!member.isStopped) {
    if (clock.now() - measuredAt >= MEASURE_INTERVAL_MS) {
      await member.measure();
      measuredAt = clock.now();
    }
    await clock.sleep(hasHistoryLeft ? COMPACTION_PAUSE_MS : FLUSH_POLL_MS);
    if (member.isStopped) return;
    if (member.applier.isInstalling) continue;
    hasHistoryLeft = compactionStep(member);
    const { hasChanges, pendingBytes, compaction } = member.applier.kv;
    const isDue = hasChanges && clock.now() - flushedAt >= flushIntervalMs;
    // A compaction that removes nothing is also flushed, since its callers wait for that.
    const isCompacted = compaction.finished > compaction.flushed;
    if (!isDue && pendingBytes < FLUSH_BYTES && !isCompacted) continue;
    await member.applier.flush();
    flushedAt = clock.now();
  }
}

/** @returns whether work remains */
function compactionStep({ clock, applier, maintenance, options }: Member): boolean {
  if (!applier.kv.compaction.hasWork) return false;
  const begunAt = clock.now();
  const hasHistoryLeft = applier.kv.compactionStep(
    options.tuning?.compactionStepKeys ?? COMPACTION_STEP_KEYS,
  );
  maintenance.meters.onCompactionStep(begunAt, clock.now(), !hasHistoryLeft);
  return hasHistoryLeft;
}
