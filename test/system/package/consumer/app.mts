// Checked by package.test.ts in a project of its own: all three entry points of the package, in
// TypeScript.
import { type EmbeddedNode, type Entry, startNode } from 'raftkv';
import { connect, type ConnectOptions, type Coordinator } from 'raftkv/client';
import { type TestCluster, testCluster } from 'raftkv/testing';

export async function use(options: ConnectOptions): Promise<readonly (string | undefined)[]> {
  const coordinator: Coordinator = await connect(options);
  await using lock = await coordinator.lock('l', { ttlMs: 10_000 });
  lock.signal.throwIfAborted();
  const entry: Entry<string> | undefined = await coordinator.get('a');
  for await (const event of coordinator.watch('a')) if (event.type === 'put') break;
  const node: EmbeddedNode = await startNode({ name: 'n1', dataDir: 'data' });
  const cluster: TestCluster = await testCluster({ seed: 1 });
  // @ts-expect-error: there is no such option, so the types are there, and are not `any`
  await connect({ endpoints: [], patience: 1 });
  return [entry?.value, node.status().name, cluster.leader()];
}
