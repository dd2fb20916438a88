import { useMemo, useRef, useState } from 'preact/hooks';
import { groupBy } from '../../lib/group-by.js';
import { access, mayEdit, mayRead } from '../data/access.js';
import { type Bytes, parseKey, showKeyStart } from '../data/bytes.js';
import { count, hexId, number } from '../data/format.js';
import {
  type Lease,
  leasedKeys,
  readLease,
  readLeaseIds,
  rereadLease,
  revokeLease,
} from '../data/leases.js';
import { ALL_KEYS } from '../data/ranges.js';
import { DialogForm, showDialog } from '../parts/dialog.js';
import { KeyLink, Paged, ScopeNote, SearchField } from '../parts/elements.js';
import { Loading, StaleNotice } from '../parts/freshness.js';
import { useLive, useRead, useReadOnce } from '../parts/hooks.js';
import { LEASE_REFRESH_MS, TimeLeft } from '../parts/lease-time.js';
import { VirtualList } from '../parts/virtual-list.js';
import { parameter } from '../router.js';

const ROW_HEIGHT = 56;
const KEYS_PER_STEP = 200;

export function LeasesPage() {
  return (
    <div class="page full">
      <h1>Leases</h1>
      <p class="muted">If no client renews a lease, it expires and its keys are deleted.</p>
      <div class="toolbar">
        <SearchField label="Find leases by ID or key" />
      </div>
      <ScopeNote />
      {mayRead(ALL_KEYS) ? <AllLeases /> : access.value.readable.length > 0 && <ByKeys ids={[]} />}
    </div>
  );
}

/** The keys of all leases are read only for a search, because that is expensive. */
function AllLeases() {
  const search = parameter('search').trim();
  const reading = useRead(readLeaseIds);
  const ids = reading.value;
  if (!ids) return <Loading {...reading} />;
  const exact = ids.filter((id) => id === search || hexId(id) === withoutZeros(search));
  if (search !== '' && exact.length === 0) return <ByKeys ids={ids} />;
  return (
    <>
      <StaleNotice {...reading} />
      <LeaseList ids={search === '' ? ids : exact} total={ids.length} />
    </>
  );
}

/** The command line pads IDs with zeros, and people add `0x`. */
function withoutZeros(id: string): string {
  return id.toLowerCase().replace(/^(0x)?0*(?=.)/, '');
}

/** Lists the leases of the keys that the user may read, and `ids`, if they match the search. */
function ByKeys({ ids }: { readonly ids: readonly string[] }) {
  const search = parameter('search').trim();
  const reading = useLive(leasedKeys.value.live);
  const byLease = useMemo(
    () => groupBy(reading.value ?? [], ({ lease }) => lease),
    [reading.value],
  );
  if (!reading.value) return <Loading {...reading} text={leasedKeys.value.progress.value} />;
  const text = parseKey(search);
  const keysOf = (id: string): Bytes[] => byLease.get(id)?.map(({ key }) => key) ?? [];
  const all = [...new Set([...ids, ...byLease.keys()])].sort();
  const found = all.filter(
    (id) =>
      id === search ||
      hexId(id).includes(withoutZeros(search)) ||
      keysOf(id).some((key) => key.includes(text)),
  );
  return (
    <>
      <StaleNotice {...reading} />
      <LeaseList ids={found} total={all.length} keysOf={keysOf} />
    </>
  );
}

interface LeaseListProps {
  readonly ids: readonly string[];
  readonly total: number;
  /** Returns the keys of a lease that the user may read. */
  readonly keysOf?: (id: string) => readonly Bytes[];
}

function LeaseList({ ids, total, keysOf = () => [] }: LeaseListProps) {
  const list = useRef<HTMLDivElement | null>(null);
  return (
    <>
      <p class="muted" aria-live="polite">
        {ids.length < total && `${number(ids.length)} of `}
        {count(total, 'lease')}
      </p>
      {ids.length > 0 && (
        <VirtualList
          items={ids}
          rowHeight={ROW_HEIGHT}
          list={list}
          row={(id) => <LeaseRow key={id} id={id} readableKeys={keysOf(id)} />}
          role="list"
          aria-label="Leases"
        />
      )}
    </>
  );
}

interface LeaseRowProps {
  readonly id: string;
  /** Shown if the lease also has keys that the user may not read. */
  readonly readableKeys: readonly Bytes[];
}

