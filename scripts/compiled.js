import { cpSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const PREFIX = '.tests-';
const COMMONJS_FILE = 'src/coordination/recipes/croner.cjs';
const DAY_MS = 86_400_000;

/**
 * Compiles src and test into a new folder in node_modules and returns its path. The process of each
 * test file starts in half the time without a compiler of its own. `import.meta.url` is the URL of
 * the source file, so that code finds the files beside it.
 */
export async function compiled(root) {
  await import('../proto/generate.js');
  const { build } = await import('esbuild');
  const modules = join(root, 'node_modules');
  removeOldFolders(modules);
  const folder = mkdtempSync(join(modules, PREFIX));
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ type: 'module' }));
  const sources = ['src', 'test', 'bench', 'scripts/screenshots'].flatMap((place) =>
    readdirSync(join(root, place), { recursive: true })
      .map((file) => join(root, place, String(file)))
      .filter((file) => file.endsWith('.ts')),
  );
  const common = {
    platform: 'node',
    target: 'node20',
    logLevel: 'error',
    plugins: [{ name: 'source URL', setup: useSourceUrl }],
  };
  const modulesBuilt = build({
    ...common,
    entryPoints: sources,
    outbase: root,
    outdir: folder,
    format: 'esm',
    sourcemap: 'linked',
    // Each test process parses the maps of all its modules, so they should be small.
    sourcesContent: false,
  });
  // Where src/embed/member-thread.ts looks for it.
  const threadBuilt = build({
    ...common,
    entryPoints: [join(root, 'src/embed/thread/main.ts')],
    outfile: join(folder, 'dist/program/server.cjs'),
    bundle: true,
    format: 'cjs',
    packages: 'external',
  });
  await Promise.all([modulesBuilt, threadBuilt]);
  cpSync(join(root, COMMONJS_FILE), join(folder, COMMONJS_FILE));
  return folder;
}

function useSourceUrl({ onLoad }) {
  onLoad({ filter: /\.ts$/ }, async ({ path }) => {
    const source = await readFile(path, 'utf8');
    return {
      loader: 'ts',
      contents: source.replaceAll('import.meta.url', JSON.stringify(pathToFileURL(path).href)),
    };
  });
}

/** Removes the folders of killed runs. Another run may do the same at this moment. */
function removeOldFolders(modules) {
  for (const name of readdirSync(modules).filter((entry) => entry.startsWith(PREFIX))) {
    const folder = join(modules, name);
    const found = statSync(folder, { throwIfNoEntry: false });
    if (found && Date.now() - found.mtimeMs > DAY_MS) {
      rmSync(folder, { recursive: true, force: true });
    }
  }
}
