import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { TestRandom } from '../../support/random.js';
import type { Step } from './trace.js';

class File {
  /** The synced content. */
  durable: Buffer = Buffer.alloc(0);
  /** The content after each change since the last sync. */
  readonly pending: { step: number; content: Buffer }[] = [];
  /** Where the next `write` begins. */
  position = 0;

  get current(): Buffer {
    return this.pending.at(-1)?.content ?? this.durable;
  }
}

/** What a directory contains. Null in a change removes the name. */
type Names = Record<string, File | Directory | null>;

class Directory {
  readonly durable: Names = {};
  readonly current: Names = {};
  /** The changes of one system call reach the disk together or not at all. */
  readonly pending: { step: number; names: Names }[] = [];

  change(step: number, names: Names): void {
    Object.assign(this.current, names);
    this.pending.push({ step, names });
  }
}

/** A place in raftkv or LevelDB that calls sync, described by what it makes durable. */
export type SyncPlace = string;

/** Decides which unsynced changes had reached the disk when the power failed. */
export interface PowerCut {
  /** Whether change `index` of `count` in a directory had reached the disk. */
  keepsNames(index: number, count: number): boolean;
  /** The content of a file: at least `durable`, at most `whole`. */
  contentOf(durable: Buffer, whole: Buffer): Buffer;
}

/**
 * A file system with only the guarantees of POSIX: fsync makes the content of a file or the names
 * in a directory durable. All other changes reach the disk at any time or never, in any order.
 */
export class DiskModel {
  readonly #root = new Directory();
  #steps = 0;
  /** The last step that removed a path. */
  readonly #removed = new Map<string, number>();

  /**
   * @param root exists and is synced
   * @param ignored the syncs at this place have no effect
   */
  constructor(
    private readonly root: string,
    private readonly ignored?: SyncPlace,
  ) {}

  /** @returns the place of a sync that made something durable, else null */
  apply(change: Step): SyncPlace | null {
    const step = this.#steps++;
    if (change.type === 'mark') return null;
    if (change.type === 'sync') return this.#sync(change);
    const { path } = change;
    const name = basename(path);
    const directory = this.#find(dirname(path));
    assert.ok(directory instanceof Directory, `the directory of ${path} was never created`);
    const found = directory.current[name] ?? null;
    switch (change.type) {
      case 'create':
      case 'open':
        if (!(found instanceof File)) {
          directory.change(step, { [name]: new File() });
        } else if (change.type === 'create' && found.current.length > 0) {
          found.pending.push({ step, content: Buffer.alloc(0) });
          found.position = 0;
        }
        break;
      case 'makeDirectory':
        directory.change(step, { [name]: new Directory() });
        break;
      case 'append':
      case 'write': {
        assert.ok(found instanceof File, `${path} is written and was never created`);
        const { current } = found;
        const offset = change.type === 'append' ? current.length : found.position;
        const end = offset + change.data.length;
        const content = Buffer.concat([current], Math.max(current.length, end));
        change.data.copy(content, offset);
        found.pending.push({ step, content });
        if (change.type === 'write') found.position = end;
        break;
      }
      case 'rename':
        assert.equal(dirname(change.to), dirname(path), `${path} moves to another directory`);
        directory.change(step, { [name]: null, [basename(change.to)]: found });
        break;
      case 'link': {
        const target = this.#find(dirname(change.to));
        assert.ok(target instanceof Directory, `the directory of ${change.to} was never created`);
        target.change(step, { [basename(change.to)]: found });
        break;
      }
      case 'remove':
        this.#removed.set(path, step);
        directory.change(step, { [name]: null });
    }
    return null;
  }

  #sync({ path, begun, by }: Extract<Step, { type: 'sync' }>): SyncPlace | null {
    const node = this.#find(path);
    // Removed during the sync.
    if (!node && (this.#removed.get(path) ?? -1) >= begun) return null;
    assert.ok(node, `${path} is synced and was never created`);
    // Changes during the sync may not be included.
    const covered = node.pending.findLastIndex(({ step }) => step < begun) + 1;
    const last = node.pending[covered - 1];
    if (!last) return null;
    const what =
      'names' in last
        ? describeNames(Object.keys(last.names))
        : `content of ${kindOf(basename(path))}`;
    const place = `${by}: ${what}`;
    if (place === this.ignored) return place;
    if (node instanceof File) {
      node.durable = node.pending.splice(0, covered).at(-1)!.content;
    } else {
      for (const { names } of node.pending.splice(0, covered)) Object.assign(node.durable, names);
    }
    return place;
  }

  #find(path: string): File | Directory | null {
    if (path === this.root) return this.#root;
    const parent = this.#find(dirname(path));
    return (parent instanceof Directory && parent.current[basename(path)]) || null;
  }

