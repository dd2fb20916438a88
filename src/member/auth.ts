import { type AuthListener, type AuthView, ROOT } from '../kv/auth/auth-store.js';
import type { CallerPermissions } from '../kv/auth/caller-permissions.js';
import type { Credentials } from '../kv/auth/permissions.js';
import { changesAuth } from '../kv/command-table.js';
import type { Clock } from '../lib/clock.js';
import type { MemberContext } from './context.js';

/**
 * Gives access to the users and roles that a member stores. Each call reads them from the current
 * state machine, because a snapshot may replace the state machine.
 */
export class MemberAuth {
  /**
   * `isBehind` searches the log for entries that change users or roles. These fields record the
   * Raft term in which it last searched, the last index it examined, and the index of the latest
   * match.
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
   * Returns the user to whom a simple token was issued, and resets the token's TTL. Returns null if
   * this member does not know the token. In that case another member may have just issued the
   * token, so the caller should try again after a linearizable read.
   *
   * @param ageMs the time since the login by the wall clocks, if the token tells it
   */
  userOfToken(digest: string, ageMs?: number): string | null {
    return this.tokens.userOf(digest, ageMs);
  }

  /**
   * Calls `listener` after each change to users or roles, in the same turn of the event loop as the
   * change.
   *
   * @returns a function that removes the listener
   */
  onChanged(listener: () => void): () => void {
    return this.tokens.listen(listener);
  }

  /**
   * Whether this member is the leader and still has to apply a change to users or roles. A follower
   * can commit an entry before the leader does, so the follower may already have applied the change
   * and confirmed it to a client. The caller can wait for the change with a linearizable read.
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

  /**
   * Whether a request that this leader executes itself was authorized against other users than the
   * current ones. Its sender must then catch up and check the permission again. It repeats the
   * request with the version 0, so that frequent changes of the users cannot hold it up.
   *
   * @param version the sender's `AuthView.version`. It is 0 if the request needs no permission
   */
  isOutdated(version: number): boolean {
    if (version === 0) return false;
    return this.isBehind || (this.view.isEnabled && version !== this.view.version);
  }
}

/**
 * The credentials with which an embedding application administers users and roles. The user root
 * always exists while authentication is enabled.
 */
export const AS_ROOT: Credentials = { user: ROOT, revision: null };

/** Returns `caller`, with the current auth revision filled in if `caller` has no revision. */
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
  /** The clock reading (ms) at which the token expires. */
  readonly expiresAt: number;
  /** The earliest clock reading (ms) at which the login can have happened. Null once it is used. */
  readonly issuedAfter: number | null;
}

/**
 * The users' simple tokens, indexed by digest. Every member receives the digests through the log,
 * and expires the tokens by its own clock. As in etcd, the tokens are kept only in memory, so
 * clients must log in again after the member restarts.
 *
 * A member that was down or cut off applies logins late. So it accepts the first use of a token
 * only if the login is younger than the TTL, either by its own clock or by the wall clocks. The own
 * clock alone would refuse a login that is made while the member catches up. The wall clocks alone
 * would refuse all logins if they are wrong.
 *
 * Invariant: there are at most MAX_TOKENS tokens, and the order of their last use is also the order
 * in which they expire. `#digestsByUser` lists the tokens of each user in that same order.
 */
export class Tokens implements AuthListener {
  /** Least recently used first. */
  readonly #tokens = new Map<string, Token>();
  readonly #digestsByUser = new Map<string, Set<string>>();
  readonly #listeners = new Set<() => void>();

  /** @param caughtUpAt see `ReadBarrier.caughtUpAt` */
  constructor(
    private readonly clock: Clock,
    private readonly ttlMs: number,
    private readonly caughtUpAt: () => number,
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
    this.#add(user, digest, this.caughtUpAt());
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

  userOf(digest: string, ageMs = 0): string | null {
    const token = this.#remove(digest);
    const now = this.clock.now();
    if (token === undefined || token.expiresAt <= now) return null;
    const { issuedAfter } = token;
    if (issuedAfter !== null && Math.min(now - issuedAfter, ageMs) >= this.ttlMs) return null;
    this.#add(token.user, digest, null);
    return token.user;
  }

  listen(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #add(user: string, digest: string, issuedAfter: number | null): void {
    this.#tokens.set(digest, { user, expiresAt: this.clock.now() + this.ttlMs, issuedAfter });
    this.#digestsByUser.set(user, (this.#digestsByUser.get(user) ?? new Set<string>()).add(digest));
  }

  #remove(digest: string): Token | undefined {
    const token = this.#tokens.get(digest);
    this.#tokens.delete(digest);
    if (token) this.#digestsByUser.get(token.user)?.delete(digest);
    return token;
  }
}
