import { testCluster } from '../../../src/testing/index.js';
import { contract } from '../../support/contracts/contract.js';

const POLL_MS = 10;

contract('in a test cluster', async () => {
  const cluster = await testCluster();
  return {
    client: () => cluster.client(),
    coordinator: (options) => cluster.coordinator(undefined, options),
    run: (work) => cluster.run(work),
    // `run` limits the wait.
    async until(_what, condition) {
      while (!(await condition())) await cluster.clock.sleep(POLL_MS);
    },
    dispose: () => cluster.close(),
  };
});
