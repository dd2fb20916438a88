import { useState } from 'preact/hooks';
import { showKeyStart } from '../data/bytes.js';
import { count, duration, hexId } from '../data/format.js';
import { deleteKey, type KeyEntry } from '../data/keys.js';
import { type LeaseDetails, type Participant, readCoordination } from '../data/leases.js';
import { summarize } from '../data/values.js';
import { DialogButton, openDialog } from '../parts/dialog.js';
import { Failure, KeyLink, Loading } from '../parts/elements.js';
import { useLoaded } from '../parts/hooks.js';
import { Link, linkTo } from '../router.js';

const REFRESH_MS = 2_000;

export function LocksPage() {
  const [leases] = useState(() => new Map<string, LeaseDetails>());
  const { value, failure } = useLoaded(
    (signal) => readCoordination(leases, signal),
    [openDialog.value],
    REFRESH_MS,
  );
  if (!value) return <Loading failure={failure} />;
  const { queues, registrations, unread } = value;
  return (
    <div class="page">
      <h1>Locks and elections</h1>
      <Failure failure={failure} />
      {unread > 0 && <p class="notice">Searching {count(unread, 'more lease')} for locks …</p>}
      {queues.length === 0 && (
        <p class="muted">
          There are no locks or elections. Try <code>raftkv lock my-lock sleep 60</code> in a
          terminal.
        </p>
      )}
      {queues.map(([id, participants]) => (
        <Queue key={id} participants={participants} />
      ))}
      <h2>Services</h2>
      <p class="muted">
        Each of these keys is deleted when its client stops renewing the lease.
        {registrations.length === 0 && ' There are none.'}
      </p>
      <ul class="plain">
        {registrations.map(({ key, lease }) => (
          <li key={key}>
            <KeyLink path={key} />{' '}
            <span class="muted">
              deleted after {duration(lease.grantedSeconds)} without renewal
            </span>
          </li>
        ))}
      </ul>
    </div>
  );
}

const HOLDS = { lock: 'holds the lock', election: 'leads', once: 'runs the work' };

function Queue({ participants: [holder, ...waiting] }: { readonly participants: Participant[] }) {
  if (!holder) return null;
  return (
    <article class="card">
      <header>
        <h3>{showKeyStart(holder.name)}</h3>
        <span class="tag">{holder.kind}</span>
      </header>
      <ol class="queue">
        <li class="holder">
          <span class="tag accent">{HOLDS[holder.kind]}</span>
          {describeClient(holder)}
          <DialogButton
            label="Release"
            title="Release by force"
            action="Release it anyway"
            isDangerous
            onSubmit={() => release(holder.entry)}
          >
            <p>
              <strong>The client may still be working.</strong> The next client in the queue would
              then work at the same time. It is safer to stop the client, which releases the lock
              when its lease expires.
            </p>
          </DialogButton>
        </li>
        {waiting.map((waiter) => (
          <li key={waiter.key}>
            <span class="tag">waits</span>
            {describeClient(waiter)}
          </li>
        ))}
      </ol>
    </article>
  );
}

/**
 * The time at which this page first saw each key. The page uses it to estimate the age of keys that
 * etcd's clients have written, because those clients store no timestamps.
 */
const firstSeen = new Map<string, number>();

function describeClient({ key, kind, entry, lease, label }: Participant) {
  if (!firstSeen.has(key)) firstSeen.set(key, Date.now());
  const seconds = (Date.now() - firstSeen.get(key)!) / 1000;
  const seenFor = seconds >= 10 ? ` (more than ${duration(seconds)})` : '';
  const since = label?.since.toLocaleString() ?? `revision ${entry.createRevision}${seenFor}`;
  const id = hexId(lease.id);
  return (
    <span>
      {kind === 'election' && entry.value !== '' && `${summarize(entry.value)} · `}
      {label ? `Process ${label.pid} on ${label.host} ` : `Client ${id} `}
      <span class="muted">
        since {since}, <Link to={linkTo('leases', { lease: id })}>lease</Link> expires in{' '}
        {duration(lease.remainingSeconds)} unless renewed
      </span>
    </span>
  );
}

async function release(seen: KeyEntry): Promise<void> {
  const { entry } = await deleteKey(seen);
  // If the deletion failed only because the key was modified, try again. The leader of an election
  // may change its value at any time.
  if (entry?.createRevision === seen.createRevision) await release(entry);
}
