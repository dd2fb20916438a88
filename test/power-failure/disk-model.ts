import { mkdirSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { Random } from '../../src/raft/ports.js';
import type { Step } from './trace.js';

/** Bytes that are written to a file, or null if it is truncated to zero. */
interface Write {
  readonly step: number;
  readonly offset: number;
  readonly data: Buffer | null;
}

class File {
  /** The synced content. */
  durable: Buffer = Buffer.alloc(0);
  /** Changes since the last sync. */
  pending: Write[] = [];
  sizeBytes = 0;
  /** Where the next `write` begins. */
  position = 0;
}

/** The changes of one system call in a directory. They reach the disk together or not at all. */
interface Change {
  readonly step: number;
  readonly names: ReadonlyMap<string, File | Directory | null>;
}

class Directory {
  readonly durable = new Map<string, File | Directory>();
  readonly current = new Map<string, File | Directory>();
  pending: Change[] = [];
}

/** A place in raftkv or LevelDB that calls sync, described by what it makes durable. */
export type SyncPlace = string;

/** Decides which unsynced changes had reached the disk when the power failed. */
export interface PowerCut {
  /** Whether change `place` of `count` in a directory had reached the disk. */
  keepsNames(place: number, count: number): boolean;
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

  /** @param root exists and is synced */
  constructor(private readonly root: string) {}

  /**
   * @param isIgnored whether syncs at this place of the program have no effect
   *
   * @returns the place of a sync that made something durable, else null
   */
  apply(step: Step, isIgnored: (place: SyncPlace) => boolean = () => false): SyncPlace | null {
    const number = this.#steps++;
    if (step.type === 'mark') return null;
    if (step.type === 'sync') return this.#sync(step, isIgnored);
    const name = basename(step.path);
    const directory = this.#directory(dirname(step.path));
    const found = directory.current.get(name);
    switch (step.type) {
      case 'create':
      case 'open':
        if (!(found instanceof File)) {
          change(directory, number, [[name, new File()]]);
        } else if (step.type === 'create' && found.sizeBytes > 0) {
          found.pending.push({ step: number, offset: 0, data: null });
          found.sizeBytes = found.position = 0;
        }
        break;
      case 'makeDirectory':
        change(directory, number, [[name, new Directory()]]);
        break;
      case 'append':
      case 'write': {
        if (!(found instanceof File)) {
          throw new Error(`${step.path} is written and was never created`);
        }
        const offset = step.type === 'append' ? found.sizeBytes : found.position;
        const end = offset + step.data.length;
        found.pending.push({ step: number, offset, data: step.data });
        found.sizeBytes = Math.max(found.sizeBytes, end);
        if (step.type === 'write') found.position = end;
        break;
      }
      case 'rename': {
        if (dirname(step.to) !== dirname(step.path)) {
          throw new Error(`${step.path} is renamed into another directory`);
        }
        const moved = [basename(step.to), found ?? null] as const;
        change(directory, number, [[name, null], moved]);
        break;
      }
      case 'remove':
        this.#removed.set(step.path, number);
        change(directory, number, [[name, null]]);
        break;
    }
    return null;
  }

  #sync(
    sync: Extract<Step, { type: 'sync' }>,
    isIgnored: (place: SyncPlace) => boolean,
  ): SyncPlace | null {
    const { path, begun } = sync;
    const node =
      path === this.root ? this.#root : this.#directory(dirname(path)).current.get(basename(path));
    // Removed during the sync.
    if (node === undefined && (this.#removed.get(path) ?? -1) >= begun) return null;
    if (node === undefined) throw new Error(`${path} is synced and was never created`);
    // Changes during the sync may not be included.
    const isCovered = ({ step }: { readonly step: number }) => step < begun;
    const covered = (node.pending as readonly { readonly step: number }[]).filter(isCovered).length;
    if (covered === 0) return null;
    const place = placeOf(
      sync,
      node instanceof File ? [] : [...node.pending[covered - 1]!.names.keys()],
    );
    if (isIgnored(place)) return place;
    if (node instanceof File) node.durable = written(node.durable, node.pending.splice(0, covered));
    else for (const { names } of node.pending.splice(0, covered)) rewrite(node.durable, names);
    return place;
  }

  #directory(path: string): Directory {
    if (path === this.root) return this.#root;
    const found = this.#directory(dirname(path)).current.get(basename(path));
    if (!(found instanceof Directory)) throw new Error(`${path} is used and was never created`);
    return found;
  }

  /** The content of the disk after a power cut. */
  imageAfter(cut: PowerCut): Image {
    return imageOf(this.#root, cut);
  }
}

/** The content of a directory, by name. */
export type Image = ReadonlyMap<string, Image | Buffer>;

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

function change(
  directory: Directory,
  step: number,
  changed: readonly (readonly [string, File | Directory | null])[],
): void {
  const names = new Map(changed);
  rewrite(directory.current, names);
  directory.pending.push({ step, names });
}

function rewrite(
  names: Map<string, File | Directory>,
  changed: ReadonlyMap<string, File | Directory | null>,
): void {
  for (const [name, node] of changed) {
    if (node === null) names.delete(name);
    else names.set(name, node);
  }
}

function written(durable: Buffer, writes: readonly Write[]): Buffer {
  const truncation = writes.findLastIndex(({ data }) => data === null);
  const kept = truncation === -1 ? durable : Buffer.alloc(0);
  const later = writes.slice(truncation + 1);
  const ends = later.map(({ offset, data }) => offset + data!.length);
  const content = Buffer.concat([kept], Math.max(kept.length, ...ends));
  for (const { offset, data } of later) data!.copy(content, offset);
  return content;
}

/** @param names changed last in the synced directory; empty for a file */
function placeOf(
  { path, by }: Extract<Step, { type: 'sync' }>,
  names: readonly string[],
): SyncPlace {
  if (names.length === 0) return `${by}: content of ${kindOf(basename(path))}`;
  const isDatabase = names.some((name) => /^(\d{6}|CURRENT|LOG|MANIFEST)/.test(name));
  if (isDatabase) return `${by}: names in a database`;
  if (names[0]!.endsWith('.meta.part')) return `${by}: name of *.meta`;
  return `${by}: name of ${names.map(kindOf).reverse().join(', was ')}`;
}

function kindOf(name: string): string {
  if (/^m\d(-log)?$/.test(name)) return 'a data directory';
  if (name.startsWith('raft')) return 'a log';
  if (name.startsWith('kv-')) return 'a key space';
  return name.replace(/^\w+\.meta/, '*.meta').replace(/\d{6}/, '*');
}

function imageOf({ durable, pending }: Directory, cut: PowerCut): Image {
  const names = new Map(durable);
  const kept = pending.filter((_change, place) => cut.keepsNames(place, pending.length));
  for (const change of kept) rewrite(names, change.names);
  const image = new Map<string, Image | Buffer>();
  for (const [name, node] of names) {
    if (node instanceof Directory) {
      image.set(name, imageOf(node, cut));
    } else {
      // LevelDB writes the name of a table into its MANIFEST and syncs the directory some
      // microseconds later. It assumes that file systems do not write the first without the second
      // meanwhile, and so does this model.
      const isEarly = name.startsWith('MANIFEST') && kept.length < pending.length;
      const isWhole = node.pending.length === 0 || isEarly;
      image.set(
        name,
        isWhole ? node.durable : cut.contentOf(node.durable, written(node.durable, node.pending)),
      );
    }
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
  { keepsNames: (place, count) => place === count - 1, contentOf: keep },
  { keepsNames: (place) => place > 0, contentOf: keep },
];

/** Each name and each piece of a file may or may not have reached the disk. */
export function randomCut(random: Random): PowerCut {
  const chance = random.below(101);
  const happens = () => random.below(100) < chance;
  return {
    keepsNames: happens,
    contentOf: (durable, whole) => {
      const style = random.below(4);
      if (style === 0) return durable;
      if (style === 1) return whole;
      return torn(durable, whole, random.below(2) === 0 ? 512 : 4096, happens);
    },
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
