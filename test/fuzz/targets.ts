import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { SeededRandom } from '../../src/testing/simulation/random.js';
import { heapBytes } from '../api/heap.js';
import { FramesTarget } from './frames.js';
import { PeersTarget } from './peers.js';
import { RequestsTarget } from './requests.js';

/** A server that runs through all seeds, and a hostile client. */
export interface Target {
  /** Sends what the seed generates, then checks the server. Rejects when something is wrong. */
  run(random: SeededRandom): Promise<void>;
  close(): Promise<void>;
}

export const TARGETS = {
  frames: async () => new FramesTarget(),
  requests: () => RequestsTarget.start(),
  peers: async () => new PeersTarget(),
} satisfies Record<string, () => Promise<Target>>;

export type TargetName = keyof typeof TARGETS;

export const TARGET_NAMES = Object.keys(TARGETS) as TargetName[];

/** After this many seeds, caches are filled and code is compiled. */
const WARM_UP = 100;
/** The heap may not grow further than this. One leaked connection takes about 100 KiB. */
const MAX_GROWTH_BYTES = 32 * 1024 * 1024;

/** Only for a server that hangs. */
const SEED_TIMEOUT_MS = 120_000;

async function timeout(signal: AbortSignal): Promise<never> {
  await sleep(SEED_TIMEOUT_MS, undefined, { signal });
  throw new Error(`the server has not answered within ${SEED_TIMEOUT_MS} ms`);
}

function replayCommand(name: TargetName, first: number, seed: number): string {
  const alone = `node test/tool.js fuzz --target ${name} --seed ${seed}`;
  const seeds = seed - first + 1;
  // The server keeps its state, so the seeds before may matter.
  return seeds === 1
    ? alone
    : `${alone}\n  node test/tool.js fuzz --target ${name} --from ${first} --seeds ${seeds}`;
}

/**
 * Runs the seeds from `first` on, until `isDone`. Rejects with the first violation and the command
 * that repeats it.
 * @returns the number of seeds
 */
export async function runSeeds(
  name: TargetName,
  target: Target,
  first: number,
  isDone: (count: number) => boolean,
): Promise<number> {
  let count = 0;
  let warmBytes = Infinity;
  for (; !isDone(count); count++) {
    const seed = first + count;
    const onCrash = (error: Error): never => {
      console.error(
        `the server threw an exception that nobody caught\n  ${replayCommand(name, first, seed)}\n`,
        error,
      );
      process.exit(1);
    };
    process.once('uncaughtException', onCrash);
    const ended = new AbortController();
    try {
      await Promise.race([target.run(new SeededRandom(BigInt(seed))), timeout(ended.signal)]);
    } catch (cause) {
      throw new Error(`${(cause as Error).message}\n  ${replayCommand(name, first, seed)}`, {
        cause,
      });
    } finally {
      ended.abort();
      process.off('uncaughtException', onCrash);
    }
    if (count === WARM_UP) warmBytes = heapBytes();
  }
  // The store of a real member grows with its keys.
  if (count > WARM_UP && name !== 'requests') {
    const growth = heapBytes() - warmBytes;
    assert.ok(
      growth < MAX_GROWTH_BYTES,
      `the heap has grown by ${growth} bytes in ${count - WARM_UP} seeds`,
    );
  }
  return count;
}
