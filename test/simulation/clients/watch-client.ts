import type { KeyChange, Watch, WatchRequest } from '../../../src/member/api.js';
import { Member } from '../../../src/member/member.js';
import type { TestRandom } from '../../support/random.js';
import type { Host } from '../cluster.js';
import { isEncoded } from '../oracle.js';
import type { Simulation } from '../simulation.js';
import { InvariantViolation } from '../violation.js';

const POLL_MS = 100;

/**
 * Watches at one member, is slow now and then, and continues at another member when its own is
 * gone. Compares all events with the model.
 */
export class Watcher {
  #request;
  /** All events before this revision have arrived. 0: a watch from now on that has not begun. */
  #next = 0;
  #state: 'reading' | 'slow' | 'ended' | 'compacted' = 'ended';

  constructor(
    private readonly sim: Simulation,
    private readonly random: TestRandom,
  ) {
    this.#request = this.#draw();
  }

  get hasReceivedAll(): boolean {
    return this.#next > this.sim.oracle.model.revision;
  }

  async run(): Promise<never> {
    const { sim, random } = this;
    for (;;) {
      await sim.sleep(random.exponential(POLL_MS));
      const host = random.pick(sim.cluster.hosts);
      if (
        host.status !== 'up' ||
        !host.serving ||
        Member.inspect(host.serving).applier.isInstalling
      ) {
        continue;
      }
      await this.#follow(host, this.#open(host.serving));
      if (this.#state !== 'compacted' && random.chance(0.5)) continue;
      this.#request = this.#draw();
      this.#next = random.pick([
        0,
        Math.max(1, sim.oracle.model.revision + random.between(-60, 20)),
      ]);
    }
  }

  /** Keys of the other clients begin with k, or with l if they have a lease. */
  #draw(): WatchRequest {
    const { random } = this;
    const filters = { noPut: random.chance(0.1), noDelete: random.chance(0.1) };
    const key = `${random.pick(['k', 'k', 'l'])}${random.below(6)}`;
    return {
      key,
      rangeEnd: random.pick(['', 'l6', 'm']),
      startRevision: 0,
      prevKv: random.chance(0.5),
      ...filters,
    };
  }

  /** How many events of the revision `#next`, or of the next one with events, came in parts. */
  #partialEvents = 0;

  #open(member: Member): Watch {
    const request = { ...this.#request, startRevision: this.#next };
    this.#next ||= member.revision + 1;
    this.#state = 'reading';
    this.#partialEvents = 0;
    this.sim.scheduler.note(`watch at ${member.options.name}: ${JSON.stringify(request)}`);
    return member.watch(request, {
      onEvents: (events, revision, isPartial) => this.#onEvents(events, revision, isPartial),
      onCompacted: (revision) => {
        this.sim.count('watch: compacted');
        const isRight = revision > this.#next && revision <= this.sim.oracle.model.compactRevision;
        if (!isRight) this.#violate(`was ended by a compaction at ${revision}`);
        this.#state = 'compacted';
      },
      onFailed: () => (this.#state = 'ended'),
    });
  }

  /**
   * Checks the progress that the watch reports, and reads again after it was slow, until the watch
   * or its member ends.
   */
  async #follow(host: Host, watch: Watch): Promise<void> {
    const { sim, random } = this;
    const { boot } = host;
    for (;;) {
      await sim.sleep(random.logUniform(5, 10 * POLL_MS));
      if (!host.runs(boot) || this.#state === 'ended' || this.#state === 'compacted') return;
      if (host.status === 'paused') continue;
      const synced = Math.min(watch.syncedRevision, sim.oracle.model.revision);
      if (this.#expected(synced).length > 0) {
        this.#violate(`reports progress through ${synced} before its events`);
      }
      this.#next = Math.max(this.#next, synced + 1);
      if (sim.phase === 'faults' && random.chance(0.05)) {
        this.#state = 'ended';
        return watch.cancel();
      }
      if (this.#state !== 'slow') continue;
      this.#state = 'reading';
      watch.resume();
    }
  }

  /** @returns false if the watcher is too slow to take the events: it must receive them again */
  #onEvents(events: readonly KeyChange[], through: number, isPartial: boolean): boolean {
    const { sim } = this;
    const { prevKv } = this.#request;
    if (this.#state !== 'reading') this.#violate(`received events while it was ${this.#state}`);
    const rest = this.#expected(through).slice(this.#partialEvents);
    const expected = isPartial ? rest.slice(0, Math.min(events.length, rest.length - 1)) : rest;
    if (events.length !== expected.length) {
      this.#violate(`received ${events.length} of ${expected.length} events through ${through}`);
    }
    for (const [position, { key, event, revision }] of expected.entries()) {
      const bytes = events[position]?.encoded(prevKv) ?? Buffer.alloc(0);
      if (prevKv && isEncoded('mvccpb.Event', event, bytes)) continue;
      // The previous value may be compacted.
      const mayLackPrevious = !prevKv || revision <= sim.oracle.model.compactRevision;
      if (!mayLackPrevious || !isEncoded('mvccpb.Event', { ...event, prev_kv: undefined }, bytes)) {
        this.#violate(`received a wrong event for ${key} at ${revision}`);
      }
    }
    sim.count('watch: events');
    if (sim.phase === 'faults' && this.random.chance(0.1)) {
      this.#state = 'slow';
      return false;
    }
    this.#partialEvents = isPartial ? this.#partialEvents + events.length : 0;
    if (!isPartial) this.#next = through + 1;
    return true;
  }

  #expected(through: number) {
    const { key: first, rangeEnd, noPut, noDelete } = this.#request;
    return this.sim.oracle.model
      .eventsBetween(this.#next, through)
      .filter(({ key }) => key === first || (key > first && key < rangeEnd))
      .filter(({ event }) => (event.type === 'DELETE' ? !noDelete : !noPut));
  }

  #violate(text: string): void {
    const watch = JSON.stringify({ ...this.#request, startRevision: this.#next });
    this.sim.scheduler.fail(new InvariantViolation('watches', `${watch} ${text}`));
  }
}
