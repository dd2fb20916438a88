import { useLayoutEffect, useRef } from 'preact/hooks';
import { call } from '../data/api.js';
import { showKey } from '../data/bytes.js';
import { count, duration, hexId } from '../data/format.js';
import { readLease, readLeaseIds } from '../data/leases.js';
import { DialogButton } from '../parts/dialog.js';
import { Failure, KeyLink, Loading } from '../parts/elements.js';
import { useLoaded } from '../parts/hooks.js';
import { VirtualList } from '../parts/virtual-list.js';
import { parameter } from '../router.js';

const REFRESH_MS = 1_000;
const ROW_HEIGHT = 40;

export function LeasesPage() {
  const { value: ids, failure } = useLoaded(readLeaseIds, [], REFRESH_MS);
  const list = useRef<HTMLDivElement | null>(null);
  const selected = parameter('lease');
  const isLoaded = ids !== undefined;
  useLayoutEffect(() => {
    const index = ids?.findIndex((id) => hexId(id) === selected) ?? -1;
    if (list.current && index > 0) list.current.scrollTop = index * ROW_HEIGHT;
  }, [isLoaded, selected]);
  if (!isLoaded) return <Loading failure={failure} />;
  return (
    <div class="page full">
      <h1>Leases</h1>
      <p class="muted">
        If no client renews a lease, it expires and its keys are deleted. The cluster has{' '}
        {count(ids.length, 'lease')}.
      </p>
      <Failure failure={failure} />
      <VirtualList
        items={ids}
        rowHeight={ROW_HEIGHT}
        list={list}
        row={(id) => <LeaseRow key={id} id={id} />}
        role="list"
        aria-label="Leases"
      />
    </div>
  );
}

/** Each row reads its own lease, so only the visible leases are read. */
function LeaseRow({ id }: { readonly id: string }) {
  const { value: lease } = useLoaded((signal) => readLease(id, signal), [id], REFRESH_MS);
  const [first] = lease?.keys ?? [];
  return (
    <div
      role="listitem"
      class={`lease ${hexId(id) === parameter('lease') ? 'current' : ''}`}
      style={{ height: `${ROW_HEIGHT}px` }}
    >
      <code>{hexId(id)}</code>
      {lease && (
        <>
          <span>
            <meter
              max={Math.max(lease.grantedSeconds, 1)}
              value={lease.remainingSeconds}
              aria-label="Remaining time"
            />{' '}
            {duration(lease.remainingSeconds)}{' '}
            <span class="muted">of {duration(lease.grantedSeconds)}</span>
          </span>
          <span class="keys-of-lease" title={lease.keys.map(showKey).join('\n')}>
            {first === undefined ? <span class="muted">no keys</span> : <KeyLink path={first} />}
            {lease.keys.length > 1 && (
              <span class="muted"> and {count(lease.keys.length - 1, 'more key')}</span>
            )}
          </span>
          <DialogButton
            label="Revoke"
            title={`Revoke lease ${hexId(id)}`}
            isDangerous
            onSubmit={() => call('lease/revoke', { ID: id })}
          >
            <p>This deletes the lease and {count(lease.keys.length, 'key')} immediately.</p>
          </DialogButton>
        </>
      )}
    </div>
  );
}
