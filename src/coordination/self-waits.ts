import { awaitingCallers, callMarked } from '../lib/awaiting-callers.js';
import { checkOptions } from './arguments.js';
import { CLOSE, type CloseOptions, type Closing } from './closing.js';
import { type Context, setTimer, type Task } from './context.js';
import { CoordinationError } from './errors.js';
import type { Holder } from './types.js';
import type { Wait } from './wait.js';

/* Keeps the application's work from waiting for its own end. */

/** Some nested calls cannot be detected, so a wait for local work is logged after this time. */
const SUSPECT_WAIT_MS = 10_000;

interface Work {
  readonly token: number;
  readonly closing: Closing;
  isReported?: boolean;
}

/** The running work by name and ID. It is global, because work can call any coordinator. */
const running = new Map<string, Map<number, Work>>();
let lastId = 0;

/** Registers work that is about to start. The caller must run it with `call`, and call `end`. */
export function trackWork(name: string, work: Work) {
  const id = ++lastId;
  const workById = running.get(name) ?? new Map<number, Work>();
  running.set(name, workById.set(id, work));
  return {
    call: <R>(callback: () => R | Promise<R>) => callMarked(id, callback),
    end: (): void => {
      if (workById.delete(id) && workById.size === 0) running.delete(name);
    },
  };
}

/** Implements the public `close` methods that wait for work. */
export async function closeFromApplication(context: Context, options?: CloseOptions) {
  checkOptions('close', options, CLOSE);
  const closed = context.closing.closeOwnPart(options);
  if (options?.force || !(await isAwaitedByOwnWork([context]))) await closed;
}

/** Whether the caller is awaited by work that belongs to one of these contexts. */
export async function isAwaitedByOwnWork(contexts: readonly Context[]): Promise<boolean> {
  if (running.size === 0) return false;
  const callers = (await awaitingCallers()).flatMap((id) =>
    [...running.values()].flatMap((workById) => workById.get(id) ?? []),
  );
  const own = contexts.find(({ closing }) =>
    callers.some((caller) => closing.covers(caller.closing)),
  );
  if (own === undefined) return false;
  // It is normal that a job ends itself. After closing a coordinator, applications often exit.
  if (own.closing === own.closing.root) {
    own.logger.warn({}, 'close() returns early, because the work that it waits for is awaiting it');
  }
  return true;
}

/**
 * Runs `acquire`, unless the holder of `localName` is work that awaits the caller.
 * @throws CoordinationError COORDINATION_CONFLICT
 */
export async function unlessNested<T>(
  context: Context,
  wait: Wait,
  localName: string,
  findHolder: Task<Holder | undefined>,
  acquire: () => Promise<T>,
): Promise<T> {
  const name = context.prefix + localName;
  const workById = running.get(name);
  if (workById === undefined || wait.isOver) return acquire();
  const callers = (await awaitingCallers()).flatMap((id) => workById.get(id) ?? []);
  // The work may have lost the name, or hold it in another cluster.
  const holder = callers.length > 0 ? await wait.request(findHolder) : undefined;
  if (callers.some(({ token }) => token === holder?.token)) {
    throw new CoordinationError(
      'COORDINATION_CONFLICT',
      `${name} is held by the work that awaits this call, and locks are not reentrant: ` +
        'make the call after that work has ended, or use another name',
    );
  }
  const [id = 0] = workById.keys();
  const cancelTimer = setTimer(context, SUSPECT_WAIT_MS, () => {
    const work = workById.get(id);
    if (work === undefined || work.isReported || !context.closing.covers(work.closing)) return;
    work.isReported = true;
    const fields = { holds: name, afterMs: SUSPECT_WAIT_MS };
    context.logger.warn(fields, 'a call is waiting for work of the same process');
  });
  return acquire().finally(cancelTimer);
}
