import { useState } from 'preact/hooks';
import { showKey, showKeyStart } from '../data/bytes.js';
import { count, hexId } from '../data/cluster.js';
import { duration } from '../data/format.js';
import { deleteKey } from '../data/keys.js';
import { CoordinationReader, type LockQueue, type Participant } from '../data/leases.js';
import { isReadOnly } from '../data/settings.js';
import { summary } from '../data/values.js';
import { FormDialog } from '../parts/dialog.js';
import { useLoaded } from '../parts/hooks.js';
import { Failure, LoadingPage } from '../parts/status.js';
import { Link, linkTo } from '../router.js';

const REFRESH_MS = 2_000;

/** The time at which this page first saw each key. etcd's clients store no timestamps. */
const firstSeen = new Map<string, number>();

const HOLDS = { lock: 'holds the lock', election: 'leads', once: 'runs the work' };

export function LocksPage() {
  const [reader] = useState(() => new CoordinationReader());
  const { value, failure, reload } = useLoaded((signal) => reader.read(signal), [], REFRESH_MS);
  const [released, setReleased] = useState<Participant | null>(null);
  if (value === null) return <LoadingPage failure={failure} />;
  const { queues, registrations, unread } = value;
  return (
    <div class="page">
      <h1>Locks and elections</h1>
      <Failure text={failure} />
      {unread > 0 && (
        <p class="notice">{count(unread, 'more lease')} will be searched for locks …</p>
      )}
      {queues.length === 0 && (
        <p class="muted">
          Nobody holds a lock or leads. Try <code>raftkv lock my-lock sleep 60</code> in a terminal.
        </p>
      )}
      {queues.map((queue) => (
        <QueueCard key={`${queue.kind} ${queue.name}`} queue={queue} onRelease={setReleased} />
      ))}
      <h2>Services</h2>
      <p class="muted">
        Keys that are deleted when their owner stops renewing their lease.
        {registrations.length === 0 && ' There are none.'}
      </p>
      <ul class="plain">
        {registrations.map(({ key, lease }) => (
          <li key={key}>
            <Link to={linkTo('keys', { key: showKey(key) })}>{showKeyStart(key)}</Link>{' '}
            <span class="muted">
              deleted after {duration(lease.grantedSeconds)} without renewal
            </span>
          </li>
        ))}
      </ul>
      {released && (
        <Release
          participant={released}
          onClose={() => {
            setReleased(null);
            reload();
          }}
        />
      )}
    </div>
  );
}

interface QueueCardProps {
  readonly queue: LockQueue;
  readonly onRelease: (participant: Participant) => void;
}

function QueueCard({ queue: { kind, name, participants }, onRelease }: QueueCardProps) {
  const [holder, ...waiting] = participants;
  if (!holder) return null;
  return (
    <article class="card">
      <header>
        <h3>{showKeyStart(name)}</h3>
        <span class="tag">{kind}</span>
      </header>
      <ol class="queue">
        <li class="holder">
          <span class="tag accent">{HOLDS[kind]}</span>
          <Client key={holder.entry.key} kind={kind} participant={holder} />
          {!isReadOnly && <button onClick={() => onRelease(holder)}>Release</button>}
        </li>
        {waiting.map((one) => (
          <li key={one.entry.key}>
            <span class="tag">waits</span>
            <Client kind={kind} participant={one} />
          </li>
        ))}
      </ol>
    </article>
  );
}

interface ClientProps {
  readonly kind: LockQueue['kind'];
  readonly participant: Participant;
}

function Client({ kind, participant: { entry, lease, label } }: ClientProps) {
  const [seenAt] = useState(() => {
    const known = firstSeen.get(entry.key) ?? Date.now();
    firstSeen.set(entry.key, known);
    return known;
  });
  const seconds = (Date.now() - seenAt) / 1000;
  const seenFor = seconds >= 10 ? ` (more than ${duration(seconds)})` : '';
  const since = label?.since.toLocaleString() ?? `revision ${entry.createRevision}${seenFor}`;
  const client = label ? `Process ${label.pid} on ${label.host}` : `Client ${hexId(lease.id)}`;
  const leasePage = linkTo('leases', { lease: hexId(lease.id) });
  const hasValue = kind === 'election' && entry.value !== '';
  const remaining = duration(lease.remainingSeconds);
  return (
    <span>
      {hasValue ? `${summary(entry.value)} · ${client}` : client}{' '}
      <span class="muted">
        since {since}, <Link to={leasePage}>lease</Link> ends in {remaining} unless renewed
      </span>
    </span>
  );
}

function Release({
  participant: { entry },
  onClose,
}: {
  readonly participant: Participant;
  readonly onClose: () => void;
}) {
  const release = async (): Promise<void> => {
    let result = await deleteKey(entry.key, entry.modRevision);
    // The leader of an election may change its value at any time.
    while (!result.isSaved && result.current?.createRevision === entry.createRevision) {
      result = await deleteKey(entry.key, result.current.modRevision);
    }
  };
  return (
    <FormDialog
      title="Release by force"
      onClose={onClose}
      action="Release it anyway"
      isDangerous
      onSubmit={release}
    >
      <p>
        <strong>The client may still be working</strong>, and is not informed. The next one in the
        queue then works at the same time. Stop the client first; its lock is released when its
        lease ends.
      </p>
    </FormDialog>
  );
}
