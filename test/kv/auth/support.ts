import assert from 'node:assert/strict';
import { PermissionType } from '../../../src/kv/auth/auth-store.js';
import { AuthOperation, CommandKind, encodeAuthCommand } from '../../../src/kv/commands.js';
import type { KvStateMachineOptions } from '../../../src/kv/state-machine.js';
import {
  AuthRoleAddRequest,
  AuthRoleDeleteRequest,
  AuthRoleGrantPermissionRequest,
  AuthRoleRevokePermissionRequest,
  AuthUserAddRequest,
  AuthUserChangePasswordRequest,
  AuthUserDeleteRequest,
  AuthUserGrantRoleRequest,
  AuthUserRevokeRoleRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { Driver } from '../support.js';

const TYPES = {
  read: PermissionType.read,
  write: PermissionType.write,
  readwrite: PermissionType.readWrite,
};

/** Changes users and roles with commands like those of etcdctl. */
export class AuthDriver {
  constructor(readonly driver: Driver) {}

  static async start(options: KvStateMachineOptions = {}): Promise<AuthDriver> {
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
    const [what = '', verb = '', first = '', second = '', ...range] = line.split(' ');
    const [key = '', rangeEnd = ''] = range.map((text) => text.replace('~', '\0'));
    const op = AuthOperation;
    switch (`${what} ${verb}`) {
      case 'auth enable':
        return this.operation(op.enable, Buffer.alloc(0));
      case 'auth disable':
        return this.operation(op.disable, Buffer.alloc(0));
      case 'user add':
        return this.operation(
          op.userAdd,
          AuthUserAddRequest.encode({
            name: first,
            options: { noPassword: second === 'nopassword' },
            hashedPassword: 'hash',
          }),
        );
      case 'user delete':
        return this.operation(op.userDelete, AuthUserDeleteRequest.encode({ name: first }));
      case 'user passwd':
        return this.operation(
          op.userChangePassword,
          AuthUserChangePasswordRequest.encode({ name: first, hashedPassword: second }),
        );
      case 'user grant':
        return this.operation(
          op.userGrantRole,
          AuthUserGrantRoleRequest.encode({ user: first, role: second }),
        );
      case 'user revoke':
        return this.operation(
          op.userRevokeRole,
          AuthUserRevokeRoleRequest.encode({ name: first, role: second }),
        );
      case 'role add':
        return this.operation(op.roleAdd, AuthRoleAddRequest.encode({ name: first }));
      case 'role delete':
        return this.operation(op.roleDelete, AuthRoleDeleteRequest.encode({ role: first }));
      case 'role grant': {
        const perm = { permType: TYPES[second as keyof typeof TYPES], key, rangeEnd };
        return this.operation(
          op.roleGrantPermission,
          AuthRoleGrantPermissionRequest.encode({ name: first, perm }),
        );
      }
      case 'role revoke':
        return this.operation(
          op.roleRevokePermission,
          AuthRoleRevokePermissionRequest.encode({ role: first, key: second, rangeEnd: key }),
        );
      default:
        return assert.fail(line);
    }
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
