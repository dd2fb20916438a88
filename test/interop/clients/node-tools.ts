import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { VERSION } from '../../../src/lib/version.js';
import { PROJECT, run } from '../../support/programs.js';

/** Kept for the next run. Not below node_modules, which nodemon and Jest ignore. */
export const project = join(tmpdir(), 'raftkv-node-tools');
export const tarball = join(project, `raftkv-${VERSION}.tgz`);
export const binary = (name: string) => join(project, 'node_modules', '.bin', name);

/** Installs the packed package and the tools in `project`. */
export async function installTools(): Promise<void> {
  cpSync(new URL('node-tools', import.meta.url), project, { recursive: true });
  await run('npm', ['pack', '--ignore-scripts', '--pack-destination', project], { cwd: PROJECT });
  // npm keeps an installed package of the same version.
  rmSync(join(project, 'node_modules', 'raftkv'), { recursive: true, force: true });
  await run('npm', ['install', '--prefer-offline', '--no-audit', tarball], { cwd: project });
}

/** A folder that is not below the project, where a program would find the installed packages. */
export function elsewhere(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-deployed-'));
  t.after(() => rmSync(folder, { recursive: true, maxRetries: 5 }));
  return folder;
}
