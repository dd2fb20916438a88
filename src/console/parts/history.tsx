import { useState } from 'preact/hooks';
import type { Bytes } from '../data/bytes.js';
import { serving } from '../data/cluster.js';
import { number, size } from '../data/format.js';
import { type KeyEntry, readHistory, saveKey } from '../data/keys.js';
import { detectFormat, present } from '../data/values.js';
import { Form, isReadOnly } from './dialog.js';
import { Differences } from './differences.js';
import { Loading } from './elements.js';
import { useLoaded } from './hooks.js';

const MAX_VERSIONS = 200;

interface HistoryProps {
  readonly path: Bytes;
  readonly current: KeyEntry | null;
  readonly onRestored: () => void;
}

/** The versions of a key since the last compaction. */
export function History({ path, current, onRestored }: HistoryProps) {
  const compacted = Number(serving.value?.status?.compact_revision ?? 0);
  const lastRevision = current?.modRevision ?? Infinity;
  const { value: versions, failure } = useLoaded(
    (signal) => readHistory(path, compacted, lastRevision, MAX_VERSIONS, signal),
    [lastRevision, compacted],
  );
  const [selected, setSelected] = useState(Infinity);
  if (failure || !versions) return <Loading failure={failure} />;
  const older = versions.filter(({ entry }) => entry.modRevision <= selected);
  const [shown, before] = older.length > 0 ? older : versions;
  const restore = async (value: Bytes): Promise<void> => {
    const { isSaved } = await saveKey(path, value, current);
    if (!isSaved) throw new Error('The key has just changed. Look at the new version first.');
    onRestored();
  };
  const isFirst = !before || before.isDelete;
  return (
    <div class="history">
      <ol aria-label="Versions">
        {versions.map(({ entry, isDelete }) => (
          <li key={entry.modRevision}>
            <button
              class="quiet"
              aria-pressed={entry === shown?.entry}
              onClick={() => setSelected(entry.modRevision)}
            >
              <span>Revision {number(entry.modRevision)}</span>
              <span class="muted">{isDelete ? 'deleted' : size(entry.value.length)}</span>
            </button>
          </li>
        ))}
      </ol>
      {shown && (
        <section>
          <h2>
            {shown.isDelete ? 'Deleted' : isFirst ? 'First value' : 'Changes in this revision'}
          </h2>
          <Differences before={toText(before?.entry.value)} after={toText(shown.entry.value)} />
          {!shown.isDelete && shown.entry.modRevision !== lastRevision && !isReadOnly && (
            <Form action="Restore this version" onSubmit={() => restore(shown.entry.value)} />
          )}
        </section>
      )}
      <p class="muted">
        {versions.length === 0 && 'There are no earlier versions. '}
        {versions.length === MAX_VERSIONS && `Only the latest ${MAX_VERSIONS} versions are shown. `}
        {compacted > 0 && `Versions before revision ${number(compacted)} were compacted.`}
      </p>
    </div>
  );
}

function toText(value: Bytes = ''): string {
  return present(value, detectFormat(value)).text;
}
