import { useMemo, useRef } from 'preact/hooks';
import { duration, hexId } from '../data/format.js';
import { type Lease, readLease } from '../data/leases.js';
import { Live, type Reading } from '../data/live.js';
import { Link, linkTo } from '../router.js';
import { Age } from './freshness.js';
import { useIsInView, useLive } from './hooks.js';

export const LEASE_REFRESH_MS = 2_000;

/** The time until a lease expires. Without a majority it is unknown, and is not shown. */
export function TimeLeft({ value, problem, confirmedAt }: Reading<Lease | null>) {
  if (value === null) return <>ended</>;
  if (value === undefined) return <span class="muted">{problem ? 'unknown' : '…'}</span>;
  if (problem) {
    return (
      <span class="muted" title={problem}>
        unknown for <Age since={confirmedAt} />
      </span>
    );
  }
  return (
    <>
      {duration(value.remainingSeconds)}{' '}
      <span class="muted">of {duration(value.grantedSeconds)}</span>
    </>
  );
}

/**
 * A link to a lease that shows its remaining time. A page can have hundreds, so only those in view
 * read their leases.
 *
 * @param id in decimal
 */
export function LeaseLink({ id }: { readonly id: string }) {
  const live = useMemo(
    () => new Live((signal) => readLease(id, false, signal), LEASE_REFRESH_MS),
    [id],
  );
  const element = useRef<HTMLSpanElement>(null);
  const { value, problem } = useLive(live, useIsInView(element));
  const when = value === undefined ? '…' : `in ${duration(value?.remainingSeconds ?? 0)}`;
  return (
    <span ref={element}>
      <Link to={linkTo('leases', { search: hexId(id) })}>
        {problem ? 'at an unknown time' : when}
      </Link>
    </span>
  );
}
