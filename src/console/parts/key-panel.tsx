import { useEffect, useMemo, useState } from 'preact/hooks';
import { call, messageOf } from '../data/api.js';
import { type Bytes, parseKey, showKey } from '../data/bytes.js';
import { hexId } from '../data/cluster.js';
import { duration, number, size } from '../data/format.js';
import {
  deleteKey,
  followKey,
  type KeyEntry,
  type KeyState,
  renameKey,
  saveKey,
} from '../data/keys.js';
import { isReadOnly } from '../data/settings.js';
import { type Format, formatOf, FORMATS, present } from '../data/values.js';
import { Link, linkTo, setParameters } from '../router.js';
import { FormDialog, textIn } from './dialog.js';
import { Differences } from './differences.js';
import { Fact } from './fact.js';
import { History } from './history.js';
import { useFollowed, useLoaded } from './hooks.js';
import { Failure } from './status.js';

/** `current` is undefined until the key is read, and null if it does not exist. */
function useKey(path: Bytes) {
  const [state, setState] = useState<KeyState | null>(null);
  const [failure, setFailure] = useState<string | null>(null);
  const follow = async (signal: AbortSignal): Promise<void> => {
    try {
      for await (const next of followKey(path, signal)) {
        setState(next);
        setFailure(null);
      }
    } catch (error) {
      if (!signal.aborted) setFailure(messageOf(error));
    }
  };
  useFollowed(follow, [path]);
  /** Adopts the key's state from the response to a write, unless a newer state is known. */
  const onSeen = (next: KeyState): void =>
    setState((last) => (last && last.revision >= next.revision ? last : next));
  return { current: state?.entry, failure, onSeen };
}

/** Shows one key. The page is keyed by the path, so that another key gets new state. */
export function KeyPanel({ path }: { readonly path: Bytes }) {
  const { current, failure, onSeen } = useKey(path);
  const [view, setView] = useState<'value' | 'history'>('value');
  /** The open dialog, with the version of the key for which it was opened. */
  const [dialog, setDialog] = useState<{
    readonly kind: 'rename' | 'delete';
    readonly entry: KeyEntry;
  } | null>(null);
  const close = (): void => setDialog(null);
  const leave = (): void => setParameters({ key: null });
  return (
    <article class="key-panel">
      <header>
        <h1>{showKey(path)}</h1>
        <button
          class="quiet"
          aria-label="Close"
          title="Close (Esc)"
          data-shortcut="Escape"
          onClick={leave}
        >
          ✕
        </button>
      </header>
      <Failure text={failure} />
      {current === undefined && failure === null && <p class="muted">Loading …</p>}
      {current && <Facts entry={current} />}
      {current !== undefined && (
        <div class="toolbar">
          <div role="tablist" aria-label="View" class="tabs">
            {(['value', 'history'] as const).map((one) => (
              <button
                key={one}
                role="tab"
                aria-selected={view === one}
                onClick={() => setView(one)}
              >
                {one === 'value' ? 'Value' : 'History'}
              </button>
            ))}
          </div>
          <span class="space" />
          {current && !isReadOnly && (
            <>
              <button onClick={() => setDialog({ kind: 'rename', entry: current })}>Rename</button>
              <button onClick={() => setDialog({ kind: 'delete', entry: current })}>Delete</button>
            </>
          )}
        </div>
      )}
      {current !== undefined && view === 'history' && (
        <History path={path} current={current} onRestored={() => setView('value')} />
      )}
      {/* Hidden instead of removed, so that unsaved edits survive viewing the history. */}
      {current !== undefined && (
        <div hidden={view !== 'value'}>
          <Editor path={path} current={current} onSeen={onSeen} />
        </div>
      )}
      {dialog?.kind === 'rename' && <Rename entry={dialog.entry} onClose={close} />}
      {dialog?.kind === 'delete' && (
        <Delete entry={dialog.entry} onClose={close} onDeleted={leave} />
      )}
    </article>
  );
}

