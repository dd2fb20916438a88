import { useSignal } from '@preact/signals';
import { useEffect, useLayoutEffect, useMemo, useRef } from 'preact/hooks';
import { type Bytes, endOfPrefix, parseKey, showKey, showKeyStart } from '../data/bytes.js';
import { CompactedError, watchKeys } from '../data/keys.js';
import { KeyTree, type Row } from '../data/tree.js';
import { parameter, setParameters } from '../router.js';
import { useFollowed } from './hooks.js';
import { SearchEverywhere } from './search-everywhere.js';
import { VirtualList } from './virtual-list.js';

const ROW_HEIGHT = 28;

interface TreeProps {
  readonly prefix: Bytes;
  readonly separator: Bytes;
}

/**
 * Shows a tree of the keys that begin with `prefix`. When the prefix changes, the page passes a
 * different Preact `key`, which creates a new tree.
 */
export function Tree({ prefix, separator }: TreeProps) {
  // Search results are shown as a flat list, because folders would get in the way.
  const tree = useMemo(() => new KeyTree(prefix, prefix === '' ? separator : ''), []);
  const rows = tree.rows.value;
  const selected = parameter('key');
  const isTooBusy = useLiveChanges(tree);
  const { list, focused, setFocus, show, onScroll } = usePosition(tree);
  useLayoutEffect(() => {
    const key = parseKey(selected);
    if (key !== '' && key.startsWith(prefix)) show(tree.reveal(key));
  }, [selected]);
  const onKeyDown = (event: KeyboardEvent): void => {
    const target = handleKey(tree, Math.max(focused, 0), event.key);
    if (target === null) return;
    event.preventDefault();
    const index = Math.min(Math.max(target, 0), rows.length - 1);
    if (index !== focused) setFocus(rows[index]!);
    scrollTo(list.current!, index);
  };
  /**
   * Renders a row as a single DOM element. Rows must be cheap, because scrolling draws dozens of
   * them per frame.
   */
  const renderRow = (row: Row, index: number) => {
    const { path, parent, folder } = row;
    if (row.isPlaceholder) return <Placeholder key={index} tree={tree} row={row} />;
    const shown = showKey(path);
    const name = showKeyStart(tree.separator === '' ? path : path.slice(parent.prefix.length));
    return (
      <div
        key={index}
        id={`row-${index}`}
        role="treeitem"
        aria-level={parent.depth + 1}
        aria-expanded={folder?.isOpen}
        aria-selected={!folder && shown === selected}
        class={`item ${folder ? 'folder' : 'key'} ${index === focused ? 'focused' : ''}`}
        style={rowStyle(row)}
        title={shown}
        onClick={() => {
          setFocus(row);
          activate(tree, row);
        }}
      >
        {name || '(the folder itself is a key)'}
      </div>
    );
  };
  return (
    <>
      {isTooBusy && (
        <p class="notice">
          The keys change too quickly for live updates. Search again to see the current keys.
        </p>
      )}
      {rows.length === 0 ? (
        <p class="muted">
          {prefix === ''
            ? 'There are no keys yet. Click “New key” to create the first one.'
            : 'No key begins with this text.'}
        </p>
      ) : (
        <VirtualList
          items={rows}
          rowHeight={ROW_HEIGHT}
          list={list}
          row={renderRow}
          role="tree"
          aria-label="Keys"
          aria-activedescendant={focused >= 0 ? `row-${focused}` : undefined}
          onScroll={onScroll}
          onFocus={() => focused < 0 && setFocus(rows[0]!)}
          onKeyDown={onKeyDown}
        />
      )}
      {prefix !== '' && <SearchEverywhere text={prefix} hasNoPrefixMatch={rows.length === 0} />}
    </>
  );
}

function rowStyle({ parent }: Row) {
  return { height: `${ROW_HEIGHT}px`, paddingLeft: `${8 + parent.depth * 16}px` };
}

/** Scrolls the row at `index` into view, moving the list as little as possible. */
function scrollTo(list: HTMLElement, index: number): void {
  const top = index * ROW_HEIGHT;
  const lowest = top + ROW_HEIGHT - list.clientHeight;
  if (list.scrollTop > top) list.scrollTop = top;
  else if (list.scrollTop < lowest) list.scrollTop = lowest;
}

/**
 * Tracks the focused row, and adjusts the scroll position so that the visible rows do not move when
 * other clients add or remove keys above them.
 */
