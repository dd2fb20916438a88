/* The focus, the scroll position and the keyboard in the tree of keys. */
import { useSignal } from '@preact/signals';
import { useLayoutEffect, useRef } from 'preact/hooks';
import type { KeyTree, Row } from '../../data/tree.js';
import { selectKey } from '../../router.js';

export const ROW_HEIGHT = 28;

/** Scrolls the row at `index` into view, moving the list as little as possible. */
export function scrollTo(list: HTMLElement, index: number): void {
  const top = index * ROW_HEIGHT;
  const lowest = top + ROW_HEIGHT - list.clientHeight;
  if (list.scrollTop > top) list.scrollTop = top;
  else if (list.scrollTop < lowest) list.scrollTop = lowest;
}

/**
 * Tracks the focused row, and adjusts the scroll position so that the visible rows do not move when
 * other clients add or remove keys above them.
 */
export function usePosition(tree: KeyTree) {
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
  // When the focused row disappears, the focus moves on, but the user has not chosen that folder.
  const focusedFolder = tree.rows.value[find(focus.value)]?.folder?.prefix ?? null;
  return { list, focused, focusedFolder, setFocus, show, onScroll: updateAnchor };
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
export function handleKey(tree: KeyTree, at: number, pressed: string): number | null {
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

export function activate(tree: KeyTree, { path, folder }: Row): void {
  if (folder) tree.toggle(folder);
  else selectKey(path);
}
