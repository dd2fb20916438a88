// Run by Jest and by Vitest. The timers are fake before the package is loaded.
const timers = typeof vi === 'undefined' ? jest : vi;
timers.useFakeTimers();

test('a simulated cluster under fake timers', async () => {
  const { testCluster } =
    typeof vi === 'undefined' ? require('raftkv/testing') : await import('raftkv/testing');
  const cluster = await testCluster({ seed: 1 });
  const leader = cluster.leader();
  const lock = await cluster.run(cluster.coordinator(leader).lock('job', { ttlMs: 5_000 }));
  cluster.partition([leader]);
  await cluster.advance(10_000);
  expect(lock.signal.aborted).toBe(true);
  await cluster.close();
}, 60_000);
