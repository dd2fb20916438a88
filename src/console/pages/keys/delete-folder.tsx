import { useState } from 'preact/hooks';
import { type Bytes, showKey, showKeyStart } from '../../data/bytes.js';
import { drafts } from '../../data/drafts.js';
import { count } from '../../data/format.js';
import { deleteRange, readRange } from '../../data/keys.js';
import { withPrefix } from '../../data/ranges.js';
import { DialogForm, showDialog } from '../../parts/dialog.js';
import { inOrder } from '../../parts/elements.js';
import { useReadOnce } from '../../parts/hooks.js';

/** @param prefix ends with the separator. Null if no folder is selected */
export function DeleteFolderButton({ prefix }: { readonly prefix: Bytes | null }) {
  const open = (): void => {
    if (prefix === null) return;
    showDialog(`Delete folder ${showKeyStart(prefix)}`, <DeleteFolder prefix={prefix} />);
  };
  return (
    <button
      disabled={prefix === null}
      title={prefix === null ? 'Select a folder first' : showKeyStart(prefix)}
      data-shortcut="Delete"
      onClick={open}
    >
      Delete folder
    </button>
  );
}

/** Deletes only keys that the question has counted. If others were added, it asks again. */
function DeleteFolder({ prefix }: { readonly prefix: Bytes }) {
  const range = withPrefix(prefix);
  const [attempt, setAttempt] = useState(0);
  const { value: counted, problem } = useReadOnce(
    (signal) => readRange(range, { count_only: true }, signal),
    [attempt],
  );
  const own = drafts.value;
  const editedKeys = (): Bytes[] => [...own.edits.keys()].filter((key) => key.startsWith(prefix));
  const edited = editedKeys();
  const remove = async (): Promise<void> => {
    const seen = own.edits;
    if (!(await deleteRange(range, counted!))) {
      setAttempt(attempt + 1);
      throw new Error('The folder has changed, so nothing was deleted. Check the new count.');
    }
    for (const key of editedKeys()) own.endEdit(key, seen.get(key), null);
  };
  return (
    <DialogForm action="Delete" isDangerous isReady={counted !== undefined} onSubmit={remove}>
      {counted ? (
        <p>
          Delete <strong>{count(counted.count, 'key')}</strong> with the prefix{' '}
          <code>{inOrder(showKey(prefix))}</code>? Their history remains until the next compaction.
        </p>
      ) : (
        <p class="muted">{problem ?? 'Counting the keys …'}</p>
      )}
      {edited.length > 0 && <p>This discards your drafts of {count(edited.length, 'key')} too.</p>}
    </DialogForm>
  );
}
