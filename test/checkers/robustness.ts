import assert from 'node:assert/strict';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '../support/programs.js';
import { methods } from '../support/wire/etcd-messages.js';
import { callOnce } from '../system/cluster/harness.js';
import { Running } from '../unit/cli/processes.js';
import { buildGo, metricsOf, shuffled, Testbed, type TestbedOptions } from './testbed.js';

/** The workloads of go/robustness/main.go. */
export const TRAFFIC = ['etcd-put', 'etcd-leases', 'kubernetes', 'kubernetes-delete'];

/** Only a follower of three voters commits by itself. The delay lets it get ahead of the leader. */
export const CLUSTERS = {
  'join-3-delayed': { bootstrap: 'join', members: 3, delayMs: 5 },
  'static-3': { bootstrap: 'static', members: 3, delayMs: 0 },
  'join-1': { bootstrap: 'join', members: 1, delayMs: 0 },
} satisfies Record<string, Omit<TestbedOptions, 'folder'>>;

/** Each write with an unknown outcome makes the validation slower, so histories are short. */
const FAULTS_PER_RUN = 3;
const REVISIONS_BETWEEN_FAULTS = 150;
/** With a short log, a member needs a snapshot after most faults. */
const FLAGS = [
  '--snapshot-count=100',
  '--snapshot-catchup-entries=50',
  '--watch-progress-notify-interval=100ms',
];

interface RobustnessOptions {
  readonly traffic: readonly string[];
  readonly cluster: readonly (keyof typeof CLUSTERS)[];
}

/** Runs each kind of traffic on each kind of cluster. Rejects at the first violation. */
export async function checkRobustness(options: RobustnessOptions, parent: string): Promise<void> {
  const program = await buildGo('robustness');
  for (const cluster of options.cluster) {
    const plan: string[] = [];
    for (const traffic of options.traffic) {
      console.log(`${traffic} on ${cluster}`);
      const folder = mkdtempSync(join(parent, `${traffic}-${cluster}-`));
      const command = [program, `--traffic=${traffic}`, `--folder=${folder}`];
      await Testbed.run({ ...CLUSTERS[cluster], folder, argsOf: () => FLAGS }, (testbed) => {
        if (plan.length < FAULTS_PER_RUN) plan.push(...shuffled(Object.keys(testbed.faults)));
        return runSuite(testbed, command, plan.splice(0, FAULTS_PER_RUN));
      });
    }
  }
}

async function runSuite(testbed: Testbed, program: string[], faults: string[]): Promise<void> {
  const { cluster } = testbed;
  const endpoints = `--endpoints=${cluster.endpoints.join()}`;
  const suite = new Running([endpoints], {}, { program, stdin: 'pipe' });
  cluster.onDestroy(() => suite.kill());
  const progress = async () => {
    await testbed.recovered();
    const leader = await testbed.leader();
    const revision = async () => (await metricsOf(leader))('etcd_debugging_mvcc_current_revision');
    const wanted = (await revision()) + REVISIONS_BETWEEN_FAULTS;
    await eventually(async () => {
      const hasArrived = (await revision()) >= wanted;
      assert.ok(hasArrived || !suite.isRunning, `${leader.name} did not reach revision ${wanted}`);
    });
    assert.ok(suite.isRunning, suite.output);
  };
  await progress();
  // This also makes each member reopen its key space while it serves the traffic.
  await Promise.all(
    cluster.members.map(({ clientPort }) => callOnce(clientPort, methods.defragment, {})),
  );
  for (const fault of faults) {
    console.log(`  ${fault}`);
    await testbed.faults[fault]!();
    await progress();
  }
  suite.writeInput('\n');
  const ending = await suite.ended;
  if (ending !== 0) throw new Error(`the suite ended with ${ending}\n${suite.output}`);
  console.log(`  ${suite.stdout.trim()}`);
}
