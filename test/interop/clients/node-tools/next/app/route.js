// `next dev` evaluates this module again after each edit. `next build` evaluates it too, so the
// node starts with the first request.
import { startNode } from 'raftkv';

export const dynamic = 'force-dynamic';

export async function GET() {
  const node = await startNode({ name: 'next', dataDir: `${process.env.DATA_DIR}/data` });
  await node.ready();
  return new Response(`original, visit ${await node.coordinator().counter('visits').add(1)}`);
}
