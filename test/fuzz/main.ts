import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { runSeeds, TARGET_NAMES, type TargetName, TARGETS } from './targets.js';

const USAGE = `node test/tool.js fuzz [options]

Sends random valid and invalid input to a server, and checks it after each seed. Prints the command that repeats a failure.

  --target T    ${TARGET_NAMES.join(', ')}; default: all, one after the other
                frames: HTTP/2 frames and headers to the gRPC server
                requests: messages for all methods of the API to a real member
                peers: messages between members to the peer port, and their codecs
  --seed N      run only this seed
  --seeds N     run N seeds for each target (default 2000)
  --minutes N   run seeds for N minutes for each target
  --from N      the first seed (default: a random one)
`;

const { values: options } = parseArgs({
  options: {
    target: { type: 'string' },
    seed: { type: 'string' },
    seeds: { type: 'string' },
    minutes: { type: 'string' },
    from: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
});

if (options.help) console.log(USAGE);
else await main();

async function main(): Promise<void> {
  const { target: wanted, seed, seeds, minutes, from } = options;
  if (wanted !== undefined && !(wanted in TARGETS)) {
    throw new RangeError(`unknown target "${wanted}", there are: ${TARGET_NAMES.join(', ')}`);
  }
  const first = Number(seed ?? from ?? randomInt(2 ** 32));
  const limit =
    seed !== undefined ? 1 : Number(seeds ?? (minutes === undefined ? 2_000 : Infinity));
  for (const name of wanted === undefined ? TARGET_NAMES : [wanted as TargetName]) {
    const startedMs = performance.now();
    const endMs = startedMs + Number(minutes ?? Infinity) * 60_000;
    const target = await TARGETS[name]();
    console.log(`${name}: seeds from ${first}`);
    const count = await runSeeds(
      name,
      target,
      first,
      (done) => done >= limit || performance.now() >= endMs,
    );
    await target.close();
    console.log(
      `${name}: ${count} seeds in ${((performance.now() - startedMs) / 1000).toFixed(1)} s, no failure`,
    );
  }
}
