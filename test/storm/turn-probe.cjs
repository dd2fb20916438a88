// Loaded into each member of a storm. Appends the length of each long turn of the event loop to the
// file STORM_TURNS. The length is the CPU time of the main thread between two calls of a timer, so
// the time in which the member waits for a busy machine does not count.
'use strict';
const { appendFileSync, readFileSync } = require('node:fs');
const process = require('node:process');
const { setInterval } = require('node:timers');

const INTERVAL_MS = 10;
const MIN_RECORDED_MS = 50;
/** The unit of times in /proc. */
const TICK_MS = 10;

/** See utime and stime in proc_pid_stat(5). */
function cpuMs() {
  const stat = readFileSync('/proc/thread-self/stat', 'latin1');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[11]) + Number(fields[12])) * TICK_MS;
}

let beforeMs = cpuMs();
setInterval(() => {
  const nowMs = cpuMs();
  if (nowMs - beforeMs >= MIN_RECORDED_MS) {
    appendFileSync(process.env.STORM_TURNS, `${nowMs - beforeMs}\n`);
  }
  beforeMs = nowMs;
}, INTERVAL_MS).unref();
