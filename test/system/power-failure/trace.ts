import { resolve } from 'node:path';
import { deserialize } from 'node:v8';
import type { Mark } from './promises.js';

/**
 * The changes of a member to its files, and its promises between them, in order. Paths are
 * absolute.
 */
export type Step = { readonly timeMs: number } & Change;

type Change =
  /** After `create` the file is empty. After `create` and `open` it may be new. */
  | { readonly type: 'create' | 'open' | 'makeDirectory' | 'remove'; readonly path: string }
  /** `append` writes at the end of the file, and `write` where the previous `write` has ended. */
  | { readonly type: 'append' | 'write'; readonly path: string; readonly data: Buffer }
  | { readonly type: 'rename' | 'link'; readonly path: string; readonly to: string }
  /**
   * A sync of a file or a directory. It covers the steps before number `begun`, and may not include
   * what was written meanwhile.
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

const HEX = String.raw`((?:\\x[0-9a-f]{2})*)`;
const TEXT = new RegExp(`"${HEX}"`, 'g');
/** Number and path of an open file. */
const DESCRIPTOR = new RegExp(String.raw`^(\d+)<${HEX}>(\(deleted\))?`);

/**
 * Reads the output of strace for consecutive processes: all changes below `root`, and the promises.
 */
export function readTrace(output: string, root: string, marksFile: string): Step[] {
  const steps: Step[] = [];
  /** By thread. strace prints a call in two parts when another thread makes a call meanwhile. */
  const unfinished = new Map<string, { text: string; begun: number }>();
  /** The arguments of `open`, by the number of the file. */
  const openedWith = new Map<string, string>();

  /** @param begun the index of the next step when the call began */
  function parseCall(text: string, begun: number): Change | null {
    // A call that failed has a negative result.
    const [, name, args = '', result = '-'] = /^(\w+)\((.*?)\) += (-?\d+)/s.exec(text) ?? [];
    if (!name || result.startsWith('-')) return null;
    const [, number = '', descriptor = '', isDeleted] = DESCRIPTOR.exec(args) ?? [];
    const texts = [...args.matchAll(TEXT)].map(([, hex = '']) => bytesOf(hex));
    const opened = String(bytesOf(descriptor));
    // An absolute path, or one relative to the open directory.
    const isNamed = /^(open|rename|link|unlink|mkdir|rmdir)/.test(name);
    const path = isNamed ? resolve('/', opened, String(texts[0])) : opened;
    if (path === marksFile && name === 'write') {
      return { type: 'mark', mark: deserialize(texts[0]!) as Mark };
    }
    if (!`${path}/`.startsWith(`${root}/`) || isDeleted) return null;
    const hasFlag = (flag: string) => openedWith.get(number)?.includes(flag);
    switch (name.replace(/at2?$/, '')) {
      case 'open':
        openedWith.set(result, args);
        if (!args.includes('O_CREAT')) return null;
        return { type: args.includes('O_TRUNC') ? 'create' : 'open', path };
      case 'write':
      case 'writev':
        return { type: hasFlag('O_APPEND') ? 'append' : 'write', path, data: Buffer.concat(texts) };
      case 'mkdir':
        return { type: 'makeDirectory', path };
      case 'rename':
        return { type: 'rename', path, to: String(texts[1]) };
      case 'link':
        return { type: 'link', path, to: String(texts[1]) };
      case 'unlink':
      case 'rmdir':
        return { type: 'remove', path };
      case 'fsync':
      case 'fdatasync':
        // LevelDB opens directories without O_CLOEXEC to sync them, and Node.js never does.
        return { type: 'sync', path, begun, by: hasFlag('O_CLOEXEC') ? 'raftkv' : 'LevelDB' };
      default:
        throw new Error(`the recording does not know what ${name} does to ${path}`);
    }
  }

  for (const line of output.split('\n')) {
    const [, thread = '', time, text = ''] = /^(\d+) +([\d.]+) (.*)$/s.exec(line) ?? [];
    const [, firstPart] = /^(.*) <unfinished \.\.\.>$/s.exec(text) ?? [];
    if (firstPart) {
      unfinished.set(thread, { text: firstPart, begun: steps.length });
      continue;
    }
    const [, secondPart] = /^<\.\.\. \w+ resumed>(.*)/s.exec(text) ?? [];
    const first = secondPart && unfinished.get(thread);
    const change = first
      ? parseCall(first.text + secondPart, first.begun)
      : parseCall(text, steps.length);
    if (change) steps.push({ timeMs: Number(time) * 1000, ...change });
  }
  return steps;
}

function bytesOf(escaped: string): Buffer {
  return Buffer.from(escaped.replaceAll('\\x', ''), 'hex');
}
