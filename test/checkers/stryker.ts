// Uses the instrumenter of StrykerJS, which lists the mutants of a file and builds them into it.
import assert from 'node:assert/strict';
import { cpSync, readdirSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { isDeepStrictEqual } from 'node:util';
import { transform } from 'esbuild';
import { PROJECT, readProjectFile, run } from '../support/programs.js';

/** The copy of src and test that tool.js has compiled for this process alone. */
export const COMPILED = join(dirname(process.argv[1]!), '../..');

/** Lines and columns count from 0. */
type Location = Record<'start' | 'end', { readonly line: number; readonly column: number }>;

interface StrykerMutant {
  readonly id: string;
  readonly fileName: string;
  readonly location: Location;
  readonly replacement: string;
}

interface SourceFile {
  readonly name: string;
  readonly content: string;
  readonly mutate: true | Location[];
}

interface Instrumenter {
  instrument(
    files: SourceFile[],
    options: object,
  ): Promise<{ files: SourceFile[]; mutants: StrykerMutant[] }>;
}

export interface Mutant extends StrykerMutant {
  /** `src/client/calls.ts:41:2` is the second mutant that begins in line 41. */
  readonly name: string;
  readonly original: string;
}

const OPTIONS = { plugins: null, excludedMutations: [], ignorers: [] };

export async function installStryker(): Promise<Instrumenter> {
  const cwd = join(PROJECT, 'node_modules/.cache/checkers/stryker');
  cpSync(new URL('stryker', import.meta.url), cwd, { recursive: true });
  await run('npm', ['ci', '--ignore-scripts', '--prefer-offline', '--no-audit'], { cwd });
  const entry = createRequire(join(cwd, 'package.json')).resolve('@stryker-mutator/instrumenter');
  const stryker = (await import(pathToFileURL(entry).href)) as {
    Instrumenter: new (logger: object) => Instrumenter;
  };
  return new stryker.Instrumenter({ debug() {}, info() {}, isDebugEnabled: () => false });
}

/** The files in and below `folders`, relative to the project. */
export function filesIn(folders: readonly string[], ending: string): string[] {
  const filesOf = (folder: string) =>
    readdirSync(join(PROJECT, folder), { recursive: true }).map((entry) =>
      join(folder, String(entry)),
    );
  return folders
    .flatMap((place) => (place.endsWith(ending) ? [place] : filesOf(place)))
    .filter((file) => file.endsWith(ending))
    .sort();
}

export async function mutantsOf(stryker: Instrumenter, file: string): Promise<Mutant[]> {
  const content = readProjectFile(file);
  const lines = content.split('\n');
  const { mutants } = await stryker.instrument([{ name: file, content, mutate: true }], OPTIONS);
  const counts = new Map<number, number>();
  return mutants.map((mutant) => {
    const { start, end } = mutant.location;
    const count = (counts.get(start.line) ?? 0) + 1;
    counts.set(start.line, count);
    const upToEnd = [...lines.slice(start.line, end.line), lines[end.line]!.slice(0, end.column)];
    const original = upToEnd.join('\n').slice(start.column);
    return { ...mutant, name: `${file}:${start.line + 1}:${count}`, original };
  });
}

/** Builds inactive mutants into `COMPILED`. Returns them with the IDs that activate them. */
export async function buildIn(stryker: Instrumenter, chosen: readonly Mutant[]): Promise<Mutant[]> {
  const sources = [...new Set(chosen.map(({ fileName }) => fileName))].map((name) => ({
    name,
    content: readProjectFile(name),
    mutate: chosen.filter(({ fileName }) => fileName === name).map(({ location }) => location),
  }));
  const { files, mutants } = await stryker.instrument(sources, OPTIONS);
  const reporter = pathToFileURL(join(COMPILED, 'test/checkers/mutants-child.js'));
  const banner = `import ${JSON.stringify(reporter)};`;
  for (const { name, content } of files) {
    const { code } = await transform(content, { loader: 'ts', target: 'node20', banner });
    writeFileSync(join(COMPILED, name.replace(/\.ts$/, '.js')), code);
  }
  const changeOf = (candidate: StrykerMutant) => [
    candidate.fileName,
    candidate.location,
    candidate.replacement,
  ];
  return chosen.map((mutant) => {
    const built = mutants.find((candidate) =>
      isDeepStrictEqual(changeOf(candidate), changeOf(mutant)),
    );
    assert.ok(built, `${mutant.fileName} has changed while it was read: run the check again`);
    return { ...mutant, id: built.id };
  });
}
