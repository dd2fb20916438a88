// Checked by package.slow.test.ts in a project of its own: types from CommonJS.
import { startNode } from 'raftkv';
import { connect, type Coordinator } from 'raftkv/client';
import { testCluster } from 'raftkv/testing';

export async function coordinators(): Promise<Coordinator[]> {
  const node = await startNode({ name: 'commonjs', dataDir: 'data' });
  const cluster = await testCluster({ seed: 1 });
  const remote = await connect({ endpoints: ['127.0.0.1:2379'] });
  return [node.coordinator(), cluster.coordinator(), remote];
}
