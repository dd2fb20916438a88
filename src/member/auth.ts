import { type AuthListener, type AuthView, ROOT } from '../kv/auth/auth-store.js';
import type { CallerPermissions } from '../kv/auth/caller-permissions.js';
import type { Credentials } from '../kv/auth/permissions.js';
import { changesAuth } from '../kv/commands.js';
import type { Clock } from '../lib/clock.js';
import type { MemberContext } from './context.js';

/**
 * Users and roles of a member. Reads the current state each time, since a snapshot may replace it.
 */
export class MemberAuth {
  /**
   * `isBehind` remembers how far it has searched the log in this term, and the index of the last
   * change of users and roles that it found.
   */
  #term = 0;
  #searchedIndex = 0;
  #foundIndex = 0;

  constructor(
    private readonly context: MemberContext,
    private readonly tokens: Tokens,
  ) {}

  /**
   * The current users and roles. Do not keep the result beyond the current turn of the event loop,
   * because a snapshot may replace it.
   */
  get view(): AuthView {
    return this.context.kv().auth;
  }

  /** Returns the permission checker for `caller`, or null while authentication is disabled. */
  permissionsFor(caller: Credentials | null): CallerPermissions | null {
    return this.context.kv().permissionsFor(caller);
  }

  /**
   * Returns the user of a simple token, and restarts the lifetime of the token. Returns null if
   * this member does not know the token. Another member may have issued it, so call again after a
   * linearizable read.
   */
  userOfToken(digest: string): string | null {
    return this.tokens.userOf(digest);
  }

  /**
   * Calls `listener` after each change of users and roles, in the same turn.
   *
   * @returns removes the listener
   */
  onChanged(listener: () => void): () => void {
    return this.tokens.listen(listener);
  }

  /**
   * Whether this member is the leader and has not yet applied a change of users and roles that a
   * follower may already have acknowledged. A linearizable read waits for that change.
   *
   * This getter runs for every client request, so it remembers its progress and examines each log
   * entry at most once.
   */
  get isBehind(): boolean {
    const { consensus, lastApplied } = this.context;
    if (!consensus.isLeader) return false;
    if (consensus.term !== this.#term) {
      // Start the search again in a new term, because other leaders may have replaced the entries
      // that were already searched.
      this.#term = consensus.term;
      this.#searchedIndex = this.#foundIndex = 0;
    }
    const { log, readIndex } = consensus;
    const applied = lastApplied();
    const first = Math.max(log.firstIndex, applied + 1, this.#searchedIndex + 1);
    for (let index = first; index <= readIndex; index++) {
      if (changesAuth(log.at(index).payload)) this.#foundIndex = index;
    }
    this.#searchedIndex = readIndex;
    return this.#foundIndex > applied;
  }
}

/**
 * The credentials with which an embedding application administers users and roles. The user root
 * always exists while authentication is enabled.
 */
export const AS_ROOT: Credentials = { user: ROOT, revision: null };

/** Adds the current revision of users and roles to credentials that have none. */
export function withRevision(auth: AuthView, caller: Credentials): Credentials {
  return caller.revision === null ? { user: caller.user, revision: auth.revision } : caller;
}

/**
 * The maximum number of tokens that a member keeps. At the limit, the user with the most tokens
 * loses their least recently used token.
 */
export const MAX_TOKENS = 100_000;

interface Token {
  readonly user: string;
  /** Clock reading (ms). */
  readonly expiresAt: number;
}

/**
 * The simple tokens of users, by their digests. Every member receives them in the log, and expires
 * them by its own clock. As in etcd they are only in memory, so clients log in again after a
 * restart of the member.
 *
 * Invariant: there are at most MAX_TOKENS tokens, and the order of their last use is also the order
 * in which they expire. Each token is also in the set of its user, in the same order.
 */
export class Tokens implements AuthListener {
  /** Least recently used first. */
  readonly #tokens = new Map<string, Token>();
  readonly #digestsByUser = new Map<string, Set<string>>();
  readonly #listeners = new Set<() => void>();

  constructor(
    private readonly clock: Clock,
    private readonly ttlMs: number,
  ) {}

  onToken(user: string, digest: string): void {
    const now = this.clock.now();
    for (const [oldest, { expiresAt }] of this.#tokens) {
      if (expiresAt > now) break;
      this.#remove(oldest);
    }
    if (this.#tokens.size >= MAX_TOKENS) {
      const [oldest = ''] = [...this.#digestsByUser.values()].reduce((a, b) =>
        b.size > a.size ? b : a,
      );
      this.#remove(oldest);
    }
    this.#add(user, digest);
  }

  onTokensRevoked(user: string | null): void {
    for (const [digest, token] of this.#tokens) {
      if (user === null || token.user === user) this.#remove(digest);
    }
    if (user !== null) this.#digestsByUser.delete(user);
  }

  onChanged(): void {
    for (const listener of this.#listeners) listener();
  }

  userOf(digest: string): string | null {
    const token = this.#remove(digest);
    if (token === undefined || token.expiresAt <= this.clock.now()) return null;
    this.#add(token.user, digest);
    return token.user;
  }

  listen(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #add(user: string, digest: string): void {
    this.#tokens.set(digest, { user, expiresAt: this.clock.now() + this.ttlMs });
    this.#digestsByUser.set(user, (this.#digestsByUser.get(user) ?? new Set<string>()).add(digest));
  }

  #remove(digest: string): Token | undefined {
    const token = this.#tokens.get(digest);
    this.#tokens.delete(digest);
    if (token) this.#digestsByUser.get(token.user)?.delete(digest);
    return token;
  }
}
