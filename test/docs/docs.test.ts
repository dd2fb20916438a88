import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { pino } from 'pino';
import { toStatus } from '../../src/api/errors.js';
import { KvError, type KvErrorCode } from '../../src/kv/errors.js';
import { MemberError, type MemberErrorCode } from '../../src/member/errors.js';
import { Status } from '../../src/rpc/status.js';
import { LIMITS } from '../simulation/self-managed/limits.js';
import { numbersWithoutSource, wrongNumbers } from './docs-numbers.js';

const root = resolve(dirname(fileURLToPath(import.meta.url)), '../..');

const markdownIn = (folder: string): string[] =>
  readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join(root, folder, name));

const pages = [
  ...['README.md', 'CONTRIBUTING.md', 'CHANGELOG.md', 'SECURITY.md'].map((name) =>
    join(root, name),
  ),
  ...['docs', 'config', 'src', 'test'].flatMap(markdownIn),
];

const read = (page: string): string => readFileSync(page, 'utf8');

/** The anchors that GitHub gives to the headings of a page. */
function anchorsOf(page: string): Set<string> {
  const headings = [...read(page).matchAll(/^#+ (.+)$/gm)].map(([, text = '']) => text);
  return new Set(
    headings.map((text) =>
      text
        .toLowerCase()
        .replace(/[^\p{L}\p{N}\s_-]/gu, '')
        .replaceAll(' ', '-'),
    ),
  );
}

test('relative links in the documentation lead to a file and a heading that exist', () => {
  const broken = pages.flatMap((page) =>
    [...read(page).matchAll(/\]\(([^)\s]+)\)/g)]
      .map(([, link = '']) => link)
      .filter((link) => !/^[a-z]+:/.test(link))
      .filter((link) => {
        const [path = '', anchor] = link.split('#');
        const target = path === '' ? page : resolve(dirname(page), path);
        return !existsSync(target) || (anchor !== undefined && !anchorsOf(target).has(anchor));
      })
      .map((link) => `${relative(root, page)}: ${link}`),
  );
  assert.deepEqual(broken, []);
});

test('prose, and the files in proto/, have at most 100 columns', () => {
  const generated = ['docs/reference/commands.md', 'config/README.md'].map((page) =>
    join(root, page),
  );
  const protos = readdirSync(join(root, 'proto')).filter((name) => name.endsWith('.proto'));
  const files = [
    ...pages.filter((page) => !generated.includes(page)),
    ...protos.map((name) => join(root, 'proto', name)),
  ];
  const long = files.flatMap((file) =>
    read(file)
      .replace(/^ *```[^]*?^ *```$/gm, '')
      .split('\n')
      // Tables and images cannot be wrapped.
      .filter((line) => line.length > 100 && !/^ *(\||!\[)/.test(line))
      .map((line) => `${relative(root, file)}: ${line}`),
  );
  assert.deepEqual(long, []);
});

test('numbers in the documentation match the code', () => {
  const wrong = pages.flatMap((page) =>
    wrongNumbers(read(page)).map((problem) => `${relative(root, page)}: ${problem}`),
  );
  assert.deepEqual(wrong, []);
});

test('each size, time and large number in the pages for users names its source', () => {
  // These are generated from the code, or report measurements.
  const exempt = /(commands|evidence|performance)\.md$|\/decisions\//;
  const unmarked = [join(root, 'README.md'), join(root, 'SECURITY.md'), ...markdownIn('docs')]
    .filter((page) => !exempt.test(page))
    .flatMap((page) =>
      numbersWithoutSource(read(page)).map((number) => `${relative(root, page)}: ${number}`),
    );
  assert.deepEqual(unmarked, [], 'add a comment, as test/docs/docs-numbers.ts describes');
});

test('the check of numbers finds wrong and unmarked ones', () => {
  const source = '<!--memory-budget:MAX_BUDGET_BYTES-->';
  assert.deepEqual(wrongNumbers(`512 MiB${source}, about 0.51 GiB${source}`), []);
  assert.equal(wrongNumbers(`511 MiB${source}, 512 KiB${source}, much${source}`).length, 3);
  assert.throws(() => wrongNumbers('1 s<!--NO_SUCH_NAME-->'), /0 definitions/);
  assert.deepEqual(numbersWithoutSource('3 members, `5 s`, 1,000 keys, ten minutes, 2 %'), [
    '1,000',
    'ten minutes',
    '2 %',
  ]);
});

test('source files that the documentation names exist', () => {
  const missing = pages.flatMap((page) =>
    [
      ...read(page).matchAll(
        /`((?:src|test|bench|scripts|proto|config|examples|docs|bin|scripts)\/[\w./-]*)`/g,
      ),
    ]
      .map(([, path = '']) => path)
      .filter((path) => !path.startsWith('src/rpc/generated') && !existsSync(join(root, path)))
      .map((path) => `${relative(root, page)}: ${path}`),
  );
  assert.deepEqual(missing, []);
});

test('files that the README of a folder of src names exist', () => {
  const files = ['src', 'test'].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true }).map(
      (file) => `/${folder}/${String(file)}`,
    ),
  );
  const named = pages
    .filter((page) => page.startsWith(join(root, 'src')))
    .flatMap((page) => read(page).match(/(?<=`)\w[\w/-]*\.tsx?(?=`)/g) ?? []);
  assert.deepEqual(
    named.filter((name) => !files.some((file) => file.endsWith(`/${name}`))),
    [],
  );
});

