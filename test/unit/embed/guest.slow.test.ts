// How an embedded member copes with the behavior of its machine and its application.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { needs } from '../../support/systems.js';
import { atEnd, cleanUp, folder, freeUrl } from './support.js';

afterEach(cleanUp);

const LIBRARY = pathToFileURL(join(import.meta.dirname, '../../../src/index.js')).href;
const NOBODY = 65_534;

/** Runs `work`, which has `node`, in a process of its own. Returns the output. */
async function application(options: object, environment: object, work = ''): Promise<string> {
  const all = { server: { 'heartbeat-interval': 20, 'election-timeout': 200 }, ...options };
  const program = `
    import { startNode } from '${LIBRARY}';
    const node = await startNode(${JSON.stringify(all)});
    await node.ready();
    ${work}
    await node.close();`;
  const args = ['--input-type=module', '--eval', program];
  const env = { ...process.env, ...environment };
  return (await promisify(execFile)(process.execPath, args, { env, timeout: 120_000 })).stdout;
}

/** What the kubelet does to a volume of a pod with `fsGroup`, before each start. */
function applyFsGroup(volume: string): void {
  for (const name of ['.', ...readdirSync(volume, { recursive: true }).map(String)]) {
    const found = statSync(join(volume, name));
    chmodSync(join(volume, name), found.mode | (found.isDirectory() ? 0o2770 : 0o660));
  }
}

test('starts again after fsGroup, without a temporary directory', needs('modes'), async () => {
  const options = { name: 'n1', dataDir: folder() };
  const environment = { TMPDIR: join(folder(), 'missing') };
  await application(options, environment);
  applyFsGroup(options.dataDir);
  await application(options, environment);
  assert.equal(statSync(join(options.dataDir, 'lock/nodes')).mode & 0o077, 0);
});

const SQUATTERS = {
  'a directory of another user': (path: string) => {
    mkdirSync(path, { mode: 0o700 });
    chownSync(path, NOBODY, NOBODY);
  },
  'a link': (path: string) => symlinkSync(folder(), path),
  'a directory to which all users could write': (path: string) => {
    mkdirSync(path);
    chmodSync(path, 0o777);
  },
};

for (const [name, squat] of Object.entries(SQUATTERS)) {
  const need = needs(name.endsWith('another user') ? 'root' : 'modes');
  test(`a temporary replica avoids ${name}, even after that directory is gone`, need, async () => {
    const TMPDIR = folder();
    const squatted = join(TMPDIR, `raftkv-${process.geteuid?.()}`);
    const options = { temporary: 'test', cluster: { discover: await freeUrl(), voters: 1 } };
    squat(squatted);
    await application(options, { TMPDIR }, 'process.exit();');
    assert.deepEqual(readdirSync(squatted), []);
    rmSync(squatted, { recursive: true });
    applyFsGroup(TMPDIR);
    const before = readdirSync(TMPDIR);
    await application(options, { TMPDIR });
    assert.deepEqual(readdirSync(TMPDIR), before);
  });
}

test('modules of NODE_OPTIONS are loaded once, except for the resolver of Yarn', async () => {
  const directory = join(folder(), 'with space');
  mkdirSync(directory);
  const log = join(directory, 'loaded');
  const [required, short, imported, yarn] = ['a.cjs', 'b.cjs', 'c.cjs', '.pnp.cjs'].map((name) => {
    const code = `require('node:fs').appendFileSync(${JSON.stringify(log)}, '${name} ');`;
    writeFileSync(join(directory, name), code);
    return join(directory, name);
  }) as [string, string, string, string];
  const NODE_OPTIONS = [
    `--require ${JSON.stringify(required)}`,
    `-r ${JSON.stringify(short)}`,
    `--import=${pathToFileURL(imported).href}`,
    `--require=${JSON.stringify(yarn)}`,
  ].join(' ');
  await application({ name: 'n1', dataDir: folder() }, { NODE_OPTIONS });
  const loaded = readFileSync(log, 'utf8').trim().split(' ').sort();
  assert.deepEqual(loaded, ['.pnp.cjs', '.pnp.cjs', 'a.cjs', 'b.cjs', 'c.cjs']);
});

test(
  'a child of another user cannot read the files that it inherits',
  needs('/proc', 'root'),
  async () => {
    // The descriptors are open only for writing, but /proc reopens a file if its mode allows it.
    const read =
      'for n in /proc/$$/fd/*; do [ -f $n ] && grep -ao "classified" $n; done 2>&-; true';
    const work = `
    const { execFileSync } = await import('node:child_process');
    const reads = (uid) => execFileSync('sh', ['-c', '${read}'], { uid, gid: uid }).length > 0;
    const coordinator = node.coordinator({ defaultTimeoutMs: 60_000 });
    const check = async () => {
      await coordinator.put('key', 'classified');
      console.log(reads(${NOBODY}), reads(0));
    };
    await check();
    // Fill the write buffers, so that LevelDB creates new files.
    for (let count = 0; count < 24; count++) await coordinator.put('key', 'x'.repeat(2 ** 20));
    await check();
    console.log(process.umask().toString(8));`;
    const options = { name: 'n1', dataDir: folder() };
    const umask = process.umask(0o022);
    atEnd(() => process.umask(umask));
    for (const start of ['first', 'second']) {
      assert.equal(await application(options, {}, work), 'false true\nfalse true\n22\n', start);
    }
  },
);

test('the documented way to start a child hides the databases', needs('/proc'), async () => {
  const page = readFileSync(new URL('../../../docs/how-to/embedding.md', import.meta.url), 'utf8');
  const [close = ''] = /^const CLOSE_FILES =[^]*?';$/m.exec(page) ?? [];
  const dataDir = folder();
  const work = `
    const { execFileSync } = await import('node:child_process');
    ${close}
    const list = ['ls', '-l', '/proc/self/fd'];
    for (const [program, ...args] of [list, ['bash', '-c', CLOSE_FILES, 'bash', ...list]]) {
      console.log(execFileSync(program, args).includes(${JSON.stringify(dataDir)}));
    }`;
  // If the first result becomes false, LevelDB now closes its files, and the page must be updated.
  assert.equal(await application({ name: 'n1', dataDir }, {}, work), 'true\nfalse\n');
});
