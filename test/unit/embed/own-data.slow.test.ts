// An application finds its own data again, and never the data of another application.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { readProjectFile, run } from '../../support/programs.js';
import { installExample } from '../../system/week/service.js';
import { Running } from '../cli/processes.js';
import { atEnd, cleanUp, folder, freeUrl, start, useNewTmpdir } from './support.js';

afterEach(cleanUp);

const LIBRARY = pathToFileURL(join(import.meta.dirname, '../../../src/index.js')).href;
const QUICK = { 'heartbeat-interval': 20, 'election-timeout': 200 };
const SECRET = 's'.repeat(32);

test('the example of the README keeps its data when all replicas stop and lose TMPDIR', async () => {
  const urls = [await freeUrl(), await freeUrl(), await freeUrl()];
  const blocks = readProjectFile('README.md').match(/(?<=^```ts\n).*?(?=^```)/gms);
  const example = blocks?.find((code) => code.includes('cluster:')) ?? assert.fail('no example');
  const work = `
    await coordinator.once('migration', async () => {
      console.log('migrating');
      await coordinator.put('key', process.env.ROUND);
    });
    console.log('the key is from round', (await coordinator.get('key')).value);`;
  const source = example
    .replace("'api-headless:2380'", JSON.stringify(urls))
    .replace('cluster:', 'listenPeerUrls: [process.env.PEER_URL], cluster:')
    .replace(/\/\/ One replica sends[^]*(?=^} catch)/m, work);
  const program = installExample(folder(), source);
  const machines = urls.map((PEER_URL) => ({ PEER_URL, DATA_DIR: folder(), PEER_SECRET: SECRET }));
  const playRound = async (ROUND: string) => {
    const replicas = machines.map((machine) => {
      const settings = { ...machine, ROUND, TMPDIR: folder() };
      return new Running([program], settings, { program: [process.execPath] });
    });
    for (const replica of replicas) atEnd(() => replica.kill());
    for (const replica of replicas) await replica.said(/the key is from/);
    for (const replica of replicas) replica.signal('SIGTERM');
    for (const replica of replicas) assert.equal(await replica.ended, 0, replica.output);
    return replicas.flatMap(({ stdout }) => stdout.trim().split('\n')).sort();
  };
  const kept = Array<string>(3).fill('the key is from round 1');
  assert.deepEqual(await playRound('1'), ['migrating', ...kept]);
  assert.deepEqual(await playRound('2'), kept);
});

/** Runs a new script as the only replica at `url`. Returns who first stored the data it finds. */
async function deploy(url: string, label: string, temporary: string, secret = SECRET) {
  const cluster = { discover: url, secret, voters: 1 };
  const path = join(folder(), `${label}.mjs`);
  const program = `
    import { startNode } from '${LIBRARY}';
    const node = await startNode(${JSON.stringify({ name: 'host', temporary, cluster, server: QUICK })});
    await node.ready();
    const coordinator = node.coordinator();
    await coordinator.once('setup', async () => void (await coordinator.put('by', '${label}')));
    console.log((await coordinator.get('by')).value);
    await node.close();`;
  writeFileSync(path, program);
  return (await run(process.execPath, [path], { cwd: folder() })).trim();
}

test('only the name in temporary decides which data an application finds', async () => {
  useNewTmpdir();
  const url = await freeUrl();
  assert.equal(await deploy(url, 'main', 'shop'), 'main');
  assert.equal(await deploy(url, 'other', 'blog'), 'other');
  assert.equal(await deploy(url, 'renamed', 'shop', 'n'.repeat(32)), 'main');
});

test('a temporary directory of 1.0.0-rc.6 is kept by renaming it', async () => {
  const url = await freeUrl();
  const parent = join(useNewTmpdir(), `raftkv-${process.geteuid?.() ?? 'user'}`);
  const digest = createHash('sha256').update(JSON.stringify(['host', [url]]));
  const earlier = join(parent, digest.digest('hex').slice(0, 12));
  mkdirSync(parent, { mode: 0o700 });
  const old = await start({
    name: 'host',
    cluster: { discover: url, secret: SECRET, voters: 1 },
    dataDir: earlier,
    server: { ...QUICK, 'leave-on-stop': true },
  });
  const coordinator = old.coordinator({ defaultTimeoutMs: 60_000 });
  await coordinator.once('setup', async () => void (await coordinator.put('by', 'old')));
  await old.close();
  renameSync(earlier, `${earlier}.shop`);
  assert.equal(await deploy(url, 'new', 'shop'), 'old');
});
