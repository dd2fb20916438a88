import { signal } from '@preact/signals';
import { formatError } from './api.js';
import { ALL_FOLLOWING, type Bytes, endOfPrefix } from './bytes.js';
import { type KeyEvent, readRange } from './keys.js';

/** The maximum number of keys that one request reads. */
const PAGE = 200;
/**
 * The minimum number of children to load at a time. The number is small because each child that is
 * a folder with many keys costs one more request.
 */
const MIN_CHILDREN = 40;
/**
 * A folder at this depth has no subfolders, and lists all its keys directly. This limits the depth
 * of recursion.
 */
const MAX_DEPTH = 32;
const LARGE_TREE_ROWS = 1000;
const UPDATE_DELAY_MS = 100;

/**
 * A folder holds all keys that begin with its prefix, such as `app/`. When the folder is opened,
 * its children are loaded one page at a time.
 */
export class Folder {
  /** Sorted by path. */
  readonly children: Row[] = [];
  isOpen = false;
  /** Where to continue loading, or null if everything is loaded. */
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
}

/** A line of the tree: a key, or a folder whose prefix is `path`. */
export interface Row {
  readonly path: Bytes;
  readonly parent: Folder;
  readonly folder?: Folder | undefined;
  /**
   * Set if this row is a placeholder for the children of `parent` that are not loaded yet. Those
   * children start at `path`.
   */
  readonly isPlaceholder?: true;
}

/** Presents the keys that begin with a prefix as a tree. Only the visible parts are loaded. */
export class KeyTree {
  root: Folder;
  /** The revision up to which the tree contains all changes, or 0 until something is loaded. */
  revision = 0;
  /** The children of the root and of all open folders, sorted by path. */
  readonly rows = signal<readonly Row[]>([]);
  /**
   * For each request in flight, the changes that have arrived since the request was sent. The
   * response may not include these changes, so they are applied again after it arrives.
   */
  readonly #missed = new Set<KeyEvent[]>();
  #isUpdateDue = false;

  /** @param separator divides keys into folders. If it is empty, the keys form a flat list */
  constructor(
    prefix: Bytes,
    readonly separator: Bytes,
  ) {
    this.root = new Folder(prefix, null);
    this.#updateRows();
  }

  /**
   * Returns the index of a row. If the row is now hidden in a closed folder, returns the folder's
   * index. If the row was deleted, returns the index of the next row.
   */
  indexOf({ path, parent }: Row): number {
    const rows = this.rows.peek();
    const at = search(rows, path);
    // A key such as `a/` has the same path as its folder `a/`. The search then finds the folder,
    // and the key is in the row after it.
    if (parent.isOpen && rows[at]?.folder === parent) return at + 1;
    const before = rows[at - 1]?.folder;
    if (before && !before.isOpen && path.startsWith(before.prefix)) return at - 1;
    return Math.min(at, rows.length - 1);
  }

  /** Discards all loaded keys, for example because changes were missed. */
  reload(): void {
    this.root = new Folder(this.root.prefix, null);
    this.revision = 0;
    this.#updateRows();
  }

  toggle(folder: Folder): void {
    folder.isOpen = !folder.isOpen;
    this.#updateRows();
  }

  /**
   * Opens the folders that contain `key`, and returns a row for the key, even if the key is not
   * loaded yet.
   */
  reveal(key: Bytes): Row {
    let parent = this.root;
    while (this.#pathIn(parent, key) !== key) {
      parent = this.#add(parent, key).folder!;
      parent.isOpen = true;
    }
    this.#updateRows();
    return { path: key, parent };
  }

