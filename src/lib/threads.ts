import { Worker, type WorkerOptions } from 'node:worker_threads';

/**
 * Matches an option in NODE_OPTIONS that preloads a module. The match includes the option's value,
 * which may be quoted.
 */
const PRELOAD =
  /(?<!\S)(-r|--require|--import|--(experimental[-_])?loader)(=|\s+)("(\\.|[^"\\])*"|[^\s"])+/g;

/**
 * Starts a thread without the modules that the process has preloaded. Such modules would run again
 * in the thread and, for example, open their port a second time. Only the modules of Yarn
 * Plug'n'Play are kept, because the thread needs them to resolve packages.
 */
export function startThread(
  path: string,
  options?: Pick<WorkerOptions, 'workerData' | 'resourceLimits'>,
): Worker {
  const { NODE_OPTIONS: given = '' } = process.env;
  const NODE_OPTIONS = given.replace(PRELOAD, (option) => (option.includes('.pnp.') ? option : ''));
  // Clear WATCH_REPORT_DEPENDENCIES. Under `node --watch`, that variable makes the thread send a
  // message for each module that it loads.
  const env = { ...process.env, NODE_OPTIONS, WATCH_REPORT_DEPENDENCIES: '' };
  // Pass an empty `execArgv`, so that the thread does not inherit the arguments of the process.
  // Some of them, such as --input-type, would prevent the thread from starting.
  return new Worker(path, { ...options, execArgv: [], env });
}
