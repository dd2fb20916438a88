import { useMemo, useState } from 'preact/hooks';
import { type Bytes, encodeText, endOfPrefix, parseKey, showKey } from '../data/bytes.js';
import { CompactedError, type KeyEvent, readRange, watchKeys } from '../data/keys.js';
import { summarize } from '../data/values.js';
import { Failure, KeyLink } from '../parts/elements.js';
import { useFollowed } from '../parts/hooks.js';
import { parameter, setParameters } from '../router.js';

const MAX_EVENTS = 500;
/**
 * The page keeps the key and the value of each event so that the user can filter the events. This
 * constant limits the total size of those keys and values.
 */
const MAX_EVENT_BYTES = 32 * 1024 * 1024;

interface SeenEvent extends KeyEvent {
  readonly time: string;
}

/**
 * Returns a generator function to pass to `useFollowed`. The generator yields lists of the latest
 * changes, with the newest change first. If it is started again after an interruption, it resumes
 * after the last revision that it saw.
 */
function followChanges(prefix: Bytes) {
  const end = endOfPrefix(prefix);
  let events: readonly SeenEvent[] = [];
  /** The last revision that was seen, or 0 to begin with the current one. */
  let revision = 0;
  let isFirst = true;
  return async function* (signal: AbortSignal) {
    // Yield an empty list at once, so that the events of the previous prefix disappear even if the
    // user is not permitted to read the new prefix.
    if (isFirst) yield events;
    isFirst = false;
    revision ||= (await readRange(prefix, end, { limit: 1, keys_only: true }, signal)).revision;
    yield events;
    try {
      for await (const batch of watchKeys(prefix, end, revision + 1, signal)) {
        const time = new Date().toLocaleTimeString('en-GB');
        revision = batch.at(-1)!.entry.modRevision;
        events = newest([...batch.map((event) => ({ ...event, time })).reverse(), ...events]);
        yield events;
      }
    } catch (error) {
      if (error instanceof CompactedError) revision = 0;
      throw error;
    }
  };
}

/** Shows a live list of the changes to all keys that have a given prefix. */
export function WatchPage() {
  const prefix = parameter('prefix');
  const filter = parameter('filter');
  const follow = useMemo(() => followChanges(parseKey(prefix)), [prefix]);
  const { value: events = [], failure } = useFollowed(follow, [follow]);
  /** The events that were shown when the user paused the page. */
  const [paused, setPaused] = useState<readonly SeenEvent[] | null>(null);
  const shown = (paused ?? events).filter(
    ({ entry }) => showKey(entry.key).includes(filter) || entry.value.includes(encodeText(filter)),
  );
  return (
    <div class="page">
      <h1>Changes</h1>
      <div class="toolbar">
        <input
          type="search"
          data-shortcut="/"
          aria-label="Keys that begin with"
          placeholder="Keys that begin with …"
          defaultValue={prefix}
          spellcheck={false}
          onChange={(event) => {
            setPaused(null);
            setParameters({ prefix: event.currentTarget.value });
          }}
        />
        <input
          type="search"
          aria-label="Show only changes that contain"
          placeholder="Filter"
          value={filter}
          spellcheck={false}
          onInput={(event) => setParameters({ filter: event.currentTarget.value }, true)}
        />
        <button aria-pressed={paused !== null} onClick={() => setPaused(paused ? null : events)}>
          {paused ? 'Resume' : 'Pause'}
        </button>
      </div>
      <Failure failure={failure} />
      {shown.length === 0 && !failure && <p class="muted">Waiting for changes …</p>}
      <ol class="events" aria-label="Changes">
        {shown.map(({ time, isDelete, entry }) => (
          <li key={`${entry.modRevision} ${entry.key}`}>
            <time class="muted">{time}</time>
            <span class={`tag ${isDelete ? 'bad' : entry.version === 1 ? 'good' : ''}`}>
              {isDelete ? 'deleted' : entry.version === 1 ? 'new' : 'changed'}
            </span>
            <span>
              <KeyLink path={entry.key} />
              {!isDelete && <code>{summarize(entry.value)}</code>}
            </span>
          </li>
        ))}
      </ol>
    </div>
  );
}

/**
 * Returns the newest events, up to the limits MAX_EVENTS and MAX_EVENT_BYTES. `events` must be
 * sorted from newest to oldest.
 */
function newest(events: readonly SeenEvent[]): SeenEvent[] {
  let bytes = 0;
  return events.slice(0, MAX_EVENTS).filter(({ entry }) => {
    const hasRoom = bytes < MAX_EVENT_BYTES;
    bytes += entry.key.length + entry.value.length;
    return hasRoom;
  });
}