function Facts({ entry }: { readonly entry: KeyEntry }) {
  return (
    <dl class="facts">
      <Fact name="Size">{size(entry.value.length)}</Fact>
      <Fact name="Version" title="Each write of the key increases it by one">
        {number(entry.version)}
      </Fact>
      <Fact name="Revision" title="The revision of the cluster in which the key was last written">
        {number(entry.modRevision)}
      </Fact>
      {entry.lease !== '0' && (
        <Fact name="Expires" title="The key is deleted when its lease expires">
          <Remaining lease={entry.lease} />
        </Fact>
      )}
    </dl>
  );
}

function Remaining({ lease }: { readonly lease: string }) {
  const { value } = useLoaded(
    (signal) => call<{ readonly TTL?: string }>('lease/timetolive', { ID: lease }, signal),
    [lease],
    1_000,
  );
  const left = value === null ? '…' : `in ${duration(Math.max(0, Number(value.TTL ?? 0)))}`;
  return <Link to={linkTo('leases', { lease: hexId(lease) })}>{left}</Link>;
}

/** A text that is not saved yet. */
interface Edit {
  readonly text: string;
  /** What the text is based on. Null: the key did not exist. */
  readonly base: KeyEntry | null;
}

interface EditorProps {
  readonly path: Bytes;
  /** Null: the key does not exist. */
  readonly current: KeyEntry | null;
  readonly onSeen: (state: KeyState) => void;
}

/**
 * Edits the value as text. Saving succeeds only if the key has not changed since it was shown.
 * Otherwise the editor shows both versions for comparison.
 */
function Editor({ path, current, onSeen }: EditorProps) {
  const [edit, setEdit] = useState<Edit | null>(null);
  const [isSaving, setSaving] = useState(false);
  /**
   * The version that the text is based on. Without edits, changes by other clients appear at once.
   */
  const base = edit ? edit.base : current;
  /** Null: the format that fits the value. */
  const [chosen, setChosen] = useState<Format | null>(null);
  const stored = base?.value ?? '';
  const format = useMemo(() => chosen ?? formatOf(stored), [chosen, stored]);
  const [failure, setFailure] = useState<string | null>(null);
  const shown = useMemo(() => present(stored, format), [stored, format]);
  const text = edit?.text ?? shown.text;
  const hasChanged = current ? current.modRevision > (base?.modRevision ?? 0) : base !== null;

  useEffect(() => {
    const askFirst = (event: Event): void => event.preventDefault();
    if (edit) window.addEventListener('beforeunload', askFirst);
    return () => window.removeEventListener('beforeunload', askFirst);
  }, [edit !== null]);

  const change = (next: string): void => {
    setChosen(format);
    setEdit(base !== null && next === shown.text ? null : { text: next, base });
  };
  const reset = (): void => {
    setEdit(null);
    setFailure(null);
  };
  const save = async (): Promise<void> => {
    if (!edit || isSaving) return;
    setSaving(true);
    setFailure(null);
    try {
      const value = shown.read(text);
      const result = await saveKey(path, value, base?.modRevision ?? 0, base?.lease);
      if (!result.isSaved) {
        onSeen({ entry: result.current, revision: result.revision }); // both versions are shown
        return;
      }
      const version = (base?.version ?? 0) + 1;
      const createRevision = base?.createRevision ?? result.revision;
      const lease = base?.lease ?? '0';
      const entry = {
        key: path,
        value,
        modRevision: result.revision,
        createRevision,
        version,
        lease,
      };
      onSeen({ entry, revision: result.revision });
      setEdit(null);
    } catch (error) {
      setFailure(messageOf(error));
    } finally {
      setSaving(false);
    }
  };

  if (current === null && !edit) {
    return (
      <div class="empty">
        <p>This key does not exist.</p>
        {!isReadOnly && <button onClick={() => change('')}>Create it</button>}
      </div>
    );
  }
  return (
    <div class="editor">
      {edit && hasChanged && !isSaving && (
        <Conflict
          mine={text}
          theirs={current === null ? null : present(current.value, format).text}
          onKeepMine={() => setEdit({ text, base: current })}
          onTakeTheirs={reset}
        />
      )}
      <textarea
        aria-label="Value"
        value={text}
        readOnly={isReadOnly || isSaving}
        spellcheck={false}
        onInput={(event) => change(event.currentTarget.value)}
        onKeyDown={(event) => {
          if (!(event.ctrlKey || event.metaKey) || event.key.toLowerCase() !== 's') return;
          event.preventDefault();
          void save();
        }}
      />
      {failure !== null && (
        <p class="failure" role="alert">
          {failure}
        </p>
      )}
      <div class="toolbar">
        <label class="inline">
          Shown as
          <select
            value={format}
            disabled={edit !== null}
            title={edit ? 'Save or discard your changes first' : undefined}
            onChange={(event) => setChosen(event.currentTarget.value as Format)}
          >
            {FORMATS.map((one) => (
              <option key={one}>{one}</option>
            ))}
          </select>
        </label>
        <button onClick={() => void navigator.clipboard?.writeText(text)}>Copy</button>
        <span class="space" />
        {edit && !isReadOnly && (
          <>
            <button onClick={reset}>Discard</button>
            <button
              class="primary"
              title="Ctrl+S"
              disabled={hasChanged}
              onClick={() => void save()}
            >
              Save
            </button>
          </>
        )}
      </div>
    </div>
  );
}

