import { useState } from 'preact/hooks';
import type { Bytes } from '../data/bytes.js';
import { ownStatus } from '../data/cluster.js';
import { number, size } from '../data/format.js';
import { type KeyEntry, type KeyEvent, readHistory, saveKey } from '../data/keys.js';
import { isReadOnly } from '../data/settings.js';
import { formatOf, present } from '../data/values.js';
import { ActionForm } from './dialog.js';
import { Differences } from './differences.js';
import { useLoaded } from './hooks.js';

const MAX_VERSIONS = 200;

interface HistoryProps {
  readonly path: Bytes;
  readonly current: KeyEntry | null;
  readonly onRestored: () => void;
}

/** The versions of a key since the last compaction. */
export function History({ path, current, onRestored }: HistoryProps) {
  const compacted = ownStatus.value?.compactRevision ?? -1;
  const { value: versions, failure } = useLoaded(
    (signal) => readHistory(path, compacted, current?.modRevision ?? 0, MAX_VERSIONS, signal),
    [path, current?.modRevision, compacted],
  );
  const [selected, setSelected] = useState<number | null>(null);
  if (failure !== null) return <p class="failure">{failure}</p>;
  if (versions === null) return <p class="muted">Loading …</p>;
  const at = Math.max(
    versions.findIndex(({ entry }) => entry.modRevision === selected),
    0,
  );
  const shown = versions[at];
  return (
    <div class="history">
      <ol aria-label="Versions">
        {versions.map((version, position) => (
          <li key={version.entry.modRevision}>
            <button
              class="quiet"
              aria-pressed={position === at}
              onClick={() => setSelected(version.entry.modRevision)}
            >
              <span>Revision {number(version.entry.modRevision)}</span>
              <span class="muted">
                {version.isDelete ? 'deleted' : size(version.entry.value.length)}
              </span>
            </button>
          </li>
        ))}
      </ol>
      {shown && (
        <Version
          shown={shown}
          before={versions[at + 1]}
          path={path}
          current={current}
          onRestored={onRestored}
        />
      )}
      <p class="muted">
        {versions.length === 0 ? 'There are no earlier versions. ' : ''}
        {versions.length === MAX_VERSIONS
          ? `Only the latest ${MAX_VERSIONS} versions are shown. `
          : ''}
        {compacted > 0 ? `Versions before revision ${number(compacted)} were compacted.` : ''}
      </p>
    </div>
  );
}

interface VersionProps extends HistoryProps {
  readonly shown: KeyEvent;
  readonly before: KeyEvent | undefined;
}

function Version({ shown: { entry, isDelete }, before, path, current, onRestored }: VersionProps) {
  const restore = async (): Promise<void> => {
    const result = await saveKey(path, entry.value, current?.modRevision ?? 0, current?.lease);
    if (!result.isSaved) {
      throw new Error('The key has just changed. Look at the new version first.');
    }
    onRestored();
  };
  const textOf = (value: Bytes): string => present(value, formatOf(value)).text;
  const isCurrent = entry.modRevision === current?.modRevision;
  return (
    <section>
      <h2>
        {isDelete
          ? 'Deleted'
          : before && !before.isDelete
            ? 'Changes in this revision'
            : 'First value'}
      </h2>
      <Differences
        before={before && !before.isDelete ? textOf(before.entry.value) : ''}
        after={textOf(entry.value)}
      />
      {!isDelete && !isCurrent && !isReadOnly && (
        <ActionForm action="Restore this version" onSubmit={restore} />
      )}
    </section>
  );
}
