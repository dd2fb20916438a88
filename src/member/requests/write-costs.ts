import { MAX_WEIGHT } from '../../admission/admission.js';
import type { Credentials } from '../../kv/auth/permissions.js';
import { COMMANDS } from '../../kv/command-table.js';
import type { CommandKind } from '../../kv/commands.js';
import { KvError } from '../../kv/errors.js';
import type { Write, WriteCost } from '../../kv/txn-cost.js';
import type { RequestOp } from '../../rpc/generated/etcdserverpb.js';
import type { KvReader } from '../context.js';

/**
 * Admission control gives a write the maximum weight if its cost reaches any of the next three
 * values. Such a write uses up all the capacity that is available for writes.
 */
const FULL_COPIED_BYTES = 128 * 1024 * 1024;
const FULL_READ_BYTES = 1024 * 1024 * 1024;
const FULL_VISITED_KEYS = 10_000_000;

const NO_COST: WriteCost = { copiedBytes: 0, visitedKeys: 0, readBytes: 0, refusal: null };

/** Estimates what a write costs in addition to the size of its request. */
export function estimateCost(
  kv: KvReader,
  write: Write | undefined,
  caller: Credentials | null,
): WriteCost {
  if (!write) return NO_COST;
  const cost = kv.costOf(write);
  if (cost.refusal === null && weighWrite(cost) === 1) return cost;
  // Report no cost for a caller without permission, because the cost would reveal how much data is
  // stored under keys that the caller may not access. Do not deny the write here, because this
  // member's users and roles may be outdated. Permissions are enforced when the write is applied.
  return isPermitted(kv, write, caller) ? cost : NO_COST;
}

/**
 * The weight of a write for admission control.
 *
 * @param sizePart the size of the request, as a fraction of the capacity that admission control has
 *   for writes
 */
export function weighWrite(cost: WriteCost, sizePart = 0): number {
  const part = Math.max(
    sizePart,
    cost.copiedBytes / FULL_COPIED_BYTES,
    cost.readBytes / FULL_READ_BYTES,
    cost.visitedKeys / FULL_VISITED_KEYS,
  );
  return Math.max(1, Math.round(part * MAX_WEIGHT));
}

export type WriteLane = 'writes' | 'urgentWrites';

/** The lane in which a command waits for admission. */
export function laneOf(kind: CommandKind, write: Write | undefined): WriteLane {
  if (!write) return COMMANDS[kind].lane;
  return isUrgent(write) ? 'urgentWrites' : 'writes';
}

/**
 * Whether a write is urgent, which means that it must not wait behind puts. For example, deleting a
 * single key is urgent, because that is how a lock is released.
 */
function isUrgent(write: Write): boolean {
  if ('compare' in write) return !write.success.some(isOrdinary) && !write.failure.some(isOrdinary);
  return 'rangeEnd' in write && write.rangeEnd === '';
}

function isOrdinary({ request }: RequestOp): boolean {
  if (request?.case === 'requestRange') return false;
  return !request || !isUrgent(request.value);
}

function isPermitted(kv: KvReader, write: Write, caller: Credentials | null): boolean {
  try {
    const permissions = kv.permissionsFor(caller);
    if ('compare' in write) permissions?.checkTxn(write);
    else if ('ignoreValue' in write) permissions?.checkPut(write);
    else permissions?.checkDeleteRange(write);
    return true;
  } catch (thrown) {
    if (thrown instanceof KvError) return false;
    throw thrown;
  }
}