test('src/member/README.md names every file of its folder', () => {
  const text = read(join(root, 'src/member/README.md'));
  const names = readdirSync(join(root, 'src/member'), { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.ts'))
    .map((path) => basename(path));
  assert.deepEqual(
    names.filter((name) => !text.includes(`\`${name}\``)),
    [],
  );
});

test('docs/contributing/architecture.md describes every folder of src', () => {
  const text = read(join(root, 'docs/contributing/architecture.md'));
  const folders = readdirSync(join(root, 'src'), { withFileTypes: true }).filter((entry) =>
    entry.isDirectory(),
  );
  assert.deepEqual(
    folders.map(({ name }) => `\`src/${name}\``).filter((name) => !text.includes(name)),
    [],
  );
});

test('docs/contributing/architecture.md lists each folder before those that it may import', async () => {
  const rules = new URL('../../.dependency-cruiser.js', import.meta.url).href;
  const { MAY_IMPORT } = (await import(rules)) as { MAY_IMPORT: Record<string, string[]> };
  const text = read(join(root, 'docs/contributing/architecture.md'));
  const rows = [...text.matchAll(/^\| \[?`src\/(\w+)`/gm)].map(([, folder]) => folder);
  assert.deepEqual(rows.toSorted(), Object.keys(MAY_IMPORT).sort());
  const upward = Object.entries(MAY_IMPORT).flatMap(([folder, imported]) =>
    imported
      .filter((other) => rows.indexOf(other) < rows.indexOf(folder))
      .map((other) => `${folder} may import ${other}`),
  );
  assert.deepEqual(upward, []);
});

test('functions, classes and fields that the descriptions of the code name exist', () => {
  const code = ['src', 'proto']
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((name) =>
        join(root, folder, name),
      ),
    )
    .filter((name) => /\.(ts|proto)$/.test(name))
    .map(read)
    .join('\n');
  const words = new Set(code.match(/\w+/g));
  const pages = ['docs/contributing/architecture.md', 'src/raft/README.md', 'src/member/README.md']
    .map((page) => read(join(root, page)))
    .join('\n');
  const names = [...pages.matchAll(/`(\w+(?:\.\w+)?)`/g)]
    .map(([, name = '']) => name)
    .filter((name) => !name.endsWith('.ts'));
  assert.deepEqual(
    names.filter((name) => name.split('.').some((part) => !words.has(part))),
    [],
  );
});

test('the examples for contributors are lines of the files that they name, in this order', () => {
  const recipes = read(join(root, 'docs/contributing/recipes.md'));
  const examples = [...recipes.matchAll(/^```diff\n([\s\S]*?)^```$/gm)];
  assert.equal(examples.length, 3);
  for (const [, example = ''] of examples) {
    for (const [, path = '', lines = ''] of example.matchAll(
      /^\+\+\+ (\S+)\n((?:(?!\+\+\+ ).*\n)*)/gm,
    )) {
      const code = read(join(root, path)).split('\n');
      let position = 0;
      for (const line of lines.trimEnd().split('\n')) {
        const found = code.findIndex(
          (codeLine, at) => at >= position && codeLine.trim() === line.slice(1).trim(),
        );
        assert.ok(
          found >= 0,
          `${path} has no line "${line.slice(1).trim()}" after line ${position}`,
        );
        position = found + 1;
      }
    }
  }
});

test('sections of the documentation that error messages name exist', () => {
  const sources = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' }).filter(
    (name) => name.endsWith('.ts'),
  );
  const missing = sources.flatMap((name) =>
    [...readFileSync(join(root, 'src', name), 'utf8').matchAll(/(docs\/[a-z/-]+\.md), "([^"]+)"/g)]
      .filter(
        ([, page = '', heading]) =>
          !new RegExp(`^#+ ${heading}$`, 'm').test(read(join(root, page))),
      )
      .map(([, page, heading]) => `${name}: ${page}, "${heading}"`),
  );
  assert.deepEqual(missing, []);
});

test('pages that code and configuration name exist', () => {
  const missing = ['src', 'proto', 'config', 'test', 'bench']
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((name) =>
        join(root, folder, name),
      ),
    )
    .filter((file) => /\.(ts|js|proto|ya?ml|service)$/.test(file))
    .flatMap((file) =>
      (read(file).match(/\bdocs\/[\w/-]+\.md/g) ?? [])
        .filter((page) => !existsSync(join(root, page)))
        .map((page) => `${relative(root, file)}: ${page}`),
    );
  assert.deepEqual(missing, []);
});

