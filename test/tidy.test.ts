import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

const root = resolve(dirname(fileURLToPath(import.meta.url)), '..');

/** Which folders of src a folder may import (docs/architecture.md), besides itself. */
const MAY_IMPORT: Readonly<Record<string, readonly string[]>> = {
  lib: [],
  rpc: ['lib'],
  net: ['lib'],
  raft: ['rpc', 'lib'],
  kv: ['rpc', 'lib'],
  storage: ['raft', 'kv', 'rpc', 'lib'],
  tls: ['net', 'lib'],
  transport: ['http2', 'net', 'raft', 'tls', 'rpc', 'lib'],
  member: ['storage', 'raft', 'kv', 'rpc', 'lib'],
  http2: ['member', 'net', 'kv', 'rpc', 'lib'],
  api: ['net', 'coordination', 'client', 'http2', 'member', 'kv', 'tls', 'rpc', 'lib'],
  metrics: ['api', 'net', 'http2', 'member', 'storage', 'transport', 'raft', 'kv', 'rpc', 'lib'],
  client: ['tls', 'rpc', 'lib'],
  coordination: ['client', 'rpc', 'lib'],
  config: ['tls', 'lib'],
  server: [
    'metrics',
    'net',
    'api',
    'http2',
    'member',
    'storage',
    'transport',
    'raft',
    'config',
    'tls',
    'rpc',
    'lib',
  ],
  embed: [
    'net',
    'coordination',
    'client',
    'api',
    'http2',
    'member',
    'config',
    'server',
    'rpc',
    'lib',
  ],
  testing: [
    'embed',
    'coordination',
    'client',
    'api',
    'http2',
    'member',
    'transport',
    'storage',
    'raft',
    'kv',
    'rpc',
    'lib',
  ],
  cli: ['net', 'server', 'client', 'coordination', 'config', 'tls', 'rpc', 'lib'],
  // Runs in the browser.
  console: [],
};

/** Pairs of folders between which only the interfaces and messages may be imported. */
const PORTS_ONLY: readonly (readonly [string, string, RegExp])[] = [
  ['storage', 'raft', /^raft\/(ports|messages|entry-codec|errors)\.js$/],
  ['storage', 'kv', /^kv\/ports\.js$/],
  ['http2', 'member', /^member\/api\.js$/],
  ['http2', 'kv', /^kv\/(auth\/|key\.js$)/],
  ['transport', 'raft', /^raft\/(ports|messages|entry-codec|errors)\.js$/],
];

/** Packages that a folder may not import. */
const FORBIDDEN_PACKAGES: Readonly<Record<string, RegExp>> = {
  raft: /^(@grpc|level|classic-level|pino|prom-client|yargs|zod|node:(?!zlib))/,
  kv: /^(@grpc|level|classic-level|pino|prom-client|yargs|zod|node:)/,
  member: /^(@grpc|level|classic-level|pino|prom-client|yargs|zod|node:)/,
  storage: /^(@grpc|pino|prom-client|yargs|zod)/,
  coordination: /^(@grpc|level|classic-level|pino|yargs|zod|node:)/,
  transport: /^(@grpc|level|classic-level|pino|prom-client|yargs|zod)/,
  http2: /^(@grpc|level|classic-level|pino|prom-client|yargs|zod)/,
  api: /^(@grpc|level|classic-level|pino|prom-client|yargs|zod)/,
};

function sources(folder: string): string[] {
  return readdirSync(join(root, folder), { recursive: true })
    .map(String)
    .filter((file) => file.endsWith('.ts') && !file.includes('generated'))
    .map((file) => join(root, folder, file));
}

