import { getHeapStatistics } from 'node:v8';

/**
 * Keys and leases may need this part of V8's old generation, less PROGRAM_MIB. The deletion of all
 * of them in one request needs as much again, and a snapshot is loaded while the old keys are still
 * in memory.
 */
const KEY_MEMORY_PART = 0.4;
/** The part of the old generation that the budget of the clients may have. */
const CLIENT_MEMORY_PART = 0.25;
/** An idle connection needs 5 to 25 KiB of the heap, depending on the headers that it has sent. */
const CONNECTIONS_PER_MIB = 16;
/** The part of the old generation that the program needs. */
const PROGRAM_MIB = 16;
/**
 * The default of `--max-semi-space-size` in Node.js 20 and 22. That of Node.js 24 is larger, but
 * small beside its default heap.
 */
const SEMI_SPACE_MIB = 16;

/** How the member divides the heap of its thread. */
export function heapLimits() {
  const mib = oldGenerationMib();
  return {
    keyBytes: KEY_MEMORY_PART * (mib - PROGRAM_MIB) * 2 ** 20,
    clientBytes: CLIENT_MEMORY_PART * mib * 2 ** 20,
    connections: Math.floor(CONNECTIONS_PER_MIB * mib),
  };
}

/**
 * The limit of V8 for long-lived objects. V8 reports only its sum with the young generation, which
 * is three semi-spaces.
 */
function oldGenerationMib(): number {
  const { NODE_OPTIONS } = process.env;
  const options = [NODE_OPTIONS, ...process.execArgv].join(' ').replaceAll('_', '-');
  const given = (flag: string) =>
    Number([...options.matchAll(new RegExp(`--${flag}=(\\d+)`, 'g'))].at(-1)?.[1]);
  const youngMib = 3 * (given('max-semi-space-size') || SEMI_SPACE_MIB);
  const limitMib = getHeapStatistics().heap_size_limit / 2 ** 20;
  // An application may have changed NODE_OPTIONS since its start.
  return Math.min(given('max-old-space-size') || limitMib - youngMib, limitMib);
}
