import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

setFlagsFromString('--expose-gc');
export const collectGarbage = runInNewContext('gc') as (options?: { type: 'minor' }) => void;

/** The size of the heap after garbage collection. */
export function heapBytes(): number {
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

/** The size of all buffers after garbage collection. */
export function bufferBytes(): number {
  collectGarbage();
  collectGarbage(); // waits until the buffers of the first collection are freed
  return process.memoryUsage().arrayBuffers;
}
