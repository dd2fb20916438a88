import { type Alarm, type AlarmRequest, encodeAlarmCommand } from '../../kv/alarms.js';
import { CommandKind } from '../../kv/commands.js';
import type { KvResult } from '../../kv/results.js';
import { CompactionRequest } from '../../rpc/generated/etcdserverpb.js';
import {
  type DiskSpaceStatus,
  type MaintenanceApi,
  promised,
  type Propose,
  type RequestContext,
} from '../api.js';
import type { Applier } from '../apply/applier.js';
import type { Flusher } from '../apply/flusher.js';
import type { MemberContext } from '../context.js';
import type { DiskUsage } from '../space/disk-usage.js';
import type { SpaceReclaimer } from '../space/space-reclaimer.js';
import type { MaintenanceMeters } from '../status/meters.js';

/** Handles the requests of operators: alarms, compaction and defragmentation. */
export class Maintenance implements MaintenanceApi {
  readonly quotaBytes: number | null;
  #defragmentation: Promise<void> | null = null;

  constructor(
    private readonly context: MemberContext,
    private readonly applier: Pick<Applier, 'flush'>,
    private readonly flusher: Flusher,
    private readonly reclaimer: SpaceReclaimer,
    private readonly usage: DiskUsage,
    readonly disk: DiskSpaceStatus,
    private readonly meters: MaintenanceMeters,
    private readonly propose: Propose,
  ) {
    this.quotaBytes = context.quotaBytes ?? null;
  }

  get memory(): MaintenanceApi['memory'] {
    const { kv, maxMemoryBytes = Infinity } = this.context;
    return { usedBytes: kv().memoryBytes, maxBytes: maxMemoryBytes };
  }

  alarms(type?: number): readonly Alarm[] {
    return this.context.kv().alarms.list(type);
  }

  get automaticRestore(): MaintenanceApi['automaticRestore'] {
    return this.context.kv().alarms.automaticRestore;
  }

  setAlarm(request: AlarmRequest, call: RequestContext = {}): Promise<KvResult> {
    const command = encodeAlarmCommand(request, false);
    return promised((done) => this.propose(CommandKind.alarm, command, call, done));
  }

  /** See `MemberApi.compact`. */
  async compact(request: Uint8Array, call: RequestContext = {}): Promise<KvResult> {
    const { physical, revision } = CompactionRequest.decode(request);
    const result = await promised<KvResult>((done) =>
      this.propose(CommandKind.compact, request, call, done),
    );
    if (physical) await this.flusher.untilCompacted(revision);
    return result;
  }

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
    this.meters.defragmentations.observe((clock.now() - startedAt) / 1000);
    await this.usage.measure();
  }
}
