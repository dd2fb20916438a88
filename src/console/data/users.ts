import { call } from './api.js';
import { ALL_FOLLOWING, type Bytes, endOfPrefix, showKey } from './bytes.js';

type PermissionType = 'READ' | 'WRITE' | 'READWRITE';

export interface Permission {
  readonly type: PermissionType;
  readonly key: Bytes;
  /** The end of the range, or empty if the permission covers only `key`. */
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

interface RawPermission {
  readonly permType?: PermissionType;
  readonly key?: string;
  readonly range_end?: string;
}

/** The fields that the responses of the Auth service may have. */
interface AuthResponse {
  readonly enabled?: boolean;
  readonly users?: readonly string[];
  readonly roles?: readonly string[];
  readonly perm?: readonly RawPermission[];
}

export async function readUsers(signal: AbortSignal) {
  const read = (path: string, request = {}) => call<AuthResponse>(`auth/${path}`, request, signal);
  const readUser = async (name: string): Promise<User> => {
    const { roles = [] } = await read('user/get', { name });
    return { name, roles };
  };
  const readRole = async (name: string): Promise<Role> => {
    const { perm = [] } = await read('role/get', { role: name });
    return { name, permissions: perm.map(parsePermission) };
  };
  const { enabled } = await read('status');
  const { users = [] } = await read('user/list');
  const { roles = [] } = await read('role/list');
  return {
    isEnabled: enabled,
    users: await Promise.all(users.map(readUser)),
    roles: await Promise.all(roles.map(readRole)),
  };
}

function parsePermission({
  permType = 'READ',
  key = '',
  range_end = '',
}: RawPermission): Permission {
  return { type: permType, key: atob(key), end: atob(range_end) };
}

/** Describes the range of a permission, for example as `/app/*`. */
export function describeRange({ key, end }: Permission): string {
  if (end === '') return showKey(key);
  if (end === ALL_FOLLOWING) {
    return key === '' || key === '\0' ? 'all keys' : `from ${showKey(key)} on`;
  }
  return end === endOfPrefix(key) ? `${showKey(key)}*` : `${showKey(key)} up to ${showKey(end)}`;
}

/**
 * Whether the user's roles permit this kind of access to `key`. The `root` role permits all access.
 */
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
