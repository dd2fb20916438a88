// Run by `next dev`, which evaluates this module again after each edit.
import { startNode } from 'raftkv';

const node = await startNode({ name: 'next', dataDir: 'data' });
await node.ready();
const visits = node.coordinator().counter('visits');

export async function GET() {
  return new Response(`original, visit ${await visits.add(1)}`);
}
