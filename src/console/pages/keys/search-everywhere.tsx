import { useMemo, useState } from 'preact/hooks';
import { access } from '../../data/access.js';
import { type Bytes, showKeyStart } from '../../data/bytes.js';
import { type Position, synchronize } from '../../data/changes.js';
import { serving } from '../../data/cluster.js';
import { count, number } from '../../data/format.js';
import { Search } from '../../data/search.js';
import { Failure, inOrder } from '../../parts/elements.js';
import { StaleNotice } from '../../parts/freshness.js';
import { useRead } from '../../parts/hooks.js';
import { selectKey } from '../../router.js';

/**
 * If the cluster has more keys than this, a search is so expensive for the member that the user
 * must start it explicitly.
 */
const MAX_UNASKED = 100_000;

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
  const [chosen, setChosen] = useState<'keys' | 'values' | 'nothing' | null>(null);
  const status = serving.value?.status;
  const startsItself = hasNoPrefixMatch && status && Number(status.keys ?? 0) <= MAX_UNASKED;
  const target = chosen ?? (startsItself ? 'keys' : 'nothing');
  return (
    <div class="everywhere">
      <div class="toolbar">
        <span class="muted">Find this text anywhere in</span>
        {(['keys', 'values'] as const).map((choice) => (
          <button key={choice} aria-pressed={target === choice} onClick={() => setChosen(choice)}>
            all {choice}
          </button>
        ))}
      </div>
      {target !== 'nothing' && (
        <Results
          text={text}
          withValues={target === 'values'}
          onCancel={() => setChosen('nothing')}
        />
      )}
    </div>
  );
}

interface ResultsProps {
  readonly text: Bytes;
  readonly withValues: boolean;
  readonly onCancel: () => void;
}

function Results({ text, withValues, onCancel }: ResultsProps) {
  const search = useMemo(() => new Search(access.value.readable, text, withValues), [withValues]);
  const reading = useRead<Position>((signal, last) => synchronize(search, last, signal), [search]);
  const { keys, searched, isCut } = search.results.value;
  return (
    <>
      {reading.value ? <StaleNotice {...reading} /> : <Failure failure={reading.problem} />}
      <p class="muted toolbar" aria-live="polite">
        {number(keys.length)}
        {isCut && ' or more'} found
        {searched !== null && (
          <>
            {` in ${count(searched, 'key')} so far … `}
            <button onClick={onCancel}>Cancel</button>
          </>
        )}
      </p>
      <ul class="results">
        {keys.map((key) => (
          <li key={key}>
            <button class="quiet name" onClick={() => selectKey(key)}>
              {inOrder(showKeyStart(key))}
            </button>
          </li>
        ))}
      </ul>
    </>
  );
}
