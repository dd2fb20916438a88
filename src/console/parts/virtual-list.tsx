import type { ComponentChildren, HTMLAttributes, RefObject } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';

interface VirtualListProps {
  readonly length: number;
  readonly rowHeight: number;
  /** Must return one element with a `key`. */
  readonly row: (index: number) => ComponentChildren;
  readonly list: RefObject<HTMLDivElement | null>;
  readonly attributes: HTMLAttributes<HTMLDivElement>;
}

/** Rows are added and removed in groups of this size, so that most scroll events change nothing. */
const GROUP = 8;

/**
 * A list of any length, of which only the rows near the visible ones are drawn. All rows have the
 * same height.
 */
export function VirtualList({ length, rowHeight, row, list, attributes }: VirtualListProps) {
  /** Both values are measured in groups of rows. */
  const [first, setFirst] = useState(0);
  const [visible, setVisible] = useState(0);
  useLayoutEffect(() => {
    const element = list.current as HTMLDivElement;
    const onScroll = (): void => setFirst(Math.floor(element.scrollTop / rowHeight / GROUP));
    const resizing = new ResizeObserver(() =>
      setVisible(Math.ceil(element.clientHeight / rowHeight / GROUP)),
    );
    element.addEventListener('scroll', onScroll, { passive: true });
    resizing.observe(element);
    return () => {
      element.removeEventListener('scroll', onScroll);
      resizing.disconnect();
    };
  }, []);
  const from = Math.max(0, first - 1) * GROUP;
  const to = Math.min(length, (first + visible + 2) * GROUP);
  return (
    <div ref={list} class="list" {...attributes}>
      <div
        role="presentation"
        style={{ height: `${length * rowHeight}px`, paddingTop: `${from * rowHeight}px` }}
      >
        {Array.from({ length: Math.max(0, to - from) }, (_, position) => row(from + position))}
      </div>
    </div>
  );
}