/** @param ignored what to leave out */
function importsOf(file: string, ignored = /(?!)/): string[] {
  const text = readFileSync(file, 'utf8').replace(ignored, '');
  return [...text.matchAll(/(?:from|import)\s*\(?\s*'([^']+)'/g)].map((match) => match[1] ?? '');
}

function folderOf(path: string): string {
  return path.split(sep)[0] ?? '';
}

test('folders of src import only the folders below them', () => {
  const wrong: string[] = [];
  for (const file of sources('src')) {
    const from = relative(join(root, 'src'), file);
    const allowed = MAY_IMPORT[folderOf(from)];
    if (!allowed) continue;
    for (const specifier of importsOf(file).filter((name) => name.startsWith('.'))) {
      const to = relative(join(root, 'src'), resolve(dirname(file), specifier));
      const folder = folderOf(to).replace(/\.js$/, '.ts');
      if (folder !== folderOf(from) && !allowed.includes(folder)) {
        wrong.push(`${from} imports ${to}`);
      }
      for (const [above, below, pattern] of PORTS_ONLY) {
        if (
          folderOf(from) === above &&
          folder === below &&
          !pattern.test(to.split(sep).join('/'))
        ) {
          wrong.push(`${from} imports ${to}`);
        }
      }
    }
  }
  assert.deepEqual(wrong, []);
});

test('folders of src import only the packages that they may use', () => {
  const wrong: string[] = [];
  for (const [folder, forbidden] of Object.entries(FORBIDDEN_PACKAGES)) {
    for (const file of sources(join('src', folder))) {
      for (const name of importsOf(file)) {
        if (forbidden.test(name)) wrong.push(`${relative(root, file)} imports ${name}`);
      }
    }
  }
  assert.deepEqual(wrong, []);
});

test('no package is loaded with import(): the bundled program has no named exports of it', () => {
  const wrong = sources('src').filter((file) => /import\('[^.]/.test(readFileSync(file, 'utf8')));
  assert.deepEqual(
    wrong.map((file) => relative(root, file)),
    [],
  );
});

test('imports have no cycles, except for types', () => {
  const graph = new Map(
    sources('src').map((file) => [
      file,
      importsOf(file, /^import type [^;]+;/gm)
        .filter((name) => name.startsWith('.'))
        .map((name) => resolve(dirname(file), name).replace(/\.js$/, '.ts')),
    ]),
  );
  const done = new Set<string>();
  const visit = (file: string, path: readonly string[]): void => {
    assert.ok(
      !path.includes(file),
      `cycle: ${[...path, file].map((name) => relative(root, name)).join(' -> ')}`,
    );
    if (done.has(file)) return;
    for (const next of graph.get(file) ?? []) visit(next, [...path, file]);
    done.add(file);
  };
  for (const file of graph.keys()) visit(file, []);
});

test('docs/errors.md lists the error codes that exist, and no others', () => {
  const codes = new Set<string>();
  for (const file of sources('src')) {
    const text = readFileSync(file, 'utf8');
    for (const match of text.matchAll(
      /'((?:RAFT|KV|MEMBER|STORAGE|TRANSPORT|CONFIG|CLIENT|COORDINATION|NODE|TESTING|API|LISTEN|TLS|AUDIT)_[A-Z_]+)'/g,
    )) {
      codes.add(match[1] ?? '');
    }
  }
  const documented = new Set(
    [...readFileSync(join(root, 'docs', 'errors.md'), 'utf8').matchAll(/^\| `([A-Z_]+)`/gm)].map(
      (match) => match[1] ?? '',
    ),
  );
  assert.deepEqual([...codes].sort(), [...documented].sort());
});

test('docs/reliability.md names only tests that exist', () => {
  const text = readFileSync(join(root, 'docs', 'reliability.md'), 'utf8');
  const files = [...text.matchAll(/`(test\/[^`]+)`/g)].map(([, file = '']) => file);
  assert.ok(files.length > 50);
  assert.deepEqual(
    files.filter((file) => !existsSync(join(root, file))),
    [],
  );
});

test('package-lock.json works with any registry: it names no host', () => {
  assert.doesNotMatch(
    readFileSync(join(root, 'package-lock.json'), 'utf8'),
    /"resolved": *"https?:/,
  );
});
