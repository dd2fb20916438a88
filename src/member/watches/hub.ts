import type { KvStateMachine } from '../../kv/state-machine.js';
import type { Clock } from '../../lib/clock.js';
import { Condition } from '../../lib/condition.js';
import { asError } from '../../lib/errors.js';
import type { Random } from '../../lib/random.js';
import type { WatchEvent, WatchListener, WatchRequest } from '../api.js';
import { MemberError } from '../errors.js';
import { encodeSome, readSlice, TurnBudget } from './catch-up.js';
import { HubWatch, RecentEvents, type SharedEvent, type Slice } from './watch.js';
import { type WatchGroup, WatchIndex } from './watch-index.js';

/** The limit on the memory of all watches of a member. */
const MAX_WATCH_BYTES = 512 * 1024 * 1024;
/** A watch that receives at least this many events of one revision may receive them in a later turn than other watches. */
export const MANY_EVENTS = 100;
/** How long such watches are notified in one turn of the event loop, in ms. */
export const MAX_NOTIFY_MS = 20;

export interface HubOptions {
  readonly maxWatchBytes?: number;
  /** Absent: deterministic, for tests. */
  readonly random?: Random;
  /** Absent: all synced watches are notified in one turn, however long it takes. */
  readonly clock?: Pick<Clock, 'now'>;
  readonly manyEvents?: number;
  /** See TURN_CHANGES. */
  readonly turnChanges?: number | undefined;
}

/**
 * All watches of a member. Synced watches receive each revision in the turn in which it is applied. Watches that start in the past,
 * or whose reader was slow, are unsynced: runWatchCatchUp sends them events from history until they have received all, and in the
 * same turn they become synced. The memory of a watch does not depend on how far it lags behind.
 */
export class WatchHub {
  /** Null while a snapshot is being installed. */
  #kv: KvStateMachine | null;
  revision: number;
  /** The last revision whose events all synced watches have received. */
  notifiedRevision: number;
  readonly #synced: WatchIndex;
  readonly #unsynced = new Set<HubWatch>();
  readonly #slow = new Set<HubWatch>();
  /** Unsynced watches that have not received events in this round. */
  #round: HubWatch[] = [];
  readonly #recent = new RecentEvents();
  #watchBytes = 0;
  #isClosed = false;
  /** The number of watches that are not over. */
  size = 0;
  /** Events that listeners have taken, counted once per watch. */
  sentEvents = 0;
  readonly mayHaveWork = new Condition();
  readonly #maxWatchBytes: number;
  readonly #manyEvents: number;
  readonly #turnChanges: number | undefined;
  readonly #now: () => number;

  constructor(kv: KvStateMachine, options: HubOptions = {}) {
    const { maxWatchBytes = MAX_WATCH_BYTES, random = null, clock, manyEvents = MANY_EVENTS, turnChanges } = options;
    this.#maxWatchBytes = maxWatchBytes;
    this.#manyEvents = manyEvents;
    this.#turnChanges = turnChanges;
    this.#now = () => clock?.now() ?? 0;
    this.#synced = new WatchIndex(random);
    this.#kv = kv;
    this.revision = kv.revision;
    this.notifiedRevision = kv.revision;
  }

  get slowCount(): number {
    return this.#slow.size;
  }

  /** Memory of the cached events. */
  get recentBytes(): number {
    return this.#recent.bytes;
  }

