/*
 * Tells a function which marked calls are awaiting it, by reading V8's async stack trace.
 * AsyncLocalStorage would slow down all promises of the application before Node.js 24, and would
 * also report a caller that does not wait for the result.
 *
 * A trace ends at a callback, and at a promise that has several listeners. So a caller can be
 * missed. A `close()` or a nested lock then keeps waiting for the work that awaits it, instead of
 * returning or failing early. Mutual exclusion must never depend on this file.
 */

const MARK = 'raftkvWork';
const MARKS = new RegExp(`${MARK}(\\d+)`, 'g');
const MAX_FRAMES = 500;

/** Calls `work` from a function whose name contains `id`. */
export function callMarked<R>(id: number, work: () => R | Promise<R>): Promise<R> {
  const marked = async () => await work();
  return Object.defineProperty(marked, 'name', { value: MARK + id })();
}

/** Returns the IDs of the marked calls that are awaiting the result of this call. */
export async function awaitingCallers(): Promise<number[]> {
  // The first turn lets the callers reach their `await`. An async function that returns a promise
  // needs a second turn to adopt it.
  await Promise.resolve();
  await Promise.resolve();
  const { stackTraceLimit } = Error;
  // Unlike an assignment, this does not throw with --frozen-intrinsics.
  Reflect.set(Error, 'stackTraceLimit', MAX_FRAMES);
  const here = new Error();
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  return Array.from(String(here.stack).matchAll(MARKS), ([, id]) => Number(id));
}
