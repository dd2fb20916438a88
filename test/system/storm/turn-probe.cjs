// Loaded into each member of a storm. Appends a line for each long turn of the event loop to the
// file STORM_TURNS: the CPU time of the main thread between two calls of a timer, and the real
// time. The first does not include the time in which the member waits for a busy machine.
'use strict';
const { appendFileSync, readFileSync } = require('node:fs');
const process = require('node:process');
const { setInterval } = require('node:timers');
const { isMainThread } = require('node:worker_threads');

const INTERVAL_MS = 20;
const MIN_RECORDED_CPU_MS = 50;
const MIN_RECORDED_REAL_MS = 1_000;
/** The unit of times in /proc. */
const TICK_MS = 10;

/** See utime and stime in proc_pid_stat(5). */
function read() {
  const stat = readFileSync('/proc/thread-self/stat', 'latin1');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const cpuMs = (Number(fields[11]) + Number(fields[12])) * TICK_MS;
  return { cpuMs, realMs: Math.round(process.uptime() * 1000) };
}

let before = read();
function measure() {
  const now = read();
  const turnCpuMs = now.cpuMs - before.cpuMs;
  const turnRealMs = now.realMs - before.realMs;
  if (turnCpuMs >= MIN_RECORDED_CPU_MS || turnRealMs >= MIN_RECORDED_REAL_MS) {
    appendFileSync(process.env.STORM_TURNS, `${turnCpuMs} ${turnRealMs}\n`);
  }
  before = now;
}

// Node.js loads this file into the thread for bcrypt too, whose turns delay no request.
if (isMainThread) setInterval(measure, INTERVAL_MS).unref();
