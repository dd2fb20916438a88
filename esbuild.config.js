// Makes dist/program, dist/commonjs and dist/console from src. dist/program is what bin/raftkv
// runs: our modules and those of the packages in one file, because loading hundreds of files takes
// most of the time of a command (docs/decisions/0007).
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';

const FOLDER = 'dist/program';
const PROGRAM = { bundle: true, platform: 'node', target: 'node20', logLevel: 'warning' };
/** CommonJS has no `import.meta`. */
const IMPORT_META = {
  banner: { js: "const importMetaUrl = require('node:url').pathToFileURL(__filename).href;" },
  define: { 'import.meta.url': 'importMetaUrl', 'import.meta.dirname': '__dirname' },
};

rmSync(FOLDER, { recursive: true, force: true });
mkdirSync(FOLDER, { recursive: true });
const commands = await buildPrograms({
  entryPoints: { main: 'src/cli/main.ts' },
  // The first loads native code. `level` must be in the bundle: see src/storage/leveldb/README.md.
  // grpc-js needs the second only for a service that raftkv does not offer.
  external: ['classic-level', '@grpc/proto-loader'],
});
// The source of a program stays in memory. So a member's program omits the other commands, and
// the packages that few members use.
const members = await buildPrograms({
  entryPoints: { server: 'src/cli/server.ts', 'member-thread': 'src/embed/thread/main.ts' },
  external: ['classic-level', '@grpc/grpc-js', 'yaml'],
});
await build({
  ...PROGRAM,
  entryPoints: ['src/cli/healthcheck.ts'],
  format: 'esm',
  outdir: FOLDER,
});
await build({
  ...PROGRAM,
  entryPoints: ['src/api/auth/bcrypt-thread.mjs'],
  format: 'esm',
  outfile: join(FOLDER, 'bcrypt-thread.mjs'),
});

// A file of its own, which the programs load only to encrypt or decrypt a backup.
const age = await buildPrograms({ entryPoints: { age: 'age-encryption' }, plugins: [] });

function buildPrograms(options) {
  const setup = (bundler) =>
    bundler.onResolve({ filter: /^age-encryption$/ }, () => ({
      path: './age.cjs',
      external: true,
    }));
  return build({
    ...PROGRAM,
    ...IMPORT_META,
    plugins: [{ name: 'age', setup }],
    ...options,
    outdir: FOLDER,
    outExtension: { '.js': '.cjs' },
    format: 'cjs',
    // Names and lines remain, so that stack traces are useful.
    minifyWhitespace: true,
    lineLimit: 120,
    metafile: true,
  });
}

// dist/commonjs is the library for tools that cannot `require` an ES module, such as Jest, and for
// TypeScript in CommonJS projects. Its entries share one bundle, and so their classes.
const COMMONJS = 'dist/commonjs';
const ENTRIES = ['index', 'client', 'testing/index'];

rmSync(COMMONJS, { recursive: true, force: true });
await build({
  ...PROGRAM,
  stdin: {
    contents: ENTRIES.map((entry) => `exports['${entry}'] = () => require('./${entry}.ts');`).join(
      '\n',
    ),
    resolveDir: 'src',
  },
  outfile: join(COMMONJS, 'library.js'),
  format: 'cjs',
  packages: 'external',
  supported: { 'dynamic-import': false },
  ...IMPORT_META,
});
writeFileSync(join(COMMONJS, 'package.json'), '{ "type": "commonjs" }\n');
for (const entry of ENTRIES) {
  copyDeclarations(`${entry}.d.ts`);
  const library = entry.includes('/') ? '../library.js' : './library.js';
  writeFileSync(
    join(COMMONJS, `${entry}.js`),
    `module.exports = require('${library}')['${entry}']();\n`,
  );
}

/** Copies a file of declarations from dist to dist/commonjs, with all that it imports. */
function copyDeclarations(file) {
  if (existsSync(join(COMMONJS, file))) return;
  cpSync(join('dist', file), join(COMMONJS, file));
  const text = readFileSync(join('dist', file), 'utf8');
  for (const [, imported] of text.matchAll(/(?:from |import\()['"](\.[^'"]*)\.js['"]/g)) {
    copyDeclarations(join(file, '..', `${imported}.d.ts`));
  }
}

const CONSOLE = 'dist/console';

rmSync(CONSOLE, { recursive: true, force: true });
const page = await build({
  entryPoints: ['main.tsx', 'main.css', 'index.html', 'icon.svg'].map((file) =>
    join('src/console', file),
  ),
  outdir: CONSOLE,
  loader: { '.html': 'copy', '.svg': 'copy' },
  bundle: true,
  minify: true,
  format: 'esm',
  platform: 'browser',
  target: ['chrome123', 'firefox120', 'safari17.5'],
  tsconfig: 'src/console/tsconfig.json',
  metafile: true,
  logLevel: 'warning',
});
writeFileSync(
  join(FOLDER, 'LICENSES.txt'),
  licensesOf(
    [commands, members, age, page].flatMap(({ metafile }) => Object.keys(metafile.inputs)),
  ),
);

/**
 * The licences of the packages whose code is among `sources`, each with its text, as they ask for.
 */
function licensesOf(sources) {
  const texts = new Map();
  for (const source of sources) {
    const folder = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(source)?.[0];
    if (folder === undefined) continue;
    const { name, version, license } = JSON.parse(
      readFileSync(join(folder, 'package.json'), 'utf8'),
    );
    const files = readdirSync(folder).filter((file) => /^(licen[cs]e|notice)/i.test(file));
    const parts = [
      `${name} ${version} (${license})`,
      ...files.map((file) => readFileSync(join(folder, file), 'utf8').trim()),
    ];
    texts.set(`${name} ${version}`, parts.join('\n\n'));
  }
  return [...texts.keys()]
    .sort()
    .map((key) => `${texts.get(key)}\n`)
    .join(`\n${'-'.repeat(80)}\n\n`);
}
