import assert from 'node:assert/strict';
import { PermissionType } from '../../../../src/kv/auth/auth-store.js';
import { AuthOperation, CommandKind, encodeAuthCommand } from '../../../../src/kv/commands.js';
import type { KvStateMachineOptions } from '../../../../src/kv/state-machine.js';
import * as api from '../../../../src/rpc/generated/etcdserverpb.js';
import { Driver } from '../support.js';

const TYPES: Record<string, number> = { ...PermissionType, readwrite: PermissionType.readWrite };

/** The operations and requests of the commands, by their first two words. */
function parseCommands([name, second, key, rangeEnd]: string[]): Record<
  string,
  [AuthOperation, Buffer]
> {
  const op = AuthOperation;
  const options = { noPassword: second === 'nopassword' };
  const perm = { permType: TYPES[second ?? ''], key, rangeEnd };
  return {
    'auth enable': [op.enable, Buffer.alloc(0)],
    'auth disable': [op.disable, Buffer.alloc(0)],
    'user add': [
      op.userAdd,
      api.AuthUserAddRequest.encode({ name, options, hashedPassword: 'hash' }),
    ],
    'user delete': [op.userDelete, api.AuthUserDeleteRequest.encode({ name })],
    'user passwd': [
      op.userChangePassword,
      api.AuthUserChangePasswordRequest.encode({ name, hashedPassword: second }),
    ],
    'user grant': [
      op.userGrantRole,
      api.AuthUserGrantRoleRequest.encode({ user: name, role: second }),
    ],
    'user revoke': [
      op.userRevokeRole,
      api.AuthUserRevokeRoleRequest.encode({ name, role: second }),
    ],
    'role add': [op.roleAdd, api.AuthRoleAddRequest.encode({ name })],
    'role delete': [op.roleDelete, api.AuthRoleDeleteRequest.encode({ role: name })],
    'role grant': [
      op.roleGrantPermission,
      api.AuthRoleGrantPermissionRequest.encode({ name, perm }),
    ],
    'role revoke': [
      op.roleRevokePermission,
      api.AuthRoleRevokePermissionRequest.encode({ role: name, key: second, rangeEnd: key }),
    ],
  };
}

/** Changes users and roles with commands like those of etcdctl. */
export class AuthDriver {
  constructor(readonly driver: Driver) {}

  static async start(options?: KvStateMachineOptions): Promise<AuthDriver> {
    return new AuthDriver(await Driver.start(options));
  }

  async restart(): Promise<AuthDriver> {
    return new AuthDriver(await this.driver.restart());
  }

  get auth() {
    return this.driver.machine.auth;
  }

  as(user: string | null, revision = this.auth.revision): this {
    this.driver.caller = user === null ? null : { user, revision };
    return this;
  }

  operation(operation: AuthOperation, request: Uint8Array): string {
    const outcome = this.driver.refused(CommandKind.auth, encodeAuthCommand(operation, request));
    return outcome === 'done' ? 'ok' : outcome;
  }

  /** `user add NAME`, `role grant ROLE read a b`, ... */
  do(line: string): string {
    const [what, verb, ...words] = line.replaceAll('~', '\0').split(' ');
    return this.operation(...(parseCommands(words)[`${what} ${verb}`] ?? assert.fail(line)));
  }

  done(...lines: readonly string[]): void {
    for (const line of lines) assert.equal(this.do(line), 'ok', line);
  }

  /**
   * Creates root, and `alice` with the role `app`, which may read [a, c) and write [b, d). Then
   * enables authentication.
   */
  enabled(...more: readonly string[]): this {
    this.done(
      'user add root',
      'user grant root root',
      'user add alice',
      'role add app',
      'role grant app read a c',
      'role grant app write b d',
      'user grant alice app',
      ...more,
      'auth enable',
    );
    return this;
  }
}
