import assert from 'node:assert/strict';
import { TestRandom } from '../support/random.js';
import { heapBytes } from '../unit/api/heap.js';

/** A server that runs through all seeds, and a hostile client. */
export interface Target {
  /** Sends what the seed generates, then checks the server. Rejects when something is wrong. */
  run(random: TestRandom): Promise<void>;
  close?(): Promise<void>;
}

/** After this many seeds, caches are filled and code is compiled. */
const WARM_UP = 100;
/** The heap may not grow further than this. One leaked connection takes about 100 KiB. */
const MAX_GROWTH_BYTES = 32 * 1024 * 1024;
/** Only for a server that hangs. */
const SEED_TIMEOUT_MS = 120_000;

/**
 * Runs `count` seeds from `first` on, and closes the target. Rejects with the first violation.
 * Prints the command that repeats it, even if the server throws an exception that nothing catches.
 */
export async function runSeeds(name: string, target: Target, first: number, count: number) {
  let done = 0;
  let warmBytes = Infinity;
  const printCommand = () =>
    console.error(
      `seed ${first + done} failed: node scripts/tool.js test/fuzz --target ${name} --seed ${first} --seeds ${done + 1}`,
    );
  process.on('exit', printCommand);
  const timer = setTimeout(() => assert.fail('the server has not answered'), SEED_TIMEOUT_MS);
  try {
    for (; done < count; done++) {
      timer.refresh();
      await target.run(new TestRandom(BigInt(first + done)));
      if (done === WARM_UP) warmBytes = heapBytes();
    }
  } finally {
    clearTimeout(timer);
  }
  process.off('exit', printCommand);
  // The store of a real member grows with its keys.
  const growth = name === 'requests' ? 0 : heapBytes() - warmBytes;
  assert.ok(growth < MAX_GROWTH_BYTES, `the heap has grown by ${growth} bytes`);
  await target.close?.();
}
