/* Small elements that several pages use. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { access } from '../data/access.js';
import { type Bytes, showKey, showKeyStart } from '../data/bytes.js';
import { number } from '../data/format.js';
import { ALL_KEYS, covers } from '../data/ranges.js';
import { describeRange } from '../data/users.js';
import { Link, linkTo, parameter, setParameters } from '../router.js';

/** Shows the error message `failure`, or nothing if there is no error. */
export function Failure({ failure }: { readonly failure: string | undefined }) {
  return (
    failure && (
      <p class="failure" role="alert">
        {failure}
      </p>
    )
  );
}

interface FactProps {
  readonly name: string;
  /** A tooltip that explains `name`. */
  readonly title?: string;
  readonly children: ComponentChildren;
}

/** An item of `<dl class="facts">`. */
export function Fact({ name, title, children }: FactProps) {
  return (
    <div title={title}>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </div>
  );
}

/** Keeps the segments of a name in their order, even if they are written from right to left. */
export function inOrder(name: string): ComponentChildren {
  if (!/[^ -~]/.test(name)) return name;
  return name.split(/(\p{P})/u).map((part, at) => <bdi key={at}>{part}</bdi>);
}

export function KeyLink({ path }: { readonly path: Bytes }) {
  return <Link to={linkTo('keys', { key: showKey(path) })}>{inOrder(showKeyStart(path))}</Link>;
}

interface SearchFieldProps {
  readonly label: string;
  readonly name?: string;
  readonly onKeyDown?: (event: KeyboardEvent) => void;
}

/** A search field whose text is a query parameter. */
export function SearchField({ label, name = 'search', onKeyDown }: SearchFieldProps) {
  return (
    <input
      type="search"
      data-shortcut="/"
      value={parameter(name)}
      aria-label={label}
      placeholder={`${label} …`}
      spellcheck={false}
      onKeyDown={onKeyDown}
      onInput={(event) => setParameters({ [name]: event.currentTarget.value }, true)}
    />
  );
}

/** Tells a user who may not read all keys which ones the page covers. */
export function ScopeNote() {
  const { readable } = access.value;
  if (covers(readable, ALL_KEYS)) return null;
  return (
    <p class="muted name">
      {readable.length === 0
        ? 'Your roles do not let you read any key.'
        : `You may read ${readable.map(describeRange).join(', ')}`}
    </p>
  );
}

interface PagedProps<Item> {
  readonly items: readonly Item[];
  /** The number of items at first, and for each click. */
  readonly step: number;
  /** The attributes of a list around the rows. Without them, the rows stand alone. */
  readonly list?: object;
  readonly children: (item: Item) => ComponentChildren;
}

/** Shows the first items of a list that can be long, and a button for more. */
export function Paged<Item>({ items, step, list, children }: PagedProps<Item>) {
  const [limit, setLimit] = useState(step);
  const hidden = items.length - limit;
  const rows = items.slice(0, limit).map(children);
  return (
    <>
      {list ? <ol {...list}>{rows}</ol> : rows}
      {hidden > 0 && (
        <p class="toolbar more">
          <span class="muted">{number(hidden)} more not shown.</span>
          <button type="button" onClick={() => setLimit(limit + step)}>
            Show more
          </button>
        </p>
      )}
    </>
  );
}
