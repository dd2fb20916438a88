import assert from 'node:assert/strict';
import yargs from 'yargs';
import { cannotCompare, etcdRelease, isInstalled, program } from '../../system/cluster/harness.js';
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

const {
  _: names,
  seed: first,
  sequences,
  members,
  shrink,
} = yargs(process.argv.slice(2))
  .usage(
    `npm run compare -- [options] [${Object.keys(SUBJECTS).join(' ')}]

Sends the same random requests to etcd (left) and raftkv (right), by gRPC and JSON, and compares the responses. Environment variables:

ETCD_PROGRAMS=DIR compares with another release of etcd
CLUSTER_PROGRAM=etcd compares etcd with etcd, to test the comparison
CLUSTER_BOOTSTRAP=static starts raftkv with --initial-cluster instead of --join`,
  )
  .options({
    seed: { default: 1, describe: 'the seed of the first sequence' },
    sequences: { type: 'number', describe: 'sequences of each subject (depends on the subject)' },
    members: { default: 1, describe: 'members of each cluster, unless the subject decides' },
    shrink: {
      default: 120,
      describe: 'seconds to search for a shorter sequence after a difference',
    },
  })
  .strictOptions()
  .parseSync();

assert.ok(isInstalled('raftkv'), 'raftkv is not built: run npm run build first');
const obstacle = !process.env['ETCD_PROGRAMS'] && cannotCompare();
if (obstacle) throw new Error(obstacle);

console.log(`comparing etcd ${etcdRelease()} and ${program}`);
for (const name of names.length > 0 ? names : Object.keys(SUBJECTS)) {
  const subject = SUBJECTS[name];
  assert.ok(subject, `unknown subject ${name}: --help lists the subjects`);
  const counts = new Map<string, number>();
  let seed = first;
  try {
    for (; seed < first + (sequences ?? subject.sequences); seed++) {
      for (const outcome of await compare(subject, {
        program,
        members,
        seed,
        shrinkMs: 1000 * shrink,
      })) {
        counts.set(outcome, (counts.get(outcome) ?? 0) + 1);
      }
    }
  } catch (error) {
    process.exitCode = 1;
    console.log(String(error));
    console.log(
      `DIFFERENT: npm run compare -- ${name} --seed ${seed} --sequences 1 --members ${members}`,
    );
  }
  const equal = [...counts].map((count) => count.join(': ')).sort();
  console.log(`${name}, equal calls by method and status:\n  ${equal.join(', ')}\n`);
}
process.exit();
