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
 * fails. If either stream is redirected to a file, this function avoids the deadlock by redirecting
 * the stream to the null device at exit.
 */
export function releaseOutputFilesAtExit(): void {
  // koffi is loaded only on Linux.
  if (process.platform !== 'linux') return;
  for (const descriptor of [1, 2].filter((fd) => fstatSync(fd).isFile())) {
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
 * Starts a watchdog process that kills the server if the server has not exited within
 * EXIT_TIMEOUT_MS.
 *
 * A timer would not work. On exit, Node.js waits for its thread pool without running timers, and
 * a disk write may hang in that pool. Writing a log message can also block the main thread.
 */
export function startExitWatchdog(): void {
  // `cat` reads from a pipe that the server holds open, so `cat` ends when the server exits. If
  // `cat` times out instead, the script kills the server. If the `timeout` command is not
  // installed, the watchdog does nothing.
  //
  // The watchdog inherits LevelDB's file descriptors, and keeps those files open until it exits. It
  // must therefore exit right after the server. A shell script does so within milliseconds.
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
