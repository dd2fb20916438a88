/*
 * Keeps a failing disk from blocking the exit of `raftkv server`.
 */
import { spawn } from 'node:child_process';
import { closeSync, fstatSync, openSync } from 'node:fs';
import { devNull } from 'node:os';

/** How long a failed member may take to exit before it is killed. */
const EXIT_TIMEOUT_MS = 5_000;

/**
 * The FFI library koffi has an exit handler that syncs stdout and stderr, and deadlocks if the sync
 * fails. To avoid that, this function makes the process replace stdout and stderr with the null
 * device at exit, if they are redirected to files.
 */
export function releaseOutputFilesAtExit(): void {
  // koffi is loaded only on Linux.
  if (process.platform !== 'linux') return;
  for (const descriptor of [1, 2].filter((one) => fstatSync(one).isFile())) {
    process.once('exit', () => {
      try {
        closeSync(descriptor);
      } catch {
        // Ignore the error, because the descriptor is closed even if `closeSync` throws.
      }
      // The system assigns the lowest free descriptor, which is the one that was just closed.
      openSync(devNull, 'w');
    });
  }
}

/**
 * Starts a watchdog process that kills this process unless this process exits soon. A timer would
 * not work, because Node.js runs no timers while it waits for its thread pool on exit, and a disk
 * write may hang in that pool. A blocked write of a log message would also keep a timer from
 * running.
 */
export function startExitWatchdog(): void {
  // `cat` reads a pipe from this process, so `cat` ends when this process does. The watchdog
  // inherits the open files of LevelDB and keeps them open, so it must exit quickly after this
  // process. That is why it is a shell script, which exits within milliseconds. If the `timeout`
  // command is not installed, the watchdog does nothing.
  const script =
    `timeout ${EXIT_TIMEOUT_MS / 1000} cat; ` +
    `case $? in 124 | 143) kill -KILL ${process.pid} ;; esac`;
  try {
    spawn('/bin/sh', ['-c', script], { env: {}, stdio: ['pipe', 'ignore', 'ignore'] })
      .on('error', () => undefined)
      .unref();
  } catch {
    // If the watchdog cannot be started, the member still tries to exit.
  }
}
