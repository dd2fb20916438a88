import { type Alarm, type AlarmRequest, encodeAlarmCommand } from '../../kv/alarms.js';
import { CommandKind } from '../../kv/commands.js';
import type { KeySpaceHash } from '../../kv/hash.js';
import type { KvResult } from '../../kv/results.js';
import { exponentialBounds, Histogram } from '../../lib/histogram.js';
import { CompactionRequest } from '../../rpc/generated/etcdserverpb.js';
import type { Applier } from '../apply/applier.js';
import type { Flusher } from '../apply/flusher.js';
import { promised, type Propose, type RequestContext } from '../calls.js';
import type { MemberContext } from '../context.js';
import { runHash } from '../requests/reads.js';
import type { DiskSpace } from '../space/disk-space.js';
import type { SpaceReclaimer } from '../space/space-reclaimer.js';

/** Handles the requests of operators: alarms, hashes, compaction and defragmentation. */
export class Maintenance {
  /** How long defragmentations took, in seconds, with the buckets of etcd's metrics. */
  readonly defragmentations = new Histogram(exponentialBounds(0.1, 2, 13));
  #defragmentation: Promise<void> | null = null;

  constructor(
    private readonly context: MemberContext,
    private readonly applier: Pick<Applier, 'flush' | 'read'>,
    private readonly flusher: Flusher,
    private readonly reclaimer: SpaceReclaimer,
    readonly disk: Omit<DiskSpace, 'step' | 'answer'>,
    private readonly propose: Propose,
  ) {}

  /** How much memory the keys and leases use, and how much they may use. */
  get memory() {
    const { kv, maxMemoryBytes = Infinity } = this.context;
    return { usedBytes: kv().memoryBytes, maxBytes: maxMemoryBytes };
  }

  /** Null if there is no limit. */
  get quotaBytes(): number | null {
    return this.context.quotaBytes ?? null;
  }

  /**
   * The active alarms, as this member has applied them.
   *
   * @param type the AlarmType to list. If it is omitted, alarms of all types except `restored` and
   *   `diverged` are listed
   */
  alarms(type?: number): readonly Alarm[] {
    return this.context.kv().alarms.list(type);
  }

  /**
   * Describes the automatic restore that raised the alarm RESTORED. Present only while that alarm
   * is active.
   */
  get automaticRestore() {
    return this.context.kv().alarms.automaticRestore;
  }

  /** Raises or clears an alarm. The body of the result is an AlarmResponse without its header. */
  setAlarm(request: AlarmRequest, call: RequestContext = {}): Promise<KvResult> {
    const command = encodeAlarmCommand(request, false);
    return promised((done) => this.propose(CommandKind.alarm, command, call, done));
  }

  /**
   * Hashes the keys and their history up to and including `revision`, where 0 means the current
   * revision. The result is the same on all members.
   */
  hashKV(revision: number): Promise<KeySpaceHash> {
    const { scheduler } = this.context;
    return promised((done) => this.applier.read((kv) => runHash(kv, scheduler, revision, done)));
  }

  /**
   * Executes an encoded CompactionRequest. If the request sets `physical`, the promise resolves
   * only after the compacted history has been removed from this member's store.
   */
  async compact(request: Uint8Array, call: RequestContext = {}): Promise<KvResult> {
    const { physical, revision } = CompactionRequest.decode(request);
    const result = await promised<KvResult>((done) =>
      this.propose(CommandKind.compact, request, call, done),
    );
    if (physical) await this.flusher.untilCompacted(revision);
    return result;
  }

  /**
   * Defragments the key space. Rejects with KV_NO_SPACE if the disk has too little free space. If a
   * defragmentation is already running, waits for it instead of starting another.
   */
  defragment(): Promise<void> {
    return (this.#defragmentation ??= this.#defragment().finally(
      () => (this.#defragmentation = null),
    ));
  }

  async #defragment(): Promise<void> {
    const { clock } = this.context;
    const startedAt = clock.now();
    await this.applier.flush();
    await this.reclaimer.defragment();
    this.defragmentations.observe((clock.now() - startedAt) / 1000);
    await this.disk.measure();
  }
}
