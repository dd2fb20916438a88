import { randomInt } from 'node:crypto';
import yargs from 'yargs';
import { FramesTarget } from './frames.js';
import { PeersTarget } from './peers.js';
import { startRequestsTarget } from './requests.js';
import { runSeeds } from './targets.js';

const TARGETS = {
  frames: () => new FramesTarget(),
  requests: startRequestsTarget,
  peers: () => new PeersTarget(),
};

const { target, seed, seeds } = yargs(process.argv.slice(2))
  .usage(
    `node scripts/tool.js test/fuzz [options]

Sends random valid and invalid input to a server, and checks it after each seed. The targets are:

frames: HTTP/2 frames and headers to the gRPC server
requests: messages for all methods of the API to a real member
peers: messages between members to the peer port`,
  )
  .options({
    target: { choices: Object.keys(TARGETS), describe: 'default: all, one after the other' },
    seed: { default: randomInt(2 ** 32), describe: 'the first seed' },
    seeds: { default: 2_000, describe: 'the number of seeds for each target' },
  })
  .strict()
  .parseSync();

for (const [name, start] of Object.entries(TARGETS)) {
  if (target && target !== name) continue;
  await runSeeds(name, await start(), seed, seeds);
  console.log(`${name}: ${seeds} seeds from ${seed}, no failure`);
}
