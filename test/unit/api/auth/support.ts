import { type AuthStore, PermissionType, ROOT } from '../../../../src/kv/auth/auth-store.js';
import type { Credentials } from '../../../../src/kv/auth/permissions.js';
import {
  type CallContext,
  type CallStatus,
  MEMBER_BUDGET,
  type UnaryContext,
} from '../../../../src/rpc/handlers.js';

type Given = Partial<Omit<TestCall, 'metadata'> & { metadata: Record<string, string> }>;

/** A call context for tests. */
export class TestCall implements UnaryContext {
  readonly peerCommonName: string | null = null;
  readonly peerAddress: string = '127.0.0.1:1';
  readonly remainingMs: number = Infinity;
  caller?: Credentials | null;
  budget = MEMBER_BUDGET;
  readonly metadata: CallContext['metadata'];
  #listener: (() => void) | null = null;

  constructor({ metadata, ...fields }: Given = {}) {
    Object.assign(this, fields);
    this.metadata = (key) => metadata?.[key];
  }

  onCancel(listener: (() => void) | null): void {
    this.#listener = listener;
  }

  cancel(): void {
    this.#listener?.();
  }
}

export const withToken = (token: string): TestCall => new TestCall({ metadata: { token } });

/**
 * Enables authentication, with the users root, alice, who may read [a, c) and write [b, d), and
 * bob, who has no permissions.
 */
export function enableUsers(store: AuthStore): void {
  const user = (name: string, roles: readonly string[]) =>
    store.setUser({ name, passwordHash: '', hasPassword: true, roles });
  user(ROOT, [ROOT]);
  user('alice', ['app']);
  user('bob', []);
  const { read, write } = PermissionType;
  const permissions = [
    { type: read, key: 'a', rangeEnd: 'c' },
    { type: write, key: 'b', rangeEnd: 'd' },
  ];
  store.setRole({ name: 'app', permissions });
  store.raiseRevision();
  store.setEnabled(true);
}

/** Describes the caller that a handler has received. */
export const userOf = ({ caller }: CallContext): string | null => caller?.user ?? null;

/** `ok`, or the text of the error. */
export const wordOf = (failure: CallStatus | null): string =>
  failure?.message.replace('etcdserver: ', '') ?? 'ok';
