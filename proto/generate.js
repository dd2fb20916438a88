// Compiles and runs the generator: see generator/main.ts. The build, the type check and the tests
// run this file. With tsx it would take twice as long.
import '../scripts/require-install.js';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL, URL } from 'node:url';
import { commitOf } from './commit.js';

const { build } = await import('esbuild');
const root = fileURLToPath(new URL('..', import.meta.url));
// Compile into node_modules, so that the compiled file finds the packages that it imports.
const folder = mkdtempSync(join(root, 'node_modules', '.generator-'));
try {
  const commit = commitOf(root);
  // The second generator imports code that the first one writes.
  for (const name of ['main', 'server-options']) {
    const outfile = join(folder, `${name}.mjs`);
    await build({
      entryPoints: [join(root, `proto/generator/${name}.ts`)],
      outfile,
      bundle: true,
      packages: 'external',
      format: 'esm',
      platform: 'node',
    });
    const { generate } = await import(pathToFileURL(outfile).href);
    generate(root, commit);
  }
} finally {
  rmSync(folder, { recursive: true });
}
