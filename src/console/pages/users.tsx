import { useState } from 'preact/hooks';
import { call } from '../data/api.js';
import { endOfPrefix, parseKey } from '../data/bytes.js';
import { isReadOnly } from '../data/settings.js';
import {
  describeRange,
  type Permission,
  permits,
  readUsers,
  type Role,
  type User,
  type Users,
} from '../data/users.js';
import { FormDialog, textIn } from '../parts/dialog.js';
import { useLoaded } from '../parts/hooks.js';
import { LoadingPage } from '../parts/status.js';

/** The dialog for one change of users or roles. */
type Change = Omit<Parameters<typeof FormDialog>[0], 'onClose'>;

export function UsersPage() {
  const { value, failure, reload } = useLoaded(readUsers, []);
  const [change, setChange] = useState<Change | null>(null);
  if (failure !== null || value === null) return <LoadingPage failure={failure} />;
  const { isEnabled, users, roles } = value;
  const close = (): void => {
    setChange(null);
    reload();
  };
  return (
    <div class="page">
      <h1>Users and roles</h1>
      {!isEnabled && (
        <p class="notice">
          Authentication is disabled: everybody who reaches this cluster may do everything. Add the
          user <code>root</code>, then run <code>raftkv auth enable</code>.
        </p>
      )}
      <PermissionCheck users={value} />
      <header class="toolbar">
        <h2>Users</h2>
        <span class="space" />
        {!isReadOnly && <button onClick={() => setChange(addUser())}>Add user</button>}
      </header>
      {users.length === 0 && <p class="muted">There are no users.</p>}
      {users.map((user) => (
        <article class="card row-card" key={user.name}>
          <h3>{user.name}</h3>
          <span>
            {user.roles.map((role) => (
              <span class="tag" key={role}>
                {role}
              </span>
            ))}
            {user.roles.length === 0 && <span class="muted">no roles</span>}
          </span>
          {!isReadOnly && (
            <span class="buttons">
              <button onClick={() => setChange(changeRoles(user, roles))}>Roles</button>
              <button onClick={() => setChange(changePassword(user))}>Password</button>
              <button onClick={() => setChange(deleteUser(user))}>Delete</button>
            </span>
          )}
        </article>
      ))}
      <header class="toolbar">
        <h2>Roles</h2>
        <span class="space" />
        {!isReadOnly && <button onClick={() => setChange(addRole())}>Add role</button>}
      </header>
      {roles.length === 0 && <p class="muted">There are no roles.</p>}
      {roles.map((role) => (
        <article class="card" key={role.name}>
          <header>
            <h3>{role.name}</h3>
            {!isReadOnly && role.name !== 'root' && (
              <span class="buttons">
                <button onClick={() => setChange(grant(role))}>Add permission</button>
                <button onClick={() => setChange(deleteRole(role))}>Delete</button>
              </span>
            )}
          </header>
          <ul class="plain">
            {role.permissions.map((permission) => (
              <li key={`${permission.key} ${permission.end}`}>
                <span class="tag">{ACCESS[permission.type]}</span>{' '}
                <code>{describeRange(permission)}</code>{' '}
                {!isReadOnly && role.name !== 'root' && (
                  <button class="quiet" onClick={() => setChange(revoke(role, permission))}>
                    Revoke
                  </button>
                )}
              </li>
            ))}
          </ul>
        </article>
      ))}
      {change && <FormDialog {...change} onClose={close} />}
    </div>
  );
}

const ACCESS = { READ: 'read', WRITE: 'write', READWRITE: 'read and write' } as const;

/** Shows whether a user may read and write a key. */
function PermissionCheck({ users: { users, roles } }: { readonly users: Users }) {
  const [name, setName] = useState('');
  const [key, setKey] = useState('');
  const user = users.find((one) => one.name === name) ?? users[0];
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
          {users.map((one) => (
            <option key={one.name}>{one.name}</option>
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
        </span>
      )}
    </div>
  );
}

