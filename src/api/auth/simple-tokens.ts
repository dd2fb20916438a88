import { createHash, randomBytes } from 'node:crypto';
import type { Credentials } from '../../kv/auth/permissions.js';
import { AuthOperation, CommandKind, encodeAuthCommand } from '../../kv/commands.js';
import type { KvResult } from '../../kv/results.js';
import { type MemberApi, promised } from '../../member/api.js';
import { Authenticate } from '../../rpc/generated/raftkv.commands.js';
import type { CallContext } from '../../rpc/handlers.js';
import { LoginQueue, type WaitingCall } from './login-queue.js';
import { SharedReads } from './shared-reads.js';

/** A user whose password was verified. */
export interface Authenticated {
  readonly user: string;
  /** The auth revision at which the password was verified. */
  readonly revision: number;
}

export interface IssuedToken {
  readonly token: string;
  /** The store's revision, for the response header. */
  readonly revision: number;
}

/** Issues and verifies one kind of authentication token. `--auth-token` selects the kind. */
export interface TokenScheme {
  /**
   * Issues a token. Rejects with KV_AUTH_OLD_REVISION if users or roles have changed since the
   * password was verified.
   */
  issue(
    authenticated: Authenticated,
    call: WaitingCall & Pick<CallContext, 'remainingMs'>,
  ): Promise<IssuedToken>;
  /**
   * Returns the user that a token belongs to, or null if the token is invalid. For speed, this
   * method returns a promise only if it has to wait. The promise rejects if the call is cancelled.
   */
  verify(token: string, call: WaitingCall): Credentials | null | Promise<Credentials | null>;
}

/**
 * Implements etcd's simple tokens, which are random strings. The digest of each token is replicated
 * to every member through the log. The token itself is never written to the log. It ends with the
 * time of the login, which a client cannot change without changing the digest.
 */
export class SimpleTokens implements TokenScheme {
  readonly #unknown = new LoginQueue();
  readonly #reads: SharedReads;

  constructor(private readonly member: MemberApi) {
    this.#reads = new SharedReads(member);
  }

  async issue(
    { user, revision }: Authenticated,
    { remainingMs }: Pick<CallContext, 'remainingMs'>,
  ): Promise<IssuedToken> {
    const token = `${randomBytes(18).toString('base64url')}.${Date.now()}`;
    const entry = Authenticate.encode({ name: user, digest: hashToken(token), revision });
    const command = encodeAuthCommand(AuthOperation.authenticate, entry);
    const result = await promised<KvResult>((done) =>
      this.member.propose(CommandKind.auth, command, { remainingMs }, done),
    );
    return { token, revision: result.revision };
  }

  verify(token: string, call: WaitingCall): Credentials | null | Promise<Credentials | null> {
    const digest = hashToken(token);
    const isRevoked = (): boolean => this.member.auth.userOfToken(digest) === null;
    const find = (): Credentials | null => {
      const user = this.member.auth.userOfToken(digest, ageMs(token));
      return user === null ? null : { user, revision: null, isRevoked };
    };
    const found = find();
    if (found) return found;
    // Look again after a linearizable read, because this member may not yet have applied the entry
    // that created the token.
    const read = this.#reads.fromNow();
    return this.#unknown.run(call, async (endTurn) => {
      await read(endTurn);
      const caller = find();
      if (caller === null) this.#unknown.onFailed(call);
      return caller;
    });
  }
}

/** The time since the login, or undefined if the token does not tell it. */
function ageMs(token: string): number | undefined {
  const dot = token.indexOf('.');
  return dot < 0 ? undefined : Date.now() - Number(token.slice(dot + 1));
}

function hashToken(token: string): string {
  return createHash('sha256').update(token).digest('base64');
}
