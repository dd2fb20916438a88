import { AuthService } from '../rpc/generated/etcdserverpb.js';
import type { Channel } from './channel.js';
import { type ClientError, hasReason, toClientError } from './errors.js';
import type { Login, Token } from './types.js';

/** The timeout for one authentication. */
const AUTHENTICATE_MS = 5_000;

/** Keeps one token for all calls of a client, because every member accepts the same token. */
export class Authenticator {
  /** Resolves to undefined if authentication is disabled. If null, the next call authenticates. */
  #token: Promise<string | undefined> | null;

  constructor(private readonly login: Login | Token) {
    this.#token = 'token' in login ? Promise.resolve(login.token) : null;
  }

  /** Concurrent callers share one authentication. Rejects with ClientError. */
  token(channel: Channel): Promise<string | undefined> {
    return (this.#token ??= this.#authenticate(channel));
  }

  /**
   * Whether a call that failed with this error can succeed with a new token.
   *
   * @param used the result of `token` for the call
   */
  canRenew(error: ClientError, used: Promise<string | undefined>): boolean {
    const isTokenError = hasReason(error, 'INVALID_AUTH_TOKEN', 'AUTH_OLD_REVISION', 'USER_EMPTY');
    if ('token' in this.login || !isTokenError) return false;
    if (used === this.#token) this.#token = null;
    return true;
  }

  async #authenticate(channel: Channel): Promise<string | undefined> {
    const { username: name, password } = this.login as Login;
    const { path, request, response } = AuthService.Authenticate;
    try {
      const call = { path, timeoutMs: AUTHENTICATE_MS, requireLeader: true };
      return response.decode(await channel.unary(call, request.encode({ name, password }))).token;
    } catch (thrown) {
      const failure = toClientError(thrown, channel.endpoint);
      if (failure.reason === 'AUTH_NOT_ENABLED') return undefined;
      this.#token = null;
      throw failure;
    }
  }
}
