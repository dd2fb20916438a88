import { signal } from '@preact/signals';
import { messageOf } from './api.js';
import { ALL_FOLLOWING, type Bytes, endOfPrefix } from './bytes.js';
import { type KeyEvent, readRange } from './keys.js';

/** Keys per request. */
const PAGE = 200;
/**
 * The minimum number of children to load at a time. A child that contains many keys needs its own
 * request.
 */
const MIN_CHILDREN = 40;
/** A folder at this depth lists all its keys, without further folders. Limits the recursion. */
const MAX_DEPTH = 32;

/**
 * All keys with a prefix that ends with the separator. Its children are loaded when the folder is
 * opened, a page at a time.
 */
export class Folder {
  /** Sorted. */
  readonly children: Child[] = [];
  /** The folders among the children that are open. Sorted. */
  readonly open: Folder[] = [];
  /** Where to continue loading; null: everything is loaded. */
  next: Bytes | null;
  loading: Promise<void> | null = null;
  failure: string | null = null;
  readonly depth: number;

  constructor(
    readonly prefix: Bytes,
    readonly parent: Folder | null,
  ) {
    this.next = prefix;
    this.depth = parent === null ? 0 : parent.depth + 1;
  }

  get isOpen(): boolean {
    return this.parent === null || this.parent.open.includes(this);
  }

  /** The lines below the folder while it is open. */
  get rowCount(): number {
    return this.open.reduce(
      (sum, { rowCount }) => sum + rowCount,
      this.children.length + (this.next === null ? 0 : 1),
    );
  }
}

/** A key, or a folder whose prefix is `path`. */
export interface Child {
  readonly path: Bytes;
  readonly folder: Folder | null;
}

/** A visible line of the tree. `more`: the folder has children that are not loaded yet. */
export type Row =
  | {
      readonly kind: 'child';
      readonly child: Child;
      readonly parent: Folder;
      readonly depth: number;
    }
  | { readonly kind: 'more'; readonly parent: Folder; readonly depth: number };

/** A row that stays the same when other rows are added or removed. */
export interface Place {
  readonly parent: Bytes;
  /** The child's path or, for a `more` row, the position where the next child belongs. */
  readonly path: Bytes;
}

/**
 * The keys below a prefix as a tree. Only what is visible is loaded. There is no list of all rows,
 * because it would have to be rebuilt after each change.
 */
export class KeyTree {
  root: Folder;
  /** The tree contains all changes up to this revision. 0: nothing is loaded yet. */
  revision = 0;
  /** For each request in flight, the changes that its response may not contain. */
  readonly #missed = new Set<KeyEvent[]>();
  /** Increases with each change of the rows. */
  readonly changes = signal(0);

  /** @param separator empty: a list without folders */
  constructor(
    prefix: Bytes,
    readonly separator: Bytes,
  ) {
    this.root = new Folder(prefix, null);
  }

  get rowCount(): number {
    return this.root.rowCount;
  }

  /** @param index below `rowCount` */
  row(index: number): Row {
    let parent = this.root;
    let depth = 0;
    for (let position = index; ;) {
      let inner: Folder | undefined;
      for (const folder of parent.open) {
        const below = position - placeOf(parent.children, folder.prefix) - 1;
        if (below < 0) break;
        if (below < folder.rowCount) {
          inner = folder;
          position = below;
          break;
        }
        position -= folder.rowCount;
      }
      if (!inner) {
        const child = parent.children[position];
        return child ? { kind: 'child', child, parent, depth } : { kind: 'more', parent, depth };
      }
      parent = inner;
      depth++;
    }
  }

  placeOf({ parent, ...row }: Row): Place {
    if (row.kind === 'child') return { parent: parent.prefix, path: row.child.path };
    const afterLast = `${parent.children.at(-1)?.path ?? ''}\0`;
    return {
      parent: parent.prefix,
      path: parent.next !== null && parent.next > afterLast ? parent.next : afterLast,
    };
  }

  /**
   * Returns the row index of `place`. If that row has disappeared, returns the next row, or the
   * closed folder that contains it.
   */
  indexOf({ parent, path }: Place): number {
    let folder = this.root;
    let index = 0;
    for (;;) {
      const isInside = folder.prefix !== parent;
      const wanted = isInside ? this.#pathIn(folder, parent) : path;
      index += placeOf(folder.children, wanted);
      let inner: Folder | undefined;
      for (const one of folder.open) {
        if (one.prefix < wanted) index += one.rowCount;
        else if (isInside && one.prefix === wanted) inner = one;
      }
      if (!inner) return Math.min(index, this.rowCount - 1);
      folder = inner;
      index++;
    }
  }

  /** Whether there is a row at this place. */
  has(place: Place): boolean {
    return this.rowCount > 0 && this.placeOf(this.row(this.indexOf(place))).path === place.path;
  }

  /** Forgets everything, for example because changes were missed. */
  reload(): void {
    this.root = new Folder(this.root.prefix, null);
    this.revision = 0;
    this.changes.value++;
  }

  open(folder: Folder): void {
    setOpen(folder, true);
    this.changes.value++;
  }

  close(folder: Folder): void {
    setOpen(folder, false);
    this.changes.value++;
  }

