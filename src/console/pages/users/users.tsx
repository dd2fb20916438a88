import { mayAdminister } from '../../data/access.js';
import { call } from '../../data/api.js';
import { showName } from '../../data/bytes.js';
import { type Accounts, ROOT, type User } from '../../data/users.js';
import { DialogButton } from '../../parts/dialog.js';
import { Field, type Fields } from '../../parts/form.js';

export function AddUserButton() {
  const add = async (fields: Fields) =>
    call('auth/user/add', { name: fields['name'], password: confirmedPassword(fields) });
  return (
    <DialogButton label="Add user" onSubmit={add}>
      <Field label="Name" name="name" />
      <NewPassword />
    </DialogButton>
  );
}

function NewPassword() {
  return (
    <>
      <Field label="Password" name="password" type="password" autocomplete="new-password" />
      <Field label="Confirm it" name="confirmation" type="password" autocomplete="new-password" />
    </>
  );
}

function confirmedPassword({ password = '', confirmation }: Fields): string {
  if (password !== confirmation) throw new Error('The two passwords differ. Enter them again.');
  return password;
}

interface UserCardProps {
  readonly user: User;
  readonly accounts: Accounts;
}

export function UserCard({ user, accounts }: UserCardProps) {
  const { name, roles } = user;
  const isProtected = accounts.isEnabled && name === ROOT;
  const changePassword = async (fields: Fields) =>
    call('auth/user/changepw', { name, password: confirmedPassword(fields) });
  return (
    <article class="card row-card">
      <h3>{showName(name)}</h3>
      <span>
        {roles.map((role) => (
          <span class="tag" key={role}>
            {showName(role)}
          </span>
        ))}
        {roles.length === 0 && <span class="muted">no roles</span>}
        {isProtected && (
          <span class="muted">
            This user cannot be deleted or lose the role root while authentication is enabled.
          </span>
        )}
      </span>
      {mayAdminister() && (
        <span class="buttons">
          <RolesButton user={user} accounts={accounts} isProtected={isProtected} />
          <DialogButton
            label="Password"
            title={`New password for ${showName(name)}`}
            action="Change"
            onSubmit={changePassword}
          >
            <NewPassword />
          </DialogButton>
          {!isProtected && (
            <DialogButton
              label="Delete"
              title={`Delete user ${showName(name)}`}
              isDangerous
              onSubmit={() => call('auth/user/delete', { name })}
            >
              <p>Clients that log in as this user will be rejected.</p>
            </DialogButton>
          )}
        </span>
      )}
    </article>
  );
}

interface RolesButtonProps extends UserCardProps {
  /** The user must keep the role root. */
  readonly isProtected: boolean;
}

function RolesButton({ user: { name, roles }, accounts, isProtected }: RolesButtonProps) {
  // Always offer the `root` role, which exists implicitly once authentication is enabled.
  const all = new Set([ROOT, ...accounts.roles.map((role) => role.name)]);
  const choices = [...all].filter((role) => !isProtected || role !== ROOT);
  // A field is not named after its role, because it would hide the form's property of that name.
  const change = async (fields: Fields): Promise<void> => {
    const granted = choices.filter((role, at) => fields[`role-${at}`] && !roles.includes(role));
    const revoked = choices.filter((role, at) => !fields[`role-${at}`] && roles.includes(role));
    for (const role of granted) await call('auth/user/grant', { user: name, role });
    // The role root is last, because users who give it up cannot change anything afterwards.
    for (const role of revoked.reverse()) await call('auth/user/revoke', { name, role });
  };
  return (
    <DialogButton
      label="Roles"
      title={`Roles of ${showName(name)}`}
      action="Save"
      onSubmit={change}
    >
      {isProtected && <p class="muted">This user always has the role root.</p>}
      {choices.map((role, at) => (
        <label class="inline name" key={role}>
          <input type="checkbox" name={`role-${at}`} defaultChecked={roles.includes(role)} />{' '}
          {showName(role)}
        </label>
      ))}
    </DialogButton>
  );
}
