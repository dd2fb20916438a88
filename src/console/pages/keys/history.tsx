import { useMemo, useState } from 'preact/hooks';
import { mayEdit } from '../../data/access.js';
import type { Bytes } from '../../data/bytes.js';
import { serving } from '../../data/cluster.js';
import { drafts } from '../../data/drafts.js';
import { number, size } from '../../data/format.js';
import { type KeyHistory, readHistory, type Version } from '../../data/history.js';
import { isSameVersion, type KeyEntry, NO_LEASE, readKey, saveKey } from '../../data/keys.js';
import { present } from '../../data/values.js';
import { Paged } from '../../parts/elements.js';
import { Form } from '../../parts/form.js';
import { Loading } from '../../parts/freshness.js';
import { useRead, useReadOnce } from '../../parts/hooks.js';
import { CopyButton } from './copy.js';
import { Differences } from './differences.js';
import { ViewNotes } from './editor.js';

const VERSIONS_PER_STEP = 500;

interface HistoryProps {
  readonly path: Bytes;
  readonly current: KeyEntry | null;
  readonly onRestored: (entry: KeyEntry | null) => void;
}

/** All versions of a key that the cluster has. */
export function History(props: HistoryProps) {
  const reading = useRead<KeyHistory>((signal, previous) => {
    // A compaction can remove versions that are already listed.
    const compactedAt = Number(serving.value?.status?.compact_revision ?? 0);
    const isIntact = previous && compactedAt <= Math.max(previous.compactedAt, 1);
    return readHistory(props.path, signal, isIntact ? previous : undefined);
  });
  const [selected, setSelected] = useState(Infinity);
  const history = reading.value;
  if (!history) return <Loading {...reading} />;
  const versions = history.versions.toReversed();
  const at = Math.max(
    0,
    versions.findIndex(({ revision }) => revision <= selected),
  );
  const [shown, before] = [versions[at], versions[at + 1]];
  return (
    <div class="history">
      <div class="version-list">
        <Paged items={versions} step={VERSIONS_PER_STEP} list={{ 'aria-label': 'Versions' }}>
          {({ revision, kind, sizeBytes }) => (
            <li key={revision}>
              <button
                class="quiet"
                aria-pressed={revision === shown?.revision}
                onClick={() => setSelected(revision)}
              >
                <span>Revision {number(revision)}</span>
                <span class="muted">{kind === 'deleted' ? 'deleted' : size(sizeBytes)}</span>
              </button>
            </li>
          )}
        </Paged>
      </div>
      {shown && (
        <VersionView key={shown.revision} {...props} {...{ history, version: shown, before }} />
      )}
      <p class="muted">
        {versions.length === 0 && 'The cluster has no version of this key. '}
        {history.compactedAt > 0
          ? `Versions that were replaced or deleted by revision ${number(history.compactedAt)} ` +
            'were compacted, and are missing here.'
          : 'Nothing was compacted.'}
        {reading.problem && ` The newest versions may be missing. ${reading.problem}`}
      </p>
    </div>
  );
}

interface VersionViewProps extends HistoryProps {
  readonly history: KeyHistory;
  readonly version: Version;
  /** The preceding version, if the cluster has it. */
  readonly before: Version | undefined;
}

function VersionView({ path, current, onRestored, history, version, before }: VersionViewProps) {
  const hasPredecessor = before !== undefined && version.kind !== 'created';
  const read = ({ revision }: Version, signal: AbortSignal) =>
    readKey(path, signal, Math.max(revision, history.compactedAt));
  const reading = useReadOnce(
    async (signal) => ({
      entry: await read(version, signal),
      old: hasPredecessor ? await read(before, signal) : null,
    }),
    [history.compactedAt],
  );
  /** What the key held when the user selected this version. */
  const [seen, setSeen] = useState(current);
  if (!reading.value) return <Loading {...reading} />;
  const { entry, old } = reading.value;
  // A deletion has no value, so it shows and restores the value that it deleted.
  const restorable = entry ?? old;
  return (
    <section>
      <h2>{titleFor(version, before !== undefined)}</h2>
      {restorable && restorable.modRevision !== current?.modRevision && mayEdit(path) && (
        <Restore
          action={entry ? 'Restore this version' : 'Restore the deleted value'}
          entry={restorable}
          current={current}
          onRestored={onRestored}
          onAccept={isSameVersion(seen, current) ? undefined : () => setSeen(current)}
        />
      )}
      {entry && old && <Differences before={old.value} after={entry.value} />}
      {restorable && <WholeValue entry={restorable} />}
    </section>
  );
}

function titleFor({ kind }: Version, hasOlder: boolean): string {
  if (kind === 'deleted') return 'Deleted';
  if (kind === 'created') return hasOlder ? 'Created again' : 'First value';
  return hasOlder ? 'Changes in this revision' : 'Oldest version that is kept';
}

function WholeValue({ entry }: { readonly entry: KeyEntry }) {
  const shown = useMemo(() => present(entry.value), [entry]);
  const title = `Contents at revision ${number(entry.modRevision)}`;
  return (
    <>
      <div class="toolbar">
        <h3>{title}</h3>
        <span class="tag">{shown.view.format}</span>
        <CopyButton shown={shown} />
      </div>
      <textarea aria-label={title} rows={10} readOnly value={shown.text} />
      <ViewNotes shown={shown} />
    </>
  );
}

interface RestoreProps extends Omit<HistoryProps, 'path'> {
  readonly action: string;
  readonly entry: KeyEntry;
  /** Present if the user must first accept that the restore replaces a newer write. */
  readonly onAccept: (() => void) | undefined;
}

function Restore({ action, entry, current, onRestored, onAccept }: RestoreProps) {
  if (onAccept) {
    return (
      <p class="notice toolbar" role="alert">
        Another client changed this key after you selected this version.
        <button onClick={onAccept}>Continue anyway</button>
      </p>
    );
  }
  if (drafts.value.edits.has(entry.key)) {
    return <p class="notice">To restore this version, first save or discard your draft.</p>;
  }
  const restore = async (): Promise<void> => {
    const written = await saveKey(entry.key, entry.value, current);
    if (!written.isSaved) {
      throw new Error('The key has just changed. Look at the new version first.');
    }
    onRestored(written.entry);
  };
  const losesLease = entry.lease !== NO_LEASE && (current?.lease ?? NO_LEASE) === NO_LEASE;
  return (
    <Form action={action} onSubmit={restore}>
      {losesLease && (
        <p class="muted">This version had a lease. The restored key will not expire.</p>
      )}
    </Form>
  );
}
