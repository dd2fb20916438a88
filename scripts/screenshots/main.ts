// Writes the pictures of the console in docs/images: npm run screenshots
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type Coordinator } from '../../src/client.js';
import { PROJECT, workFolder } from '../../test/support/programs.js';
import { Running } from '../../test/unit/cli/processes.js';
import { skip, startBrowser } from '../../test/unit/console/browser.js';

/** The first member of `npm start`, whose addresses the README names. */
const ENDPOINT = '127.0.0.1:2379';
/** The charts of the overview are empty when the page opens. */
const TRAFFIC_MS = 20_000;
const DATABASE = { host: 'db.internal', port: 5432, pool: { min: 2, max: 20 } };
const KEYS = {
  'config/color': 'red',
  'config/database': JSON.stringify(DATABASE, null, 2),
  'config/size': 'large',
  'services/api': '10.0.0.7',
};

async function sendTraffic(c: Coordinator): Promise<void> {
  for (const end = Date.now() + TRAFFIC_MS; Date.now() < end; await sleep(50)) {
    await c.put('services/api', KEYS['services/api']);
    await c.get('config/color');
    await c.get('config/size');
  }
}

assert.ok(!skip, 'the screenshots need Chromium in the PATH');
const browser = await startBrowser();
const cluster = new Running(['dev', `--data-dir=${join(workFolder('screenshots'), 'data')}`]);
try {
  await cluster.said(/is the leader/);
  const c = await connect({ endpoints: [ENDPOINT] });
  for (const [key, value] of Object.entries(KEYS)) await c.put(key, value);
  const page = await browser.newPage({ viewport: { width: 1200, height: 660 } });
  const save = (name: string) => page.screenshot({ path: join(PROJECT, 'docs/images', name) });

  await page.goto(`http://${ENDPOINT}/console/`);
  await sendTraffic(c);
  await c.close();
  await page.getByRole('status').getByText('Healthy').waitFor();
  await save('console-overview.png');

  await page.goto(`http://${ENDPOINT}/console/keys?key=config/database`);
  await page.getByRole('treeitem', { name: 'database' }).waitFor();
  await page.getByRole('button', { name: 'Copy' }).waitFor();
  await save('console-keys.png');
} finally {
  await browser.close();
  cluster.signal('SIGTERM');
  await cluster.ended;
}
