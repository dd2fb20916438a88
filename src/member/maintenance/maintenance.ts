import { type Alarm, type AlarmRequest, encodeAlarmCommand } from '../../kv/alarms.js';
import { CommandKind } from '../../kv/commands.js';
import type { KvResult } from '../../kv/results.js';
import type { KvStateMachine } from '../../kv/state-machine.js';
import type { Clock } from '../../lib/clock.js';
import type { Histogram } from '../../lib/histogram.js';
import { CompactionRequest } from '../../rpc/generated/etcdserverpb.js';
import {
  type CallContext,
  type DiskSpaceStatus,
  type MaintenanceApi,
  promised,
  type Propose,
} from '../api.js';
import type { Applier } from '../apply/applier.js';
import type { Flusher } from '../apply/flusher.js';
import type { DiskUsage } from '../space/disk-usage.js';
import type { SpaceReclaimer } from '../space/space-reclaimer.js';

export interface MaintenanceParts {
  readonly clock: Pick<Clock, 'now'>;
  /** Undefined: no limit. */
  readonly quotaBytes: number | undefined;
  /** Undefined: no limit. */
  readonly maxMemoryBytes: number | undefined;
  readonly applier: Pick<Applier, 'flush'>;
  readonly flusher: Pick<Flusher, 'untilCompacted'>;
  readonly reclaimer: Pick<SpaceReclaimer, 'defragment'>;
  readonly usage: Pick<DiskUsage, 'measure'>;
  readonly diskSpace: DiskSpaceStatus;
  /** Receives the duration of each defragmentation, in seconds. */
  readonly defragmentations: Pick<Histogram, 'observe'>;
  readonly kv: () => Pick<KvStateMachine, 'alarms' | 'memoryBytes'>;
  readonly propose: Propose;
}

/** Handles the requests of operators: alarms, compaction and defragmentation. */
export class Maintenance implements MaintenanceApi {
  readonly quotaBytes: number | null;
  readonly disk: DiskSpaceStatus;
  #defragmentation: Promise<void> | null = null;

  constructor(private readonly parts: MaintenanceParts) {
    this.quotaBytes = parts.quotaBytes ?? null;
    this.disk = parts.diskSpace;
  }

  get memory(): MaintenanceApi['memory'] {
    const { kv, maxMemoryBytes = Infinity } = this.parts;
    return { usedBytes: kv().memoryBytes, maxBytes: maxMemoryBytes };
  }

  alarms(type?: number): readonly Alarm[] {
    return this.parts.kv().alarms.list(type);
  }

  setAlarm(request: AlarmRequest, call: CallContext = {}): Promise<KvResult> {
    const command = encodeAlarmCommand(request, false);
    return promised((done) => this.parts.propose(CommandKind.alarm, command, call, done));
  }

  /** See `MemberApi.compact`. */
  async compact(request: Uint8Array, call: CallContext = {}): Promise<KvResult> {
    const { propose, flusher } = this.parts;
    const { physical, revision } = CompactionRequest.decode(request);
    const result = await promised<KvResult>((done) =>
      propose(CommandKind.compact, request, call, done),
    );
    if (physical) await flusher.untilCompacted(revision);
    return result;
  }

  defragment(): Promise<void> {
    return (this.#defragmentation ??= this.#defragment().finally(
      () => (this.#defragmentation = null),
    ));
  }

  async #defragment(): Promise<void> {
    const { clock, applier, reclaimer, defragmentations, usage } = this.parts;
    const startedAt = clock.now();
    await applier.flush();
    await reclaimer.defragment();
    defragmentations.observe((clock.now() - startedAt) / 1000);
    await usage.measure();
  }
}