  #updateRows(): void {
    const rows: Row[] = [];
    const addRows = (parent: Folder): void => {
      for (const row of parent.children) {
        rows.push(row);
        if (row.folder?.isOpen) addRows(row.folder);
      }
      if (parent.next === null) return;
      // Put the placeholder after the last child. That child's path can be greater than
      // `parent.next`, because `reveal` can add a folder before its page has been loaded.
      const last = parent.children.at(-1);
      const path = last && last.path >= parent.next ? pathAfter(last) : parent.next;
      rows.push({ path, parent, isPlaceholder: true });
    };
    addRows(this.root);
    this.rows.value = rows;
  }

  /**
   * Resolves when more children have been loaded, or when loading fails and sets `folder.failure`.
   */
  async loadMore(folder: Folder): Promise<void> {
    if (folder.next !== null) await (folder.loading ??= this.#load(folder));
  }

  async #load(folder: Folder): Promise<void> {
    folder.failure = null;
    const end = endOfPrefix(folder.prefix);
    try {
      const wanted = folder.children.length + MIN_CHILDREN;
      while (folder.next !== null && folder.children.length < wanted) {
        const missed: KeyEvent[] = [];
        this.#missed.add(missed);
        const page = readRange(folder.next, end, { limit: PAGE, keys_only: true });
        const { entries, hasMore, revision } = await page.finally(() =>
          this.#missed.delete(missed),
        );
        const last = entries.map(({ key }) => this.#add(folder, key)).at(-1);
        // If the page ended inside a subfolder, continue after that subfolder. The subfolder's
        // remaining keys are not needed until the user opens it.
        const next = hasMore && last ? pathAfter(last) : ALL_FOLLOWING;
        const isComplete = next === ALL_FOLLOWING || !next.startsWith(folder.prefix);
        folder.next = isComplete ? null : next;
        this.revision ||= revision;
        this.#change(missed);
        this.#updateRows();
      }
      removeIfEmpty(folder);
    } catch (error) {
      folder.failure = formatError(error);
    } finally {
      folder.loading = null;
      this.#updateRows();
    }
  }

  /**
   * Adds new keys and removes deleted ones. A folder that becomes empty disappears at once if it
   * was fully loaded. Otherwise, it disappears when a later load finds it empty.
   */
  apply(events: readonly KeyEvent[]): void {
    for (const missed of this.#missed) {
      for (const event of events) missed.push(event);
    }
    this.#change(events);
    for (const { entry } of events) this.revision = Math.max(this.revision, entry.modRevision);
    if (this.rows.peek().length < LARGE_TREE_ROWS) return this.#updateRows();
    // Rebuilding the rows of a large tree takes milliseconds, so do it once for several changes.
    if (this.#isUpdateDue) return;
    this.#isUpdateDue = true;
    setTimeout(() => {
      this.#isUpdateDue = false;
      this.#updateRows();
    }, UPDATE_DELAY_MS);
  }

  #change(events: readonly KeyEvent[]): void {
    for (const event of events) this.#changeIn(this.root, event);
  }

  /** Applies a change if it concerns a part of the tree that is loaded. */
  #changeIn(folder: Folder, event: KeyEvent): void {
    const { key } = event.entry;
    const path = this.#pathIn(folder, key);
    const at = search(folder.children, path);
    const child = folder.children[at];
    if (child?.path !== path) {
      const isLoaded = folder.next === null || key < folder.next;
      if (isLoaded && !event.isDelete) this.#add(folder, key);
    } else if (child.folder) {
      this.#changeIn(child.folder, event);
    } else if (event.isDelete) {
      folder.children.splice(at, 1);
      removeIfEmpty(folder);
    }
  }

  /**
   * Returns the row in `parent` for `key`, or for the subfolder that contains `key`. Adds the row
   * if it is missing.
   */
  #add(parent: Folder, key: Bytes): Row {
    const path = this.#pathIn(parent, key);
    const at = search(parent.children, path);
    if (parent.children[at]?.path === path) return parent.children[at];
    const folder = this.#separatorIn(parent, key) < 0 ? undefined : new Folder(path, parent);
    // Many clients start all keys with the separator, as in `/app/x`. The tree would then show only
    // the folder `/`, so open that folder automatically.
    if (folder && path === this.separator) folder.isOpen = true;
    const row = { path, parent, folder };
    parent.children.splice(at, 0, row);
    return row;
  }

  /**
   * Returns the path of the subfolder that contains `key`, or `key` itself if it is directly in
   * `folder`.
   */
  #pathIn(folder: Folder, key: Bytes): Bytes {
    const at = this.#separatorIn(folder, key);
    return at < 0 ? key : key.slice(0, at + this.separator.length);
  }

  /**
   * Returns the position in `key` of the first separator after the folder's prefix, or -1 if the
   * key belongs directly in the folder and not in a subfolder.
   */
  #separatorIn({ prefix, depth }: Folder, key: Bytes): number {
    const hasFolders = this.separator !== '' && depth < MAX_DEPTH;
    return hasFolders ? key.indexOf(this.separator, prefix.length) : -1;
  }
}

/**
 * Returns the lowest path that sorts after the row's key. If the row is a folder, returns the
 * lowest path that sorts after all keys in that folder.
 */
function pathAfter({ path, folder }: Row): Bytes {
  return folder ? endOfPrefix(path) : `${path}\0`;
}

/** Removes a folder that is known to be empty, and any parents that become empty as a result. */
function removeIfEmpty(folder: Folder): void {
  const { parent, prefix } = folder;
  if (parent === null || folder.next !== null || folder.children.length > 0) return;
  const at = search(parent.children, prefix);
  if (parent.children[at]?.folder === folder) parent.children.splice(at, 1);
  removeIfEmpty(parent);
}

/** Returns the first index of `path`, or the index at which it would be inserted. */
function search(rows: readonly Row[], path: Bytes): number {
  let low = 0;
  let high = rows.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (rows[middle]!.path < path) low = middle + 1;
    else high = middle;
  }
  return low;
}
