// Run by nodemon and by node --watch.
import { startNode } from 'raftkv';

const node = await startNode({ name: 'dev', dataDir: 'data/restarted' });
for (const signal of ['SIGINT', 'SIGTERM', 'SIGUSR2']) {
  process.on(signal, () => {
    setTimeout(() => process.removeAllListeners('SIGINT'), 500); // for a second Ctrl-C
    node.close().then(() => process.exit());
  });
}
await node.ready();
const coordinator = node.coordinator();
const start = await coordinator.counter('starts').add(1);
// A test that waits for the end of this lease fails.
coordinator.lead('scheduler', work, { ttlMs: 600_000 });

function work({ signal }) {
  console.log(`start ${start} leads`);
  return new Promise((resolve) => signal.addEventListener('abort', resolve));
}
