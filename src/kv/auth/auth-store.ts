import { StringMap } from '../../lib/seeded-map.js';
import {
  AuthSettings,
  type Permission,
  Role,
  User as StoredUser,
} from '../../rpc/generated/raftkv.store.js';
import type { KeyRange } from '../key.js';
import { KeySet } from '../key-set.js';
import type { KvWrite } from '../ports.js';

/** The name of the administrator user. It is also the name of the role that permits everything. */
export const ROOT = 'root';

/** The initial auth revision, before any user or role has been changed. */
export const FIRST_AUTH_REVISION = 1;

/**
 * A listener that is notified when a command changes users or roles. Its methods must not throw,
 * and must not change the store.
 */
export interface AuthListener {
  /** Called when a log entry has created a simple token for the user. */
  onToken(user: string, digest: string): void;
  /**
   * Called when the user's simple tokens are revoked. If `user` is null, the tokens of all users
   * are revoked.
   */
  onTokensRevoked(user: string | null): void;
  /** Called when permissions may have changed. */
  onChanged(): void;
}

/** Approximate size of a changed record. */
const WRITE_BYTES = 128;

interface UserRanges {
  readonly read: KeySet;
  readonly write: KeySet;
}

/**
 * Users, roles and their permissions. Only commands change them. Changes take effect immediately
 * and cannot be rolled back.
 */
export class AuthStore {
  readonly #users = new StringMap<User>();
  readonly #roles = new StringMap<Role>();
  #settings: AuthSettings = { isEnabled: false, revision: FIRST_AUTH_REVISION };
  /** The permitted ranges of each user, computed on first use. */
  readonly #ranges = new StringMap<UserRanges>();
  readonly #changed = new StringMap<KvWrite>();
  listener: AuthListener | null = null;

  constructor(records: readonly AuthRecord[] = []) {
    for (const record of records) {
      if (record.kind === 'user') this.#users.set(record.user.name, record.user);
      else if (record.kind === 'role') this.#roles.set(record.role.name, record.role);
      else this.#settings = record.settings;
    }
  }

  get isEnabled(): boolean {
    return this.#settings.isEnabled;
  }

  /**
   * The auth revision. As in etcd, it increases with each change to users or roles, but enabling
   * authentication does not increase it.
   */
  get revision(): number {
    return this.#settings.revision;
  }

  /** A number that changes whenever `revision` or `isEnabled` changes. */
  get version(): number {
    return 2 * this.revision + (this.isEnabled ? 1 : 0);
  }

  /** The approximate size of the changes since the last call of takeWrites(). */
  get pendingBytes(): number {
    return this.#changed.size * WRITE_BYTES;
  }

  user(name: string): User | undefined {
    return this.#users.get(name);
  }

  role(name: string): Role | undefined {
    return this.#roles.get(name);
  }

  /** Returns the names of all users, sorted by their UTF-8 bytes. */
  userNames(): string[] {
    return this.#users.keys().sort(bytewise);
  }

  /** Returns the names of all roles, sorted by their UTF-8 bytes. */
  roleNames(): string[] {
    return this.#roles.keys().sort(bytewise);
  }

