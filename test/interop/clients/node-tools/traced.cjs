// Traced by @vercel/nft. Uses the files that a member loads only when it needs them.
const { startNode } = require('raftkv');
const { connect } = require('raftkv/client');

async function main() {
  const listenClientUrls = ['http://127.0.0.1:0'];
  const node = await startNode({ name: 'traced', dataDir: 'data', listenClientUrls });
  await node.ready();
  const [url] = node.clientUrls;
  const page = await fetch(`${url}/console`);
  const body = JSON.stringify({ name: 'alice', password: 'secret' });
  const user = await fetch(`${url}/v3/auth/user/add`, { method: 'POST', body });
  await (await connect({ endpoints: [url] })).close();
  await node.close();
  process.stdout.write(`console ${page.status}, user ${user.status}\n`);
}

void main();
