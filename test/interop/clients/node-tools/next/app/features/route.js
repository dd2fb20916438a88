// Uses the files that a member loads only when it needs them.
import { startNode } from 'raftkv';

export const dynamic = 'force-dynamic';

export async function GET() {
  const listenClientUrls = ['http://127.0.0.1:0'];
  const node = await startNode({
    name: 'features',
    dataDir: `${process.env.DATA_DIR}/features`,
    listenClientUrls,
  });
  await node.ready();
  const [url] = node.clientUrls;
  const page = await fetch(`${url}/console`);
  const body = JSON.stringify({ name: 'alice', password: 'secret' });
  const user = await fetch(`${url}/v3/auth/user/add`, { method: 'POST', body });
  await node.close();
  return new Response(`console ${page.status}, user ${user.status}`);
}
