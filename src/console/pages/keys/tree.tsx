import { useEffect, useLayoutEffect, useMemo } from 'preact/hooks';
import { access } from '../../data/access.js';
import { type Bytes, parseKey, showKeyStart } from '../../data/bytes.js';
import { type Position, synchronize } from '../../data/changes.js';
import { drafts } from '../../data/drafts.js';
import { covers, within, withPrefix } from '../../data/ranges.js';
import { loginReason } from '../../data/session.js';
import { KeyTree, type Row } from '../../data/tree.js';
import { inOrder } from '../../parts/elements.js';
import { Loading, StaleNotice } from '../../parts/freshness.js';
import { useRead } from '../../parts/hooks.js';
import { VirtualList } from '../../parts/virtual-list.js';
import { parameter, selectKey } from '../../router.js';
import { SearchEverywhere } from './search-everywhere.js';
import { activate, handleKey, ROW_HEIGHT, scrollTo, usePosition } from './tree-navigation.js';

interface TreeProps {
  readonly prefix: Bytes;
  readonly separator: Bytes;
  /** Called with the prefix of the folder that has the focus, or with null. */
  readonly onFolderFocused: (prefix: Bytes | null) => void;
}

/**
 * Shows a tree of the keys that begin with `prefix` and that the user may read. When these change,
 * the page passes a different Preact `key`, which creates a new tree.
 */
export function Tree({ prefix, separator, onFolderFocused }: TreeProps) {
  const tree = useMemo(() => {
    const scope = within(access.value.readable, withPrefix(prefix));
    // Search results are shown as a flat list, because folders would get in the way.
    return new KeyTree(scope, prefix, prefix === '' ? separator : '');
  }, []);
  const reading = useRead<Position | null>(async (signal, last) => {
    if (tree.scope.length === 0) return null;
    const position = await synchronize(tree, last ?? undefined, signal);
    await tree.settle(signal);
    return position;
  });
  if (reading.value === undefined) return <Loading {...reading} />;
  const isEmpty = reading.value === null || tree.rows.value.length === 0;
  return (
    <>
      <StaleNotice {...reading} />
      {isEmpty ? <NoKeys tree={tree} /> : <Rows tree={tree} onFolderFocused={onFolderFocused} />}
      {!isEmpty && mayBeDeletedKey(tree) && (
        <div>
          <DeletedKeyButton path={prefix} />
        </div>
      )}
      {prefix !== '' && <SearchEverywhere text={prefix} hasNoPrefixMatch={isEmpty} />}
    </>
  );
}

function NoKeys({ tree: { root, scope } }: { readonly tree: KeyTree }) {
  if (root.prefix === '') return <p class="muted">There are no keys yet.</p>;
  if (scope.length === 0) {
    return <p class="muted">You may not read keys that begin with this text.</p>;
  }
  return (
    <p class="muted toolbar">
      No key begins with this text.
      <DeletedKeyButton path={root.prefix} />
    </p>
  );
}

/** Whether the search text is the name of a key that the user may read, and that does not exist. */
function mayBeDeletedKey({ root: { prefix }, scope, rows }: KeyTree): boolean {
  return prefix !== '' && covers(scope, prefix) && rows.value[0]?.path !== prefix;
}

function DeletedKeyButton({ path }: { readonly path: Bytes }) {
  return <button onClick={() => selectKey(path)}>Look for a deleted key</button>;
}

interface RowsProps extends Pick<TreeProps, 'onFolderFocused'> {
  readonly tree: KeyTree;
}

function Rows({ tree, onFolderFocused }: RowsProps) {
  const rows = tree.rows.value;
  const { edits } = drafts.value;
  const selected = parseKey(parameter('key'));
  const { list, focused, focusedFolder, setFocus, show, onScroll } = usePosition(tree);
  useLayoutEffect(() => {
    if (selected !== '' && covers(tree.scope, selected)) show(tree.reveal(selected));
  }, [selected]);
  useLayoutEffect(() => {
    onFolderFocused(focusedFolder);
    return () => onFolderFocused(null);
  }, [focusedFolder]);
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
    if (row.isPlaceholder) {
      return <Placeholder key={index} id={`row-${index}`} tree={tree} row={row} />;
    }
    const isDraft = !folder && edits.has(path);
    const name = showKeyStart(tree.separator === '' ? path : path.slice(parent.prefix.length));
    return (
      <div
        key={index}
        id={`row-${index}`}
        role="treeitem"
        aria-level={parent.depth + 1}
        aria-expanded={folder?.isOpen}
        aria-selected={!folder && path === selected}
        class={`item ${folder ? 'folder' : 'key'} ${index === focused ? 'focused' : ''}`}
        style={rowStyle(row)}
        title={showKeyStart(path)}
        onClick={() => {
          setFocus(row);
          activate(tree, row);
        }}
      >
        {inOrder(name) || '(the folder itself is a key)'}
        {isDraft && <span class="tag warning">draft</span>}
      </div>
    );
  };
  return (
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
  );
}

function rowStyle({ parent }: Row) {
  return { height: `${ROW_HEIGHT}px`, paddingLeft: `${8 + parent.depth * 16}px` };
}

/** The delay before another attempt to load a folder's children after a failure. */
const RETRY_MS = 2_000;

interface PlaceholderProps {
  readonly id: string;
  readonly tree: KeyTree;
  readonly row: Row;
}

/** A row that loads more of its folder's children as soon as it becomes visible. */
function Placeholder({ id, tree, row }: PlaceholderProps) {
  const { failure } = row.parent;
  const load = () => void tree.loadMore(row.parent);
  useEffect(() => {
    if (loginReason.value) return;
    const timer = setTimeout(load, failure ? RETRY_MS : 0);
    return () => clearTimeout(timer);
  }, [row, loginReason.value]);
  return (
    <div
      id={id}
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
