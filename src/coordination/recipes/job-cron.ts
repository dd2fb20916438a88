/*
 * The ticks of a cron expression in a time zone. croner keeps a rhythm through a change of the
 * clocks. This file computes fixed times of day. Even with its option `fixedTimeRule`, croner skips
 * or repeats them if the hour field has a step, and skips a time in a gap that ends at midnight.
 */
import { toDate } from '../../lib/this-process.js';
import { loadCroner } from './croner.cjs';

/** Returns the first tick that is later than `after`, or null if there is none. */
export type NextTick = (after: Date) => Date | null;

const DAY_MS = 86_400_000;

/**
 * The result parses the expression for each tick. That takes about 0.1 ms, whereas keeping a `Cron`
 * would take 80 kB per job, because it has an array of 10,000 years.
 *
 * @throws Error if the expression is invalid. An invalid time zone makes the result throw
 */
export function cronTicks(expression: string, timezone = 'UTC'): NextTick {
  // croner would parse a text with a colon as a date.
  if (expression.includes(':')) throw new Error('a cron expression has no colon');
  const next = isRhythm(expression) ? nextOfRhythm : nextFixedTime;
  return (after) => next(expression, timezone, after);
}

function nextOfRhythm(expression: string, timezone: string, after: Date): Date | null {
  const { Cron } = loadCroner();
  return new Cron(expression, { timezone }).nextRun(after);
}

function nextFixedTime(expression: string, timezone: string, after: Date): Date | null {
  const { Cron } = loadCroner();
  const localTimes = new Cron(expression, { utcOffset: 0 });
  let local = localTimes.nextRun(toDate(localTime(after.getTime(), timezone)));
  // While an hour repeats, the next local times have already had their ticks.
  for (; local !== null; local = localTimes.nextRun(local)) {
    const tick = firstReached(local.getTime(), timezone);
    if (tick > after.getTime()) return toDate(tick);
  }
  return null;
}

/** Whether the expression matches every hour, or has a wildcard or a step in its minutes. */
function isRhythm(expression: string): boolean {
  const { CronPattern } = loadCroner();
  // In `pattern`, a nickname such as `@daily` has been replaced.
  const { pattern, hour } = new CronPattern(expression);
  const fields = pattern.trim().split(/\s+/);
  const [minutes = ''] = fields.length === 5 ? fields : fields.slice(1);
  return hour.every(Boolean) || /[*?/]/.test(minutes);
}

/** Returns what the local clock shows at `time`, in milliseconds as if it were UTC. */
function localTime(time: number, timezone: string): number {
  const { CronDate } = loadCroner();
  const { year, month, day, hour, minute, second, ms } = new CronDate(toDate(time), timezone);
  const local = toDate(0);
  local.setUTCFullYear(year, month, day);
  return local.setUTCHours(hour, minute, second, ms);
}

/** Returns the first time at which the local clock shows `local`, or jumps over it. */
function firstReached(local: number, timezone: string): number {
  const withOffsetAt = (time: number) => local - (localTime(time, timezone) - time);
  const withOldOffset = withOffsetAt(local - DAY_MS);
  if (localTime(withOldOffset, timezone) === local) return withOldOffset;
  const withNewOffset = withOffsetAt(local + DAY_MS);
  if (localTime(withNewOffset, timezone) === local) return withNewOffset;
  // The clock jumps between these two times.
  let [before, reached] = [withNewOffset, withOldOffset];
  while (reached - before > 1) {
    const middle = Math.floor((before + reached) / 2);
    if (localTime(middle, timezone) < local) before = middle;
    else reached = middle;
  }
  return reached;
}
