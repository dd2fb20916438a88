import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { decodeMark, type Mark } from './promises.js';

/**
 * The changes of a member to its files, and its promises between them, in order. Paths are
 * absolute.
 */
export type Step = { readonly timeMs: number } & Change;

type Change =
  /** The file is empty now, and may be new. */
  | { readonly type: 'create'; readonly path: string }
  | { readonly type: 'open'; readonly path: string }
  /** `append` writes at the end of the file, and `write` where the previous `write` has ended. */
  | { readonly type: 'append' | 'write'; readonly path: string; readonly data: Buffer }
  | { readonly type: 'makeDirectory'; readonly path: string }
  | { readonly type: 'rename'; readonly path: string; readonly to: string }
  | { readonly type: 'remove'; readonly path: string }
  /**
   * Of a file or a directory. Covers the steps before number `begun`: what was written meanwhile
   * may not be in it.
   */
  | {
      readonly type: 'sync';
      readonly path: string;
      readonly begun: number;
      readonly by: 'LevelDB' | 'raftkv';
    }
  | { readonly type: 'mark'; readonly mark: Mark };

/** System calls that change files, and those that could change them without being noticed. */
const TRACED = [
  'open',
  'openat',
  'openat2',
  'creat',
  'write',
  'writev',
  'pwrite64',
  'pwritev',
  'pwritev2',
  'fsync',
  'fdatasync',
  'sync_file_range',
  'syncfs',
  'sync',
  'rename',
  'renameat',
  'renameat2',
  'unlink',
  'unlinkat',
  'mkdir',
  'mkdirat',
  'rmdir',
  'truncate',
  'ftruncate',
  'fallocate',
  'link',
  'linkat',
  'copy_file_range',
  'sendfile',
  'io_uring_setup',
];

/**
 * The command to run before the traced one. The traced command stays the direct child process;
 * strace ends after it.
 */
export function traceCommand(output: string): string[] {
  const every = ['-f', '-ttt', '-y', '-xx', '-qq', '-s', String(2 ** 27), '-e', 'signal=none'];
  // With `?` strace ignores names that it does not know.
  const calls = TRACED.map((name) => `?${name}`).join();
  return ['strace', '-D', ...every, '--seccomp-bpf', '-e', `trace=${calls}`, '-o', output];
}

/**
 * Reads the output of strace for consecutive processes: all changes below `root`, and the promises.
 */
export function readTraces(outputs: readonly string[], root: string, marksFile: string): Step[] {
  const steps: Step[] = [];
  for (const output of outputs) {
    new TraceReader(steps, root, marksFile).read(readFileSync(output, 'latin1'));
  }
  return steps;
}

/** A system call with its arguments as strace prints them. */
interface Call {
  readonly name: string;
  readonly args: string;
  /** On the machine's clock, in milliseconds with fractions. */
  readonly timeMs: number;
  /** Index of the next step when the call began. */
  readonly begun: number;
}

const HEX = String.raw`((?:\\x[0-9a-f]{2})*)`;
const TEXT = new RegExp(`"${HEX}"`, 'g');
/** Number and path of an open file. */
const DESCRIPTOR = new RegExp(String.raw`^(\d+)<${HEX}>(\(deleted\))?`);

/** Reads the output for one process. */
class TraceReader {
  /** By thread. strace prints a call in two parts when another thread makes a call meanwhile. */
  readonly #unfinished = new Map<string, Call>();
  /**
   * Numbers of files that LevelDB has opened. It opens directories without O_CLOEXEC to sync them,
   * Node never does.
   */
  readonly #openedByLevelDb = new Set<string>();
  readonly #openedToAppend = new Set<string>();

  constructor(
    private readonly steps: Step[],
    private readonly root: string,
    private readonly marksFile: string,
  ) {}

  read(output: string): void {
    for (const line of output.split('\n')) {
      const [, thread = '', time, text = ''] = /^(\d+) +([\d.]+) (.*)$/s.exec(line) ?? [];
      const timeMs = Number(time) * 1000;
      const whole = /^(\w+)\((.*?)\) += (-?\d+)/s.exec(text);
      const begins = whole ? null : /^(\w+)\((.*) <unfinished \.\.\.>$/s.exec(text);
      const resumes = whole ? null : /^<\.\.\. \w+ resumed>(.*)\) += (-?\d+)/s.exec(text);
      const begun = this.steps.length;
      if (whole) this.#onCall({ name: whole[1]!, args: whole[2]!, timeMs, begun }, whole[3]!);
      if (begins) {
        this.#unfinished.set(thread, { name: begins[1]!, args: begins[2]!, timeMs, begun });
      }
      const call = resumes ? this.#unfinished.get(thread) : undefined;
      if (resumes && call) {
        this.#onCall({ ...call, timeMs, args: call.args + resumes[1]! }, resumes[2]!);
      }
    }
  }

  #onCall({ name, args, timeMs, begun }: Call, result: string): void {
    if (result.startsWith('-')) return; // the call failed
    const [, number = '', descriptor, isDeleted] = DESCRIPTOR.exec(args) ?? [];
    const texts = [...args.matchAll(TEXT)].map(([, text = '']) => bytesOf(text));
    const opened = descriptor === undefined ? null : bytesOf(descriptor).toString();
    // An absolute path, or one relative to the open directory.
    const isNamed = /^(open|rename|unlink|mkdir|rmdir)/.test(name);
    const path = isNamed ? resolve(opened ?? '/', texts[0]?.toString() ?? '') : (opened ?? '');
    if (path === this.marksFile && name === 'write') {
      this.#add(timeMs, { type: 'mark', mark: decodeMark(texts[0]!) });
    }
    if (!`${path}/`.startsWith(`${this.root}/`) || isDeleted !== undefined) return;
    switch (name.replace(/at2?$/, '')) {
      case 'open':
        if (args.includes('O_CLOEXEC')) this.#openedByLevelDb.delete(result);
        else this.#openedByLevelDb.add(result);
        if (args.includes('O_APPEND')) this.#openedToAppend.add(result);
        else this.#openedToAppend.delete(result);
        if (args.includes('O_CREAT')) {
          this.#add(timeMs, { type: args.includes('O_TRUNC') ? 'create' : 'open', path });
        }
        return;
      case 'write':
      case 'writev':
        this.#add(timeMs, {
          type: this.#openedToAppend.has(number) ? 'append' : 'write',
          path,
          data: Buffer.concat(texts),
        });
        return;
      case 'mkdir':
        this.#add(timeMs, { type: 'makeDirectory', path });
        return;
      case 'rename':
        this.#add(timeMs, { type: 'rename', path, to: texts[1]!.toString() });
        return;
      case 'unlink':
      case 'rmdir':
        this.#add(timeMs, { type: 'remove', path });
        return;
      case 'fsync':
      case 'fdatasync':
        this.#add(timeMs, {
          type: 'sync',
          path,
          begun,
          by: this.#openedByLevelDb.has(number) ? 'LevelDB' : 'raftkv',
        });
        return;
      default:
        throw new Error(`the recording does not know what ${name} does to ${path}`);
    }
  }

  #add(timeMs: number, change: Change): void {
    this.steps.push({ timeMs, ...change });
  }
}

function bytesOf(escaped: string): Buffer {
  return Buffer.from(escaped.replaceAll('\\x', ''), 'hex');
}
