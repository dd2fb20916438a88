// Run by Jest, with its default settings.
const { startNode } = require('raftkv');
const { testCluster } = require('raftkv/testing');

const TIMEOUT_MS = 60_000;

test(
  'an embedded member',
  async () => {
    const node = await startNode({ name: 'jest', dataDir: 'data/jest' });
    await node.ready();
    const coordinator = node.coordinator();
    await coordinator.withLock('lock', () => coordinator.put('a', 'b'));
    expect((await coordinator.get('a')).value).toBe('b');
    await expect(coordinator.put('a', 'c', { ifAbsent: true })).rejects.toThrow(Error);
    await node.close();
  },
  TIMEOUT_MS,
);

test(
  'a simulated cluster',
  async () => {
    const cluster = await testCluster({ seed: 1 });
    const coordinator = cluster.coordinator();
    await cluster.run(coordinator.withLock('lock', () => coordinator.put('a', 'b')));
    expect((await cluster.run(coordinator.get('a'))).value).toBe('b');
    await cluster.close();
  },
  TIMEOUT_MS,
);
