import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT } from '../../support/programs.js';

export const executable = join(PROJECT, 'bin', 'raftkv');

/** The executable runs what was built. */
export const isBuilt = existsSync(join(PROJECT, 'dist/program/main.cjs'));

export type Environment = Readonly<Record<string, string>>;

export interface Ran {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RunOptions {
  readonly input?: string | Buffer;
  readonly environment?: Environment;
}

/**
 * The environment of this process, without the variables that the tested programs read, plus
 * `more`.
 */
export function cleanEnvironment(more?: Environment): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(
    ([name]) => !/^(RAFTKV|ETCDCTL|ETCD)_/.test(name),
  );
  return { ...Object.fromEntries(kept), ...more };
}

/** Runs a program to its end. Output is latin1, so that every byte can be compared. */
export function run(program: string, args: readonly string[], options?: RunOptions): Promise<Ran> {
  const env = cleanEnvironment(options?.environment);
  return new Promise((resolve, reject) => {
    const settings = { env, encoding: 'latin1', maxBuffer: Infinity } as const;
    const child = execFile(program, args, settings, (_failure, stdout, stderr) =>
      resolve({ code: child.exitCode, stdout, stderr }),
    );
    child.prependOnceListener('error', reject);
    // A program that reads no input closes it.
    child.stdin?.on('error', () => undefined).end(options?.input);
  });
}

export function raftkv(args: readonly string[], options?: RunOptions): Promise<Ran> {
  return run(process.execPath, [executable, ...args], options);
}