test('the guide to self-managed clusters lists each limit that the simulator accepts', () => {
  const [, section = ''] = read(join(root, 'docs/how-to/self-managed.md')).split('## Limits');
  const text = section.replace(/\s+/g, ' ');
  assert.deepEqual(
    Object.values(LIMITS).filter((quote) => !text.includes(quote)),
    [],
  );
});

test('decisions are listed under their number', () => {
  const index = read(join(root, 'docs/decisions/README.md'));
  const names = readdirSync(join(root, 'docs/decisions')).filter((name) => name !== 'README.md');
  for (const name of names) {
    const number = parseInt(name, 10);
    assert.ok(index.includes(`[${number}](${name})`), name);
    assert.ok(read(join(root, 'docs/decisions', name)).startsWith(`# ${number}. `), name);
  }
});

test('log messages that the pages for operators quote exist', () => {
  const sources = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => read(join(root, 'src', name)).replace(/['`] \+\s+['`]/g, ''));
  const quoted = ['docs/how-to', 'docs/explanation', 'docs/reference']
    .flatMap(markdownIn)
    .filter((page) => !basename(page).includes('etcd'))
    .flatMap((page) =>
      [...read(page).matchAll(/`([a-z]+(?:,? [a-z]+)+)`/g)].map(([, text = '']) => text),
    );
  assert.ok(quoted.length > 20);
  assert.deepEqual(
    quoted.filter(
      (text) =>
        !/^(raftkv|npm|docker|systemctl|helm|kubectl|await|kubeadm) /.test(text) &&
        !/^mode (http|tcp)$/.test(text) && // settings of HAProxy
        !sources.some((source) => source.includes(text)),
    ),
    [],
  );
});

test('docs/reference/errors.md has the gRPC status and text that clients receive', () => {
  const rows = [
    ...read(join(root, 'docs/reference/errors.md')).matchAll(
      /^\| `([A-Z_]+)` \| ([A-Z_]{5,}) (?:`([^`]+)` )?\|/gm,
    ),
  ].filter(([, code]) => code !== 'KV_MALFORMED_REQUEST');
  assert.ok(rows.length > 40);
  const logger = pino({ enabled: false });
  for (const [, code = '', status = '', text] of rows) {
    const error = code.startsWith('KV_')
      ? new KvError(code as KvErrorCode, '')
      : new MemberError(code as MemberErrorCode, '');
    const expected = { code: Status[status as keyof typeof Status], message: text };
    const sent = toStatus(error, logger);
    assert.deepEqual({ code: sent.code, message: sent.message }, expected, code);
  }
});
