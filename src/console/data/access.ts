/* What the current user may do. Pages begin from this, and offer nothing that would be refused. */
import { computed } from '@preact/signals';
import { ApiError, call, Code, hasCode, isReadOnly } from './api.js';
import { type Bytes, showKeyStart } from './bytes.js';
import { hasDraftsOf } from './drafts.js';
import { Live } from './live.js';
import { ALL_KEYS, covers, isSameScope, type Range, type Scope, within } from './ranges.js';
import { beginLogin, endLogin, perSession, user } from './session.js';
import {
  describeRange,
  readAuthStatus,
  readRole,
  readUser,
  type Role,
  ROOT,
  scopeOf,
} from './users.js';

interface Access {
  /** The version of users and roles from which the other fields were derived. */
  readonly version: string;
  /** Always true if authentication is disabled. */
  readonly isRoot: boolean;
  readonly readable: Scope;
  /** The keys that the user may read and write. A conditional write needs both permissions. */
  readonly editable: Scope;
  /** The user's own roles. Empty if `isRoot` is true. */
  readonly roles: readonly Role[];
}

const EVERYTHING = { isRoot: true, readable: [ALL_KEYS], editable: [ALL_KEYS], roles: [] };
const NOTHING: Access = { version: '', isRoot: false, readable: [], editable: [], roles: [] };
const REFRESH_MS = 2_000;

async function readAccess(signal: AbortSignal, previous?: Access): Promise<Access> {
  const status = await readAuthStatus(signal);
  const name = user.peek();
  const version = `${status.version} ${name}`;
  if (previous?.version === version) return previous;
  if (!status.isEnabled) return { ...EVERYTHING, version };
  // Without a login, this request fails and makes the console ask for one.
  const own = await readUser(name ?? ROOT, signal).catch((error: unknown) => {
    // A JWT stays valid when its user is deleted.
    if (hasCode(error, Code.PERMISSION_DENIED)) endLogin('outdated');
    throw error;
  });
  if (own.roles.includes(ROOT)) return { ...EVERYTHING, version };
  const roles = await Promise.all(own.roles.map((role) => readRole(role, signal)));
  const scope = scopeOf(own, roles, 'READ');
  // Pages read their data anew when this object changes.
  const readable = previous && isSameScope(previous.readable, scope) ? previous.readable : scope;
  const editable = scopeOf(own, roles, 'WRITE').flatMap((range) => within(readable, range));
  return { version, isRoot: false, readable, editable, roles };
}

/** The frame of the console keeps it current for all pages. */
export const liveAccess = perSession(() => new Live(readAccess, REFRESH_MS));

/** Permits nothing until the user's roles have been read. */
export const access = computed(() => liveAccess.value.reading.value.value ?? NOTHING);

export function mayRead(range: Range | Bytes): boolean {
  return covers(access.value.readable, range);
}

export function mayEdit(range: Range | Bytes): boolean {
  return !isReadOnly.value && covers(access.value.editable, range);
}

/** For a key that the user has typed. @throws an error that lists the keys that are permitted */
export function requireEditable(key: Bytes): void {
  const { editable } = access.value;
  if (covers(editable, key)) return;
  const permitted = editable.map(describeRange).join(', ') || 'no keys';
  throw new Error(`You may not write ${showKeyStart(key)}. Your roles permit ${permitted}`);
}

/** Whether the user may change members, alarms, users and roles. */
export function mayAdminister(): boolean {
  return !isReadOnly.value && access.value.isRoot;
}

/** A backup needs no majority, so this does not wait for the roles if nobody had to log in. */
export function mayBackUp(): boolean {
  return access.value.isRoot || user.value === null;
}

export async function logIn(name: string, password: string): Promise<void> {
  try {
    // With a signal, a member that has no leader says so at once.
    const { signal } = new AbortController();
    const request = { name, password };
    const { token } = await call<{ readonly token: string }>('auth/authenticate', request, signal);
    beginLogin(name, token);
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    if (error.message === 'etcdserver: authentication is not enabled') {
      // Nobody can log in any more, so the name alone continues that user's work.
      const hasWork = name === user.peek() || hasDraftsOf(name);
      return beginLogin(hasWork ? name : null, null);
    }
    if (error.code !== Code.UNAVAILABLE) throw error;
    throw new Error(
      'The login failed because this member has no leader. Your password was not checked. Run ' +
        '`raftkv status`, start the members that it names, and try again.',
      { cause: error },
    );
  }
}
