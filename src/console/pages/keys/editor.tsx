import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { mayEdit } from '../../data/access.js';
import { type Bytes, listInvisible } from '../../data/bytes.js';
import { drafts } from '../../data/drafts.js';
import { isSameVersion, type KeyEntry, NO_LEASE, saveKey } from '../../data/keys.js';
import {
  findSyntaxError,
  type Format,
  FORMATS,
  formatsFor,
  present,
  type Presentation,
  toBytes,
} from '../../data/values.js';
import { Failure } from '../../parts/elements.js';
import { useAction } from '../../parts/hooks.js';
import { CopyButton } from './copy.js';
import { Differences } from './differences.js';

const BAD_HEX = 'Enter two hexadecimal digits for each byte.';

interface EditorProps {
  readonly path: Bytes;
  /** Null if the key does not exist. */
  readonly current: KeyEntry | null;
  readonly onWritten: (entry: KeyEntry | null) => void;
}

/**
 * Shows the current value, or the user's draft if there is one. Saving succeeds only if the key has
 * not changed since the draft began. If it has, the editor shows both versions.
 */
export function Editor({ path, current, onWritten }: EditorProps) {
  const own = drafts.value;
  const draft = own.edits.get(path);
  const isEditable = mayEdit(path);
  const saving = useAction();
  /** The format that the user has chosen, if any. A draft has its own. */
  const [chosen, setChosen] = useState<Format | undefined>(draft?.view.format);
  const stored = useMemo(() => present(current?.value ?? '', chosen), [current, chosen]);
  const shown: Presentation = draft ?? stored;
  /** What Save would store. Null if the text is not valid hexadecimal. */
  const bytes = useMemo(() => (draft ? toBytes(draft) : (current?.value ?? '')), [draft, current]);
  const hasConflict = draft !== undefined && !isSameVersion(draft.base, current);

  // A draft ends when the key holds its bytes, for example after a save whose response was lost.
  useEffect(() => {
    if (hasConflict && bytes === current?.value) own.setEdit(path, null);
  }, [current]);

  const change = ({ view, text }: Presentation): void => {
    const base = draft ? draft.base : current;
    const isStored = text === stored.text && toBytes({ view, text }) === current?.value;
    const isUndone = isStored && !hasConflict && !saving.isBusy;
    own.setEdit(path, isUndone ? null : { view, text, base });
  };
  /** The draft as it was typed, which the bytes alone would not bring back. */
  const typed = useRef<Presentation | null>(null);
  const changeFormat = (format: Format): void => {
    setChosen(format);
    if (!draft || bytes === null) return;
    if (draft.view.format !== 'hex') typed.current = draft;
    const isKept = format !== 'hex' && typed.current && toBytes(typed.current) === bytes;
    const { view, text } = isKept ? typed.current! : present(bytes, format);
    own.setEdit(path, { view: { ...view, format }, text, base: draft.base });
  };
  const discard = (): void => {
    own.setEdit(path, null);
    saving.reset();
  };
  const save = (): void => {
    if (!draft || !isEditable || hasConflict) return;
    saving.run(async () => {
      if (bytes === null) throw new Error(BAD_HEX);
      const { isSaved, entry } = await saveKey(path, bytes, draft.base);
      onWritten(entry);
      if (isSaved) own.endEdit(path, draft, entry);
    });
  };

  if (current === null && !draft) {
    return (
      <div class="empty">
        <p>This key does not exist. If it was deleted, History may still have its value.</p>
        {isEditable && <button onClick={() => change(stored)}>Create it</button>}
      </div>
    );
  }
  return (
    <div class="editor">
      {hasConflict && !saving.isBusy && (
        <Conflict
          mine={bytes}
          theirs={current}
          hadLease={(draft.base?.lease ?? NO_LEASE) !== NO_LEASE}
          onKeepMine={() => own.setEdit(path, { ...draft, base: current })}
          onTakeTheirs={discard}
        />
      )}
      <textarea
        aria-label="Value"
        value={shown.text}
        readOnly={!isEditable}
        spellcheck={false}
        onInput={(event) => change({ view: shown.view, text: event.currentTarget.value })}
      />
      <ViewNotes shown={shown} onChange={draft && change} />
      <Failure failure={saving.failure} />
      {!isEditable && (
        <p class="muted">
          You cannot change this key here.{draft && ' Your draft stays until you discard it.'}
        </p>
      )}
      <div class="toolbar">
        <FormatSelect format={shown.view.format} bytes={bytes} onChange={changeFormat} />
        <CopyButton shown={shown} />
        <span class="space" role="status">
          {saving.isBusy && 'Saving …'}
        </span>
        {draft && <button onClick={discard}>Discard</button>}
        {draft && isEditable && (
          <button
            class="primary"
            title="Ctrl+S"
            data-shortcut="Control+s"
            disabled={hasConflict}
            onClick={save}
          >
            Save
          </button>
        )}
      </div>
    </div>
  );
}

