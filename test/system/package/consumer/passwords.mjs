// Logs in to an embedded member. The tests run it with the packed package, and as a bundle.
import console from 'node:console';
import { mkdtempSync } from 'node:fs';
import { startNode } from 'raftkv';

async function main() {
  const dataDir = mkdtempSync('data-');
  const listenClientUrls = ['http://127.0.0.1:0'];
  const node = await startNode({ name: 'n1', dataDir, listenClientUrls });
  await node.ready();
  const post = async (path, request) => {
    const url = `${node.clientUrls[0]}/v3/auth/${path}`;
    return (await fetch(url, { method: 'POST', body: JSON.stringify(request) })).status;
  };
  await post('user/add', { name: 'root', password: 'secret' });
  await post('user/grant', { user: 'root', role: 'root' });
  await post('enable', {});
  const right = await post('authenticate', { name: 'root', password: 'secret' });
  const wrong = await post('authenticate', { name: 'root', password: 'guess' });
  console.log(`right ${right}, wrong ${wrong}`);
  await node.close();
}

// A CommonJS bundle has no top-level await.
void main();
