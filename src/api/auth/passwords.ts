import { createHmac, randomBytes } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { authFailed, authNotEnabled, KvError } from '../../kv/errors.js';
import { MAX_PASSWORD_BYTES } from '../../lib/limits.js';
import { type Logger, RoutineWarning, shortText } from '../../lib/logger.js';
import type { MemberApi } from '../../member/api.js';
import type { CallStatus } from '../../rpc/handlers.js';
import { Status } from '../../rpc/status.js';
import { StatusError } from '../errors.js';
import { Bcrypt } from './bcrypt.js';
import { LoginQueue, type WaitingCall, type Work } from './login-queue.js';
import { SharedReads } from './shared-reads.js';
import type { Authenticated } from './simple-tokens.js';

/** etcd's default for `--bcrypt-cost`. */
const DEFAULT_PASSWORD_COST = 10;
const MIN_COST = 4;
const MAX_COST = 31;
/**
 * Limits the bcrypt cost of password hashes that this member did not compute, such as those from a
 * backup. If the cost of a stored hash exceeds both this value and `--bcrypt-cost`, the user cannot
 * log in with a password. The limit is needed because all logins wait while a hash is computed.
 * That takes about two seconds at cost 14, and days at MAX_COST.
 */
const MAX_FOREIGN_COST = 14;
/**
 * Matches a bcrypt hash. The first group captures the cost, and the second captures the salt and
 * digest. As in etcd, the bcrypt variant (such as `2a`) and any trailing text are ignored.
 */
const HASH = /^\$2[a-z]?\$(\d\d)\$([./A-Za-z0-9]{53})/;

const TOO_LONG: CallStatus = {
  code: Status.UNKNOWN,
  message: 'bcrypt: password length exceeds 72 bytes',
};

/** The maximum number of correct passwords in the cache. */
const MAX_VERIFIED = 1_000;

/** Counters for the metrics. */
export interface LoginCounts {
  /**
   * The number of logins that failed because of a wrong password, an unknown user, or a user
   * without a password.
   */
  readonly failed: number;
}

export function noPassword(): KvError {
  return new KvError('KV_AUTH_NO_PASSWORD_USER', 'the user has no password');
}

/**
 * Hashes and verifies passwords with bcrypt, as etcd does. It handles one password at a time, so it
 * never uses more than one processor core.
 *
 * Correct passwords are cached, but the cache is consulted only when the call's turn in the queue
 * comes. If cached passwords skipped the queue, an attacker could test a guess cheaply, because
 * only a correct guess would be answered at once. Every wrong password is hashed and counted as a
 * failure.
 */
export class Passwords {
  readonly counts = { failed: 0 };
  readonly #queue = new LoginQueue();
  readonly #reads: SharedReads;
  readonly #bcrypt = new Bcrypt();
  /**
   * A cache of the passwords that have been verified as correct. Each key is a digest of the
   * password and its bcrypt hash. When thousands of clients log in as the same user, only the first
   * logins need to run bcrypt. Running it for all of them would take minutes.
   */
  readonly #verified = new LRUCache<string, true>({ max: MAX_VERIFIED });
  readonly #secret = randomBytes(32);
  /**
   * If a user's hash is missing or unusable, the password is compared with this dummy hash. The
   * login then takes the same time as a login with a wrong password.
   */
  readonly #unknownHash: string;

  /** @param cost the bcrypt cost, from 4 to 31, like etcd's `--bcrypt-cost` */
  constructor(
    private readonly member: Pick<MemberApi, 'auth' | 'linearizableRead'>,
    private readonly logger: Logger,
    private readonly cost = DEFAULT_PASSWORD_COST,
  ) {
    this.#reads = new SharedReads(member);
    this.#unknownHash = `$2a$${String(cost).padStart(2, '0')}$${'.'.repeat(53)}`;
  }

  async hash(name: string, password: string, call: WaitingCall): Promise<string> {
    if (Buffer.byteLength(password) > MAX_PASSWORD_BYTES) throw new StatusError(TOO_LONG);
    return this.#inTurn(name, call, (endTurn) => {
      endTurn();
      return this.#bcrypt.hash(password, this.cost);
    });
  }

  /** Rejects unless `password` is the current password of the user. */
  verify(name: string, password: string, call: WaitingCall): Promise<Authenticated> {
    return this.#verify(name, password, call, this.#reads.fromNow());
  }

  /**
   * Like `verify`, but needs no leader. It checks this member's own copy of the users, so it may
   * accept an outdated password.
   */
  verifyLocally(name: string, password: string, call: WaitingCall): Promise<Authenticated> {
    return this.#verify(name, password, call, () => Promise.resolve());
  }

  /**
   * @param read a function that waits until this member's copy of the user data is recent enough
   */
  #verify(
    name: string,
    password: string,
    call: WaitingCall,
    read: (endTurn: () => void) => Promise<void>,
  ): Promise<Authenticated> {
    return this.#inTurn(name, call, async (endTurn) => {
      await read(endTurn);
      const { view } = this.member.auth;
      const { revision } = view;
      if (!view.isEnabled) throw authNotEnabled();
      const user = view.user(name);
      const hash = this.#usableHash(name, user?.hasPassword ? user.passwordHash : '');
      if (await this.#matches(password, hash, endTurn)) return { user: name, revision };
      const { peerAddress } = call;
      this.counts.failed++;
      this.#queue.onFailed(call);
      // This warning needs no rate limit, because bcrypt already limits how often it can occur.
      this.logger.warn({ user: shortText(name), peerAddress }, RoutineWarning.authFailed);
      throw user?.hasPassword === false ? noPassword() : authFailed();
    });
  }

  /**
   * Queues `work`, grouped by user name. All logins from one host for the same user share one turn
   * in the queue, so attempts to guess one user's password barely delay other users.
   */
  #inTurn<T>(name: string, call: WaitingCall, work: Work<T>): Promise<T> {
    return this.#queue.run(call, work, shortText(name));
  }

  /**
   * Returns the stored hash. If the stored hash is malformed or too expensive to verify, returns
   * `#unknownHash` instead. This check is needed because the root user or a backup can store
   * arbitrary text as a hash.
   */
  #usableHash(name: string, stored: string): string {
    const [, digits = '', rest = ''] = HASH.exec(stored) ?? [];
    const cost = Number(digits);
    if (cost < MIN_COST || cost > MAX_COST) return this.#unknownHash;
    if (cost <= Math.max(this.cost, MAX_FOREIGN_COST)) return `$2a$${digits}$${rest}`;
    const remedy = `set a new password, or use --bcrypt-cost=${cost}`;
    const reason = `the stored hash's bcrypt cost ${cost} is too high; ${remedy}`;
    this.logger.warn({ user: shortText(name), reason }, 'cannot verify the password of a user');
    return this.#unknownHash;
  }

  async #matches(password: string, hash: string, endTurn: () => void): Promise<boolean> {
    // bcrypt uses only the first MAX_PASSWORD_BYTES bytes. Truncating the password after that many
    // characters is safe, because every character takes at least one byte. One extra character is
    // kept so that a surrogate pair at the limit is not split.
    const used = password.slice(0, MAX_PASSWORD_BYTES + 1);
    const digest = createHmac('sha256', this.#secret).update(`${hash} ${used}`).digest('base64');
    if (this.#verified.get(digest)) return true;
    endTurn();
    const isRight = await this.#bcrypt.compare(used, hash);
    if (isRight) this.#verified.set(digest, true);
    return isRight;
  }
}
