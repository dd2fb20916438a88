/*
 * Keeps a failing disk from blocking the exit of `raftkv server`.
 */
import { spawn } from 'node:child_process';
import { closeSync, fstatSync, openSync } from 'node:fs';
import { devNull } from 'node:os';

/** How long a failed member may take to exit before it is killed. */
const EXIT_TIMEOUT_MS = 5_000;

/**
 * An exit handler of koffi syncs standard output and error, and deadlocks if that fails. To avoid
 * that, this function replaces them with the null device first, if they are files.
 */
export function releaseOutputFilesAtExit(): void {
  // koffi is loaded only on Linux.
  if (process.platform !== 'linux') return;
  for (const descriptor of [1, 2].filter((one) => fstatSync(one).isFile())) {
    process.once('exit', () => {
      try {
        closeSync(descriptor);
      } catch {
        // The descriptor is closed even if the disk reports an error.
      }
      // The system assigns the lowest free descriptor.
      openSync(devNull, 'w');
    });
  }
}

/**
 * Starts a process that kills this one unless it exits soon. On exit, Node.js waits for its thread
 * pool, where a write may hang, and it runs no timers in the meantime. Logging may block too.
 */
export function startExitWatchdog(): void {
  // `cat` ends when this process does. A shell is used because the watchdog inherits the open files
  // of LevelDB, and should release them within milliseconds. Without `timeout` it does nothing.
  const script =
    `timeout ${EXIT_TIMEOUT_MS / 1000} cat; ` +
    `case $? in 124 | 143) kill -KILL ${process.pid} ;; esac`;
  try {
    spawn('/bin/sh', ['-c', script], { env: {}, stdio: ['pipe', 'ignore', 'ignore'] })
      .on('error', () => undefined)
      .unref();
  } catch {
    // If it cannot start a process, the member still tries to exit.
  }
}
