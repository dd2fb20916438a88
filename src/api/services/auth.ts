import { AuthOperation, CommandKind, encodeAuthCommand } from '../../kv/commands.js';
import { ROOT } from '../../kv/auth/auth-store.js';
import { authFailed, authNotEnabled, KvError, roleNotFound, userNotFound } from '../../kv/errors.js';
import { FROM_KEY } from '../../kv/key.js';
import { LimitedLog, type Logger, shortText } from '../../lib/logger.js';
import { type MemberApi, promised } from '../../member/api.js';
import { Permission_Type } from '../../rpc/generated/authpb.js';
import {
  type AuthenticateRequest,
  AuthenticateResponse,
  AuthService,
  AuthUserAddRequest,
  AuthUserChangePasswordRequest,
} from '../../rpc/generated/etcdserverpb.js';
import type { Input } from '../../rpc/message.js';
import type { Method } from '../../rpc/service.js';
import { type CallContext, type ServiceTable, TOO_MANY_REQUESTS, type UnaryContext } from '../../http2/handlers.js';
import { StatusError } from '../errors.js';
import { withoutPort } from '../../http2/peer-address.js';
import { type ResponseEncoder, unary } from './handler.js';
import type { Passwords } from '../auth/passwords.js';
import type { Issued, TokenScheme } from '../auth/simple-tokens.js';
import type { KvResult } from '../../kv/results.js';

/** The permissions of the role root, as RoleGet returns them. */
const EVERYTHING = { type: Permission_Type.READWRITE, key: '', rangeEnd: FROM_KEY };

/** Limit for all requests that wait until their password is hashed. */
const MAX_WAITING_BYTES = 16 * 1024 * 1024;
/** What each of these requests counts in addition. */
const OVERHEAD_BYTES = 1024;

/** etcdserverpb.Auth. Changes go through the log; of a password, the log holds only a hash. */
export function authService(
  member: MemberApi,
  encoder: ResponseEncoder,
  logger: Logger,
  passwords: Passwords,
  tokens: TokenScheme,
): ServiceTable {
  const propose = async (operation: AuthOperation, request: Uint8Array, call: CallContext): Promise<Buffer> => {
    const command = encodeAuthCommand(operation, request);
    const { revision, body } = await promised<KvResult>((done) =>
      member.propose(CommandKind.auth, command, call, done),
    );
    return encoder.encode(revision, body);
  };

  /** A change whose request is logged unchanged. */
  const change = <Request>(operation: AuthOperation, method: Method<Request, unknown>) =>
    unary(method, logger, (request, call) =>
      propose(operation, method.request.encode(request as Input<Request>), call),
    );

  /** A linearizable read. */
  const read = <Request, Response>(
    method: Method<Request, Response>,
    answer: (request: Request, call: CallContext) => Input<Response>,
  ) =>
    unary(method, logger, async (request, call) => {
      await member.linearizableRead();
      return encoder.encode(member.revision, method.response.encode(answer(request, call)));
    });

  /** Users may read only what concerns themselves; root may read everything. */
  const requireOwn = (call: CallContext, isOwn: boolean): void => {
    if (!isOwn) member.auth.permissionsOf(call.caller ?? null)?.checkRoot();
  };

  const failures = new LimitedLog(logger);
  /** Verifies the password and issues a token. */
  const login = async ({ name, password }: AuthenticateRequest, call: UnaryContext): Promise<Issued> => {
    await member.linearizableRead();
    for (;;) {
      const { view } = member.auth;
      const { revision } = view;
      if (!view.isEnabled) throw authNotEnabled();
      const user = view.user(name);
      if (user?.hasPassword === false) throw new KvError('KV_AUTH_NO_PASSWORD_USER', 'the user has no password');
      if (!(await passwords.verify(password, user?.passwordHash ?? null, call))) {
        const fields = { user: shortText(name), peerAddress: call.peerAddress };
        failures.warn(`${shortText(name)} ${withoutPort(call.peerAddress)}`, fields, 'authentication failed');
        throw authFailed();
      }
      try {
        return await tokens.issue({ user: name, revision }, call);
      } catch (thrown) {
        // Users or roles have changed meanwhile.
        if (!(thrown instanceof KvError && thrown.code === 'KV_AUTH_OLD_REVISION')) throw thrown;
      }
    }
  };

  let waitingBytes = 0;
  /** Limits the memory of requests that wait until their password is hashed. */
  const limited = async <T>(requestBytes: number, run: () => Promise<T>): Promise<T> => {
    const bytes = OVERHEAD_BYTES + requestBytes;
    if (waitingBytes + bytes > MAX_WAITING_BYTES) throw new StatusError(TOO_MANY_REQUESTS);
    waitingBytes += bytes;
    return run().finally(() => (waitingBytes -= bytes));
  };

  return {
    unary: new Map([
      change(AuthOperation.enable, AuthService.AuthEnable),
      change(AuthOperation.disable, AuthService.AuthDisable),
      read(AuthService.AuthStatus, () => {
        const { isEnabled: enabled, revision: authRevision } = member.auth.view;
        return { enabled, authRevision };
      }),
      unary(AuthService.Authenticate, logger, async (request, call, requestBytes) => {
        const { token, revision } = await limited(requestBytes, () => login(request, call));
        return encoder.encode(revision, AuthenticateResponse.encode({ token }));
      }),
      unary(AuthService.UserAdd, logger, async (request, call, requestBytes) => {
        const hasPassword = request.options?.noPassword !== true;
        const hash = () => passwords.hash(request.password, call);
        const hashedPassword = hasPassword ? await limited(requestBytes, hash) : '';
        const entry = AuthUserAddRequest.encode({ ...request, password: '', hashedPassword });
        return propose(AuthOperation.userAdd, entry, call);
      }),
      read(AuthService.UserGet, ({ name }, call) => {
        requireOwn(call, call.caller?.user === name);
        const user = member.auth.view.user(name);
        if (user === undefined) throw userNotFound();
        return { roles: user.roles };
      }),
      read(AuthService.UserList, (_request, call) => {
        requireOwn(call, false);
        return { users: member.auth.view.userNames() };
      }),
      change(AuthOperation.userDelete, AuthService.UserDelete),
      unary(AuthService.UserChangePassword, logger, async (request, call, requestBytes) => {
        const hashedPassword = await limited(requestBytes, () => passwords.hash(request.password, call));
        const entry = AuthUserChangePasswordRequest.encode({ ...request, password: '', hashedPassword });
        return propose(AuthOperation.userChangePassword, entry, call);
      }),
      change(AuthOperation.userGrantRole, AuthService.UserGrantRole),
      change(AuthOperation.userRevokeRole, AuthService.UserRevokeRole),
      change(AuthOperation.roleAdd, AuthService.RoleAdd),
      read(AuthService.RoleGet, ({ role: name }, call) => {
        requireOwn(call, member.auth.view.hasRole(call.caller?.user ?? '', name));
        const role = member.auth.view.role(name);
        if (role === undefined) throw roleNotFound();
        const permissions = name === ROOT ? [EVERYTHING] : role.permissions;
        return { perm: permissions.map(({ type, ...range }) => ({ permType: type, ...range })) };
      }),
      read(AuthService.RoleList, (_request, call) => {
        requireOwn(call, false);
        return { roles: member.auth.view.roleNames() };
      }),
      change(AuthOperation.roleDelete, AuthService.RoleDelete),
      change(AuthOperation.roleGrantPermission, AuthService.RoleGrantPermission),
      change(AuthOperation.roleRevokePermission, AuthService.RoleRevokePermission),
    ]),
    streams: new Map(),
  };
}