  /** Opens the folders that contain `key`. It may not be loaded yet. */
  reveal(key: Bytes): Place {
    let folder = this.root;
    for (;;) {
      setOpen(folder, true);
      if (this.#pathIn(folder, key) === key) break;
      const child = this.#add(folder, key);
      if (!child.folder) break;
      folder = child.folder;
    }
    this.changes.value++;
    return { parent: folder.prefix, path: key };
  }

  /** Resolves when more children are loaded, or the folder has a `failure`. */
  async loadMore(folder: Folder): Promise<void> {
    if (folder.next !== null) await (folder.loading ??= this.#load(folder));
  }

  async #load(folder: Folder): Promise<void> {
    folder.failure = null;
    const end = endOfPrefix(folder.prefix);
    try {
      for (
        let wanted = folder.children.length + MIN_CHILDREN;
        folder.next !== null && folder.children.length < wanted;
      ) {
        const missed: KeyEvent[] = [];
        this.#missed.add(missed);
        const { entries, hasMore, revision } = await readRange(folder.next, end, {
          limit: PAGE,
          keysOnly: true,
        }).finally(() => this.#missed.delete(missed));
        for (const { key } of entries) this.#add(folder, key);
        const last = entries.at(-1);
        folder.next = hasMore && last ? this.#after(folder, last.key, end) : null;
        if (this.revision === 0) this.revision = revision;
        this.#change(missed);
        this.changes.value++;
      }
      this.#removeEmpty(folder);
    } catch (error) {
      folder.failure = messageOf(error);
    } finally {
      folder.loading = null;
      this.changes.value++;
    }
  }

  /**
   * Adds new keys and removes deleted ones. Folders that become empty disappear when they are
   * opened again.
   */
  apply(events: readonly KeyEvent[]): void {
    for (const missed of this.#missed) {
      for (const event of events) missed.push(event);
    }
    this.#change(events);
    for (const { entry } of events) this.revision = Math.max(this.revision, entry.modRevision);
    this.changes.value++;
  }

  #change(events: readonly KeyEvent[]): void {
    for (const { isDelete, entry } of events) {
      if (isDelete) this.#remove(this.root, entry.key);
      else this.#insert(this.root, entry.key);
    }
  }

  /** Returns the child that contains `key`, which it adds if it is missing. */
  #add(folder: Folder, key: Bytes): Child {
    const path = this.#pathIn(folder, key);
    const at = placeOf(folder.children, path);
    if (folder.children[at]?.path !== path) {
      folder.children.splice(at, 0, this.#childOf(folder, path));
    }
    return folder.children[at] as Child;
  }

  /** Adds `key` if it lies in a part of the tree that is loaded. */
  #insert(folder: Folder, key: Bytes): void {
    const path = this.#pathIn(folder, key);
    const child = folder.children[placeOf(folder.children, path)];
    if (child?.path !== path) {
      if (folder.next === null || key < folder.next) this.#add(folder, key);
    } else if (child.folder) {
      this.#insert(child.folder, key);
    }
  }

  #remove(folder: Folder, key: Bytes): void {
    const path = this.#pathIn(folder, key);
    const at = placeOf(folder.children, path);
    const child = folder.children[at];
    if (child?.path !== path) return;
    if (child.folder) {
      this.#remove(child.folder, key);
    } else {
      folder.children.splice(at, 1);
      this.#removeEmpty(folder);
    }
  }

  /** Removes a folder that is known to be empty, and any parents that become empty as a result. */
  #removeEmpty(folder: Folder): void {
    const { parent, prefix } = folder;
    if (parent === null || folder.next !== null || folder.children.length > 0) return;
    const at = placeOf(parent.children, prefix);
    if (parent.children[at]?.folder === folder) parent.children.splice(at, 1);
    setOpen(folder, false);
    this.#removeEmpty(parent);
  }

  #hasFolders({ depth }: Folder): boolean {
    return this.separator !== '' && depth < MAX_DEPTH;
  }

  #isFolder(folder: Folder, path: Bytes): boolean {
    return this.#hasFolders(folder) && path.endsWith(this.separator) && path !== folder.prefix;
  }

  #childOf(folder: Folder, path: Bytes): Child {
    if (!this.#isFolder(folder, path)) return { path, folder: null };
    const child = new Folder(path, folder);
    // Many clients start all keys with the separator. That folder is useless by itself, so open it.
    if (path === this.separator) setOpen(child, true);
    return { path, folder: child };
  }

  /**
   * Returns where to continue loading after `key`, skipping the rest of its subfolder, or null at
   * the end.
   */
  #after(folder: Folder, key: Bytes, end: Bytes): Bytes | null {
    const path = this.#pathIn(folder, key);
    const next = this.#isFolder(folder, path) ? endOfPrefix(path) : `${key}\0`;
    return next === ALL_FOLLOWING || (end !== ALL_FOLLOWING && next >= end) ? null : next;
  }

  /** The path of the child that contains `key`. */
  #pathIn(folder: Folder, key: Bytes): Bytes {
    const at = this.#hasFolders(folder) ? key.indexOf(this.separator, folder.prefix.length) : -1;
    return at < 0 ? key : key.slice(0, at + this.separator.length);
  }
}

function setOpen(folder: Folder, isOpen: boolean): void {
  const { parent } = folder;
  if (parent === null || folder.isOpen === isOpen) return;
  if (isOpen) parent.open.push(folder);
  else parent.open.splice(parent.open.indexOf(folder), 1);
  parent.open.sort((a, b) => (a.prefix < b.prefix ? -1 : 1));
}

/** Returns the index of `path`, or the index at which it would be inserted. */
function placeOf(children: readonly Child[], path: Bytes): number {
  let low = 0;
  let high = children.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((children[middle] as Child).path < path) low = middle + 1;
    else high = middle;
  }
  return low;
}
