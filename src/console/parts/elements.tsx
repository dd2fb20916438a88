/* Small elements that several pages use. */
import type { ComponentChildren } from 'preact';
import { type Bytes, showKey, showKeyStart } from '../data/bytes.js';
import { Link, linkTo } from '../router.js';

interface FailureProps {
  readonly failure: string | undefined;
}

/** Shows the error message `failure`, or nothing if there is no error. */
export function Failure({ failure }: FailureProps) {
  return (
    failure && (
      <p class="failure" role="alert">
        {failure}
      </p>
    )
  );
}

/** Takes the place of content until it is loaded. */
export function Loading({ failure }: FailureProps) {
  return <p class={`page ${failure ? 'failure' : 'muted'}`}>{failure ?? 'Loading …'}</p>;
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

export function KeyLink({ path }: { readonly path: Bytes }) {
  return <Link to={linkTo('keys', { key: showKey(path) })}>{showKeyStart(path)}</Link>;
}

/** Renders an `<option>` element for each value, for use in a `<select>`. */
export function options(values: readonly string[]) {
  return values.map((value) => <option key={value}>{value}</option>);
}