/** Each row reads its own lease, so only the visible leases are read. */
function LeaseRow({ id, readableKeys }: LeaseRowProps) {
  const reading = useRead<Lease | null>(
    (signal, last) => (last ? rereadLease(id, last, signal) : readLease(id, true, signal)),
    [access.value.readable],
    LEASE_REFRESH_MS,
  );
  const lease = reading.value;
  const keys = lease?.keys ?? readableKeys;
  const hasHiddenKeys = lease?.keys === null;
  const mayRevoke = keys.length > 0 ? keys.every((key) => mayEdit(key)) : mayEdit(ALL_KEYS);
  const first = keyToShow(keys);
  const showKeys = () =>
    showDialog(
      `Keys of lease ${hexId(id)}`,
      <div class="action">
        {hasHiddenKeys && (
          <p class="notice">
            The lease also has keys that you may not read, so you cannot revoke it.
          </p>
        )}
        {hasHiddenKeys ? <KeyList keys={keys} /> : <AllKeys id={id} />}
      </div>,
    );
  const askToRevoke = () => showDialog(`Revoke lease ${hexId(id)}`, <Revoke id={id} />);
  return (
    <div role="listitem" class="lease" style={{ height: `${ROW_HEIGHT}px` }}>
      <code>{hexId(id)}</code>
      <span class="time">
        {lease && !reading.problem && (
          <meter
            max={Math.max(lease.grantedSeconds, 1)}
            value={lease.remainingSeconds}
            aria-label="Remaining time"
          />
        )}{' '}
        <TimeLeft {...reading} />
      </span>
      {lease && (
        <>
          <span class="first-key">
            {first === undefined ? <span class="muted">no keys</span> : <KeyLink path={first} />}
          </span>
          <span class="buttons">
            {(keys.length > 1 || hasHiddenKeys) && (
              <button onClick={showKeys}>{count(keys.length, 'key')}</button>
            )}
            {mayRevoke && !hasHiddenKeys && <button onClick={askToRevoke}>Revoke</button>}
          </span>
        </>
      )}
    </div>
  );
}

/** Returns the key that stands for a lease. It is one that matches the search, if any does. */
function keyToShow(keys: readonly Bytes[]): Bytes | undefined {
  const text = parseKey(parameter('search').trim());
  return keys.find((key) => key.includes(text)) ?? keys[0];
}

/** Reads the keys for a dialog, because those in the row of a large lease can be minutes old. */
async function readKeysOf(id: string, signal?: AbortSignal): Promise<readonly Bytes[]> {
  const lease = await readLease(id, true, signal);
  if (lease?.keys === null) throw new Error('The lease has keys that you may not read.');
  return lease?.keys ?? [];
}

/** If keys were attached to the lease while the question was open, it asks again. */
function Revoke({ id }: { readonly id: string }) {
  const [attempt, setAttempt] = useState(0);
  const reading = useReadOnce((signal) => readKeysOf(id, signal), [id, attempt]);
  const keys = reading.value;
  const first = keys && keyToShow(keys);
  const revoke = async (): Promise<void> => {
    const counted = new Set(keys);
    if ((await readKeysOf(id)).every((key) => counted.has(key))) return revokeLease(id);
    setAttempt(attempt + 1);
    throw new Error('Keys were added to the lease, so it was not revoked. Check the new count.');
  };
  return (
    <DialogForm action="Revoke" isDangerous isReady={keys !== undefined} onSubmit={revoke}>
      {keys ? (
        <p>
          This deletes the lease and {count(keys.length, 'key')} immediately
          {first === undefined ? '.' : keys.length > 1 ? ', including ' : ': '}
          {first !== undefined && <code>{showKeyStart(first)}</code>}
        </p>
      ) : (
        <Loading {...reading} />
      )}
    </DialogForm>
  );
}

function AllKeys({ id }: { readonly id: string }) {
  const reading = useReadOnce((signal) => readKeysOf(id, signal), [id]);
  return reading.value ? <KeyList keys={reading.value} /> : <Loading {...reading} />;
}

function KeyList({ keys }: { readonly keys: readonly Bytes[] }) {
  return (
    <Paged items={keys} step={KEYS_PER_STEP} list={{ class: 'plain' }}>
      {(key) => (
        <li key={key}>
          <KeyLink path={key} />
        </li>
      )}
    </Paged>
  );
}
