import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '../../..');

/**
 * Loads `file` in a child process that cannot load databases. Returns its output and exit status.
 */
function load(file: string): { readonly text: string; readonly status: number | null } {
  const hook = `
    export function resolve(specifier, context, next) {
      if (/^(level|classic-level|abstract-level)$/.test(specifier)) throw new Error('it loads ' + specifier);
      return next(specifier, context);
    }`;
  const program = `
    import { register } from 'node:module';
    register('data:text/javascript,' + encodeURIComponent(${JSON.stringify(hook)}));
    const entry = await import(${JSON.stringify(pathToFileURL(join(root, file)).href)});
    const native = process.report.getReport().sharedObjects.filter((path) => path.endsWith('.node'));
    console.log(Object.keys(entry).sort().join(' '), native.join(' '));`;
  // Node.js 26 deprecates `register`, but Node.js 20 has nothing else.
  const args = [
    '--disable-warning=DEP0205',
    '--import',
    'tsx',
    '--input-type=module',
    '--eval',
    program,
  ];
  const { stdout, stderr, status } = spawnSync(process.execPath, args, {
    cwd: root,
    encoding: 'utf8',
  });
  return { text: stdout + stderr, status };
}

test('raftkv/client loads no database and no native module, and omits the etcd API', () => {
  const { text, status } = load('src/client.ts');
  assert.equal(status, 0, text);
  assert.equal(
    text.trim(),
    'ClientError CoordinationError RaftkvError UnrecoverableError bytes connect json text',
  );
});

test('raftkv/etcd loads no database and no native module', () => {
  const { text, status } = load('src/etcd.ts');
  assert.equal(status, 0, text);
  assert.match(text, /RemoteClient/);
  assert.doesNotMatch(text, /\.node\b/);
});