  /** @throws MemberError MEMBER_TOO_MANY_WATCHES, MEMBER_STOPPED */
  watch(request: WatchRequest, listener: WatchListener): HubWatch {
    if (this.#isClosed) throw new MemberError('MEMBER_STOPPED', 'the member has stopped');
    const next = request.startRevision === 0 ? this.revision + 1 : request.startRevision;
    const watch = new HubWatch(this, request, listener, next);
    if (this.#watchBytes + watch.sizeBytes > this.#maxWatchBytes) {
      throw new MemberError(
        'MEMBER_TOO_MANY_WATCHES',
        `this member's watches take ${this.#watchBytes} bytes already, at most ${this.#maxWatchBytes}`,
      );
    }
    this.#watchBytes += watch.sizeBytes;
    this.size++;
    this.#place(watch);
    return watch;
  }

  resume(watch: HubWatch): void {
    if (watch.state !== 'slow') return;
    this.#slow.delete(watch);
    this.#place(watch);
  }

  cancel(watch: HubWatch): void {
    if (watch.state === 'over') return;
    if (watch.state === 'synced') this.#synced.remove(watch);
    this.#unsynced.delete(watch);
    this.#slow.delete(watch);
    this.#watchBytes -= watch.sizeBytes;
    this.size--;
    watch.state = 'over';
    watch.postponed = null;
    if (this.#unsynced.size === 0) this.#round = [];
  }

  /** Must be called after each applied entry. */
  onApplied(): void {
    const revision = this.#kv?.revision ?? this.revision;
    if (revision === this.revision) return;
    this.revision = revision;
    if (!this.#synced.isEmpty) this.#notifySynced(revision);
    this.notifiedRevision = revision;
  }

  /** Called before the store is closed to install a snapshot. */
  onInstalling(): void {
    this.#kv = null;
  }

  /** Synced watches that miss events of the snapshot become unsynced, and receive them from its history. */
  onInstalled(kv: KvStateMachine): void {
    const syncedRevision = this.notifiedRevision;
    this.#kv = kv;
    this.revision = kv.revision;
    this.notifiedRevision = kv.revision;
    this.#recent.clear();
    for (const watch of this.#unsynced) watch.postponed = null;
    for (const watch of [...this.#synced.watches()]) {
      watch.next = Math.max(watch.next, syncedRevision + 1);
      if (watch.next > this.revision) continue;
      this.#synced.remove(watch);
      this.#place(watch);
    }
    this.mayHaveWork.notifyAll();
  }

  /** Ends all watches with MEMBER_STOPPED. */
  close(): void {
    this.#isClosed = true;
    const stopped = new MemberError('MEMBER_STOPPED', 'the member has stopped');
    for (const watch of [...this.#synced.watches(), ...this.#unsynced, ...this.#slow]) this.#fail(watch, stopped);
    this.#recent.clear();
    this.mayHaveWork.notifyAll();
  }

  /** Accepts watches again after `close`. */
  reopen(): void {
    this.#isClosed = false;
  }

  get hasWork(): boolean {
    return this.#unsynced.size > 0 && this.#kv !== null;
  }

  /** Sends events from history to unsynced watches, one after the other, until the budget of this turn is spent. */
  catchUp(): void {
    const budget = new TurnBudget(this.#turnChanges);
    while (!budget.isSpent && this.#kv !== null) {
      const watch = this.#nextUnsynced();
      if (watch === null) return;
      const { postponed } = watch;
      this.#advance(watch, this.#kv, budget);
      if (postponed !== null && watch.postponed === null) this.#advanceSameSlice(postponed, this.#kv, budget);
    }
  }

  /** Sends a slice to the other watches that wait for it. Its encoded events are kept only for this turn. */
  #advanceSameSlice(postponed: Slice, kv: KvStateMachine, budget: TurnBudget): void {
    const end = this.#now() + MAX_NOTIFY_MS;
    for (const other of this.#unsynced) {
      if (this.#now() >= end) return;
      if (other.postponed === postponed) this.#advance(other, kv, budget);
    }
  }

  #nextUnsynced(): HubWatch | null {
    if (this.#round.length === 0) this.#round = [...this.#unsynced].reverse();
    for (;;) {
      const watch = this.#round.pop();
      if (watch === undefined) return null;
      if (watch.state === 'unsynced') return watch;
    }
  }

  #advance(watch: HubWatch, kv: KvStateMachine, budget: TurnBudget): void {
    budget.spend(1, 0);
    const { compactRevision } = kv;
    if (watch.listener.canReceive?.() === false) return this.#setSlow(watch);
    if (watch.next < compactRevision) {
      this.cancel(watch);
      watch.listener.onCompacted(compactRevision);
      return;
    }
    const slice = this.#nextSlice(watch, kv, budget);
    if (slice === null) return;
    const { events, through } = slice;
    const isTaken = events.length === 0 || this.#notify(watch, events, through);
    if (isTaken) this.sentEvents += events.length;
    if (watch.state !== 'unsynced') return;
    if (!isTaken) return this.#setSlow(watch);
    watch.next = through + 1;
    if (watch.next <= this.revision) return;
    this.#unsynced.delete(watch);
    this.#place(watch);
  }

  /** Null: not complete, to be continued in the next turn. */
  #nextSlice(watch: HubWatch, kv: KvStateMachine, budget: TurnBudget): Slice | null {
    const { postponed } = watch;
    if (postponed === null) return readSlice(kv.changes, this.#recent, watch, this.revision, budget);
    if (!encodeSome(postponed, watch.request.prevKv, budget)) return null;
    watch.postponed = null;
    return postponed;
  }

  #notifySynced(revision: number): void {
    const began = this.#now();
    const { changes } = this.#kv as KvStateMachine;
    const events = this.#recent.at(changes, revision);
    const [only] = events;
    if (events.length === 1 && only !== undefined) {
      for (const group of this.#synced.groupsOf(only.key, only.isDelete)) this.#notifyGroup(group, events, revision);
      return;
    }
    const end = began + MAX_NOTIFY_MS;
    for (const [group, matching] of this.#synced.groupsOfAll(events)) {
      this.#notifyGroup(group, matching, revision, matching.length < this.#manyEvents ? Infinity : end);
    }
  }

  /** @param end clock reading (ms) after which the remaining watches are postponed to a later turn */
  #notifyGroup(group: WatchGroup, events: readonly SharedEvent[], revision: number, end = Infinity): void {
    let rest: Slice | null = null;
    for (const watch of group.watches) {
      if (revision < watch.next) continue; // it starts at a later revision, or was created in this turn
      if (end !== Infinity && this.#now() >= end) {
        rest ??= { events, through: revision };
        this.#postpone(watch, rest);
        continue;
      }
      if (this.#notify(watch, events, revision)) {
        this.sentEvents += events.length;
        continue;
      }
      if (watch.state !== 'synced') continue;
      watch.next = revision;
      this.#synced.remove(watch);
      this.#setSlow(watch);
    }
  }

  /** Makes the watch unsynced, with `first` as its next events. */
  #postpone(watch: HubWatch, postponed: Slice): void {
    this.#synced.remove(watch);
    watch.next = postponed.through;
    watch.postponed = postponed;
    this.#place(watch);
  }

  /** An error of the listener ends its watch. It must not stop the member, which is applying an entry. */
  #notify(watch: HubWatch, events: readonly WatchEvent[], revision: number): boolean {
    try {
      return watch.listener.onEvents(events, revision);
    } catch (thrown) {
      this.#fail(watch, asError(thrown));
      return false;
    }
  }

  #fail(watch: HubWatch, error: Error): void {
    if (watch.state === 'over') return;
    this.cancel(watch);
    watch.listener.onFailed(error);
  }

  /** Adds the watch to the synced or to the unsynced watches. */
  #place(watch: HubWatch): void {
    if (watch.next > this.revision) {
      watch.state = 'synced';
      this.#synced.add(watch);
      return;
    }
    watch.state = 'unsynced';
    this.#unsynced.add(watch);
    this.mayHaveWork.notifyAll();
  }

  #setSlow(watch: HubWatch): void {
    this.#unsynced.delete(watch);
    watch.state = 'slow';
    watch.postponed = null;
    this.#slow.add(watch);
  }
}
