import { isReadOnly } from '../data/api.js';
import { showName } from '../data/bytes.js';
import { colorFor, leader, liveCluster, nameOf, titleFor, verdict } from '../data/cluster.js';
import { drafts } from '../data/drafts.js';
import { count } from '../data/format.js';
import { loginReason, logOut, user } from '../data/session.js';
import { closeDialog, showDialog } from '../parts/dialog.js';
import { KeyLink } from '../parts/elements.js';
import { useLive } from '../parts/hooks.js';
import { Link, linkTo, page } from '../router.js';
import { linkToPage, PAGES } from './pages.js';

export function Header() {
  return (
    <header class="top">
      <Link to={linkTo('')} class="brand">
        raftkv
      </Link>
      <nav aria-label="Pages">
        {PAGES.map(({ name, title }) => (
          <Link key={name} to={linkToPage(name)} isCurrent={page.value === name}>
            {title}
          </Link>
        ))}
      </nav>
      <span class="space" />
      {isReadOnly.value && <span class="tag">read-only</span>}
      {loginReason.value === null && (
        <>
          <UnsavedButton />
          <ClusterState />
        </>
      )}
      {user.value !== null && (
        <span class="account">
          <span class="muted name">{showName(user.value)}</span>
          <button title="Log out" onClick={logOut}>
            Log out
          </button>
        </span>
      )}
    </header>
  );
}

/** Shows the state of the cluster in a few words, and keeps it current for all pages. */
function ClusterState() {
  const { value, problem } = useLive(liveCluster.value);
  if (problem || !value) {
    return (
      <span class={problem ? 'tag bad' : 'tag'} role="status">
        {problem ?? 'Connecting …'}
      </span>
    );
  }
  const { summary } = verdict.value;
  return (
    <span class={`tag ${colorFor(summary)}`} role="status" title={summary.message}>
      {titleFor(summary)}
      {leader.value && ` · leader: ${nameOf(leader.value.id)}`}
    </span>
  );
}

function UnsavedButton() {
  const unsaved = drafts.value.count;
  if (unsaved === 0) return null;
  const open = () => showDialog('Unsaved changes', <UnsavedList />);
  return (
    <button class="unsaved" onClick={open}>
      {count(unsaved, 'draft')}
    </button>
  );
}

function UnsavedList() {
  const { edits, newKey } = drafts.value;
  return (
    <div class="action">
      <p class="muted">This tab keeps them until you save or discard them.</p>
      <ul class="plain" onClick={closeDialog}>
        {[...edits.keys()].map((key) => (
          <li key={key}>
            <KeyLink path={key} />
          </li>
        ))}
        {newKey?.value && (
          <li>
            The text in “New key”, on the page <Link to={linkTo('keys')}>Keys</Link>
          </li>
        )}
      </ul>
    </div>
  );
}