function usePosition(tree: KeyTree) {
  const list = useRef<HTMLDivElement | null>(null);
  const focus = useSignal<Row | null>(null);
  /**
   * The row to keep in place on the screen: the focused row if it is visible, otherwise the first
   * visible row.
   */
  const anchor = useRef<{ readonly row: Row; readonly index: number } | null>(null);
  const awaited = useRef<Row | null>(null);
  /** The index of a row, or -1 if it is not in the tree. */
  const find = (row: Row | null): number => {
    const index = row ? tree.indexOf(row) : -1;
    return tree.rows.value[index]?.path === row?.path ? index : -1;
  };
  const updateAnchor = (): void => {
    if (!list.current) return;
    const rows = tree.rows.value;
    const { scrollTop, clientHeight } = list.current;
    const first = Math.min(Math.floor(scrollTop / ROW_HEIGHT), rows.length - 1);
    const focused = find(focus.value);
    const isVisible = focused >= first && focused * ROW_HEIGHT < scrollTop + clientHeight;
    const index = isVisible ? focused : first;
    anchor.current = rows[index] ? { row: rows[index], index } : null;
    if (scrollTop > 0) awaited.current = null;
  };
  const followRows = (): void => {
    if (!list.current) return;
    const awaitedIndex = find(awaited.current);
    if (awaitedIndex >= 0) {
      scrollTo(list.current, awaitedIndex);
      awaited.current = null;
    } else if (anchor.current) {
      const { row, index } = anchor.current;
      const now = tree.indexOf(row);
      if (list.current.scrollTop > 0) list.current.scrollTop += (now - index) * ROW_HEIGHT;
      // If the list is scrolled to the top, let new keys push the other rows down, and scroll only
      // as far as needed to keep the anchor row in view.
      else if (now !== index) scrollTo(list.current, now);
    }
    updateAnchor();
  };
  useLayoutEffect(followRows, [tree.rows.value]);
  const setFocus = (row: Row): void => {
    focus.value = row;
    updateAnchor();
  };
  /** Moves the focus to a row, which is scrolled into view as soon as it is loaded. */
  const show = (row: Row): void => {
    focus.value = awaited.current = row;
    followRows();
  };
  const focused = focus.value ? tree.indexOf(focus.value) : -1;
  return { list, focused, setFocus, show, onScroll: updateAnchor };
}

/** The number of rows by which each keyboard key moves the focus. */
const STEPS: Readonly<Record<string, number>> = {
  ArrowDown: 1,
  ArrowUp: -1,
  PageDown: 20,
  PageUp: -20,
  End: Infinity,
  Home: -Infinity,
};

/**
 * Handles a key press in the tree. Returns the index of the row to focus, or null if the tree does
 * not use the pressed key. The index may be out of range.
 */
function handleKey(tree: KeyTree, at: number, pressed: string): number | null {
  const row = tree.rows.value[at]!;
  const { folder, parent } = row;
  switch (pressed) {
    case 'ArrowRight':
      if (folder?.isOpen) return at + 1;
      if (folder) tree.toggle(folder);
      return at;
    case 'ArrowLeft':
      if (folder?.isOpen) tree.toggle(folder);
      else if (parent.parent) return tree.indexOf({ parent: parent.parent, path: parent.prefix });
      return at;
    case 'Enter':
    case ' ':
      if (!row.isPlaceholder) activate(tree, row);
      return at;
    default:
      return STEPS[pressed] ? at + STEPS[pressed] : null;
  }
}

function activate(tree: KeyTree, { path, folder }: Row): void {
  if (folder) tree.toggle(folder);
  else setParameters({ key: showKey(path) });
}

/** The delay before another attempt to load a folder's children after a failure. */
const RETRY_MS = 5_000;

/** A row that loads more of its folder's children as soon as it becomes visible. */
function Placeholder({ tree, row }: { readonly tree: KeyTree; readonly row: Row }) {
  const { failure } = row.parent;
  const load = () => void tree.loadMore(row.parent);
  useEffect(() => {
    const timer = setTimeout(load, failure ? RETRY_MS : 0);
    return () => clearTimeout(timer);
  }, [row]);
  return (
    <div
      class={`item ${failure ? 'failure' : 'muted'}`}
      role="treeitem"
      aria-busy={!failure}
      aria-selected="false"
      style={rowStyle(row)}
    >
      {failure ?? 'Loading …'}
      {failure && (
        <button class="quiet" onClick={load}>
          Try again
        </button>
      )}
    </div>
  );
}

/**
 * If keys change faster than this, the tree turns off live updates. At such a rate the rows would
 * only flicker, and the watch would put load on the member.
 */
const MAX_CHANGES_PER_SECOND = 500;

/**
 * Updates the tree as clients create and delete keys. Returns true if the updates have stopped
 * because the rate of changes exceeded MAX_CHANGES_PER_SECOND.
 */
function useLiveChanges(tree: KeyTree): boolean {
  const isTooBusy = useRef(false);
  useFollowed(async function* (signal) {
    if (isTooBusy.current) return;
    if (tree.revision === 0) await tree.loadMore(tree.root);
    if (tree.revision === 0) throw new Error('the keys could not be loaded');
    const { prefix } = tree.root;
    let rate = { second: 0, changes: 0 };
    try {
      for await (const events of watchKeys(
        prefix,
        endOfPrefix(prefix),
        tree.revision + 1,
        signal,
      )) {
        const second = Math.floor(performance.now() / 1000);
        if (rate.second !== second) rate = { second, changes: 0 };
        rate.changes += events.length;
        isTooBusy.current = rate.changes > MAX_CHANGES_PER_SECOND;
        if (isTooBusy.current) {
          yield; // renders the notice
          return;
        }
        tree.apply(events);
      }
    } catch (error) {
      // Reload only after a compaction. After other errors the tree is still usable, and the page
      // header already reports an unresponsive member.
      if (error instanceof CompactedError) tree.reload();
      throw error;
    }
  }, []);
  return isTooBusy.current;
}
