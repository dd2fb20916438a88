import { useState } from 'preact/hooks';
import { parseKey } from '../data/bytes.js';
import { isReadOnly } from '../data/settings.js';
import { CreateKey } from '../parts/create-key.js';
import { KeyPanel } from '../parts/key-panel.js';
import { Tree } from '../parts/key-tree.js';
import { parameter, setParameters } from '../router.js';

const SEPARATORS = ['/', '.', ':', '-'];

/** The key space as a tree on the left, the selected key on the right. */
export function KeysPage() {
  const search = parameter('search');
  const separator = parameter('separator') || '/';
  const selected = parameter('key');
  const [isCreating, setCreating] = useState(false);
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
            aria-label="Separator of folders"
            title="Separator of folders"
            value={separator}
            onChange={(event) => setParameters({ separator: event.currentTarget.value })}
          >
            {[...new Set([...SEPARATORS, separator])].map((one) => (
              <option key={one}>{one}</option>
            ))}
          </select>
        </div>
        <Tree
          key={`${separator} ${search}`}
          prefix={parseKey(search)}
          separator={parseKey(separator)}
        />
        {!isReadOnly && (
          <div class="toolbar">
            <button class="primary" onClick={() => setCreating(true)}>
              New key
            </button>
          </div>
        )}
      </section>
      <section class="detail" aria-label="Selected key">
        {selected === '' ? <Hint /> : <KeyPanel key={selected} path={parseKey(selected)} />}
      </section>
      {isCreating && <CreateKey prefix={search} onClose={() => setCreating(false)} />}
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
