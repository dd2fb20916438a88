import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Worker } from 'node:worker_threads';
import { ConfigError } from '../config/errors.js';
import { threadLimits } from '../config/heap.js';
import { withParents } from '../lib/files.js';
import { DISCOVERY_TIMEOUT_MS } from '../lib/limits.js';
import type { Logger } from '../lib/logger.js';
import { startThread } from '../lib/threads.js';
import { packError, unpackError } from './errors.js';
import type { MemberPlan } from './node-options.js';
import type { FromThread, ThreadData, ToThread } from './protocol.js';

/**
 * The path of the worker thread's script in the package. When a worker loads the script, the script
 * runs thread/main.ts.
 */
const PROGRAM = 'dist/program/server.cjs';
const HEAP_FLAG = /^--max[-_](old|semi)[-_]space[-_]size=/;

/**
 * A worker thread that runs the member of a data directory. The thread ends at once if another
 * thread or process already runs that member.
 */
export class MemberThread {
  /**
   * Resolves when the thread has ended. Rejects if the member could not start, failed while running
   * or could not stop, and also if the thread crashed.
   */
  readonly ended: Promise<void>;
  readonly #worker: Worker;

  /** @throws ConfigError if the package is not installed */
  constructor({ options, isTemporary }: MemberPlan, logger: Logger) {
    const discover = options.cluster?.discover;
    const heapFlags = process.execArgv.filter((flag) => HEAP_FLAG.test(flag));
    const workerData: ThreadData = {
      // The JSON round trip drops the `discover` function, which cannot be sent to a thread.
      options: JSON.parse(JSON.stringify(options)) as ThreadData['options'],
      hasDiscoverFunction: typeof discover === 'function',
      isTemporary,
      heapFlags,
    };
    const worker = startThread(findProgram(), { workerData, resourceLimits: threadLimits() });
    this.#worker = worker;
    /** Undefined until the thread reports how it ended, and null after a clean end. */
    let failure: Error | null | undefined;
    worker.on('error', (error: Error) => (failure ??= error));
    worker.on('message', (message: FromThread) => {
      if (message.kind === 'log') {
        this.#send({ kind: 'logged' });
        const { level, fields, errors, message: text } = message.line;
        for (const [key, error] of Object.entries(errors)) fields[key] = unpackError(error);
        logger[level](fields, text);
      } else if (message.kind === 'discover') {
        if (typeof discover === 'function') void this.#discover(discover);
      } else {
        failure = message.error && unpackError(message.error);
        void worker.terminate();
      }
    });
    this.ended = new Promise((resolve, reject) => {
      worker.once('exit', (code) => {
        if (failure === null) resolve();
        else reject(failure ?? new Error(`its thread has exited with code ${code}`));
      });
    });
  }

  /** Stops the member, or cancels its start. `ended` settles afterwards. */
  stop(): void {
    this.#send({ kind: 'stop' });
  }

  /** Lets the process exit even though the thread is still running. */
  abandon(): void {
    this.#worker.unref();
  }

  /**
   * Calls the application's `discover` function for the thread. An answer is sent even if the
   * function throws or hangs, because the thread does not ask again until it has an answer.
   */
  async #discover(discover: () => Promise<readonly string[]>): Promise<void> {
    const late = sleep(DISCOVERY_TIMEOUT_MS, undefined, { ref: false }).then(() => {
      throw new Error(`cluster.discover has not returned within ${DISCOVERY_TIMEOUT_MS} ms`);
    });
    try {
      const addresses = await Promise.race([late, Promise.resolve().then(discover)]);
      this.#send({ kind: 'discovered', addresses });
    } catch (thrown) {
      this.#send({ kind: 'discoveryFailed', error: packError(thrown) });
    }
  }

  #send(message: ToThread): void {
    this.#worker.postMessage(message);
  }
}

/**
 * Finds the script for the worker thread. It looks in this module's package and, in case this
 * module was bundled, in an installed raftkv package. It avoids `require.resolve` and `new URL`,
 * because bundlers rewrite them. Tools that trace dependencies still find the script, because
 * scripts/build.js adds a reference to it.
 */
function findProgram(): string {
  // In a CommonJS bundle, `import.meta` is empty.
  const here =
    (import.meta.dirname as string | undefined) ??
    (typeof __dirname === 'string' ? __dirname : process.cwd());
  const installed = [here, process.cwd()]
    .flatMap(withParents)
    .map((directory) => join(directory, 'node_modules', 'raftkv'));
  const found = [join(here, '..', '..'), ...installed]
    .map((root) => join(root, PROGRAM))
    .find((path) => existsSync(path));
  if (found !== undefined) return found;
  throw new ConfigError(
    `cannot find node_modules/raftkv/${PROGRAM} from ${here}: ` +
      'the member runs this file in a worker thread, and bundlers do not include the file; ' +
      'run `npm install raftkv` beside the bundle',
  );
}
