import { parseArgs } from 'node:util';
import { SeededRandom } from '../../src/testing/simulation/random.js';
import { recordLife, whyNoRecording } from './recording.js';
import { cutAllAtOnce, cutAnywhere, damageWithout, NEEDLESS, syncPlacesIn } from './replay.js';

const USAGE = `node test/tool.js power-failure [options]

Records a cluster, and replays what is left of its members when the power goes (test/power-failure).

  --cuts N      power cuts per member (default 1000)
  --together N  times that all members lose their power at once (default 10)
  --syncs       show for each place that syncs what breaks without it
  --seed N      choose the same cuts again; the recording is another one each time
`;

const { values: options } = parseArgs({
  options: {
    cuts: { type: 'string', default: '1000' },
    together: { type: 'string', default: '10' },
    syncs: { type: 'boolean', default: false },
    seed: { type: 'string', default: String(Date.now()) },
    help: { type: 'boolean', default: false },
  },
});

const impossible = whyNoRecording();
if (options.help) {
  console.log(USAGE);
} else if (impossible === false) {
  await run();
} else {
  console.error(impossible);
  process.exitCode = 1;
}

async function run(): Promise<void> {
  console.log(`seed ${options.seed}`);
  const random = new SeededRandom(BigInt(options.seed));
  const life = await recordLife();
  const broken: string[] = [];
  try {
    for (const recording of life.recordings) {
      broken.push(...(await cutAnywhere(recording, Number(options.cuts), random)));
      console.log(
        `${recording.member}: ${options.cuts} power cuts in ${recording.steps.length} steps`,
      );
    }
    for (let round = 0; round < Number(options.together); round++) {
      broken.push(...(await cutAllAtOnce(life, random)));
    }
    if (options.syncs) {
      for (const place of [...syncPlacesIn(life.recordings)].sort()) {
        const damage = await damageWithout(place, life.recordings);
        console.log(`\n${place}\n  ${damage ?? `nothing breaks: ${NEEDLESS[place] ?? 'why?'}`}`);
        if (damage === null && !(place in NEEDLESS)) process.exitCode = 1;
      }
    }
  } finally {
    await life.cluster.destroy();
  }
  for (const line of broken) console.error(line);
  console.log(
    broken.length === 0 ? 'every promise was kept' : `${broken.length} promises were broken`,
  );
  if (broken.length > 0) process.exitCode = 1;
}
