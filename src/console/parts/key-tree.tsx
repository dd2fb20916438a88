import { type Signal, useSignal } from '@preact/signals';
import type { RefObject } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { type Bytes, parseKey, showKey, showKeyStart } from '../data/bytes.js';
import { CompactedError, prefixRange, watchKeys } from '../data/keys.js';
import { type Child, type Folder, KeyTree, type Place, type Row } from '../data/tree.js';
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
 * Shows the keys with a prefix as a tree. The page passes a different `key` when the prefix
 * changes.
 */
export function Tree({ prefix, separator }: TreeProps) {
  // Search results are shown as a flat list, because folders would get in the way.
  const tree = useMemo(() => new KeyTree(prefix, prefix === '' ? separator : ''), []);
  const selected = parameter('key');
  const focus = useSignal<Place | null>(null);
  const list = useRef<HTMLDivElement | null>(null);
  const isTooBusy = useLiveChanges(tree);
  const { value: changes } = tree.changes;
  const position = usePosition(tree, list, focus, changes);
  useLayoutEffect(() => {
    if (selected !== '' && parseKey(selected).startsWith(prefix)) {
      position.show(tree.reveal(parseKey(selected)));
    }
  }, [selected]);
  const length = tree.rowCount;
  const focused = focus.value === null ? -1 : tree.indexOf(focus.value);
  const setFocus = (index: number): void => {
    focus.value = tree.placeOf(tree.row(index));
    position.keep();
  };
  return (
    <>
      {isTooBusy && (
        <p class="notice">
          Too many changes to show them as they happen. Search again to see the current keys.
        </p>
      )}
      {length === 0 ? (
        <p class="muted">
          {prefix === ''
            ? 'There are no keys yet. “New key” creates the first one.'
            : 'No key begins with this text.'}
        </p>
      ) : (
        <VirtualList
          length={length}
          rowHeight={ROW_HEIGHT}
          list={list}
          row={(index) => (
            <TreeRow
              key={index}
              tree={tree}
              row={tree.row(index)}
              index={index}
              isFocused={index === focused}
              selected={selected}
              onClick={() => setFocus(index)}
            />
          )}
          attributes={{
            role: 'tree',
            'aria-label': 'Keys',
            tabIndex: 0,
            'aria-activedescendant': focused >= 0 ? `row-${focused}` : undefined,
            onScroll: position.keep,
            onFocus: () => focused < 0 && setFocus(0),
            onKeyDown: (event: KeyboardEvent) => {
              const target = moved(tree, Math.max(focused, 0), event.key);
              if (target === null) return;
              event.preventDefault();
              if (target !== focused) setFocus(target);
              if (list.current) scrollTo(list.current, target);
            },
          }}
        />
      )}
      {prefix !== '' && <SearchEverywhere text={prefix} isUrgent={length === 0} />}
    </>
  );
}

/** Scrolls as little as necessary. */
function scrollTo(list: HTMLElement, index: number): void {
  const top = index * ROW_HEIGHT;
  const lowest = top + ROW_HEIGHT - list.clientHeight;
  if (list.scrollTop > top) list.scrollTop = top;
  else if (list.scrollTop < lowest) list.scrollTop = lowest;
}

/** Keeps the rows where they are on the screen when others add or remove keys above them. */
function usePosition(
  tree: KeyTree,
  list: RefObject<HTMLDivElement | null>,
  focus: Signal<Place | null>,
  changes: number,
) {
  /** The focused row if it is visible, otherwise the first visible one. */
  const anchor = useRef<{ readonly place: Place; readonly index: number } | null>(null);
  const awaited = useRef<Place | null>(null);
  /** Must be called after the user has scrolled or moved the focus. */
  const keep = (): void => {
    if (!list.current || tree.rowCount === 0) return;
    const { scrollTop, clientHeight } = list.current;
    const first = Math.min(Math.floor(scrollTop / ROW_HEIGHT), tree.rowCount - 1);
    const place = focus.peek();
    const focused = place && tree.has(place) ? tree.indexOf(place) : -1;
    const index =
      focused >= first && focused * ROW_HEIGHT < scrollTop + clientHeight ? focused : first;
    anchor.current = { place: tree.placeOf(tree.row(index)), index };
    if (scrollTop > 0) awaited.current = null;
  };
  const follow = (): void => {
    if (!list.current) return;
    if (awaited.current && tree.has(awaited.current)) {
      scrollTo(list.current, tree.indexOf(awaited.current));
      awaited.current = null;
    } else if (anchor.current) {
      const { place, index } = anchor.current;
      const now = tree.indexOf(place);
      if (list.current.scrollTop > 0) list.current.scrollTop += (now - index) * ROW_HEIGHT;
      // At the top of the list, new keys push the others down, but the focused row stays in view.
      else if (now !== index) scrollTo(list.current, now);
    }
    keep();
  };
  useLayoutEffect(follow, [changes]);
  /** Moves the focus to a row, which is scrolled into view as soon as it is loaded. */
  const show = (place: Place): void => {
    focus.value = awaited.current = place;
    follow();
  };
  return { keep, show };
}

