import { loginReason } from '../data/session.js';
import { openDialog, showDialog } from '../parts/dialog.js';
import { navigate } from '../router.js';
import { linkToPage, PAGES } from './pages.js';

const SHORTCUTS = [
  ['/', 'Search'],
  ['↑ ↓', 'Move from the search to the tree of keys, and through it'],
  ['→ ←', 'Open or close a folder'],
  ['Enter', 'Show the key'],
  ['Delete', 'Delete the folder'],
  ['Ctrl S', 'Save the value'],
  ['Esc', 'Close the key or the dialog'],
  ['1 … 6', 'Go to a page'],
  ['?', 'Show this list'],
];

function Shortcuts() {
  return (
    <dl class="shortcuts">
      {SHORTCUTS.map(([key, meaning]) => (
        <div key={key}>
          <dt>
            <kbd>{key}</kbd>
          </dt>
          <dd>{meaning}</dd>
        </div>
      ))}
    </dl>
  );
}

function elementFor(shortcut: string): HTMLElement | null {
  return document.querySelector(`[data-shortcut="${CSS.escape(shortcut)}"]`);
}

/**
 * Handles the keyboard shortcuts. When the user presses the key named in an element's
 * `data-shortcut` attribute, the element is clicked if it is a button, and focused otherwise.
 */
export function handleShortcut(event: KeyboardEvent): void {
  const { key } = event;
  if (openDialog.value || loginReason.value || event.altKey) return;
  if (event.ctrlKey || event.metaKey) {
    if (key.toLowerCase() !== 's') return;
    // Even if there is nothing to save, the browser must not offer to save the web page.
    event.preventDefault();
    elementFor('Control+s')?.click();
    return;
  }
  const target = event.target as HTMLElement;
  if (target.matches('input, textarea, select')) {
    if (key === 'Escape') target.blur();
    return;
  }
  const element = elementFor(key);
  const chosen = PAGES[Number(key) - 1];
  if (key === '?') showDialog('Keyboard shortcuts', <Shortcuts />);
  else if (element instanceof HTMLButtonElement) element.click();
  else if (element) element.focus();
  else if (chosen) navigate(linkToPage(chosen.name));
  else return;
  event.preventDefault();
}
