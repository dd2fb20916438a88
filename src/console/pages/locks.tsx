import { access, mayEdit } from '../data/access.js';
import { parseKey, showKeyStart, showName } from '../data/bytes.js';
import { hexId, number } from '../data/format.js';
import { type LeasedKey, leasedKeys } from '../data/leases.js';
import {
  type Kind,
  type Participant,
  type Queue,
  readCoordination,
  release,
} from '../data/locks.js';
import { summarize } from '../data/values.js';
import { DialogButton } from '../parts/dialog.js';
import { inOrder, KeyLink, Paged, ScopeNote, SearchField } from '../parts/elements.js';
import { Loading, StaleNotice } from '../parts/freshness.js';
import { useRead } from '../parts/hooks.js';
import { LeaseLink } from '../parts/lease-time.js';
import { Link, linkTo, parameter } from '../router.js';

const QUEUES_PER_STEP = 30;
const PARTICIPANTS_PER_STEP = 10;
const SERVICES_PER_STEP = 100;

export function LocksPage() {
  return (
    <div class="page">
      <h1>Locks and elections</h1>
      <div class="toolbar">
        <SearchField label="Find names that contain" />
      </div>
      <ScopeNote />
      {access.value.readable.length > 0 && <Everything />}
    </div>
  );
}

function Everything() {
  const source = leasedKeys.value;
  const reading = useRead(
    async (signal) => readCoordination(await source.read(signal), signal),
    [source],
  );
  if (!reading.value) return <Loading {...reading} text={source.progress.value} />;
  const text = parseKey(parameter('search'));
  const queues = reading.value.queues.filter(({ name }) => name.includes(text));
  const services = reading.value.services.filter(({ key }) => key.includes(text));
  return (
    <>
      <StaleNotice {...reading} />
      {queues.length === 0 && <p class="muted">No locks or elections were found.</p>}
      <Paged items={queues} step={QUEUES_PER_STEP}>
        {(queue) => <QueueCard key={queue.kind + queue.name} {...queue} />}
      </Paged>
      <Services services={services} />
    </>
  );
}

/** For each kind of queue, its tag and what an active participant does. */
const ACTIVE: Readonly<Record<Kind, string>> = {
  lock: 'holds the lock',
  semaphore: 'holds a permit',
  'read-write lock': 'holds the lock',
  election: 'leads',
  once: 'runs the work',
  job: 'runs the job',
  unknown: '',
};

function QueueCard({ name, kind, participants }: Queue) {
  return (
    <article class="card">
      <header>
        <h3>{inOrder(showKeyStart(name))}</h3>
        <span class="tag">{kind === 'unknown' ? 'services or election' : kind}</span>
      </header>
      {kind === 'unknown' && (
        <p class="muted">
          Registered services and the candidates of etcd’s clients have the same keys, so the
          console cannot tell which these are. In an election, the first one leads.
        </p>
      )}
      <Paged items={participants} step={PARTICIPANTS_PER_STEP} list={{ class: 'queue' }}>
        {(participant) => <ParticipantRow key={participant.entry.key} {...participant} />}
      </Paged>
    </article>
  );
}

function describeStanding({ standing, kind }: Participant): string {
  if (standing === 'active') return ACTIVE[kind];
  if (standing === 'waiting') return 'waits';
  return kind === 'unknown' ? 'present' : 'first in line';
}

function ParticipantRow(participant: Participant) {
  const { kind, standing, entry, label, detail } = participant;
  const isActive = standing === 'active';
  const hasValue = (kind === 'election' || kind === 'unknown') && entry.value !== '';
  const isFirst = isActive || (kind !== 'unknown' && standing !== 'waiting');
  return (
    <li class={isActive ? 'holder' : undefined}>
      <span class={`tag ${isActive ? 'accent' : ''}`}>{describeStanding(participant)}</span>
      <span>
        {hasValue && `${summarize(entry.value)} · `}
        {detail !== undefined && `${showKeyStart(detail)} · `}
        {kind === 'unknown' ? <KeyLink path={entry.key} /> : describeClient(participant)}{' '}
        <span class="muted">
          since {label?.since.toLocaleString() ?? `revision ${number(entry.createRevision)}`}, lease
          expires <LeaseLink id={entry.lease} /> unless renewed. <Doubt {...participant} />
        </span>
      </span>
      {isFirst && mayEdit(entry.key) && <ReleaseButton {...participant} />}
    </li>
  );
}

function describeClient({ label, entry }: Participant): string {
  return label ? `Process ${label.pid} on ${showName(label.host)}` : `Client ${hexId(entry.lease)}`;
}

/** Explains what the keys do not tell about a participant. */
function Doubt({ kind, standing, blocker, mode }: Participant) {
  if (blocker !== undefined) {
    return (
      <>
        {mode ? 'It' : 'A client of the Lock service or of etcd’s libraries'} waits behind the older
        key <KeyLink path={blocker} />.
      </>
    );
  }
  if (standing !== 'unknown' || kind === 'unknown') return null;
  return 'It may wait behind a key that you may not read.';
}

function ReleaseButton(participant: Participant) {
  return (
    <DialogButton
      label="Release"
      title={`Release ${showKeyStart(participant.name)} by force`}
      action="Release it anyway"
      isDangerous
      onSubmit={() => release(participant.entry)}
    >
      <p>
        <strong>{describeClient(participant)} may still be working.</strong> The next client would
        then work at the same time. It is safer to stop the client, which releases the lock when its
        lease expires.
      </p>
    </DialogButton>
  );
}

function Services({ services }: { readonly services: readonly LeasedKey[] }) {
  return (
    <>
      <h2>Other keys with a lease</h2>
      <p class="muted">
        Each of these keys, such as a registered service, is deleted when its lease ends.
        {services.length === 0 && ' None were found.'}
      </p>
      <Paged items={services} step={SERVICES_PER_STEP} list={{ class: 'plain' }}>
        {({ key, lease }) => (
          <li key={key}>
            <KeyLink path={key} />{' '}
            <span class="muted">
              with <Link to={linkTo('leases', { search: hexId(lease) })}>lease {hexId(lease)}</Link>
            </span>
          </li>
        )}
      </Paged>
    </>
  );
}