  /** The content of the disk after a power cut. */
  imageAfter(cut: PowerCut): Image {
    return imageOf(this.#root, cut);
  }
}

/** The content of a directory, by name. */
export type Image = Map<string, Image | Buffer>;

/** @param target an empty directory */
export function writeImage(target: string, image: Image): void {
  for (const [name, content] of image) {
    const path = join(target, name);
    if (Buffer.isBuffer(content)) {
      writeFileSync(path, content);
    } else {
      mkdirSync(path, { mode: 0o700 });
      writeImage(path, content);
    }
  }
}

/** @param names changed last in a synced directory */
function describeNames(names: string[]): string {
  if (names.some((name) => /^(\d{6}|CURRENT|LOG|MANIFEST|linked-copy)/.test(name))) {
    return 'names in a database';
  }
  if (names[0]!.endsWith('.meta.part')) return 'name of *.meta';
  return `name of ${names.map(kindOf).reverse().join(', was ')}`;
}

function kindOf(name: string): string {
  if (/^m\d(-log)?$/.test(name)) return 'a data directory';
  if (name.startsWith('raft')) return 'a log';
  if (name.startsWith('kv-')) return 'a key space';
  return name.replace(/^\w+\.meta/, '*.meta').replace(/\d{6}/, '*');
}

function imageOf({ durable, pending }: Directory, cut: PowerCut): Image {
  const names = { ...durable };
  const kept = pending.filter((_change, index) => cut.keepsNames(index, pending.length));
  for (const change of kept) Object.assign(names, change.names);
  const image: Image = new Map();
  for (const [name, node] of Object.entries(names)) {
    if (node instanceof Directory) image.set(name, imageOf(node, cut));
    if (!(node instanceof File)) continue;
    // LevelDB writes the name of a table into its MANIFEST and syncs the directory some
    // microseconds later. It assumes that file systems do not write the first without the second
    // meanwhile, and so does this model.
    const isEarly = name.startsWith('MANIFEST') && kept.length < pending.length;
    const isWhole = node.pending.length === 0 || isEarly;
    image.set(name, isWhole ? node.durable : cut.contentOf(node.durable, node.current));
  }
  return image;
}

const keep = (_durable: Buffer, whole: Buffer) => whole;
const lose = (durable: Buffer) => durable;

export const everythingWritten: PowerCut = { keepsNames: () => true, contentOf: keep };

/** The extreme cases, which reveal most errors. */
export const corners: readonly PowerCut[] = [
  { keepsNames: () => false, contentOf: lose },
  { keepsNames: () => true, contentOf: lose },
  { keepsNames: () => false, contentOf: keep },
  everythingWritten,
  { keepsNames: (index, count) => index === count - 1, contentOf: keep },
  { keepsNames: (index) => index > 0, contentOf: keep },
];

/** Each name and each piece of a file may or may not have reached the disk. */
export function randomCut(random: TestRandom): PowerCut {
  const probability = random.unit();
  const happens = () => random.chance(probability);
  return {
    keepsNames: happens,
    contentOf: (durable, whole) =>
      random.chance(0.5)
        ? random.pick([durable, whole])
        : torn(durable, whole, random.pick([512, 4096]), happens),
  };
}

/**
 * Disks write whole sectors, and file systems whole pages, in any order. A missing piece contains
 * zeros or earlier data.
 */
function torn(durable: Buffer, whole: Buffer, pieceBytes: number, happens: () => boolean): Buffer {
  const found = Buffer.alloc(whole.length);
  durable.copy(found);
  let end = happens() ? whole.length : Math.min(durable.length, whole.length);
  for (let at = 0; at < whole.length; at += pieceBytes) {
    if (!happens()) continue;
    whole.copy(found, at, at, at + pieceBytes);
    end = Math.max(end, Math.min(whole.length, at + pieceBytes));
  }
  return found.subarray(0, end);
}
