/**
 * A cluster in memory with simulated time, for tests of applications. Start with
 * {@link testCluster}.
 *
 * @module raftkv/testing
 */
import { TestCluster, type TestClusterOptions } from './test-cluster.js';

/**
 * Starts a cluster and waits, in simulated time, until it has elected a leader. A test that uses
 * the same seed and makes the same calls behaves identically on every run.
 */
export function testCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  return TestCluster.start(options);
}

export type { MemberName, TestCluster, TestClusterOptions, TimeLimit } from './test-cluster.js';
export { TestingError } from './test-cluster.js';
