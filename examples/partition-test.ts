/*
 * Tests an application against network partitions. The application is a job runner that must never
 * run two jobs at the same time. The test runs it on a cluster in memory, in virtual time, with
 * twenty seeds. Each partition causes a warning about a lost lease, which is expected.
 * Run it: npx tsx examples/partition-test.ts
 */
import assert from 'node:assert/strict';
import type { Coordinator } from 'raftkv';
import { type TestCluster, testCluster } from 'raftkv/testing';

/** The application: runs `job` repeatedly while it leads. */
function runJobs(
  coordinator: Coordinator,
  name: string,
  job: (token: number) => Promise<void>,
): void {
  coordinator.lead(
    'job-runner',
    async (term) => {
      while (!term.signal.aborted) await job(term.token);
    },
    { value: name, ttlMs: 5_000 },
  );
}

/**
 * The test: isolates the member that runs the jobs, and checks that no other member starts too
 * early.
 */
async function survivesPartition(cluster: TestCluster): Promise<number> {
  const running = new Set<string>();
  const overlaps: string[] = [];
  let lastRunner = '';
  let lastToken = 0;
  for (const member of cluster.members) {
    const job = async (token: number): Promise<void> => {
      running.add(member);
      if (running.size > 1) overlaps.push(`${[...running].join(' and ')} at ${cluster.now} ms`);
      if (token < lastToken) overlaps.push(`token ${token} after ${lastToken}`);
      [lastRunner, lastToken] = [member, token];
      await cluster.clock.sleep(50); // virtual time; the application must not use setTimeout
      running.delete(member);
    };
    // Runs until the cluster is closed.
    runJobs(cluster.coordinator(member), member, job);
  }
  await cluster.until(() => lastRunner !== '');

  const first = lastRunner;
  const cutAt = cluster.now;
  cluster.partition([first]); // the other members stay connected to each other
  await cluster.until(() => lastRunner !== first);
  const tookMs = cluster.now - cutAt;
  cluster.heal();
  await cluster.advance(30_000);
  assert.deepEqual(overlaps, []);
  return tookMs;
}

const takeovers: number[] = [];
for (let seed = 1; seed <= 20; seed++) {
  await using cluster = await testCluster({ members: 3, seed });
  takeovers.push(await survivesPartition(cluster));
}
const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;
console.log(`20 partitions: never two jobs at the same time, increasing tokens`);
console.log(
  `another member took over after ${seconds(Math.min(...takeovers))} to ` +
    `${seconds(Math.max(...takeovers))}`,
);