interface ConflictProps {
  readonly mine: string;
  /** Null: the key was deleted. */
  readonly theirs: string | null;
  readonly onKeepMine: () => void;
  readonly onTakeTheirs: () => void;
}

function Conflict({ mine, theirs, onKeepMine, onTakeTheirs }: ConflictProps) {
  return (
    <div class="conflict" role="alert">
      <p>
        <strong>
          {theirs === null ? 'Somebody deleted this key' : 'Somebody changed this key'}
        </strong>{' '}
        while you were editing it. Nothing was overwritten.
      </p>
      {theirs !== null && (
        <div class="versions">
          <section>
            <h2>Current version</h2>
            <pre tabIndex={0}>{theirs}</pre>
          </section>
          <section>
            <h2>What your version changes</h2>
            <Differences before={theirs} after={mine} />
          </section>
        </div>
      )}
      <div class="buttons">
        <button onClick={onTakeTheirs}>Discard mine</button>
        <button onClick={onKeepMine}>Continue with mine</button>
      </div>
    </div>
  );
}

interface EntryDialogProps {
  readonly entry: KeyEntry;
  readonly onClose: () => void;
}

function Rename({ entry, onClose }: EntryDialogProps) {
  const rename = async (fields: FormData): Promise<void> => {
    const name = textIn(fields, 'key');
    const result = await renameKey(entry, parseKey(name));
    if (!result.isSaved) {
      throw new Error('The key has changed, or a key with the new name exists already.');
    }
    setParameters({ key: name });
  };
  return (
    <FormDialog title="Rename key" onClose={onClose} action="Rename" onSubmit={rename}>
      <label>
        New name
        <input name="key" value={showKey(entry.key)} required autofocus spellcheck={false} />
      </label>
      <p class="muted">
        The value is written to the new key and the old key is deleted, in one transaction.
      </p>
    </FormDialog>
  );
}

function Delete({
  entry,
  onClose,
  onDeleted,
}: EntryDialogProps & { readonly onDeleted: () => void }) {
  const remove = async (): Promise<void> => {
    const result = await deleteKey(entry.key, entry.modRevision);
    if (!result.isSaved) {
      throw new Error('The key has changed in the meantime, so it was not deleted.');
    }
    onDeleted();
  };
  return (
    <FormDialog title="Delete key" onClose={onClose} action="Delete" isDangerous onSubmit={remove}>
      <p>
        Delete <code>{showKey(entry.key)}</code>? Its history remains until the next compaction.
      </p>
    </FormDialog>
  );
}
