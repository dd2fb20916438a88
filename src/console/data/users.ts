import { call } from './api.js';
import { ALL_FOLLOWING, type Bytes, endOfPrefix, showKey } from './bytes.js';

type PermissionType = 'READ' | 'WRITE' | 'READWRITE';

export interface Permission {
  readonly type: PermissionType;
  readonly key: Bytes;
  /** Empty: only `key`. */
  readonly end: Bytes;
}

export interface Role {
  readonly name: string;
  readonly permissions: readonly Permission[];
}

export interface User {
  readonly name: string;
  readonly roles: readonly string[];
}

export interface Users {
  readonly isEnabled: boolean;
  readonly users: readonly User[];
  readonly roles: readonly Role[];
}

interface RawPermission {
  readonly permType?: PermissionType;
  readonly key?: string;
  readonly range_end?: string;
}

export async function readUsers(signal: AbortSignal): Promise<Users> {
  const [{ enabled = false }, { users = [] }, { roles = [] }] = await Promise.all([
    call<{ readonly enabled?: boolean }>('auth/status', {}, signal),
    call<{ readonly users?: readonly string[] }>('auth/user/list', {}, signal),
    call<{ readonly roles?: readonly string[] }>('auth/role/list', {}, signal),
  ]);
  return {
    isEnabled: enabled,
    users: await Promise.all(
      users.map(async (name) => {
        const found = await call<{ readonly roles?: readonly string[] }>(
          'auth/user/get',
          { name },
          signal,
        );
        return { name, roles: found.roles ?? [] };
      }),
    ),
    roles: await Promise.all(
      roles.map(async (name) => {
        const { perm = [] } = await call<{ perm?: readonly RawPermission[] }>(
          'auth/role/get',
          { role: name },
          signal,
        );
        return { name, permissions: perm.map(permissionOf) };
      }),
    ),
  };
}

function permissionOf({ permType = 'READ', key = '', range_end = '' }: RawPermission): Permission {
  return { type: permType, key: atob(key), end: atob(range_end) };
}

/** For example `/app/*`. */
export function describeRange({ key, end }: Permission): string {
  if (end === '') return showKey(key);
  if (end === ALL_FOLLOWING) {
    return key === '' || key === '\0' ? 'all keys' : `from ${showKey(key)} on`;
  }
  return end === endOfPrefix(key) ? `${showKey(key)}*` : `${showKey(key)} up to ${showKey(end)}`;
}

/** Whether the roles of a user permit the access to one key. The role root may do everything. */
export function permits(
  user: User,
  roles: readonly Role[],
  key: Bytes,
  access: 'READ' | 'WRITE',
): boolean {
  if (user.roles.includes('root')) return true;
  const granted = roles
    .filter(({ name }) => user.roles.includes(name))
    .flatMap(({ permissions }) => permissions);
  return granted.some(
    ({ type, key: first, end }) =>
      (type === access || type === 'READWRITE') &&
      (end === '' ? key === first : key >= first && (end === ALL_FOLLOWING || key < end)),
  );
}