  /** Returns the users that have the role, in no particular order. */
  usersWithRole(role: string): User[] {
    return [...this.#users.values()].filter(({ roles }) => roles.includes(role));
  }

  hasRole(user: string, role: string): boolean {
    return this.#users.get(user)?.roles.includes(role) === true;
  }

  mayRead(user: string, range: KeyRange): boolean {
    return this.hasRole(user, ROOT) || this.#permittedRanges(user)?.read.covers(range) === true;
  }

  mayWrite(user: string, range: KeyRange): boolean {
    return this.hasRole(user, ROOT) || this.#permittedRanges(user)?.write.covers(range) === true;
  }

  setEnabled(isEnabled: boolean): void {
    this.#changeSettings({ isEnabled });
    if (!isEnabled) this.listener?.onTokensRevoked(null);
    this.listener?.onChanged();
  }

  setUser(user: User): void {
    this.#users.set(user.name, user);
    this.#write(userKey(user.name), encodeUser(user));
  }

  removeUser(name: string): void {
    this.#users.delete(name);
    this.#write(userKey(name), null);
  }

  setRole(role: Role): void {
    this.#roles.set(role.name, role);
    this.#write(roleKey(role.name), Role.encode(role));
  }

  removeRole(name: string): void {
    this.#roles.delete(name);
    this.#write(roleKey(name), null);
  }

  /**
   * Must be called after every change to users or roles. Afterwards, requests that were
   * authenticated at an earlier auth revision are rejected.
   */
  raiseRevision(): void {
    this.#ranges.clear();
    this.#changeSettings({ revision: this.revision + 1 });
    this.listener?.onChanged();
  }

  /** Returns the changes since the last call, to be written to the store. */
  takeWrites(): KvWrite[] {
    const writes = [...this.#changed.values()];
    this.#changed.clear();
    return writes;
  }

  #permittedRanges(name: string): UserRanges | undefined {
    const known = this.#ranges.get(name);
    if (known !== undefined) return known;
    const user = this.#users.get(name);
    if (user === undefined) return undefined;
    const permissions = user.roles.flatMap((role) => this.#roles.get(role)?.permissions ?? []);
    const keySet = (type: number) =>
      new KeySet(
        permissions.filter((it) => it.type === type || it.type === PermissionType.readWrite),
      );
    const ranges = { read: keySet(PermissionType.read), write: keySet(PermissionType.write) };
    this.#ranges.set(name, ranges);
    return ranges;
  }

  #changeSettings(change: Partial<AuthSettings>): void {
    this.#settings = { ...this.#settings, ...change };
    this.#write(SETTINGS_KEY, AuthSettings.encode(this.#settings));
  }

  #write(key: Buffer, content: Buffer | null): void {
    this.#changed.set(key.toString('latin1'), { table: 'auth', key, value: content });
  }
}

/** The read-only methods of AuthStore. */
export type AuthView = Pick<
  AuthStore,
  | 'isEnabled'
  | 'revision'
  | 'version'
  | 'user'
  | 'role'
  | 'userNames'
  | 'roleNames'
  | 'hasRole'
  | 'mayRead'
  | 'mayWrite'
>;

export { AuthSettings, type Permission, Role };

/**
 * The values of authpb.Permission.Type. A log entry may also contain a number that is not listed
 * here. A permission with such a type grants no access.
 */
export const PermissionType = { read: 0, write: 1, readWrite: 2 } as const;

export interface User {
  readonly name: string;
  /**
   * The hash of the password, computed by the member that received the password. Empty for a user
   * without a password.
   */
  readonly passwordHash: string;
  readonly hasPassword: boolean;
  /** The names of the user's roles, sorted by their UTF-8 bytes. */
  readonly roles: readonly string[];
}

/*
 * The table `auth` contains these records:
 *
 *   key                      value
 *   "s"                      AuthSettings
 *   "u" + the user's name    User
 *   "r" + the role's name    Role
 */
const USER_PREFIX = 'u';
const ROLE_PREFIX = 'r';
export const SETTINGS_KEY = Buffer.from('s');

export function userKey(name: string): Buffer {
  return Buffer.from(USER_PREFIX + name);
}

export function roleKey(name: string): Buffer {
  return Buffer.from(ROLE_PREFIX + name);
}

export function encodeUser({ hasPassword, ...user }: User): Buffer {
  return StoredUser.encode({ ...user, options: hasPassword ? undefined : { noPassword: true } });
}

export type AuthRecord =
  | { readonly kind: 'settings'; readonly settings: AuthSettings }
  | { readonly kind: 'user'; readonly user: User }
  | { readonly kind: 'role'; readonly role: Role };

export function decodeAuthRecord(key: Buffer, record: Buffer): AuthRecord {
  if (key.equals(SETTINGS_KEY)) return { kind: 'settings', settings: AuthSettings.decode(record) };
  const isUser = key.toString('latin1', 0, 1) === USER_PREFIX;
  return isUser
    ? { kind: 'user', user: decodeUser(record) }
    : { kind: 'role', role: Role.decode(record) };
}

function decodeUser(content: Buffer): User {
  const { options, ...user } = StoredUser.decode(content);
  return { ...user, hasPassword: options?.noPassword !== true };
}

/** Compares names by their UTF-8 bytes, as Go does. */
export function bytewise(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}
