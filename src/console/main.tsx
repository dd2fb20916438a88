import { render } from 'preact';
import { useEffect } from 'preact/hooks';
import { logIn, needsLogin, session } from './data/api.js';
import { cluster, colorFor, followCluster, leader, titleFor, verdict } from './data/cluster.js';
import { KeysPage } from './pages/keys.js';
import { LeasesPage } from './pages/leases.js';
import { LocksPage } from './pages/locks.js';
import { OverviewPage } from './pages/overview.js';
import { UsersPage } from './pages/users.js';
import { WatchPage } from './pages/watch.js';
import { closeDialog, Dialog, Field, Form, isReadOnly, openDialog } from './parts/dialog.js';
import { useFollowed } from './parts/hooks.js';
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
  const current = PAGES.find(({ name }) => name === page.value);
  useEffect(() => {
    document.title = current && current.name !== '' ? `${current.title} – raftkv` : 'raftkv';
    closeDialog();
  }, [current, needsLogin.value]);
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
        {!needsLogin.value && <ClusterState />}
        {session.value && (
          <button class="quiet" title="Log out" onClick={() => (session.value = null)}>
            {session.value.user} ✕
          </button>
        )}
      </header>
      <main>{needsLogin.value ? <Login /> : current ? <current.Page /> : <UnknownPage />}</main>
      {openDialog.value && <Dialog {...openDialog.value} />}
    </>
  );
}

/**
 * Shows the state of the cluster in a few words. It also polls that state on behalf of all pages.
 */
function ClusterState() {
  const { failure } = useFollowed(followCluster, [openDialog.value]);
  if (failure || !cluster.value) {
    return (
      <span class={failure ? 'tag bad' : 'tag'} role="status">
        {failure ?? 'Connecting …'}
      </span>
    );
  }
  const { summary } = verdict.value;
  return (
    <span class={`tag ${colorFor(summary)}`} role="status" title={summary.message}>
      {titleFor(summary)}
      {leader.value && ` · leader: ${leader.value.name}`}
    </span>
  );
}

/** Shown instead of the page when the cluster requires authentication. */
function Login() {
  return (
    <div class="login card">
      <h1>Log in</h1>
      <Form action="Log in" onSubmit={({ name = '', password = '' }) => logIn(name, password)}>
        <Field label="User" name="name" autofocus autocomplete="username" />
        <Field label="Password" name="password" type="password" autocomplete="current-password" />
      </Form>
    </div>
  );
}

function UnknownPage() {
  return (
    <div class="page">
      <h1>Page not found</h1>
      <p>
        <Link to={linkTo('')}>Go to the overview</Link>
      </p>
    </div>
  );
}

const SHORTCUTS = [
  ['/', 'Search'],
  ['↑ ↓', 'Move through the tree of keys'],
  ['→ ←', 'Open or close a folder'],
  ['Enter', 'Show the key'],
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

/**
 * Handles the keyboard shortcuts. When the user presses the key named in an element's
 * `data-shortcut` attribute, the element is clicked if it is a button, and focused otherwise.
 */
function onKeyDown(event: KeyboardEvent): void {
  const { key } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || openDialog.value) return;
  const target = event.target as HTMLElement;
  if (target.matches('input, textarea, select')) {
    if (key === 'Escape') target.blur();
    return;
  }
  const element = document.querySelector<HTMLElement>(`[data-shortcut="${CSS.escape(key)}"]`);
  const chosen = PAGES[Number(key) - 1];
  if (key === '?') openDialog.value = { title: 'Keyboard shortcuts', children: <Shortcuts /> };
  else if (element instanceof HTMLButtonElement) element.click();
  else if (element) element.focus();
  else if (chosen) navigate(linkTo(chosen.name));
  else return;
  event.preventDefault();
}

document.addEventListener('keydown', onKeyDown);
render(<Console />, document.body);
