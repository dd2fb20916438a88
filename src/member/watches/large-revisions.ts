import type { ChangeLog } from '../../kv/change-log.js';
import { StepBudget, type Steps } from '../../kv/steps.js';
import { StringMap } from '../../lib/seeded-map.js';
import { TURN_BYTES } from './catch-up.js';
import type { HeldHistory } from './held-history.js';
import { type HubWatch, SharedEvent } from './watch.js';
import { formatGroupName } from './watch-index.js';

/** What LargeRevisions needs of the hub. */
export interface PartReceiver {
  /**
   * Delivers one part of a large revision to a watch.
   *
   * @param nextSub the position of the change that begins the next part, or null if this is the
   *   last part
   */
  deliver(watch: HubWatch, events: readonly SharedEvent[], nextSub: number | null): void;
  /** Returns a watch to the hub, where it continues from its current position. */
  giveBack(watch: HubWatch): void;
}

/**
 * Splits a revision into parts if it is too large to send in one turn of the event loop. Only one
 * part is in memory at a time, however many watches wait.
 *
 * Watches that need the same events form a group, called a party, and the events are read and
 * encoded once for the whole party. Parties are served one after the other. A watch whose reader is
 * slow leaves its party, so it does not delay the others.
 */
export class LargeRevisions {
  /** The waiting parties, in the order in which they are served. */
  readonly #waiting = new StringMap<Set<HubWatch>>();
  #current: { party: Set<HubWatch>; revision: number; log: ChangeLog; steps: Steps<void> } | null =
    null;
  readonly #budget = new StepBudget(0);

  /** @param turnChanges limits both the changes read in one turn and the events in one part */
  constructor(
    private readonly receiver: PartReceiver,
    private readonly held: HeldHistory,
    private readonly turnChanges: number,
  ) {}

  get hasWork(): boolean {
    return this.#current !== null || this.#waiting.size > 0;
  }

  /** Queues the watch to receive the revision `watch.next`, from position `watch.nextSub` on. */
  add(watch: HubWatch): void {
    const name = formatPartyName(watch);
    const party = this.#waiting.get(name) ?? new Set();
    this.#waiting.set(name, party.add(watch));
  }

  remove(watch: HubWatch): void {
    if (this.#current?.party.delete(watch) === true) return;
    const name = formatPartyName(watch);
    const party = this.#waiting.get(name);
    if (party?.delete(watch) === true && party.size === 0) this.#waiting.delete(name);
  }

  /** Stops reading, and returns the watches of the current party to the hub. */
  interrupt(): void {
    for (const watch of this.#current?.party ?? []) this.receiver.giveBack(watch);
    this.#current?.log.release();
    this.#current = null;
  }

  /** Does the work of one turn of the event loop. */
  step(history: ChangeLog): void {
    this.#budget.renew(this.turnChanges);
    while (!this.#budget.isOver && this.hasWork) {
      this.#budget.spend(0);
      const { party, revision, log, steps } = (this.#current ??= this.#nextParty(history));
      if (party.size === 0 || log.isCompacted(revision) || steps.next().done === true) {
        this.interrupt();
      }
    }
  }

  #nextParty(history: ChangeLog) {
    const [name, party] = this.#waiting[Symbol.iterator]().next().value as [string, Set<HubWatch>];
    this.#waiting.delete(name);
    const first = party.values().next().value as HubWatch;
    const log = this.#logFor(party, first.next) ?? history;
    return { party, revision: first.next, log, steps: this.#send(log, first, party) };
  }

  /**
   * If history is being held for a watch in the party (see HeldHistory), returns a change log that
   * holds the same history. The party needs its own hold, because that watch may leave the party.
   */
  #logFor(party: ReadonlySet<HubWatch>, revision: number): ChangeLog | undefined {
    for (const watch of party) {
      const held = this.held.findLog(watch);
      if (held) return held.hold(revision - 1);
    }
    return undefined;
  }

  *#send(log: ChangeLog, example: HubWatch, party: ReadonlySet<HubWatch>): Steps<void> {
    const { next: revision, nextSub, request, end } = example;
    const budget = this.#budget;
    const { first, last } =
      nextSub > 0
        ? { first: nextSub, last: Infinity }
        : yield* log.findSpan(request.key, end, revision, budget);
    let events: SharedEvent[] = [];
    let bytes = 0;
    let sub = first - 1;
    for (const change of log.at(revision, first)) {
      if (++sub > last) break;
      budget.spend(change.kv.length);
      if (budget.isOver) yield;
      if (!example.matches(change.key, change.isDelete)) continue;
      // Send a full part only once another event is known to follow, so that the last part is never
      // empty.
      if (events.length >= this.turnChanges || bytes >= TURN_BYTES) {
        yield* this.#deliver(party, events, bytes, sub);
        events = [];
        bytes = 0;
      }
      const event = new SharedEvent(change, log);
      const { length } = event.encoded(request.prevKv);
      events.push(event);
      bytes += length;
      budget.spend(length, 0);
    }
    yield* this.#deliver(party, events, bytes, null);
  }

  *#deliver(
    party: ReadonlySet<HubWatch>,
    events: SharedEvent[],
    bytes: number,
    nextSub: number | null,
  ): Steps<void> {
    for (const watch of party) {
      this.receiver.deliver(watch, events, nextSub);
      this.#budget.spend(bytes);
      if (this.#budget.isOver || party.size === 0) yield;
    }
  }
}

function formatPartyName(watch: HubWatch): string {
  return `${watch.next} ${watch.nextSub} ${watch.request.prevKv} ${formatGroupName(watch)}`;
}
