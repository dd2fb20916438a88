import { signal } from '@preact/signals';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { access } from '../data/access.js';
import { parseKey } from '../data/bytes.js';
import {
  type Change,
  type ChangeLog,
  changeLogFor,
  type Gap,
  isGap,
  type Log,
  matcherFor,
} from '../data/change-log.js';
import { count, number } from '../data/format.js';
import { within, withPrefix } from '../data/ranges.js';
import { perSession } from '../data/session.js';
import { describeRange } from '../data/users.js';
import { summarize } from '../data/values.js';
import { KeyLink, ScopeNote, SearchField } from '../parts/elements.js';
import { Loading, StaleNotice } from '../parts/freshness.js';
import { useLive } from '../parts/hooks.js';
import { parameter, setParameters } from '../router.js';

const ROWS_PER_STEP = 500;

/** The query parameters that this page had last. */
export const lastWatch = perSession(() => signal({}));

/** What was shown when the user paused a list. Its log continues in the meantime. */
const lastPause = perSession(() =>
  signal<{ readonly log: ChangeLog; readonly shown: Log } | null>(null),
);

/** Shows a live list of the changes to all keys that have a given prefix. */
export function WatchPage() {
  const prefix = parameter('prefix');
  const filter = parameter('filter');
  /** The text in the field. It becomes the prefix when the user confirms it. */
  const [typed, setTyped] = useState(prefix);
  useEffect(() => setTyped(prefix), [prefix]);
  useEffect(() => void (lastWatch.value.value = { prefix, filter }), [prefix, filter]);
  const log = useMemo(() => changeLogFor(parseKey(prefix)), [prefix]);
  log.scope = within(access.value.readable, withPrefix(parseKey(prefix)));
  log.filter = filter;
  return (
    <div class="page">
      <h1>Changes</h1>
      <div class="toolbar">
        <input
          type="search"
          data-shortcut="/"
          aria-label="Keys that begin with"
          placeholder="Keys that begin with …"
          value={typed}
          spellcheck={false}
          onInput={(event) => setTyped(event.currentTarget.value)}
          onChange={(event) => setParameters({ prefix: event.currentTarget.value })}
        />
        <SearchField label="Filter" name="filter" />
      </div>
      <ScopeNote />
      {log.scope.length > 0 ? (
        <Changes key={prefix} log={log} prefix={prefix} filter={filter} />
      ) : (
        prefix !== '' && <p>You may not read keys that begin with this text.</p>
      )}
    </div>
  );
}

interface ChangesProps {
  readonly log: ChangeLog;
  readonly prefix: string;
  readonly filter: string;
}

function Changes({ log, prefix, filter }: ChangesProps) {
  const reading = useLive(log.live);
  const pause = lastPause.value;
  const paused = pause.value?.log === log ? pause.value.shown : null;
  const shown = paused ?? reading.value;
  if (!shown) return <Loading {...reading} />;
  return (
    <>
      <StaleNotice {...reading} />
      <div class="toolbar">
        <p class="muted space">
          {paused ? 'Paused. Changes' : 'Watching changes'} of{' '}
          {prefix === '' ? (
            'all keys that you may read'
          ) : (
            <code>{describeRange(withPrefix(parseKey(prefix)))}</code>
          )}{' '}
          after revision {number(shown.start)}. Times tell when a change arrived here, not when it
          was made.
        </p>
        <button
          aria-pressed={paused !== null}
          onClick={() => (pause.value = paused ? null : { log, shown })}
        >
          {paused ? 'Resume' : 'Pause'}
        </button>
      </div>
      <Rows {...shown} filter={filter} />
    </>
  );
}

interface RowsProps extends Pick<Log, 'rows' | 'dropped'> {
  readonly filter: string;
}

/** Shows the newest changes that match the filter, and all gaps. */
function Rows({ rows, dropped, filter }: RowsProps) {
  const [limit, setLimit] = useState(ROWS_PER_STEP);
  const matching = useMemo(() => {
    const matches = matcherFor(filter);
    return rows.filter((row) => isGap(row) || matches(row)).reverse();
  }, [rows, filter]);
  const olderGaps = matching.slice(limit).filter(isGap);
  const hidden = matching.length - limit - olderGaps.length;
  return (
    <>
      {matching.length === 0 && (
        <p class="muted">
          {rows.length === 0
            ? 'Waiting for changes …'
            : 'No change in the list matches the filter.'}
        </p>
      )}
      <ol class="events" aria-label="Changes">
        {matching
          .slice(0, limit)
          .map((row) =>
            isGap(row) ? <GapRow key={row} {...row} /> : <ChangeRow key={row} change={row} />,
          )}
        {hidden > 0 && (
          <li class="notice toolbar">
            Not shown: {count(hidden, 'older change')}. The filter searches them too.
            <button onClick={() => setLimit(limit + ROWS_PER_STEP)}>Show more</button>
          </li>
        )}
        {olderGaps.map((gap) => (
          <GapRow key={gap} {...gap} />
        ))}
        {dropped.count > 0 && (
          <li class="notice">
            <strong>Gap.</strong> To save memory, this page dropped{' '}
            {count(dropped.count, 'older change')}, up to revision {number(dropped.upTo)}.
          </li>
        )}
      </ol>
    </>
  );
}

function GapRow({ explanation }: Gap) {
  return (
    <li class="notice">
      <strong>Gap.</strong> {explanation}
    </li>
  );
}

function ChangeRow({ change }: { readonly change: Change }) {
  // A busy list is rendered twice a second, and most of its rows stay the same.
  return useMemo(() => {
    const { arrivedAt, isDelete, entry } = change;
    const [kind, color] = describeKind(change);
    return (
      <li class="change">
        <span class="muted when">
          <span>revision {number(entry.modRevision)}</span>{' '}
          <time>arrived {new Date(arrivedAt).toLocaleTimeString('en-GB')}</time>
        </span>
        <span class={`tag ${color}`}>{kind}</span>
        <span class="what">
          <KeyLink path={entry.key} />
          {!isDelete && <code>{summarize(entry.value)}</code>}
        </span>
      </li>
    );
  }, [change]);
}

/** Returns a word and the CSS class of its color. */
function describeKind({ isDelete, entry }: Change): readonly [string, string] {
  if (isDelete) return ['deleted', 'bad'];
  return entry.version === 1 ? ['new', 'good'] : ['changed', ''];
}
