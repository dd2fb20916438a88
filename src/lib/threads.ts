import { Worker, type WorkerOptions } from 'node:worker_threads';

/** An option in NODE_OPTIONS that loads a module, with its value, which may have quotes. */
const PRELOAD =
  /(?<!\S)(-r|--require|--import|--(experimental[-_])?loader)(=|\s+)("(\\.|[^"\\])*"|[^\s"])+/g;

/**
 * Starts a thread without the modules that the process has preloaded, because they would run again
 * and, for example, open their port a second time. Only Yarn's modules are kept, because they
 * resolve its packages.
 */
export function startThread(
  path: string,
  options?: Pick<WorkerOptions, 'workerData' | 'resourceLimits'>,
): Worker {
  const { NODE_OPTIONS: given = '' } = process.env;
  const NODE_OPTIONS = given.replace(PRELOAD, (option) => (option.includes('.pnp.') ? option : ''));
  // Under `node --watch`, the thread would otherwise send a message for each module that it loads.
  const env = { ...process.env, NODE_OPTIONS, WATCH_REPORT_DEPENDENCIES: '' };
  // Pass no `execArgv`, because some arguments of the process, such as --input-type, would prevent
  // the thread from starting.
  return new Worker(path, { ...options, execArgv: [], env });
}
