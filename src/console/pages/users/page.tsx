import { useState } from 'preact/hooks';
import { access, liveAccess, mayAdminister } from '../../data/access.js';
import { parseKey, showName } from '../../data/bytes.js';
import { covers } from '../../data/ranges.js';
import { user as currentUser } from '../../data/session.js';
import { type Accounts, readAccounts, scopeOf } from '../../data/users.js';
import { Loading, StaleNotice } from '../../parts/freshness.js';
import { useRead } from '../../parts/hooks.js';
import { AddRoleButton, RoleCard } from './roles.js';
import { AddUserButton, UserCard } from './users.js';

export function UsersPage() {
  return access.value.isRoot ? <AllAccounts /> : <OwnAccount />;
}

function OwnAccount() {
  const { roles } = access.value;
  return (
    <div class="page">
      <h1>Roles of {showName(currentUser.value ?? '')}</h1>
      <StaleNotice {...liveAccess.value.reading.value} />
      <p class="muted">
        {roles.length === 0 && 'You have no roles. '}
        Only users with the role <code>root</code> can see other users, or change roles and
        passwords.
      </p>
      {roles.map((role) => (
        <RoleCard key={role.name} {...role} />
      ))}
    </div>
  );
}

function AllAccounts() {
  const reading = useRead(readAccounts);
  const accounts = reading.value;
  if (!accounts) return <Loading {...reading} />;
  const { isEnabled, users, roles } = accounts;
  return (
    <div class="page">
      <h1>Users and roles</h1>
      <StaleNotice {...reading} />
      {!isEnabled && (
        <p class="notice">
          Authentication is disabled, so every client that reaches this cluster has full access. Add
          the user <code>root</code>, then run <code>raftkv auth enable</code>.
        </p>
      )}
      <PermissionCheck {...accounts} />
      <header class="toolbar">
        <h2>Users</h2>
        <span class="space" />
        {mayAdminister() && <AddUserButton />}
      </header>
      {users.length === 0 && <p class="muted">There are no users.</p>}
      {users.map((user) => (
        <UserCard key={user.name} user={user} accounts={accounts} />
      ))}
      <header class="toolbar">
        <h2>Roles</h2>
        <span class="space" />
        {mayAdminister() && <AddRoleButton />}
      </header>
      {roles.length === 0 && <p class="muted">There are no roles.</p>}
      {roles.map((role) => (
        <RoleCard key={role.name} {...role} />
      ))}
    </div>
  );
}

/** Shows whether a user's roles permit reading and writing a key. */
function PermissionCheck({ users, roles, isEnabled }: Accounts) {
  const [name, setName] = useState('');
  const [key, setKey] = useState('');
  const user = users.find((candidate) => candidate.name === name) ?? users[0];
  if (!user) return null;
  const answer = (kind: 'READ' | 'WRITE') => {
    const isPermitted = covers(scopeOf(user, roles, kind), parseKey(key));
    return <span class={`tag ${isPermitted ? 'good' : 'bad'}`}>{isPermitted ? 'yes' : 'no'}</span>;
  };
  return (
    <div class="toolbar card" role="group" aria-label="Check permissions">
      <label class="inline">
        May
        <select value={user.name} onChange={(event) => setName(event.currentTarget.value)}>
          {users.map((listed) => (
            <option key={listed.name} value={listed.name}>
              {showName(listed.name)}
            </option>
          ))}
        </select>
      </label>
      <label class="inline">
        use the key
        <input
          value={key}
          placeholder="/app/config"
          spellcheck={false}
          onInput={(event) => setKey(event.currentTarget.value)}
        />
      </label>
      {key !== '' && (
        <span aria-live="polite">
          read: {answer('READ')} write: {answer('WRITE')}
          {!isEnabled && <span class="muted"> once authentication is enabled</span>}
        </span>
      )}
    </div>
  );
}