interface FormatSelectProps {
  readonly format: Format;
  readonly bytes: Bytes | null;
  readonly onChange: (format: Format) => void;
}

/** Offers only the formats that can show these bytes. */
function FormatSelect({ format, bytes, onChange }: FormatSelectProps) {
  const possible = useMemo(() => (bytes === null ? [format] : formatsFor(bytes)), [bytes, format]);
  return (
    <label class="inline">
      Shown as
      <select value={format} onChange={(event) => onChange(event.currentTarget.value as Format)}>
        {FORMATS.map((choice) => (
          <option key={choice} disabled={!possible.includes(choice)}>
            {choice}
          </option>
        ))}
      </select>
      {bytes !== null && possible.length === 1 && (
        <span class="muted">A text field would change these bytes.</span>
      )}
    </label>
  );
}

interface ViewNotesProps {
  readonly shown: Presentation;
  /** Only a draft has it. */
  readonly onChange?: ((changed: Presentation) => void) | undefined;
}

/** Says how the stored bytes differ from the text, and warns if a draft breaks its format. */
export function ViewNotes({ shown, onChange }: ViewNotesProps) {
  const { view, text } = shown;
  const syntaxError = useMemo(() => onChange && findSyntaxError(shown), [shown]);
  const invisible = useMemo(() => listInvisible(text), [text]);
  return (
    <>
      {invisible && (
        <p class="notice">This value has characters that cannot be seen: {invisible}</p>
      )}
      {view.hasCrLf && <p class="muted">The lines of this value end with CR LF.</p>}
      {view.isCompact && !onChange && (
        <p class="muted">Indented for reading. It is stored on one line.</p>
      )}
      {syntaxError && (
        <p class="notice" aria-live="polite">
          This is not valid {view.format}: {syntaxError}. You can still save it as it is typed.
        </p>
      )}
      {view.isCompact && onChange && !syntaxError && (
        <p class="notice toolbar">
          Save stores this JSON on one line, without white space, as it was stored before.
          <button onClick={() => onChange({ view: { ...view, isCompact: false }, text })}>
            Keep my layout
          </button>
        </p>
      )}
    </>
  );
}

interface ConflictProps {
  readonly mine: Bytes | null;
  /** What another client has written, or null if it deleted the key. */
  readonly theirs: KeyEntry | null;
  /** Whether the version that the user began to edit had a lease. */
  readonly hadLease: boolean;
  readonly onKeepMine: () => void;
  readonly onTakeTheirs: () => void;
}

function Conflict({ mine, theirs, hadLease, onKeepMine, onTakeTheirs }: ConflictProps) {
  const shown = useMemo(() => theirs && present(theirs.value), [theirs]);
  const mayHaveExpired = hadLease && theirs === null;
  return (
    <div class="conflict" role="alert">
      {mayHaveExpired ? (
        <p>
          <strong>This key expired or was deleted</strong> while you were editing it. If you
          continue, Save creates it without a lease, so it will never expire.
        </p>
      ) : (
        <p>
          <strong>Another client {theirs ? 'changed' : 'deleted'} this key</strong> while you were
          editing it. Nothing was overwritten.
        </p>
      )}
      {theirs && shown && (
        <div class="versions">
          <section>
            <h2>Current version ({shown.view.format})</h2>
            <pre tabIndex={0}>{shown.text}</pre>
          </section>
          <section>
            <h2>What your version changes</h2>
            {mine === null ? <p>{BAD_HEX}</p> : <Differences before={theirs.value} after={mine} />}
          </section>
        </div>
      )}
      <div class="buttons">
        <button onClick={onTakeTheirs}>Discard mine</button>
        <button onClick={onKeepMine}>
          {mayHaveExpired ? 'Continue without a lease' : 'Continue with mine'}
        </button>
      </div>
    </div>
  );
}
