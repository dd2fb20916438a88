import { useState } from 'preact/hooks';
import { call } from '../data/api.js';
import { encodeRange, endOfPrefix, parseKey } from '../data/bytes.js';
import { describeRange, permits, readUsers, type Role, type User } from '../data/users.js';
import { DialogButton, Field, type Fields, openDialog } from '../parts/dialog.js';
import { Loading, options } from '../parts/elements.js';
import { useLoaded } from '../parts/hooks.js';

const NAME = <Field label="Name" name="name" />;
const PASSWORD = (
  <Field label="Password" name="password" type="password" autocomplete="new-password" />
);

export function UsersPage() {
  const { value, failure } = useLoaded(readUsers, [openDialog.value]);
  if (failure || !value) return <Loading failure={failure} />;
  const { isEnabled, users, roles } = value;
  return (
    <div class="page">
      <h1>Users and roles</h1>
      {!isEnabled && (
        <p class="notice">
          Authentication is disabled, so every client that reaches this cluster has full access. Add
          the user <code>root</code>, then run <code>raftkv auth enable</code>.
        </p>
      )}
      <PermissionCheck users={users} roles={roles} />
      <header class="toolbar">
        <h2>Users</h2>
        <span class="space" />
        <DialogButton label="Add user" onSubmit={(fields) => call('auth/user/add', fields)}>
          {NAME}
          {PASSWORD}
        </DialogButton>
      </header>
      {users.length === 0 && <p class="muted">There are no users.</p>}
      {users.map((user) => (
        <UserCard key={user.name} {...user} allRoles={roles} />
      ))}
      <header class="toolbar">
        <h2>Roles</h2>
        <span class="space" />
        <DialogButton label="Add role" onSubmit={(fields) => call('auth/role/add', fields)}>
          {NAME}
        </DialogButton>
      </header>
      {roles.length === 0 && <p class="muted">There are no roles.</p>}
      {roles.map((role) => (
        <RoleCard key={role.name} {...role} />
      ))}
    </div>
  );
}

function UserCard({ name, roles, allRoles }: User & { readonly allRoles: readonly Role[] }) {
  // Always offer the `root` role, which exists implicitly once authentication is enabled.
  const choices = [...new Set(['root', ...allRoles.map((role) => role.name)])];
  const changeRoles = async (fields: Fields): Promise<void> => {
    for (const role of choices) {
      const isWanted = Object.hasOwn(fields, role);
      if (isWanted === roles.includes(role)) continue;
      if (isWanted) await call('auth/user/grant', { user: name, role });
      else await call('auth/user/revoke', { name, role });
    }
  };
  return (
    <article class="card row-card">
      <h3>{name}</h3>
      <span>
        {roles.map((role) => (
          <span class="tag" key={role}>
            {role}
          </span>
        ))}
        {roles.length === 0 && <span class="muted">no roles</span>}
      </span>
      <span class="buttons">
        <DialogButton label="Roles" title={`Roles of ${name}`} action="Save" onSubmit={changeRoles}>
          {choices.map((role) => (
            <label class="inline" key={role}>
              <input type="checkbox" name={role} defaultChecked={roles.includes(role)} /> {role}
            </label>
          ))}
        </DialogButton>
        <DialogButton
          label="Password"
          title={`New password for ${name}`}
          action="Change"
          onSubmit={({ password }) => call('auth/user/changepw', { name, password })}
        >
          {PASSWORD}
        </DialogButton>
        <DialogButton
          label="Delete"
          title={`Delete user ${name}`}
          isDangerous
          onSubmit={() => call('auth/user/delete', { name })}
        >
          <p>Clients that log in as this user will be rejected.</p>
        </DialogButton>
      </span>
    </article>
  );
}

const ACCESS = { READ: 'read', WRITE: 'write', READWRITE: 'read and write' };

function RoleCard({ name, permissions }: Role) {
  const canChange = name !== 'root';
  const grant = ({ permType, key = '', prefix }: Fields) => {
    const first = parseKey(key);
    const range = encodeRange(first, prefix ? endOfPrefix(first) : '');
    return call('auth/role/grant', { name, perm: { permType, ...range } });
  };
  return (
    <article class="card">
      <header>
        <h3>{name}</h3>
        {canChange && (
          <span class="buttons">
            <DialogButton
              label="Add permission"
              title={`Add a permission to ${name}`}
              onSubmit={grant}
            >
              <label>
                Access
                <select name="permType">
                  {Object.entries(ACCESS).map(([type, text]) => (
                    <option key={type} value={type}>
                      {text}
                    </option>
                  ))}
                </select>
              </label>
              <Field label="Key" name="key" required={false} />
              <label class="inline">
                <input type="checkbox" name="prefix" defaultChecked /> and all keys that begin with
                it
              </label>
            </DialogButton>
            <DialogButton
              label="Delete"
              title={`Delete role ${name}`}
              isDangerous
              onSubmit={() => call('auth/role/delete', { role: name })}
            >
              <p>All users with this role lose its permissions.</p>
            </DialogButton>
          </span>
        )}
      </header>
      <ul class="plain">
        {permissions.map((permission) => {
          const { type, key, end } = permission;
          const range = <code>{describeRange(permission)}</code>;
          const revoke = () =>
            call('auth/role/revoke', { role: name, key: btoa(key), range_end: btoa(end) });
          return (
            <li key={`${key} ${end}`}>
              <span class="tag">{ACCESS[type]}</span> {range}{' '}
              {canChange && (
                <DialogButton
                  label="Revoke"
                  class="quiet"
                  title={`Revoke a permission of ${name}`}
                  isDangerous
                  onSubmit={revoke}
                >
                  {range}
                </DialogButton>
              )}
            </li>
          );
        })}
      </ul>
    </article>
  );
}

/** Shows whether a user may read and write a key. */
function PermissionCheck({ users, roles }: { readonly users: User[]; readonly roles: Role[] }) {
  const [name, setName] = useState('');
  const [key, setKey] = useState('');
  const user = users.find((candidate) => candidate.name === name) ?? users[0];
  if (!user) return null;
  const answer = (access: 'READ' | 'WRITE') => {
    const isPermitted = permits(user, roles, parseKey(key), access);
    return <span class={`tag ${isPermitted ? 'good' : 'bad'}`}>{isPermitted ? 'yes' : 'no'}</span>;
  };
  return (
    <div class="toolbar card" role="group" aria-label="Check permissions">
      <label class="inline">
        May
        <select value={user.name} onChange={(event) => setName(event.currentTarget.value)}>
          {options(users.map((listed) => listed.name))}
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
        </span>
      )}
    </div>
  );
}
