import { performance } from 'node:perf_hooks';
import timers from 'node:timers';

/*
 * Detects pauses of this thread: synchronous work, garbage collection, or a frozen process. After a
 * pause, Node.js fires the timers that are due before it reads its sockets. A timeout that counted
 * the pause would therefore blame the server for an answer that has long arrived.
 */

// See clock.ts.
const { clearInterval, setInterval } = timers;

const SAMPLE_INTERVAL_MS = 100;
/** Of the time between two samples, everything above this limit is a pause. */
const MAX_COUNTED_MS = 200;
/** During a longer pause, a server or a proxy may have given up on a connection. */
const LONG_PAUSE_MS = 5_000;
/** The timer stops if nobody needs it for this many samples. The time after that is a pause. */
const MAX_UNUSED_SAMPLES = 600;

let runningMs = 0;
let longPauses = 0;
let sampledAt = performance.now();
let sampledAtUnixMs = Date.now();
let unusedSamples = 0;
let timer: NodeJS.Timeout | undefined;

/** A monotonic time that does not advance during pauses. */
export function measureRunningMs(): number {
  keepSampling();
  return sampleRunningMs();
}

/** The result includes a pause that has just ended, even if no timer has fired since. */
export function countLongPauses(): number {
  keepSampling();
  return sampleLongPauses();
}

function keepSampling(): void {
  unusedSamples = 0;
  timer ??= setInterval(onTimer, SAMPLE_INTERVAL_MS).unref();
}

function onTimer(): void {
  sampleRunningMs();
  sampleLongPauses();
  if (++unusedSamples < MAX_UNUSED_SAMPLES) return;
  clearInterval(timer);
  timer = undefined;
}

function sampleRunningMs(): number {
  const now = performance.now();
  runningMs += Math.min(Math.max(0, now - sampledAt), MAX_COUNTED_MS);
  sampledAt = now;
  return runningMs;
}

/** Uses the wall clock, which also shows that the whole machine was suspended. */
function sampleLongPauses(): number {
  const unixMs = Date.now();
  if (unixMs - sampledAtUnixMs > LONG_PAUSE_MS) longPauses++;
  sampledAtUnixMs = unixMs;
  return longPauses;
}
