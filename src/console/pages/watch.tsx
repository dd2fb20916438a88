import { useEffect, useRef, useState } from 'preact/hooks';
import { messageOf } from '../data/api.js';
import { parseKey, showKey, showKeyStart } from '../data/bytes.js';
import { CompactedError, type KeyEvent, prefixRange, readRange, watchKeys } from '../data/keys.js';
import { summary } from '../data/values.js';
import { useFollowed } from '../parts/hooks.js';
import { Failure } from '../parts/status.js';
import { Link, linkTo, parameter, setParameters } from '../router.js';

const MAX_EVENTS = 500;
/** The maximum total size of the events' keys and values, which are kept for filtering. */
const MAX_EVENT_BYTES = 32 * 1024 * 1024;

interface SeenEvent extends KeyEvent {
  readonly number: number;
  readonly time: string;
}

/** The changes of all keys with a prefix, as they happen. */
export function WatchPage() {
  const prefix = parameter('prefix');
  const filter = parameter('filter');
  const [events, setEvents] = useState<readonly SeenEvent[]>([]);
  const [isPaused, setPaused] = useState(false);
  const [failure, setFailure] = useState<string | null>(null);
  /** Events that arrive while the page is paused. */
  const held = useRef<SeenEvent[]>([]);
  const pausedNow = useRef(false);
  pausedNow.current = isPaused;

  /** The first revision that is not shown yet. 0: from now on. */
  const fromRevision = useRef(0);
  const lastNumber = useRef(0);

  useEffect(() => {
    fromRevision.current = 0;
    held.current = [];
    setEvents([]);
    setFailure(null);
  }, [prefix]);
  const follow = async (signal: AbortSignal): Promise<void> => {
    const range = prefixRange(parseKey(prefix));
    try {
      if (fromRevision.current === 0) {
        const { revision } = await readRange(range.key, range.end, { countOnly: true, signal });
        fromRevision.current = revision + 1;
      }
      setFailure(null);
      for await (const batch of watchKeys(
        { ...range, fromRevision: fromRevision.current },
        signal,
      )) {
        const time = new Date().toLocaleTimeString('en-GB');
        const seen = batch
          .map((event) => ({ ...event, number: lastNumber.current++, time }))
          .reverse();
        fromRevision.current = (seen[0]?.entry.modRevision ?? 0) + 1;
        held.current = newest([...seen, ...held.current]);
        if (!pausedNow.current) setEvents(held.current);
      }
    } catch (error) {
      if (error instanceof CompactedError) fromRevision.current = 0;
      if (!signal.aborted) setFailure(messageOf(error));
    }
  };
  useFollowed(follow, [prefix]);

  const shown = events.filter(
    ({ entry }) => filter === '' || `${showKey(entry.key)} ${entry.value}`.includes(filter),
  );
  const togglePause = (): void => {
    if (isPaused) setEvents(held.current);
    setPaused(!isPaused);
  };
  return (
    <div class="page">
      <h1>Changes</h1>
      <div class="toolbar">
        <input
          type="search"
          data-shortcut="/"
          aria-label="Keys that begin with"
          placeholder="Keys that begin with …"
          value={prefix}
          spellcheck={false}
          onChange={(event) => setParameters({ prefix: event.currentTarget.value })}
        />
        <input
          type="search"
          aria-label="Show only changes that contain"
          placeholder="Filter"
          value={filter}
          spellcheck={false}
          onInput={(event) => setParameters({ filter: event.currentTarget.value }, true)}
        />
        <button aria-pressed={isPaused} onClick={togglePause}>
          {isPaused ? 'Continue' : 'Pause'}
        </button>
      </div>
      <Failure text={failure} />
      {shown.length === 0 && failure === null && <p class="muted">Waiting for changes …</p>}
      <ol class="events" aria-label="Changes">
        {shown.map(({ number, time, isDelete, entry }) => (
          <li key={number}>
            <time class="muted">{time}</time>
            <span class={`tag ${isDelete ? 'bad' : entry.version === 1 ? 'good' : ''}`}>
              {isDelete ? 'deleted' : entry.version === 1 ? 'new' : 'changed'}
            </span>
            <span>
              <Link to={linkTo('keys', { key: showKey(entry.key) })}>
                {showKeyStart(entry.key)}
              </Link>
              {!isDelete && <code>{summary(entry.value)}</code>}
            </span>
          </li>
        ))}
      </ol>
    </div>
  );
}

/** @param events the newest first */
function newest(events: readonly SeenEvent[]): SeenEvent[] {
  let bytes = 0;
  return events.slice(0, MAX_EVENTS).filter(({ entry }) => {
    const hasRoom = bytes < MAX_EVENT_BYTES;
    bytes += entry.key.length + entry.value.length;
    return hasRoom;
  });
}
