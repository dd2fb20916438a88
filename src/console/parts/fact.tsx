import type { ComponentChildren } from 'preact';

interface FactProps {
  readonly name: string;
  /** Explains the name. */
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