/**
 * Handles a key press in the tree. Returns the row that gets the focus; null: the key has no
 * meaning here.
 */
function moved(tree: KeyTree, at: number, pressed: string): number | null {
  const last = tree.rowCount - 1;
  const row = tree.row(at);
  const folder = row.kind === 'child' ? row.child.folder : null;
  switch (pressed) {
    case 'ArrowDown':
      return Math.min(at + 1, last);
    case 'ArrowUp':
      return Math.max(at - 1, 0);
    case 'Home':
      return 0;
    case 'End':
      return last;
    case 'PageDown':
      return Math.min(at + 20, last);
    case 'PageUp':
      return Math.max(at - 20, 0);
    case 'ArrowRight':
      if (folder && !folder.isOpen) tree.open(folder);
      else if (folder) return Math.min(at + 1, last);
      return at;
    case 'ArrowLeft': {
      if (folder?.isOpen) {
        tree.close(folder);
        return at;
      }
      const { parent } = row;
      return parent.parent
        ? tree.indexOf({ parent: parent.parent.prefix, path: parent.prefix })
        : at;
    }
    case 'Enter':
    case ' ':
      if (row.kind === 'child') activate(tree, row.child);
      return at;
    default:
      return null;
  }
}

function activate(tree: KeyTree, { path, folder }: Child): void {
  if (!folder) setParameters({ key: showKey(path) });
  else if (folder.isOpen) tree.close(folder);
  else tree.open(folder);
}

interface TreeRowProps {
  readonly tree: KeyTree;
  readonly row: Row;
  readonly index: number;
  readonly isFocused: boolean;
  /** The key that is selected in the URL. */
  readonly selected: string;
  readonly onClick: () => void;
}

/** Renders a single element, because dozens of rows appear in each frame while the user scrolls. */
function TreeRow({ tree, row, index, isFocused, selected, onClick }: TreeRowProps) {
  const style = { height: `${ROW_HEIGHT}px`, paddingLeft: `${8 + row.depth * 16}px` };
  if (row.kind === 'more') return <MoreRow tree={tree} folder={row.parent} style={style} />;
  const { path, folder } = row.child;
  const shown = showKey(path);
  const name = showKeyStart(tree.separator === '' ? path : path.slice(row.parent.prefix.length));
  return (
    <div
      id={`row-${index}`}
      role="treeitem"
      aria-level={row.depth + 1}
      aria-expanded={folder ? folder.isOpen : undefined}
      aria-selected={folder === null && shown === selected}
      class={`item ${folder ? 'folder' : 'key'} ${isFocused ? 'focused' : ''}`}
      style={style}
      title={shown}
      onClick={() => {
        onClick();
        activate(tree, row.child);
      }}
    >
      {name === '' ? '(the folder itself is a key)' : name}
    </div>
  );
}

interface MoreRowProps {
  readonly tree: KeyTree;
  readonly folder: Folder;
  readonly style: { readonly height: string; readonly paddingLeft: string };
}

/** Loads more children as soon as it is visible. */
function MoreRow({ tree, folder, style }: MoreRowProps) {
  useEffect(() => {
    let timer = 0;
    if (folder.failure === null) void tree.loadMore(folder);
    else timer = setTimeout(() => void tree.loadMore(folder), RETRY_MS);
    return () => clearTimeout(timer);
  });
  if (folder.failure === null) {
    return (
      <div class="item muted" role="treeitem" aria-busy="true" aria-selected="false" style={style}>
        Loading …
      </div>
    );
  }
  return (
    <div class="item failure" role="treeitem" aria-selected="false" style={style}>
      {folder.failure}
      <button class="quiet" onClick={() => void tree.loadMore(folder)}>
        Try again
      </button>
    </div>
  );
}

/**
 * Above this rate, live changes are not shown, because they would only flicker and put load on the
 * member.
 */
const MAX_CHANGES_PER_SECOND = 500;

/** Time until children that could not be loaded are requested again. */
const RETRY_MS = 5_000;

/** Adds and removes keys as others change them. Returns true when there are too many changes. */
function useLiveChanges(tree: KeyTree): boolean {
  const [isTooBusy, setTooBusy] = useState(false);
  const rate = useRef({ second: 0, changes: 0 });
  const follow = async (signal: AbortSignal): Promise<void> => {
    if (isTooBusy) return;
    try {
      if (tree.revision === 0 && tree.root.failure === null) await tree.loadMore(tree.root);
      if (tree.revision === 0) return;
      const range = { ...prefixRange(tree.root.prefix), fromRevision: tree.revision + 1 };
      for await (const events of watchKeys(range, signal)) {
        const second = Math.floor(performance.now() / 1000);
        if (rate.current.second !== second) rate.current = { second, changes: 0 };
        rate.current.changes += events.length;
        if (rate.current.changes > MAX_CHANGES_PER_SECOND) {
          setTooBusy(true);
          return;
        }
        tree.apply(events);
      }
    } catch (error) {
      // After other errors the tree still works, and the header shows if the member is not
      // responding.
      if (error instanceof CompactedError) tree.reload();
    }
  };
  useFollowed(follow, [isTooBusy]);
  return isTooBusy;
}
