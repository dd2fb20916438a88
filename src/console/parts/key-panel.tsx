import { useEffect, useMemo, useState } from 'preact/hooks';
import { call } from '../data/api.js';
import { type Bytes, parseKey, showKey } from '../data/bytes.js';
import { duration, hexId, number, size } from '../data/format.js';
import {
  deleteKey,
  followKey,
  type KeyEntry,
  type KeyState,
  renameKey,
  saveKey,
} from '../data/keys.js';
import { detectFormat, type Format, FORMATS, present } from '../data/values.js';
import { Link, linkTo, setParameters } from '../router.js';
import { DialogButton, Field, type Fields, isReadOnly } from './dialog.js';
import { Differences } from './differences.js';
import { Fact, Failure, options } from './elements.js';
import { History } from './history.js';
import { useAction, useFollowed, useLoaded } from './hooks.js';

function leave(): void {
  setParameters({ key: null });
}

/**
 * Shows the key whose name is `path`. The parent also passes that name as Preact's `key` prop, so
 * that this component's state is reset when another key is selected.
 */
export function KeyPanel({ path }: { readonly path: Bytes }) {
  const { value: watched, failure } = useFollowed((signal) => followKey(path, signal), []);
  /**
   * The state of the key after the user's last write. The response to the write may deliver this
   * state before the watch does.
   */
  const [written, setWritten] = useState<KeyState | null>(null);
  const state = watched && written && written.revision > watched.revision ? written : watched;
  const [view, setView] = useState<'Value' | 'History'>('Value');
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
      <Failure failure={failure} />
      {!state && !failure && <p class="muted">Loading …</p>}
      {state && (
        <>
          {state.entry && <Facts entry={state.entry} />}
          <div class="toolbar">
            <div role="tablist" aria-label="View" class="tabs">
              {(['Value', 'History'] as const).map((title) => (
                <button
                  key={title}
                  role="tab"
                  aria-selected={view === title}
                  onClick={() => setView(title)}
                >
                  {title}
                </button>
              ))}
            </div>
            <span class="space" />
            {state.entry && <RenameAndDelete entry={state.entry} />}
          </div>
          {view === 'History' && (
            <History path={path} current={state.entry} onRestored={() => setView('Value')} />
          )}
          {/* Hidden instead of removed, so that unsaved edits survive viewing the history. */}
          <div hidden={view !== 'Value'}>
            <Editor path={path} current={state.entry} onWritten={setWritten} />
          </div>
        </>
      )}
    </article>
  );
}

function Facts({ entry }: { readonly entry: KeyEntry }) {
  return (
    <dl class="facts">
      <Fact name="Size">{size(entry.value.length)}</Fact>
      <Fact name="Version" title="The version increases by one each time the key is written">
        {number(entry.version)}
      </Fact>
      <Fact name="Revision" title="The cluster revision at which the key was last written">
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
  const left = value ? `in ${duration(Math.max(0, Number(value.TTL ?? 0)))}` : '…';
  return <Link to={linkTo('leases', { lease: hexId(lease) })}>{left}</Link>;
}

/** A change that the user has made in the editor but has not saved yet. */
interface Edit {
  readonly text: string;
  /** The version of the key that the user began to edit, or null if the key did not exist. */
  readonly base: KeyEntry | null;
}

interface EditorProps {
  readonly path: Bytes;
  /** Null if the key does not exist. */
  readonly current: KeyEntry | null;
  readonly onWritten: (state: KeyState) => void;
}

/**
 * Edits the value as text. Saving succeeds only if the key has not changed since it was shown. If
 * it has changed, the editor shows the user's version and the stored version for comparison.
 */
function Editor({ path, current, onWritten }: EditorProps) {
  const [edit, setEdit] = useState<Edit | null>(null);
  const saving = useAction();
  /**
   * The version of the key that the text is based on. Until the user edits the text, this is the
   * current version, so changes by other clients appear at once.
   */
  const base = edit ? edit.base : current;
  /** The format that the user has chosen, or null to detect it from the value. */
  const [chosen, setChosen] = useState<Format | null>(null);
  const stored = base?.value ?? '';
  const format = useMemo(() => chosen ?? detectFormat(stored), [chosen, stored]);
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
    saving.reset();
  };
  const save = (): void => {
    if (!edit || saving.isBusy) return;
    saving.run(async () => {
      const written = await saveKey(path, shown.read(text), base);
      onWritten(written);
      if (written.isSaved) setEdit(null);
    });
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
      {edit && hasChanged && !saving.isBusy && (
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
        readOnly={isReadOnly || saving.isBusy}
        spellcheck={false}
        onInput={(event) => change(event.currentTarget.value)}
        onKeyDown={(event) => {
          if (!(event.ctrlKey || event.metaKey) || event.key.toLowerCase() !== 's') return;
          event.preventDefault();
          save();
        }}
      />
      <Failure failure={saving.failure} />
      <div class="toolbar">
        <label class="inline">
          Shown as
          <select
            value={format}
            disabled={edit !== null}
            title={edit ? 'Save or discard your changes first' : undefined}
            onChange={(event) => setChosen(event.currentTarget.value as Format)}
          >
            {options(FORMATS)}
          </select>
        </label>
        <button onClick={() => void navigator.clipboard?.writeText(text)}>Copy</button>
        <span class="space" />
        {edit && !isReadOnly && (
          <>
            <button onClick={reset}>Discard</button>
            <button class="primary" title="Ctrl+S" disabled={hasChanged} onClick={save}>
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
  /** The value that another client has written, or null if it deleted the key. */
  readonly theirs: string | null;
  readonly onKeepMine: () => void;
  readonly onTakeTheirs: () => void;
}

function Conflict({ mine, theirs, onKeepMine, onTakeTheirs }: ConflictProps) {
  return (
    <div class="conflict" role="alert">
      <p>
        <strong>Another client {theirs === null ? 'deleted' : 'changed'} this key</strong> while you
        were editing it. Nothing was overwritten.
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

function RenameAndDelete({ entry }: { readonly entry: KeyEntry }) {
  const rename = async ({ key = '' }: Fields): Promise<void> => {
    const { isSaved } = await renameKey(entry, parseKey(key));
    if (!isSaved) {
      throw new Error('The key has changed in the meantime, or the new name is already in use.');
    }
    setParameters({ key });
  };
  const remove = async (): Promise<void> => {
    const { isSaved } = await deleteKey(entry);
    if (!isSaved) throw new Error('The key has changed in the meantime, so it was not deleted.');
    leave();
  };
  return (
    <>
      <DialogButton label="Rename" title="Rename key" onSubmit={rename}>
        <Field label="New name" name="key" defaultValue={showKey(entry.key)} autofocus />
        <p class="muted">
          The value is written to the new key and the old key is deleted, in one transaction.
        </p>
      </DialogButton>
      <DialogButton label="Delete" title="Delete key" isDangerous onSubmit={remove}>
        <p>
          Delete <code>{showKey(entry.key)}</code>? Its history remains until the next compaction.
        </p>
      </DialogButton>
    </>
  );
}
