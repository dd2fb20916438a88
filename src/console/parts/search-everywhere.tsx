import { useEffect, useRef, useState } from 'preact/hooks';
import { messageOf } from '../data/api.js';
import { ALL_FOLLOWING, type Bytes, showKey, showKeyStart } from '../data/bytes.js';
import { ownStatus } from '../data/cluster.js';
import { number } from '../data/format.js';
import { readRange } from '../data/keys.js';
import { setParameters } from '../router.js';
import { Failure } from './status.js';

/** Keys per request: small enough that the page stays responsive while they are decoded. */
const KEYS_PER_REQUEST = 1_000;
const VALUES_PER_REQUEST = 200;
const MAX_RESULTS = 500;
/**
 * Above this many keys, a search is so expensive for the member that the user must start it
 * explicitly.
 */
const MAX_UNASKED = 100_000;

interface Progress {
  readonly seen: number;
  readonly total: number;
  readonly found: readonly Bytes[];
  readonly isOver: boolean;
}

interface SearchEverywhereProps {
  readonly text: Bytes;
  /** No key begins with the text, so it is probably part of one. */
  readonly isUrgent: boolean;
}

/** Searches all keys, or all keys and values, for a text at any position. */
export function SearchEverywhere({ text, isUrgent }: SearchEverywhereProps) {
  const [progress, setProgress] = useState<Progress | null>(null);
  const [failure, setFailure] = useState<string | null>(null);
  const stop = useRef<AbortController | null>(null);
  const cancel = (): void => stop.current?.abort();
  useEffect(() => cancel, []);

  const search = async (withValues: boolean): Promise<void> => {
    cancel();
    const { signal } = (stop.current = new AbortController());
    setFailure(null);
    try {
      for await (const step of findAll(text, withValues, signal)) setProgress(step);
    } catch (error) {
      if (signal.aborted) setProgress((last) => last && { ...last, isOver: true });
      else setFailure(messageOf(error));
    }
  };

  const startsItself = isUrgent && (ownStatus.value?.keys ?? Infinity) <= MAX_UNASKED;
  useEffect(() => {
    if (startsItself) void search(false);
  }, [startsItself]);

  return (
    <div class="everywhere">
      <div class="toolbar">
        <span class="muted">Find this text anywhere in</span>
        <button onClick={() => void search(false)}>all keys</button>
        <button onClick={() => void search(true)}>all values</button>
        {progress && !progress.isOver && (
          <button class="quiet" onClick={cancel}>
            Cancel
          </button>
        )}
      </div>
      {progress && (
        <>
          <progress
            max={Math.max(progress.total, 1)}
            value={progress.seen}
            aria-label="Keys searched"
          />
          <p class="muted" aria-live="polite">
            {number(progress.found.length)}
            {progress.found.length === MAX_RESULTS ? ' or more' : ''} found in{' '}
            {number(progress.seen)} of {number(progress.total)} keys
          </p>
          <ul class="results">
            {progress.found.map((key) => (
              <li key={key}>
                <button class="quiet" onClick={() => setParameters({ key: showKey(key) })}>
                  {showKeyStart(key)}
                </button>
              </li>
            ))}
          </ul>
        </>
      )}
      <Failure text={failure} />
    </div>
  );
}

async function* findAll(
  wanted: Bytes,
  withValues: boolean,
  signal: AbortSignal,
): AsyncGenerator<Progress, void> {
  const limit = withValues ? VALUES_PER_REQUEST : KEYS_PER_REQUEST;
  const found: Bytes[] = [];
  let seen = 0;
  let total = 0;
  for (let from: Bytes | null = '\0'; from !== null;) {
    const page = await readRange(from, ALL_FOLLOWING, { limit, keysOnly: !withValues, signal });
    total = Math.max(total, page.count + seen);
    seen += page.entries.length;
    for (const { key, value } of page.entries) {
      if (found.length < MAX_RESULTS && (key.includes(wanted) || value.includes(wanted))) {
        found.push(key);
      }
    }
    const last = page.entries.at(-1);
    from = page.hasMore && last && found.length < MAX_RESULTS ? `${last.key}\0` : null;
    yield { seen, total, found: [...found], isOver: from === null };
  }
}
