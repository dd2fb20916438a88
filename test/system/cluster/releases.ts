import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { VERSION } from '../../../src/lib/version.js';
import { PROJECT } from '../../support/programs.js';
import type { MemberProcess } from './harness.js';

/**
 * Installs this build in `parent` under another version number. Returns the path of the program.
 */
export function release(parent: string, version: string): string {
  const directory = join(parent, `raftkv-${version}`);
  for (const part of ['bin', 'dist', 'proto']) {
    cpSync(join(PROJECT, part), join(directory, part), { recursive: true });
  }
  symlinkSync(join(PROJECT, 'node_modules'), join(directory, 'node_modules'));
  const executable = join(directory, 'bin', 'raftkv');
  patch(executable, `"${VERSION}"`, `"${version}"`);
  return executable;
}

/** Replaces a text in `raftkv server` of a release. The program can have further white space. */
export function patch(executable: string, text: string, replacement: string): void {
  const path = join(dirname(executable), '..', 'dist', 'program', 'server.cjs');
  const program = readFileSync(path, 'utf8');
  const characters = text.split('').map((character) => character.replace(/\W/, '\\$&'));
  const pattern = new RegExp(characters.join('\\s*'));
  if (program.split(pattern).length !== 2) throw new Error(`${path} must contain ${text} once`);
  writeFileSync(path, program.replace(pattern, replacement));
}

/** The lowest version of raftkv that a member knows in its cluster, and the command version. */
export async function versionsAt(member: MemberProcess) {
  const { text: page } = await member.probe('/metrics');
  return {
    cluster: /^raftkv_cluster_version\{version="([^"]+)"\}/m.exec(page)?.[1],
    commands: Number(/^raftkv_command_version (\d+)/m.exec(page)?.[1]),
  };
}
