import { type Alarm, AlarmType } from '../../kv/alarms.js';
import type { MaintenanceApi } from '../api.js';

/** The memory is a problem above this part of the maximum. */
const LOW_MEMORY_PART = 0.9;

export const ALARM_NAMES: Readonly<Record<AlarmType, string>> = {
  [AlarmType.none]: 'NONE',
  [AlarmType.noSpace]: 'NOSPACE',
  [AlarmType.corrupt]: 'CORRUPT',
  [AlarmType.restored]: 'RESTORED',
  [AlarmType.diverged]: 'DIVERGED',
};

/** What a member reports in its status: the alarms, and a disk or memory that is almost full. */
export function problemsOf(
  maintenance: Pick<MaintenanceApi, 'alarms' | 'disk' | 'memory'>,
): string[] {
  const { disk, memory } = maintenance;
  const problems = maintenance.alarms().map(alarmText);
  if (disk.isLow) problems.push(`disk almost full, ${mib(disk.freeBytes)} MiB free`);
  if (memory.usedBytes >= LOW_MEMORY_PART * memory.maxBytes) {
    problems.push(
      'memory almost full, ' +
        `keys and leases need ${mib(memory.usedBytes)} of ${mib(memory.maxBytes)} MiB`,
    );
  }
  return problems;
}

function mib(bytes: number): number {
  return Math.floor(bytes / 2 ** 20);
}

/** An alarm in the text format of protobuf, as Status and etcdctl show it. */
function alarmText({ memberId, type }: Alarm): string {
  return `${memberId === 0n ? '' : `memberID:${memberId} `}alarm:${ALARM_NAMES[type]}`;
}
