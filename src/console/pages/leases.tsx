import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { call } from '../data/api.js';
import { showKey, showKeyStart } from '../data/bytes.js';
import { count, hexId } from '../data/cluster.js';
import { duration } from '../data/format.js';
import { type LeaseDetails, readLease, readLeaseIds } from '../data/leases.js';
import { isReadOnly } from '../data/settings.js';
import { FormDialog } from '../parts/dialog.js';
import { useLoaded } from '../parts/hooks.js';
import { Failure, LoadingPage } from '../parts/status.js';
import { VirtualList } from '../parts/virtual-list.js';
import { Link, linkTo, parameter } from '../router.js';

const REFRESH_MS = 1_000;
const ROW_HEIGHT = 40;

export function LeasesPage() {
  const { value: ids, failure } = useLoaded(readLeaseIds, [], REFRESH_MS);
  const [revoked, setRevoked] = useState<LeaseDetails | null>(null);
  const list = useRef<HTMLDivElement | null>(null);
  const selected = parameter('lease');
  const isLoaded = ids !== null;
  useLayoutEffect(() => {
    const index = ids?.findIndex((id) => hexId(id) === selected) ?? -1;
    if (list.current && index > 0) list.current.scrollTop = index * ROW_HEIGHT;
  }, [isLoaded, selected]);
  if (ids === null) return <LoadingPage failure={failure} />;
  return (
    <div class="page full">
      <h1>Leases</h1>
      <p class="muted">
        The keys of a lease are deleted when nobody renews it in time.{' '}
        {ids.length === 0
          ? 'There are none.'
          : `There ${ids.length === 1 ? 'is' : 'are'} ${count(ids.length, 'lease')}.`}
      </p>
      <Failure text={failure} />
      <VirtualList
        length={ids.length}
        rowHeight={ROW_HEIGHT}
        list={list}
        row={(index) => {
          const id = ids[index] as string;
          return (
            <LeaseRow key={id} id={id} isSelected={hexId(id) === selected} onRevoke={setRevoked} />
          );
        }}
        attributes={{ role: 'list', 'aria-label': 'Leases', tabIndex: 0 }}
      />
      {revoked && (
        <FormDialog
          title={`Revoke lease ${hexId(revoked.id)}`}
          onClose={() => setRevoked(null)}
          action="Revoke"
          isDangerous

          onSubmit={() => call('lease/revoke', { ID: revoked.id })}
        >
          <p>
            {revoked.keys.length === 0
              ? 'The lease has no keys.'
              : `Its ${count(revoked.keys.length, 'key')} are deleted at once.`}
          </p>
        </FormDialog>
      )}
    </div>
  );
}

interface LeaseRowProps {
  readonly id: string;
  readonly isSelected: boolean;
  readonly onRevoke: (lease: LeaseDetails) => void;
}

/** Each row reads its own lease, so only the visible leases are read. */
function LeaseRow({ id, isSelected, onRevoke }: LeaseRowProps) {
  const { value: lease } = useLoaded((signal) => readLease(id, signal), [id], REFRESH_MS);
  const [first] = lease?.keys ?? [];
  return (
    <div
      role="listitem"
      class={`lease ${isSelected ? 'current' : ''}`}
      style={{ height: `${ROW_HEIGHT}px` }}
    >
      <code>{hexId(id)}</code>
      {lease && (
        <>
          <span>
            <meter
              min={0}
              max={Math.max(lease.grantedSeconds, 1)}
              value={lease.remainingSeconds}
              aria-label="Remaining time"
            />{' '}
            {duration(lease.remainingSeconds)}{' '}
            <span class="muted">of {duration(lease.grantedSeconds)}</span>
          </span>
          <span class="keys-of-lease" title={lease.keys.map(showKey).join('\n')}>
            {first === undefined ? (
              <span class="muted">no keys</span>
            ) : (
              <Link to={linkTo('keys', { key: showKey(first) })}>{showKeyStart(first)}</Link>
            )}
            {lease.keys.length > 1 && (
              <span class="muted"> and {count(lease.keys.length - 1, 'more key')}</span>
            )}
          </span>
          {!isReadOnly && <button onClick={() => onRevoke(lease)}>Revoke</button>}
        </>
      )}
    </div>
  );
}
