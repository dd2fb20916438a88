import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { needsLogin, session } from './data/api.js';
import {
  clusterError,
  colorFor,
  keepClusterFresh,
  leader,
  summary,
  titleFor,
} from './data/cluster.js';
import { isReadOnly } from './data/settings.js';
import { KeysPage } from './pages/keys.js';
import { LeasesPage } from './pages/leases.js';
import { LocksPage } from './pages/locks.js';
import { OverviewPage } from './pages/overview.js';
import { UsersPage } from './pages/users.js';
import { WatchPage } from './pages/watch.js';
import { Dialog } from './parts/dialog.js';
import { Login } from './parts/login.js';
import { Link, linkTo, navigate, page } from './router.js';

const PAGES = [
  { name: '', title: 'Overview', Page: OverviewPage },
  { name: 'keys', title: 'Keys', Page: KeysPage },
  { name: 'locks', title: 'Locks', Page: LocksPage },
  { name: 'leases', title: 'Leases', Page: LeasesPage },
  { name: 'watch', title: 'Watch', Page: WatchPage },
  { name: 'users', title: 'Users', Page: UsersPage },
] as const;

function Console() {
  const [showsHelp, setShowsHelp] = useState(false);
  useShortcuts(() => setShowsHelp(true));
  const current = PAGES.find(({ name }) => name === page.value);
  useEffect(() => {
    document.title = current && current.name !== '' ? `${current.title} – raftkv` : 'raftkv';
  }, [current]);
  return (
    <>
      <header class="top">
        <Link to={linkTo('')} class="brand">
          raftkv
        </Link>
        <nav aria-label="Pages">
          {PAGES.map(({ name, title }) => (
            <Link key={name} to={linkTo(name)} isCurrent={page.value === name}>
              {title}
            </Link>
          ))}
        </nav>
        <span class="space" />
        {isReadOnly && <span class="tag">read-only</span>}
        <ClusterState />
        {session.value && (
          <button class="quiet" title="Log out" onClick={() => (session.value = null)}>
            {session.value.user} ✕
          </button>
        )}
      </header>
      <main>{needsLogin.value ? <Login /> : current ? <current.Page /> : <UnknownPage />}</main>
      {showsHelp && <Shortcuts onClose={() => setShowsHelp(false)} />}
    </>
  );
}

/** The state of the cluster in a few words, on every page. */
function ClusterState() {
  if (needsLogin.value) return null;
  if (clusterError.value !== null) {
    return (
      <span class="tag bad" role="status">
        {clusterError.value}
      </span>
    );
  }
  const state = summary.value;
  return (
    <span class={`tag ${state ? colorFor(state) : ''}`} role="status" title={state?.message}>
      {state
        ? `${titleFor(state)}${leader.value ? ` · ${leader.value.name} leads` : ''}`
        : 'Connecting …'}
    </span>
  );
}

function UnknownPage() {
  return (
    <div class="page">
      <h1>There is no such page</h1>
      <p>
        <Link to={linkTo('')}>Go to the overview</Link>
      </p>
    </div>
  );
}

const SHORTCUTS: readonly (readonly [string, string])[] = [
  ['/', 'Search'],
  ['↑ ↓', 'Move through the tree of keys'],
  ['→ ←', 'Open or close a folder'],
  ['Enter', 'Show the key'],
  ['Ctrl S', 'Save the value'],
  ['Esc', 'Close the key or the dialog'],
  ['1 … 6', 'Change the page'],
  ['?', 'This list'],
];

function Shortcuts({ onClose }: { readonly onClose: () => void }) {
  return (
    <Dialog title="Keyboard shortcuts" onClose={onClose}>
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
    </Dialog>
  );
}

/**
 * An element with `data-shortcut` is focused, or clicked if it is a button, when its key is
 * pressed.
 */
function useShortcuts(onHelp: () => void): void {
  useEffect(() => {
    const onKeyDown = (event: KeyboardEvent): void => {
      const target = event.target as HTMLElement;
      const isTyping = target.matches('input, textarea, select');
      if (
        event.ctrlKey ||
        event.metaKey ||
        event.altKey ||
        document.querySelector('dialog[open]')
      ) {
        return;
      }
      if (isTyping) {
        if (event.key === 'Escape') target.blur();
        return;
      }
      const element = document.querySelector<HTMLElement>(
        `[data-shortcut="${CSS.escape(event.key)}"]`,
      );
      const chosen = PAGES[Number(event.key) - 1];
      if (event.key === '?') onHelp();
      else if (element instanceof HTMLButtonElement) element.click();
      else if (element) element.focus();
      else if (chosen) navigate(linkTo(chosen.name));
      else return;
      event.preventDefault();
    };
    document.addEventListener('keydown', onKeyDown);
    return () => document.removeEventListener('keydown', onKeyDown);
  }, []);
}

void keepClusterFresh();
render(<Console />, document.body);
