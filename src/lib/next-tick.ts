import { executionAsyncResource } from 'node:async_hooks';

const keptTicks: object[] = [];

/**
 * Keeps `process.nextTick` fast in this thread. Node.js calls it for every write to a socket.
 *
 * `nextTick` creates an object for each callback. If no such object is alive during a full garbage
 * collection, as on an idle member, V8 can discard the hidden class of these objects. It then
 * permanently switches to a slow way of creating them, and `nextTick` takes five times as long
 * (measured with Node.js 20 and 24). Keeping one of the objects alive prevents this.
 */
export function keepNextTickFast(): void {
  process.nextTick(() => keptTicks.push(executionAsyncResource()));
}
