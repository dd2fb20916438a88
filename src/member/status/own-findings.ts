/* The problems that a member can find without asking others. It reports them in its status. */
import type { Owner } from '../../admission/callers.js';
import { AlarmType } from '../../kv/alarms.js';
import { shownName } from '../../lib/ids.js';
import { shortText } from '../../lib/logger.js';
import type { Finding } from '../../rpc/generated/raftkv.status.js';
import type { Maintenance } from '../maintenance/maintenance.js';
import { alarmFinding, type Named } from './checks.js';
import { finding } from './findings.js';

/** Memory use above this fraction of the maximum is reported as a problem. */
const LOW_MEMORY_PART = 0.9;
/** A user who has reached this fraction of the per-user lease limit is reported. */
const MANY_LEASES_PART = 0.8;

export const ALARM_NAMES = {
  [AlarmType.none]: 'NONE',
  [AlarmType.noSpace]: 'NOSPACE',
  [AlarmType.corrupt]: 'CORRUPT',
  [AlarmType.restored]: 'RESTORED',
  [AlarmType.diverged]: 'DIVERGED',
} as const satisfies Record<AlarmType, string>;

type Limits = Pick<Maintenance, 'alarms' | 'disk' | 'memory'>;

export function ownFindings(
  maintenance: Limits,
  members: readonly Named[],
  undiscoveredIds: readonly bigint[],
  shedCaller: Owner | null,
): Finding[] {
  const alarms = [AlarmType.noSpace, AlarmType.corrupt].flatMap((type) => {
    const ids = maintenance.alarms(type).map(({ memberId }) => memberId);
    return alarmFinding(ALARM_NAMES[type], ids, members);
  });
  const undiscovered = members
    .filter(({ id }) => undiscoveredIds.includes(id))
    .map((member) =>
      finding('UNDISCOVERED', `cannot find ${shownName(member)} through its --join`),
    );
  return [
    ...alarms,
    ...checkSpace(maintenance),
    ...undiscovered,
    ...(shedCaller ? [shedding(shedCaller)] : []),
  ];
}

/**
 * The finding does not name the user, because every user can read the status, whereas only root may
 * list the owners of leases.
 *
 * @param limit the per-user lease limit, or 0 if there is none
 */
export function checkLeaseLimit(leases: number, limit = 0): Finding[] {
  if (limit === 0 || leases < MANY_LEASES_PART * limit) return [];
  const effect = leases >= limit ? ', and is refused new leases and locks' : '';
  return [finding('LEASE_LIMIT', `a user has ${leases} of ${limit} allowed leases${effect}`)];
}

function shedding({ user, host }: Owner): Finding {
  const caller = user ? `the user ${shortText(user)} at ${host}` : host;
  return finding('SHEDDING_LOAD', `overloaded, refuses requests from ${caller}`);
}

/**
 * Returns the value of `StatusResponse.errors`. If the list is not empty, etcd's tools report the
 * member as unhealthy.
 */
export function etcdErrors(maintenance: Limits): string[] {
  // This is the protobuf text format, as in etcd.
  const alarms = maintenance.alarms().map(({ memberId, type }) => {
    return `${memberId === 0n ? '' : `memberID:${memberId} `}alarm:${ALARM_NAMES[type]}`;
  });
  return [...alarms, ...Array.from(checkSpace(maintenance), ({ message }) => message)];
}

function* checkSpace({ disk, memory }: Limits): Generator<Finding> {
  if (disk.isLow) yield finding('DISK_LOW', `disk almost full, ${mib(disk.freeBytes)} MiB free`);
  if (memory.usedBytes >= LOW_MEMORY_PART * memory.maxBytes) {
    const used = `${mib(memory.usedBytes)} of ${mib(memory.maxBytes)} MiB`;
    yield finding('MEMORY_LOW', `memory almost full: keys and leases use ${used}`);
  }
}

function mib(bytes: number): number {
  return Math.floor(bytes / 2 ** 20);
}