const addUser = (): Change => ({
  title: 'Add user',
  action: 'Add',
  children: (
    <>
      <Field label="Name" name="name" />
      <PasswordField />
    </>
  ),
  onSubmit: (fields) =>
    call('auth/user/add', { name: textIn(fields, 'name'), password: textIn(fields, 'password') }),
});

const changePassword = ({ name }: User): Change => ({
  title: `New password for ${name}`,
  action: 'Change',
  children: <PasswordField />,
  onSubmit: (fields) => call('auth/user/changepw', { name, password: textIn(fields, 'password') }),
});

function changeRoles(user: User, roles: readonly Role[]): Change {
  // The role root exists as soon as authentication is enabled.
  const names = [...new Set(['root', ...roles.map(({ name }) => name)])];
  const children = names.map((role) => (
    <label class="inline" key={role}>
      <input type="checkbox" name={role} checked={user.roles.includes(role)} /> {role}
    </label>
  ));
  const onSubmit = async (fields: FormData): Promise<void> => {
    for (const role of names) {
      const isWanted = fields.has(role);
      if (isWanted === user.roles.includes(role)) continue;
      if (isWanted) await call('auth/user/grant', { user: user.name, role });
      else await call('auth/user/revoke', { name: user.name, role });
    }
  };
  return { title: `Roles of ${user.name}`, action: 'Save', children, onSubmit };
}

const deleteUser = ({ name }: User): Change => ({
  title: `Delete user ${name}`,
  action: 'Delete',
  isDangerous: true,
  children: <p>Clients that use this user are rejected from now on.</p>,
  onSubmit: () => call('auth/user/delete', { name }),
});

const addRole = (): Change => ({
  title: 'Add role',
  action: 'Add',
  children: <Field label="Name" name="name" />,
  onSubmit: (fields) => call('auth/role/add', { name: textIn(fields, 'name') }),
});

const deleteRole = ({ name }: Role): Change => ({
  title: `Delete role ${name}`,
  action: 'Delete',
  isDangerous: true,
  children: <p>All users with this role lose its permissions.</p>,
  onSubmit: () => call('auth/role/delete', { role: name }),
});

const grant = ({ name }: Role): Change => ({
  title: `Add a permission to ${name}`,
  action: 'Add',
  children: (
    <>
      <label>
        Access
        <select name="type">
          <option value="READ">read</option>
          <option value="WRITE">write</option>
          <option value="READWRITE">read and write</option>
        </select>
      </label>
      <Field label="Key" name="key" isRequired={false} />
      <label class="inline">
        <input type="checkbox" name="prefix" checked /> and all keys that begin with it
      </label>
    </>
  ),
  onSubmit: (fields) => {
    const key = parseKey(textIn(fields, 'key'));
    const end = fields.has('prefix') ? endOfPrefix(key) : '';
    const range = { key: btoa(key === '' && end !== '' ? '\0' : key), range_end: btoa(end) };
    return call('auth/role/grant', { name, perm: { permType: textIn(fields, 'type'), ...range } });
  },
});

const revoke = ({ name }: Role, permission: Permission): Change => ({
  title: `Revoke a permission of ${name}`,
  action: 'Revoke',
  isDangerous: true,
  children: <code>{describeRange(permission)}</code>,
  onSubmit: () =>
    call('auth/role/revoke', {
      role: name,
      key: btoa(permission.key),
      range_end: btoa(permission.end),
    }),
});

interface FieldProps {
  readonly label: string;
  readonly name: string;
  readonly isRequired?: boolean;
}

function Field({ label, name, isRequired = true }: FieldProps) {
  return (
    <label>
      {label}
      <input name={name} required={isRequired} autocomplete="off" spellcheck={false} />
    </label>
  );
}

function PasswordField() {
  return (
    <label>
      Password
      <input name="password" type="password" required autocomplete="new-password" />
    </label>
  );
}
