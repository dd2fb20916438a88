import assert from 'node:assert/strict';
import { type ChildProcess, spawn, type SpawnOptions } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { until } from '../../support/until.js';
import { cleanEnvironment, type Environment, executable } from './raftkv.js';

export interface RunningOptions extends SpawnOptions {
  /** `pipe`: stdin stays open. By default the process has no input. */
  readonly stdin?: 'ignore' | 'pipe';
  /** The program to run instead of raftkv. */
  readonly program?: readonly string[];
  /** A file descriptor to use instead of the pipe from which the test reads. */
  readonly stdout?: 'pipe' | number;
}

/** Exit code of a process, or the signal that ended it. */
export type Ending = number | NodeJS.Signals;

const running = new Set<ChildProcess>();

// A test that fails must leave no process behind.
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

/** A running process, by default of raftkv, and its output so far. */
export class Running {
  readonly #child: ChildProcess;
  readonly ended: Promise<Ending>;
  stdout = '';
  stderr = '';

  constructor(args: readonly string[], environment?: Environment, options: RunningOptions = {}) {
    const { stdin = 'ignore', stdout = 'pipe', program = [process.execPath, executable] } = options;
    const [command = '', ...words] = [...program, ...args];
    const env = cleanEnvironment(environment);
    const child = spawn(command, words, { env, stdio: [stdin, stdout, 'pipe'], ...options });
    this.#child = child;
    running.add(child);
    child.stdout?.on('data', (chunk) => (this.stdout += chunk));
    child.stderr?.on('data', (chunk) => (this.stderr += chunk));
    this.ended = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        running.delete(child);
        resolve(code ?? signal ?? -1);
      });
    });
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  get isRunning(): boolean {
    return running.has(this.#child);
  }

  get output(): string {
    return this.stdout + this.stderr;
  }

  /**
   * Resolves when its output matches. Rejects with the output if it ends before, or if that takes
   * too long.
   */
  async said(expected: RegExp): Promise<RegExpExecArray> {
    const fail = () => assert.fail(`did not print ${String(expected)}, but:\n${this.output}`);
    const isDecided = () => !this.isRunning || expected.test(this.output);
    await until('the process prints it or ends', isDecided).catch(fail);
    return expected.exec(this.output) ?? fail();
  }

  /** Closes a pipe that it writes to. */
  stopReading(stream: 'stdout' | 'stderr' = 'stdout'): void {
    this.#child[stream]?.destroy();
  }

  /** Its input stays open. */
  writeInput(text: string): void {
    this.#child.stdin?.write(text);
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Cleans up at the end of a test, whatever has happened. */
  async kill(): Promise<void> {
    this.signal('SIGKILL');
    await this.ended;
  }
}

/** Starts a program whose output is appended to a file. */
export function startLogged(
  logFile: string,
  program: readonly string[],
  options?: SpawnOptions,
): Running {
  const log = openSync(logFile, 'a');
  const started = new Running([], {}, { program, stdio: ['ignore', log, log], ...options });
  closeSync(log);
  return started;
}

/** Whether a process with this id exists. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
