import { isDate } from 'node:util/types';
import { asError } from '../../lib/errors.js';
import { toDate } from '../../lib/this-process.js';
import { badArgument, CoordinationError } from '../errors.js';
import { type Cursor, formatTime, type Position } from './job-state.js';

/** A schedule is a function, so two schedules are compared by their next few ticks. */
const COMPARED_TICKS = 3;
const MAX_CACHED_TICKS = 16;

/**
 * Returns the first tick that is later than `after`, or null if there is none. The result must
 * depend only on `after`. All replicas must have the same schedule, including its time zone.
 */
export type Schedule = (after: Date) => Date | null;

/**
 * The ticks of a schedule, in milliseconds since 1970. All methods throw COORDINATION_BAD_ARGUMENT
 * if the schedule is faulty.
 */
export class Ticks {
  /** A cron library can take a millisecond per tick, and each step asks for the same ticks. */
  readonly #cache = new Map<number, number>();

  constructor(private readonly schedule: Schedule) {}

  /** Returns the first tick after `time`, or Infinity if the schedule has ended. */
  after(time: number): number {
    const tick = this.#cache.get(time) ?? this.#compute(time);
    if (this.#cache.size >= MAX_CACHED_TICKS) this.#cache.clear();
    this.#cache.set(time, tick);
    return tick;
  }

  /** Always false for a schedule that simply adds an interval to its argument. */
  includes(time: number): boolean {
    return this.after(time - 1) === time;
  }

  /** The first tick that has not begun. */
  next({ lastTick, time }: Position): number {
    const tick = this.after(lastTick);
    return tick > time ? tick : this.after(time);
  }

  /** Returns the first ticks that have not begun: at most `limit`, and none after `until`. */
  upcoming(cursor: Position, limit = COMPARED_TICKS, until = Number.MAX_VALUE): number[] {
    const ticks: number[] = [];
    for (let tick = this.next(cursor); tick <= until; tick = this.after(tick)) {
      ticks.push(tick);
      if (ticks.length === limit) break;
    }
    return ticks;
  }

  /** Whether the cursor was written by a replica with another schedule. */
  differFrom(cursor: Cursor): boolean {
    return cursor.upcoming !== undefined && cursor.upcoming.join() !== this.upcoming(cursor).join();
  }

  /**
   * Returns the last tick between `first` and `until`. It uses a binary search, because there can
   * be millions of ticks.
   */
  latest(first: number, until: number): number {
    let [latest, end] = [first, until];
    while (latest < end && this.after(latest) <= until) {
      const middle = Math.floor((latest + end) / 2);
      const tick = this.after(middle);
      if (tick <= until) latest = tick;
      else end = middle;
    }
    return latest;
  }

  #compute(time: number): number {
    let tick: unknown;
    try {
      tick = this.schedule(toDate(time));
    } catch (cause) {
      const message = `the schedule threw an error: ${asError(cause).message}`;
      throw new CoordinationError('COORDINATION_BAD_ARGUMENT', message, { cause });
    }
    if (tick === null) return Infinity;
    if (isDate(tick) && tick.getTime() > time) return tick.getTime();
    const result = isDate(tick) ? tick.toJSON() : `a value of type ${typeof tick}`;
    throw badArgument(
      `the schedule must return null or a Date after ${formatTime(time)}, not ${result}: ` +
        'compute the tick from the argument that the function receives, not from the current time',
    );
  }
}
