import { useEffect, useRef, useState } from 'preact/hooks';
import { ALL_FOLLOWING, type Bytes, showKey, showKeyStart } from '../data/bytes.js';
import { serving } from '../data/cluster.js';
import { count, number } from '../data/format.js';
import { readRange } from '../data/keys.js';
import { setParameters } from '../router.js';
import { Failure } from './elements.js';
import { useAction } from './hooks.js';

/** This number is small enough that the page stays responsive while it decodes a response. */
const KEYS_PER_REQUEST = 1_000;
const VALUES_PER_REQUEST = 200;
const MAX_RESULTS = 500;
/**
 * If the cluster has more keys than this, a search is so expensive for the member that the user
 * must start it explicitly.
 */
const MAX_UNASKED = 100_000;

interface Progress {
  readonly seen: number;
  readonly total: number;
  readonly found: readonly Bytes[];
}

interface SearchEverywhereProps {
  readonly text: Bytes;
  /**
   * True if no key begins with `text`. The user is then probably looking for text in the middle of
   * a key.
   */
  readonly hasNoPrefixMatch: boolean;
}

/** Searches all keys, and optionally their values, for the substring `text`. */
export function SearchEverywhere({ text, hasNoPrefixMatch }: SearchEverywhereProps) {
  const [progress, setProgress] = useState<Progress | null>(null);
  const { run, isBusy, failure } = useAction();
  const stop = useRef<AbortController | null>(null);
  const cancel = (): void => stop.current?.abort();
  useEffect(() => cancel, []);

  const search = (withValues: boolean): void =>
    run(async () => {
      const { signal } = (stop.current = new AbortController());
      try {
        for await (const step of findAll(text, withValues, signal)) setProgress(step);
      } catch (error) {
        if (!signal.aborted) throw error;
      }
    });

  const status = serving.value?.status;
  const startsItself = hasNoPrefixMatch && status && Number(status.keys ?? 0) <= MAX_UNASKED;
  useEffect(() => {
    if (startsItself && !isBusy) search(false);
  }, [startsItself]);

  return (
    <div class="everywhere">
      <div class="toolbar">
        <span class="muted">Find this text anywhere in</span>
        <button disabled={isBusy} onClick={() => search(false)}>
          all keys
        </button>
        <button disabled={isBusy} onClick={() => search(true)}>
          all values
        </button>
        {isBusy && (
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
            {describeProgress(progress)}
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
      <Failure failure={failure} />
    </div>
  );
}

function describeProgress({ found, seen, total }: Progress): string {
  const more = found.length === MAX_RESULTS ? ' or more' : '';
  return `${found.length}${more} found in ${number(seen)} of ${count(total, 'key')}`;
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
    const page = await readRange(from, ALL_FOLLOWING, { limit, keys_only: !withValues }, signal);
    total = Math.max(total, page.count + seen);
    seen += page.entries.length;
    for (const { key, value } of page.entries) {
      if (found.length < MAX_RESULTS && (key.includes(wanted) || value.includes(wanted))) {
        found.push(key);
      }
    }
    const last = page.entries.at(-1);
    from = page.hasMore && last && found.length < MAX_RESULTS ? `${last.key}\0` : null;
    yield { seen, total, found };
  }
}
