import type { KeyObject } from 'node:crypto';
import { errors, jwtVerify, SignJWT } from 'jose';
import { LRUCache } from 'lru-cache';
import type { Credentials } from '../../kv/auth/permissions.js';
import { authNotEnabled, KvError, oldAuthRevision } from '../../kv/errors.js';
import { LimitedLog, type Logger, RoutineWarning } from '../../lib/logger.js';
import { MAX_HASHED_LENGTH } from '../../lib/seeded-map.js';
import type { MemberApi } from '../../member/api.js';
import { LoginQueue, type WaitingCall } from './login-queue.js';
import { SharedReads } from './shared-reads.js';
import type { Authenticated, IssuedToken, TokenScheme } from './simple-tokens.js';

/** The keys and parameters of `--auth-token=jwt`. */
export interface JwtTokenOptions {
  /**
   * The signing algorithm, such as `RS256` or `EdDSA`. Tokens that use another one are rejected.
   */
  readonly signMethod: string;
  /** The key that signs tokens, or null if this member cannot issue tokens. */
  readonly signing: KeyObject | null;
  readonly verifying: KeyObject;
  readonly ttlMs: number;
  /**
   * Returns the time in milliseconds since 1970. Tokens expire by the wall clock, because all
   * members have to agree on the time of expiry.
   */
  readonly now?: () => number;
}

/** The maximum number of valid tokens in the cache. */
const MAX_KNOWN = 10_000;
/**
 * The maximum total length of the cached tokens, in characters. This limit is needed because a user
 * can create any number of long, valid tokens by adding spaces to the signature.
 */
const MAX_KNOWN_LENGTH = 16 * 1024 * 1024;

interface Known {
  readonly caller: Credentials;
  /** The expiry in milliseconds since 1970, or Infinity if the token never expires. */
  readonly endsAt: number;
}

/**
 * Issues and verifies JSON Web Tokens in etcd's format. The tokens contain the user, the auth
 * revision at which the password was verified, and the expiry. Every member that has the
 * verification key can verify them. Tokens cannot be revoked, but after a change of users or roles
 * they no longer give access to the key-value store (kv/auth/caller-permissions.ts).
 */
export class JwtTokens implements TokenScheme {
  readonly #known = new LRUCache<string, Known>({
    max: MAX_KNOWN,
    maxSize: MAX_KNOWN_LENGTH,
    sizeCalculation: (_known, token) => token.length,
  });
  /**
   * Verifying and creating signatures both use Node's thread pool, which disk I/O also needs. To
   * leave threads free for the disk, only one signature is verified at a time, and only one is
   * created at a time.
   */
  readonly #verifying = new LoginQueue();
  /**
   * Signing waits for a linearizable read, which needs a leader. Signing therefore has its own
   * queue, so that this wait does not block verification.
   */
  readonly #signing = new LoginQueue();
  readonly #reads: SharedReads;
  readonly #now: () => number;
  readonly #limited: LimitedLog;

  constructor(
    private readonly member: MemberApi,
    private readonly options: JwtTokenOptions,
    logger: Logger,
  ) {
    this.#reads = new SharedReads(member);
    this.#now = options.now ?? Date.now;
    this.#limited = new LimitedLog(logger);
  }

  issue(authenticated: Authenticated, call: WaitingCall): Promise<IssuedToken> {
    // Wait for a linearizable read before signing, because this member may not know yet that the
    // password has changed.
    const read = this.#reads.fromNow();
    return this.#signing.run(call, async (endTurn) => {
      endTurn();
      await read(endTurn);
      return this.#sign(authenticated);
    });
  }

  async #sign({ user, revision }: Authenticated): Promise<IssuedToken> {
    const { signMethod, signing, ttlMs } = this.options;
    const { view } = this.member.auth;
    if (!view.isEnabled) throw authNotEnabled();
    if (view.revision !== revision) throw oldAuthRevision(revision, view.revision);
    if (signing === null) {
      throw new KvError(
        'KV_AUTH_VERIFY_ONLY',
        'this member has no private key to sign tokens with',
      );
    }
    const token = await new SignJWT({ username: user, revision })
      .setProtectedHeader({ alg: signMethod, typ: 'JWT' })
      .setExpirationTime(Math.floor((this.#now() + ttlMs) / 1000))
      .sign(signing);
    return { token, revision: this.member.revision };
  }

  verify(token: string, call: WaitingCall): Credentials | null | Promise<Credentials | null> {
    if (token.length > MAX_HASHED_LENGTH) return this.#reject('too long');
    // Do not warn when an accepted token expires, because an open watch keeps using it.
    if (this.#known.has(token)) return this.#cached(token);
    return this.#verifying.run(call, async (endTurn) => {
      // Check the cache again, because a call ahead in the queue may have verified the same token.
      const cached = this.#cached(token);
      if (cached) return cached;
      endTurn();
      const caller = await this.#verifySignature(token);
      if (caller === null) this.#verifying.onFailed(call);
      return caller;
    });
  }

  #cached(token: string): Credentials | null {
    const known = this.#known.get(token);
    return known && known.endsAt > this.#now() ? known.caller : null;
  }

  /** Never rejects. */
  async #verifySignature(token: string): Promise<Credentials | null> {
    const { signMethod, verifying } = this.options;
    try {
      const currentDate = new Date(this.#now());
      const { payload } = await jwtVerify(token, verifying, {
        algorithms: [signMethod],
        currentDate,
      });
      const { username, revision, exp } = payload;
      if (typeof username !== 'string') return this.#reject('no username');
      if (typeof revision !== 'number' || revision < 0) return this.#reject('no revision');
      const caller = { user: username, revision: Math.trunc(revision) };
      this.#known.set(token, { caller, endsAt: exp === undefined ? Infinity : exp * 1000 });
      return caller;
    } catch (thrown) {
      return this.#reject(thrown instanceof errors.JOSEError ? thrown.code : 'malformed');
    }
  }

  #reject(reason: string): null {
    this.#limited.warn(reason, { reason }, RoutineWarning.tokenRejected);
    return null;
  }
}
