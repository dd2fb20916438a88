import type { ChangeLog } from '../../kv/change-log.js';
import { type HubWatch, type RecentEvents, SharedEvent, type Slice } from './watch.js';
import type { Member } from '../member.js';

/** The most revisions in one notification, as in etcd. */
const MAX_SLICE_REVISIONS = 1000;

/** The most changes that are read, and bytes that are sent, in one turn of the event loop. */
export const TURN_CHANGES = 1000;
export const TURN_BYTES = 1024 * 1024;

/** How much more may be done in this turn of the event loop. */
export class TurnBudget {
  bytes = TURN_BYTES;

  constructor(public changes = TURN_CHANGES) {}

  get isSpent(): boolean {
    return this.changes <= 0 || this.bytes <= 0;
  }

  spend(changes: number, bytes: number): void {
    this.changes -= changes;
    this.bytes -= bytes;
  }
}

/**
 * Reads the next events of a watch from history: as many as the budget permits, but at least one revision.
 *
 * @param current the current revision, at least `watch.next`
 */
export function readSlice(
  log: ChangeLog,
  recent: RecentEvents,
  watch: HubWatch,
  current: number,
  budget: TurnBudget,
): Slice {
  return watch.request.rangeEnd === ''
    ? readKey(log, watch, current, budget)
    : readRange(log, recent, watch, current, budget);
}

/** Encodes events: as many as the budget permits, but at least one. @returns whether all events are encoded */
export function encodeSome({ events }: Slice, withPrevKv: boolean, budget: TurnBudget): boolean {
  let isFirst = true;
  for (const event of events) {
    if (event.isEncoded(withPrevKv)) continue;
    if (!isFirst && budget.isSpent) return false;
    isFirst = false;
    budget.spend(1, event.encodedBytes(withPrevKv));
    event.encoded(withPrevKv);
  }
  budget.spend(events.length, 0);
  return true;
}

/** Reads the changes of one key through its index, without reading the changes of other keys. */
function readKey(log: ChangeLog, watch: HubWatch, current: number, budget: TurnBudget): Slice {
  // At least one change, even if the budget is spent: an empty slice means that there are no more changes.
  const limit = Math.max(1, Math.min(MAX_SLICE_REVISIONS, budget.changes));
  const { changes, isAll } = log.of(watch.request.key, watch.next, limit, budget.bytes);
  const events: SharedEvent[] = [];
  const { prevKv } = watch.request;
  let through = 0;
  for (const change of changes) {
    // A slice contains complete revisions only.
    if (prevKv && budget.bytes <= 0 && through > 0 && change.revision > through) return { events, through };
    through = change.revision;
    const event = new SharedEvent(change, log);
    budget.spend(1, event.sizeBytes);
    if (!watch.matches(change.key, change.isDelete)) continue;
    if (prevKv) budget.spend(0, event.encodedBytes(true));
    events.push(event);
  }
  return { events, through: isAll ? current : through || current };
}

function readRange(log: ChangeLog, recent: RecentEvents, watch: HubWatch, current: number, budget: TurnBudget): Slice {
  const events: SharedEvent[] = [];
  let revision = watch.next;
  for (let revisions = 0; ; revision++) {
    const before = events.length;
    for (const event of recent.at(log, revision)) {
      budget.spend(1, 0);
      if (!watch.matches(event.key, event.isDelete)) continue;
      budget.spend(0, watch.request.prevKv ? event.encodedBytes(true) : event.sizeBytes);
      events.push(event);
    }
    if (events.length > before) revisions++;
    if (revision >= current || revisions >= MAX_SLICE_REVISIONS || budget.isSpent) return { events, through: revision };
  }
}

/** Runs as long as the member: sends events from history to unsynced watches, a few in each turn of the event loop. */
export async function runWatchCatchUp(member: Member): Promise<void> {
  const { clock, watches } = member;
  while (!member.isStopped) {
    if (!watches.hasWork) {
      await watches.mayHaveWork.wait();
      continue;
    }
    watches.catchUp();
    await new Promise<void>((resume) => clock.defer(resume));
  }
}
