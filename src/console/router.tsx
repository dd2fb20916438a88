import { computed, signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { type Bytes, showKey } from './data/bytes.js';

/** The URL of the page. It contains all state that a user may want to share or to return to. */
const address = signal(new URL(location.href));

window.addEventListener('popstate', () => (address.value = new URL(location.href)));

/** The base path of the console. It is `/console/`, but can be longer if a proxy adds a prefix. */
const BASE = new URL('.', import.meta.url).pathname;

/** The name of the current page, for example `keys`. It is empty for the overview. */
export const page = computed(() => address.value.pathname.slice(BASE.length).replace(/\/$/, ''));

type Parameters = Readonly<Record<string, string | null>>;

/** Returns the URL of the page `name`. Query parameters that are null or empty are omitted. */
export function linkTo(name: string, parameters: Parameters = {}): string {
  const query = new URLSearchParams();
  for (const [key, value] of Object.entries(parameters)) if (value) query.set(key, value);
  return `${BASE}${name}${query.size > 0 ? `?${query.toString()}` : ''}`;
}

/** @param replaces if true, `target` replaces the current entry in the browser's history */
export function navigate(target: string, replaces = false): void {
  if (new URL(target, location.href).href === address.value.href) return;
  if (replaces) history.replaceState(null, '', target);
  else history.pushState(null, '', target);
  address.value = new URL(location.href);
}

/** Changes query parameters of the current page. A value of null removes the parameter. */
export function setParameters(changes: Parameters, replaces = false): void {
  navigate(
    linkTo(page.value, { ...Object.fromEntries(address.value.searchParams), ...changes }),
    replaces,
  );
}

export function parameter(name: string): string {
  return address.value.searchParams.get(name) ?? '';
}

export function selectKey(key: Bytes): void {
  setParameters({ key: showKey(key) });
}

interface LinkProps {
  readonly to: string;
  readonly children: ComponentChildren;
  readonly class?: string;
  readonly isCurrent?: boolean;
}

/** A link that navigates within the console without making the browser reload the document. */
export function Link({ to, children, isCurrent, ...rest }: LinkProps) {
  const onClick = (event: MouseEvent): void => {
    if (event.ctrlKey || event.metaKey || event.shiftKey || event.button !== 0) return;
    event.preventDefault();
    navigate(to);
  };
  return (
    <a href={to} onClick={onClick} aria-current={isCurrent ? 'page' : undefined} {...rest}>
      {children}
    </a>
  );
}
