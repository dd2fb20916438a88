import { type ChildProcess, spawn } from 'node:child_process';
import { until } from '../until.js';
import { executable } from './raftkv.js';

export interface RunningOptions {
  /** `pipe`: input that stays open. None unless given. */
  readonly stdin?: 'ignore' | 'pipe';
  /** What is run, in place of raftkv. */
  readonly program?: readonly [command: string, ...args: string[]];
  /** A file descriptor in place of the pipe that is listened to. */
  readonly stdout?: 'pipe' | number;
}

/** A running raftkv process and its output so far. */
export class Running {
  readonly #child: ChildProcess;
  readonly ended: Promise<number | NodeJS.Signals>;
  stdout = '';
  stderr = '';
  #hasEnded = false;

  constructor(
    args: readonly string[],
    environment: Readonly<Record<string, string>> = {},
    {
      stdin = 'ignore',
      stdout = 'pipe',
      program = [process.execPath, executable],
    }: RunningOptions = {},
  ) {
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('RAFTKV_'));
    const [command, ...first] = program;
    this.#child = spawn(command, [...first, ...args], {
      env: { ...Object.fromEntries(inherited), ...environment },
      stdio: [stdin, stdout, 'pipe'],
    });
    this.#child.stdout?.on('data', (chunk: Buffer) => (this.stdout += chunk.toString()));
    this.#child.stderr?.on('data', (chunk: Buffer) => (this.stderr += chunk.toString()));
    this.ended = new Promise((resolve) => {
      this.#child.once('close', (code, signal) => {
        resolve(code ?? signal ?? -1);
        this.#hasEnded = true;
      });
    });
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  /**
   * Resolves when its output matches. Rejects with the output if it ends before, or if that takes
   * too long.
   */
  async said(expected: RegExp): Promise<RegExpExecArray> {
    const find = () => expected.exec(this.stdout + this.stderr);
    const fail = (cause?: unknown): never => {
      throw new Error(`did not print ${String(expected)}, but:\n${this.stdout}${this.stderr}`, {
        cause,
      });
    };
    await until('the process prints it or ends', () => this.#hasEnded || find() !== null).catch(
      fail,
    );
    return find() ?? fail();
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

  /** For the end of a test, whatever has happened. */
  async kill(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.ended;
  }
}

/** Whether a process of this id is there. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
