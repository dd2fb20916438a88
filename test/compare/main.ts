import { execFileSync } from 'node:child_process';
import { delimiter } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { asError } from '../../src/lib/errors.js';
import { cannotCompare, etcdRelease, isInstalled } from '../cluster/harness.js';
import { auth } from './auth.js';
import { maintenance, membership, strictMembership } from './cluster.js';
import { compare, type Subject } from './engine.js';
import { expiry, kv } from './keys.js';
import { locks } from './locks.js';
import { watches } from './watches.js';

const SUBJECTS: Record<string, Subject> = {
  kv,
  watches,
  expiry,
  locks,
  auth,
  maintenance,
  membership,
  strictMembership,
};

const HELP = `Sends the same random requests to etcd (left) and raftkv (right), by gRPC and JSON, and compares the responses.

  npm run compare -- [options] [${Object.keys(SUBJECTS).join(' ')}]

  --seed N        seed of the first sequence; later ones have the next seeds (1)
  --sequences N   sequences of each subject (depends on the subject)
  --members N     members of each cluster, unless the subject decides (1)
  --shrink N      seconds to search for a shorter sequence after a difference (120)
  --etcd DIR      directory of the etcd program (node test/etcd.js, which needs Go)
  --self          compares etcd with etcd, to test the comparison

raftkv runs with --join, except for the subjects that change members by hand.
CLUSTER_BOOTSTRAP=static in the environment selects --initial-cluster for all.
The exit code is 0 if all responses were equal, else 1.`;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    help: { type: 'boolean', short: 'h' },
    seed: { type: 'string', default: '1' },
    sequences: { type: 'string' },
    members: { type: 'string', default: '1' },
    shrink: { type: 'string', default: '120' },
    etcd: { type: 'string' },
    self: { type: 'boolean' },
  },
});

if (values.help) {
  console.log(HELP);
  process.exit(0);
}

/** @returns the folder of etcd's programs */
function buildEtcd(): string {
  const script = fileURLToPath(new URL('../etcd.js', import.meta.url));
  return execFileSync(process.execPath, [script], {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  }).trim();
}

if (!isInstalled('raftkv')) throw new Error('raftkv is not built: run npm run build first');
const etcdFolder = values.etcd ?? (cannotCompare() && buildEtcd());
if (etcdFolder) process.env['PATH'] = `${etcdFolder}${delimiter}${process.env['PATH']}`;

const programs = ['etcd', values.self ? 'etcd' : 'raftkv'] as const;
const options = {
  programs,
  members: Number(values.members),
  shrinkMs: 1000 * Number(values.shrink),
};
let total = 0;
let differences = 0;
for (const name of positionals.length > 0 ? positionals : Object.keys(SUBJECTS)) {
  const subject = SUBJECTS[name];
  if (subject === undefined) {
    throw new Error(`unknown subject ${name}: expected ${Object.keys(SUBJECTS).join(', ')}`);
  }
  const outcomes: string[] = [];
  let seed = Number(values.seed);
  try {
    const end = seed + Number(values.sequences ?? subject.sequences);
    for (; seed < end; seed++) outcomes.push(...(await compare(subject, { ...options, seed })));
  } catch (error) {
    differences++;
    console.log(asError(error).message);
    console.log(
      `DIFFERENT: npm run compare -- ${name} --seed ${seed} --sequences 1 --members ${values.members}`,
    );
  }
  const counts = new Map<string, number>();
  for (const outcome of outcomes.sort()) counts.set(outcome, (counts.get(outcome) ?? 0) + 1);
  console.log(`${name}: ${outcomes.length} equal calls, by method and status`);
  console.log(`  ${Array.from(counts, ([outcome, times]) => `${outcome}: ${times}`).join(', ')}\n`);
  total += outcomes.length;
}
console.log(
  `etcd ${etcdRelease()} and ${programs[1]}: ${total} equal calls, ${differences} subjects with a difference`,
);
process.exit(differences === 0 ? 0 : 1);
