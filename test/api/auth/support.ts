import { type AuthStore, PermissionType, ROOT } from '../../../src/kv/auth/auth-store.js';
import type { Credentials } from '../../../src/kv/auth/permissions.js';
import {
  type CallContext,
  type CallStatus,
  MEMBER_BUDGET,
  type UnaryContext,
} from '../../../src/rpc/handlers.js';

interface Given {
  readonly metadata?: Readonly<Record<string, string>>;
  readonly peerCommonName?: string | null;
  readonly peerAddress?: string;
  readonly remainingMs?: number;
  readonly caller?: Credentials | null;
}

/** A call context for tests. */
export class TestCall implements UnaryContext {
  readonly peerCommonName: string | null;
  readonly peerAddress: string;
  readonly remainingMs: number;
  caller?: Credentials | null;
  budget = MEMBER_BUDGET;
  #listener: (() => void) | null = null;

  constructor(private readonly given: Given = {}) {
    this.peerCommonName = given.peerCommonName ?? null;
    this.peerAddress = given.peerAddress ?? '127.0.0.1:1';
    this.remainingMs = given.remainingMs ?? Infinity;
    if (given.caller !== undefined) this.caller = given.caller;
  }

  metadata(key: string): string | undefined {
    return this.given.metadata?.[key];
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
