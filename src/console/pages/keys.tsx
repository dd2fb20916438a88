import { call } from '../data/api.js';
import { encodeText, parseKey } from '../data/bytes.js';
import { saveKey } from '../data/keys.js';
import { DialogButton, Field, type Fields, isReadOnly } from '../parts/dialog.js';
import { options } from '../parts/elements.js';
import { KeyPanel } from '../parts/key-panel.js';
import { Tree } from '../parts/key-tree.js';
import { parameter, setParameters } from '../router.js';

const SEPARATORS = ['/', '.', ':', '-'];

/** Shows the key space as a tree on the left, and the selected key on the right. */
export function KeysPage() {
  const search = parameter('search');
  const separator = parameter('separator') || '/';
  const selected = parameter('key');
  return (
    <div class={`keys ${selected === '' ? '' : 'has-selection'}`}>
      <section class="browser" aria-label="Keys">
        <div class="toolbar">
          <input
            type="search"
            data-shortcut="/"
            value={search}
            aria-label="Find keys that begin with"
            placeholder="Find keys that begin with …"
            spellcheck={false}
            onInput={(event) => setParameters({ search: event.currentTarget.value }, true)}
          />
          <select
            aria-label="Folder separator"
            title="Folder separator"
            value={separator}
            onChange={(event) => setParameters({ separator: event.currentTarget.value })}
          >
            {options([...new Set([...SEPARATORS, separator])])}
          </select>
        </div>
        <Tree
          key={`${separator} ${search}`}
          prefix={parseKey(search)}
          separator={parseKey(separator)}
        />
        {!isReadOnly && (
          <div class="toolbar">
            <NewKey prefix={search} />
          </div>
        )}
      </section>
      <section class="detail" aria-label="Selected key">
        {selected === '' ? <Hint /> : <KeyPanel key={selected} path={parseKey(selected)} />}
      </section>
    </div>
  );
}

function Hint() {
  return (
    <div class="empty">
      <p>Select a key to see its value.</p>
      <p class="muted">
        <kbd>/</kbd> finds keys, the arrow keys move through the tree, <kbd>?</kbd> lists all
        keyboard shortcuts.
      </p>
    </div>
  );
}

function NewKey({ prefix }: { readonly prefix: string }) {
  return (
    <DialogButton label="New key" class="primary" action="Create" onSubmit={createKey}>
      <Field label="Key" name="key" defaultValue={prefix} autofocus />
      <label>
        Value
        <textarea name="value" rows={6} spellcheck={false} />
      </label>
      <details>
        <summary>Expires</summary>
        <Field
          label="After this many seconds"
          name="ttl"
          type="number"
          min={1}
          placeholder="never"
          required={false}
        />
        <Field
          label="Or when this lease ends (hexadecimal ID)"
          name="lease"
          pattern="[0-9a-fA-F]{1,16}"
          placeholder="none"
          required={false}
        />
      </details>
    </DialogButton>
  );
}

async function createKey({ key = '', value = '', ttl, lease }: Fields): Promise<void> {
  const { ID } = ttl
    ? await call<{ readonly ID: string }>('lease/grant', { TTL: Number(ttl) })
    : { ID: String(BigInt.asIntN(64, BigInt(`0x${lease || 0}`))) };
  const { isSaved } = await saveKey(parseKey(key), encodeText(value), null, ID);
  if (!isSaved) throw new Error('This key already exists. Select it to change its value.');
  setParameters({ key });
}
