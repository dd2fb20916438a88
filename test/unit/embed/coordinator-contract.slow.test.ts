import assert from 'node:assert/strict';
import { contract } from '../../support/contracts/contract.js';
import { cleanUp, startCluster } from './support.js';

contract('with 3 embedded members', async () => {
  // The default timeouts, so that a busy machine causes no election.
  const nodes = await startCluster(3, {
    server: { 'heartbeat-interval': 100, 'election-timeout': 1_000 },
  });
  let turn = 0;
  const nextNode = () => nodes[turn++ % nodes.length] ?? assert.fail('there is no node');
  return {
    client: () => nextNode().client(),
    coordinator: (options) => nextNode().coordinator(options),
    dispose: cleanUp,
  };
});
