import { useMemo, useState } from 'preact/hooks';
import { mayEdit, mayRead, requireEditable } from '../../data/access.js';
import { Code, hasCode } from '../../data/api.js';
import { type Bytes, parseKey, showKey, showKeyStart } from '../../data/bytes.js';
import { drafts } from '../../data/drafts.js';
import { number, size } from '../../data/format.js';
import {
  deleteKey,
  isSameVersion,
  type KeyEntry,
  NO_LEASE,
  readKey,
  renameKey,
  rereadKey,
} from '../../data/keys.js';
import { Live } from '../../data/live.js';
import { DialogButton } from '../../parts/dialog.js';
import { Fact, inOrder } from '../../parts/elements.js';
import { Field, type Fields } from '../../parts/form.js';
import { Loading, StaleNotice } from '../../parts/freshness.js';
import { useLive } from '../../parts/hooks.js';
import { LeaseLink } from '../../parts/lease-time.js';
import { parameter, selectKey, setParameters } from '../../router.js';
import { Editor } from './editor.js';
import { History } from './history.js';

/** Shows the key whose name is `path`. The parent also passes that name as Preact's `key` prop. */
export function KeyPanel({ path }: { readonly path: Bytes }) {
  return (
    <article class="key-panel">
      <header>
        <h1>{inOrder(showKey(path))}</h1>
        <button
          class="quiet"
          aria-label="Close"
          title="Close (Esc)"
          data-shortcut="Escape"
          onClick={() => setParameters({ key: null })}
        >
          ✕
        </button>
      </header>
      {mayRead(path) ? (
        <ReadableKey path={path} />
      ) : (
        <>
          <p>Your roles do not let you read this key.</p>
          <DraftAlone path={path} />
        </>
      )}
    </article>
  );
}

/** Shows the user's draft, if there is one, while the key itself cannot be read. */
function DraftAlone({ path }: { readonly path: Bytes }) {
  const draft = drafts.value.edits.get(path);
  return draft && <Editor path={path} current={draft.base} onWritten={() => undefined} />;
}

const TABS = ['Value', 'History'] as const;

function ReadableKey({ path }: { readonly path: Bytes }) {
  const live = useMemo(
    () =>
      new Live<KeyEntry | null>((signal, known) =>
        known ? rereadKey(known, signal) : readKey(path, signal),
      ),
    [],
  );
  const reading = useLive(live);
  const [tab, setTab] = useState<(typeof TABS)[number]>('Value');
  const entry = reading.value;
  if (entry === undefined) {
    return (
      <>
        <Loading {...reading} />
        {reading.problem && <DraftAlone path={path} />}
      </>
    );
  }
  const onRestored = (restored: KeyEntry | null): void => {
    live.set(restored);
    setTab('Value');
  };
  return (
    <>
      <StaleNotice {...reading} />
      {entry && <Facts {...entry} />}
      <div class="toolbar">
        <div role="tablist" aria-label="View" class="tabs">
          {TABS.map((title) => (
            <button
              key={title}
              role="tab"
              aria-selected={tab === title}
              onClick={() => setTab(title)}
            >
              {title}
            </button>
          ))}
        </div>
        <span class="space" />
        {entry && mayEdit(path) && (
          <>
            <RenameButton entry={entry} />
            <DeleteButton entry={entry} onDeleted={() => live.set(null)} />
          </>
        )}
      </div>
      {tab === 'Value' ? (
        <Editor path={path} current={entry} onWritten={(written) => live.set(written)} />
      ) : (
        <History path={path} current={entry} onRestored={onRestored} />
      )}
    </>
  );
}

function Facts({ value, version, modRevision, lease }: Omit<KeyEntry, 'key'>) {
  return (
    <dl class="facts">
      <Fact name="Size">{size(value.length)}</Fact>
      <Fact name="Version" title="The version increases by one each time the key is written">
        {number(version)}
      </Fact>
      <Fact name="Revision" title="The cluster revision at which the key was last written">
        {number(modRevision)}
      </Fact>
      {lease !== NO_LEASE && (
        <Fact name="Expires" title="The key is deleted when its lease expires">
          <LeaseLink id={lease} />
        </Fact>
      )}
    </dl>
  );
}

function RenameButton({ entry }: { readonly entry: KeyEntry }) {
  const own = drafts.value;
  let latest = entry;
  const rename = async ({ key: name = '' }: Fields): Promise<void> => {
    const target = parseKey(name);
    requireEditable(target);
    if (target === entry.key) throw new Error('Enter another name.');
    if (own.edits.has(entry.key) && own.edits.has(target)) {
      throw new Error('You have a draft with the new name too. Save or discard one of them first.');
    }
    const stored = await readKey(entry.key);
    latest = stored ?? latest;
    const renamed = await renameKey(latest, target).catch((error: unknown) => {
      if (entry.lease === NO_LEASE || !hasCode(error, Code.PERMISSION_DENIED)) throw error;
      throw new Error('To rename this key, you need write permission for all keys of its lease.', {
        cause: error,
      });
    });
    // The reply to an earlier try may have been lost.
    const wasRenamed = stored === null && renamed.entry?.value === latest.value;
    if (!renamed.isSaved && !wasRenamed) {
      throw new Error(
        renamed.entry
          ? 'A key with the new name already exists.'
          : 'The key has changed in the meantime, so it was not renamed.',
      );
    }
    // The user may have typed in the meantime, even below the new name.
    const draft = own.edits.get(entry.key);
    if (draft && !own.edits.has(target)) {
      // A draft of an older version keeps its base, so that its conflict stays visible.
      const base = isSameVersion(draft.base, latest) ? renamed.entry : draft.base;
      own.setEdit(target, { ...draft, base });
      own.setEdit(entry.key, null);
    }
    const isStillShown = drafts.value === own && parseKey(parameter('key')) === entry.key;
    if (isStillShown) selectKey(target);
  };
  return (
    <DialogButton label="Rename" title={`Rename ${showKeyStart(entry.key)}`} onSubmit={rename}>
      <Field label="New name" name="key" defaultValue={showKey(entry.key)} />
      <p class="muted">
        The stored value is written to the new key and the old key is deleted, in one transaction.
        {own.edits.has(entry.key) && ' Your unsaved changes move to the new key, and stay unsaved.'}
      </p>
    </DialogButton>
  );
}

interface DeleteButtonProps {
  readonly entry: KeyEntry;
  readonly onDeleted: () => void;
}

function DeleteButton({ entry, onDeleted }: DeleteButtonProps) {
  const own = drafts.value;
  const remove = async (): Promise<void> => {
    const draft = own.edits.get(entry.key);
    const { entry: left } = await deleteKey(entry);
    if (left) throw new Error('The key has changed in the meantime, so it was not deleted.');
    own.endEdit(entry.key, draft, null);
    onDeleted();
  };
  const title = `Delete ${showKeyStart(entry.key)}`;
  return (
    <DialogButton label="Delete" title={title} isDangerous onSubmit={remove}>
      <p>
        You can restore the key from its history until the next compaction.
        {own.edits.has(entry.key) && <strong> Your unsaved changes are discarded.</strong>}
      </p>
    </DialogButton>
  );
}
