import { once } from 'node:events';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Worker } from 'node:worker_threads';
import { startThread } from '../../lib/threads.js';

/**
 * The worker thread's script. It is in this module's directory, both in src and in dist/program.
 */
const THREAD_FILE = 'bcrypt-thread.mjs';

/**
 * Computes bcrypt in a thread, because a hash takes about 0.1 s. Callers must make only one call at
 * a time.
 */
export class Bcrypt {
  /** The thread starts when the first password is hashed or compared. */
  #thread: Worker | null = null;

  hash(password: string, cost: number): Promise<string> {
    return this.#inThread('hash', password, cost);
  }

  compare(password: string, stored: string): Promise<boolean> {
    return this.#inThread('compare', password, stored);
  }

  async #inThread<T>(...message: ['hash' | 'compare', string, unknown]): Promise<T> {
    const thread = (this.#thread ??= this.#start());
    thread.ref();
    thread.postMessage(message);
    try {
      const [result] = (await once(thread, 'message')) as [T];
      return result;
    } finally {
      // An idle thread does not keep the process alive.
      thread.unref();
    }
  }

  #start(): Worker {
    const path = join(fileURLToPath(import.meta.url), '..', THREAD_FILE);
    return startThread(path).once('exit', () => (this.#thread = null));
  }
}
