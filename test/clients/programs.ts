import { execFile, spawnSync } from 'node:child_process';
import { cpSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

/** The reason to skip a test that needs `commands`, or false if all are in the PATH. */
export function missing(...commands: string[]): string | false {
  const absent = commands.filter(
    (name) => spawnSync('sh', ['-c', `command -v ${name}`]).status !== 0,
  );
  return absent.length > 0 && `not installed: ${absent.join(', ')}`;
}

/**
 * Copies the program in `folder` to where its build files are kept for the next run. Returns the
 * path.
 */
export function copyOf(folder: string): string {
  const copy = fileURLToPath(
    new URL(`../../node_modules/.cache/clients/${folder}`, import.meta.url),
  );
  cpSync(new URL(folder, import.meta.url), copy, { recursive: true, preserveTimestamps: true });
  return copy;
}

const execute = promisify(execFile);

export interface RunOptions {
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
  readonly uid?: number;
  readonly gid?: number;
  readonly timeout?: number;
}

/** Runs a command to its end and returns its output. An error contains the output. */
export async function run(
  command: string,
  args: readonly string[],
  options: RunOptions = {},
): Promise<string> {
  try {
    const { stdout } = await execute(command, args, { maxBuffer: 64 * 1024 * 1024, ...options });
    return stdout;
  } catch (error) {
    const { stdout = '', stderr = '' } = error as { stdout?: string; stderr?: string };
    throw new Error(`${command} ${args.join(' ')} failed:\n${(stdout + stderr).slice(-8_000)}`, {
      cause: error,
    });
  }
}
