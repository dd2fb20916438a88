/* Shows that live data is missing or out of date. Each page passes its `Reading` to these. */
import { useEffect, useState } from 'preact/hooks';
import { duration } from '../data/format.js';
import type { Reading } from '../data/live.js';

/** Takes the place of content until it has been read. */
export function Loading({ problem, text = 'Loading …' }: Reading<unknown> & { text?: string }) {
  return (
    <p class={`page ${problem ? 'failure' : 'muted'}`}>
      {problem ? `${problem} Trying again …` : text}
    </p>
  );
}

/** Says why the value is out of date, and how old it is. Shows nothing while it is current. */
export function StaleNotice({ value, problem, confirmedAt }: Reading<unknown>) {
  if (!problem || value === undefined) return null;
  return (
    <p class="notice stale-notice">
      <span role="alert">
        <strong>Stale.</strong> {problem}
      </span>{' '}
      Last updated <Age since={confirmedAt} /> ago.
    </p>
  );
}

/** @param since milliseconds since 1970 */
export function Age({ since }: { readonly since: number }) {
  const [, tick] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => tick((ticks) => ticks + 1), 1_000);
    return () => clearInterval(timer);
  }, []);
  return duration(Math.max(0, Date.now() - since) / 1000);
}
