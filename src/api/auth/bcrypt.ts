import { once } from 'node:events';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import { compare, hash } from 'bcryptjs';
import type { Logger } from '../../lib/logger.js';

/** It is beside this module: in src, in dist and in dist/program. */
const THREAD_FILE = 'bcrypt-thread.mjs';

/**
 * Computes bcrypt in a thread, because a hash takes about 0.1 s. One call at a time.
 *
 * An application that bundles raftkv may lack the file of the thread. Then bcryptjs computes in the
 * event loop, which it blocks for 0.1 s at a time.
 */
export class Bcrypt {
  /** Started with the first password. */
  #thread: Worker | null = null;
  #isThreadMissing = false;

  constructor(private readonly logger: Logger) {}

  async hash(password: string, cost: number): Promise<string> {
    return (await this.#inThread<string>('hash', password, cost)) ?? hash(password, cost);
  }

  async compare(password: string, stored: string): Promise<boolean> {
    const isRight = await this.#inThread<boolean>('compare', password, stored);
    return isRight ?? compare(password, stored);
  }

  /** Resolves to undefined if the file of the thread is missing. */
  async #inThread<T>(...message: ['hash' | 'compare', string, unknown]): Promise<T | undefined> {
    if (this.#isThreadMissing) return undefined;
    const thread = (this.#thread ??= this.#start());
    thread.ref();
    thread.postMessage(message);
    try {
      const [result] = (await once(thread, 'message')) as [T];
      return result;
    } catch (thrown) {
      if (!(thrown as NodeJS.ErrnoException).code?.endsWith('MODULE_NOT_FOUND')) throw thrown;
      this.#isThreadMissing = true;
      const advice = `copy node_modules/raftkv/dist/program/${THREAD_FILE} to ${threadPath()}`;
      this.logger.warn({ advice }, 'passwords are hashed in the event loop');
      return undefined;
    } finally {
      // An idle thread does not keep the process alive.
      thread.unref();
    }
  }

  #start(): Worker {
    // A thread cannot start with some options of the process, such as --input-type.
    return new Worker(threadPath(), { execArgv: [] }).once('exit', () => (this.#thread = null));
  }
}

function threadPath(): string {
  // In a CommonJS bundle, `import.meta` is empty.
  const url = import.meta.url as string | undefined;
  return join(url === undefined ? __filename : fileURLToPath(url), '..', THREAD_FILE);
}
