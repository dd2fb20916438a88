import { testCluster } from '../../src/testing/index.js';
import { coordinatorContract } from '../contracts/coordinator.contract.js';

const POLL_MS = 10;

coordinatorContract('in a test cluster', async () => {
  const cluster = await testCluster();
  const sleep = (ms: number) => cluster.clock.sleep(ms);
  return {
    rawClient: cluster.client(),
    coordinator: (options) => cluster.coordinator(undefined, options),
    time: {
      run: (work) => cluster.run(work),
      sleep,
      // `run` limits the wait.
      async until(_what, condition) {
        while (!(await condition())) await sleep(POLL_MS);
      },
    },
    dispose: () => cluster.close(),
  };
});
