/* Keeps the command of `raftkv lock` from running on without the lock after `kill -9`. */
import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { Writable } from 'node:stream';
import { IS_WINDOWS } from '../lib/files.js';
import type { ProcessTree } from './process-tree.js';

/** What `end-command.ts` receives, as JSON. */
export interface Order {
  readonly tree: ProcessTree;
  /** The time between SIGTERM and SIGKILL. */
  readonly graceMs: number;
}

/**
 * Reads orders until the system closes the pipe, which happens however raftkv ends, and then
 * carries out the last one. A shell needs far less memory than Node.js while it waits. The paths
 * are in variables, so that a `pkill -f` for raftkv or Node.js does not match the watchdog.
 */
const SCRIPT =
  'while read -r line; do order=$line; done; [ -z "$order" ] || exec "$RUNTIME" "$ENDER" "$order"';

/** A process that ends a command if raftkv ends without calling `dismiss`. */
export class Watchdog {
  readonly #child: ChildProcessByStdio<Writable, null, null>;
  readonly #closed: Promise<unknown>;

  private constructor(private readonly graceMs: number) {
    const paths = { RUNTIME: process.execPath, ENDER: join(import.meta.dirname, 'end-command.js') };
    // Node.js can need these two to start. Other variables can change what a shell does: with
    // TMOUT, `read` gives up.
    const { LD_LIBRARY_PATH, NODE_OPTIONS } = process.env;
    this.#child = spawn('/bin/sh', ['-c', SCRIPT], {
      env: { LD_LIBRARY_PATH, NODE_OPTIONS, ...paths },
      stdio: ['pipe', 'ignore', 'ignore'],
      // In a session of its own, it receives neither Ctrl-C nor a signal for our process group.
      detached: true,
    });
    this.#child.stdin.on('error', () => undefined);
    this.#closed = new Promise((resolve) => this.#child.once('close', resolve));
  }

  /**
   * Resolves to undefined on Windows, where the system ends the child of a Node.js process with it.
   * Rejects with the system's error if the watchdog cannot be started.
   *
   * @param graceMs the time between SIGTERM and SIGKILL
   */
  static async start(graceMs: number): Promise<Watchdog | undefined> {
    if (IS_WINDOWS) return undefined;
    const watchdog = new Watchdog(graceMs);
    await once(watchdog.#child, 'spawn');
    return watchdog;
  }

  /** Sets the processes to end. Each call replaces the previous one. */
  guard(tree: ProcessTree): void {
    const order: Order = { tree, graceMs: this.graceMs };
    this.#child.stdin.write(`${JSON.stringify(order)}\n`);
  }

  /** Ends the watchdog, and leaves the processes alone. */
  async dismiss(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#closed;
  }
}
