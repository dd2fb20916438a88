/*
 * Two candidates compete for leadership. The first leader works and resigns, then the other one
 * leads, with a higher fencing token. An observer prints each leader.
 * Run it: npx tsx examples/leader-election.ts
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startNode } from 'raftkv';

const dataDir = await mkdtemp(join(tmpdir(), 'raftkv-election-'));
const node = await startNode({ name: 'example', dataDir });
await node.ready();

const stopObserving = new AbortController();
const observer = node.coordinator();
const observing = (async () => {
  for await (const leader of observer.leader('scheduler', { signal: stopObserving.signal })) {
    console.log(leader ? `the leader is ${leader.value}, token ${leader.token}` : 'no leader');
  }
})().catch((thrown: unknown) => {
  if (!stopObserving.signal.aborted) throw thrown;
});

async function candidate(name: string): Promise<void> {
  // In production each candidate runs in its own process.
  const coordinator = node.coordinator();
  let finish = (): void => undefined;
  const finished = new Promise<void>((resolve) => (finish = resolve));
  coordinator.lead(
    'scheduler',
    async (term) => {
      // Stop the work when term.signal fires, because another candidate can lead then.
      for (let round = 1; round <= 2 && !term.signal.aborted; round++) {
        await new Promise((resolve) => setTimeout(resolve, 100));
        console.log(`  ${name} does round ${round}`);
      }
      finish();
    },
    { value: name },
  );
  await finished;
  // A leader keeps leading until it is closed.
  console.log(`  ${name} resigns`);
  await coordinator.close();
}

await Promise.all([candidate('anna'), candidate('ben')]);
stopObserving.abort();
await observing;

await node.close();
await rm(dataDir, { recursive: true });
