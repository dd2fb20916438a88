import { hasReason } from '../../client/errors.js';
import { prefixEnd } from '../../client/ranges.js';
import { type Permission, Permission_Type as Type } from '../../rpc/generated/authpb.js';
import { type AuthRoleGetResponse, AuthService } from '../../rpc/generated/etcdserverpb.js';
import type { Command } from '../command.js';
import { request } from '../connect.js';
import { badArguments } from '../failure.js';
import { toggle, value } from '../flags.js';
import { readNewPassword } from '../stdio.js';
import { type RangeFields, rangeFields } from '../values.js';

const ROOT = 'root';

const authCommands = [
  request({
    usage: 'auth enable',
    description:
      'Enables authentication. Requires the user root, and grants it the role root if ' +
      'necessary. Each request then needs a user, whose roles limit its access.',
    examples: ['raftkv user add root && raftkv auth enable', 'raftkv --user root get a'],
    method: AuthService.AuthEnable,
    async request(_, client) {
      // If the user does not exist, AuthEnable reports it.
      const { roles } = await client
        .call(AuthService.UserGet, { name: ROOT })
        .catch(() => ({ roles: [ROOT] }));
      if (!roles.includes(ROOT)) {
        await client.call(AuthService.RoleAdd, { name: ROOT }).catch((thrown: unknown) => {
          if (!hasReason(thrown, 'ROLE_EXISTS')) throw thrown;
        });
        await client.call(AuthService.UserGrantRole, { user: ROOT, role: ROOT });
      }
      return {};
    },
    simple: () => 'Authentication Enabled',
  }),
  request({
    usage: 'auth disable',
    description: 'Disables authentication. Users and roles are kept.',
    examples: ['raftkv --user root auth disable'],
    method: AuthService.AuthDisable,
    simple: () => 'Authentication Disabled',
  }),
  request({
    usage: 'auth status',
    description: 'Shows whether authentication is enabled, and the revision of users and roles',
    examples: ['raftkv auth status -w json'],
    method: AuthService.AuthStatus,
    simple: ({ enabled, authRevision }) =>
      `Authentication Status: ${enabled}\nAuthRevision: ${authRevision}`,
  }),
];

const interactive = { ...toggle('false: read the password from stdin'), default: true };

const userCommands = [
  request({
    usage: 'user add <user name or user:password>',
    description: 'Adds a new user. Prompts for the password unless it is given.',
    flags: {
      interactive,
      'new-user-password': value('password of the new user'),
      'no-password': toggle('create a user that can only authenticate with a client certificate'),
    },
    examples: [
      'raftkv user add alice',
      "printf 'secret\\n' | raftkv user add alice --interactive=false",
      'raftkv user add --no-password app  # authenticates with the common name of its certificate',
    ],
    method: AuthService.UserAdd,
    async request(call) {
      const [given = ''] = call.args;
      if (call.flags['no-password']) return { name: given, options: { noPassword: true } };
      if (call.flags['new-user-password'] !== '') {
        return { name: given, password: call.flags['new-user-password'] };
      }
      const [, name = '', password] = /^([^:]*)(?::([\s\S]*))?$/.exec(given) ?? [];
      if (name === '') throw badArguments('empty user name is not allowed');
      return { name, password: password ?? (await readNewPassword(name)) };
    },
    simple: (_, call) => {
      const name = call.flags['no-password'] ? call.args[0] : call.args[0]?.replace(/:.*/s, '');
      return `User ${name} created`;
    },
  }),
  request({
    usage: 'user delete <user name>',
    description: 'Deletes a user. Its tokens become invalid immediately.',
    examples: ['raftkv user delete alice'],
    method: AuthService.UserDelete,
    request: ({ args: [name = ''] }) => ({ name }),
    simple: (_, { args }) => `User ${args[0]} deleted`,
  }),
  request({
    usage: 'user get <user name>',
    description: 'Gets the roles of a user',
    flags: { detail: toggle('show the permissions of each role, with -w simple') },
    examples: ['raftkv user get alice --detail'],
    method: AuthService.UserGet,
    request: ({ args: [name = ''] }) => ({ name }),
    async simple({ roles }, call, client) {
      if (!call.flags.detail) {
        return [`User: ${call.args[0]}\nRoles:${roles.map((role) => ` ${role}`).join('')}\n`];
      }
      const details = await Promise.all(
        roles.map((role) => client.call(AuthService.RoleGet, { role })),
      );
      return [
        `User: ${call.args[0]}\n`,
        ...details.flatMap((role, at) => ['\n', roleText(roles[at] ?? '', role), '\n']),
      ];
    },
  }),
  request({
    usage: 'user list',
    description: 'Lists all users',
    examples: ['raftkv --user root user list'],
    method: AuthService.UserList,
    simple: ({ users }) => users.map((name) => `${name}\n`),
  }),
  request({
    usage: 'user passwd <user name>',
    description: 'Changes the password of a user. Its existing tokens become invalid.',
    flags: { interactive },
    examples: ['raftkv --user root user passwd alice'],
    method: AuthService.UserChangePassword,
    request: async ({ args: [name = ''] }) => ({ name, password: await readNewPassword(name) }),
    simple: () => 'Password updated',
  }),
  request({
    usage: 'user grant-role <user name> <role name>',
    description: 'Grants a role to a user',
    examples: ['raftkv user grant-role alice app'],
    method: AuthService.UserGrantRole,
    request: ({ args: [user = '', role = ''] }) => ({ user, role }),
    simple: (_, { args: [user, role] }) => `Role ${role} is granted to user ${user}`,
  }),
  request({
    usage: 'user revoke-role <user name> <role name>',
    description: 'Revokes a role from a user',
    examples: ['raftkv user revoke-role alice app'],
    method: AuthService.UserRevokeRole,
    request: ({ args: [name = '', role = ''] }) => ({ name, role }),
    simple: (_, { args: [user, role] }) => `Role ${role} is revoked from user ${user}`,
  }),
];

const rangeFlags = {
  prefix: toggle('all keys with this prefix'),
  'from-key': toggle('all keys greater than or equal to this key'),
};

const roleCommands = [
  request({
    usage: 'role add <role name>',
    description: 'Adds a new role without permissions',
    examples: ['raftkv role add app'],
    method: AuthService.RoleAdd,
    request: ({ args: [name = ''] }) => ({ name }),
    simple: (_, { args }) => `Role ${args[0]} created`,
  }),
  request({
    usage: 'role delete <role name>',
    description: 'Deletes a role, and revokes it from all users',
    examples: ['raftkv role delete app'],
    method: AuthService.RoleDelete,
    request: ({ args: [role = ''] }) => ({ role }),
    simple: (_, { args }) => `Role ${args[0]} deleted`,
  }),
  request({
    usage: 'role get <role name>',
    description: 'Gets the permissions of a role',
    examples: ['raftkv role get app'],
    method: AuthService.RoleGet,
    request: ({ args: [role = ''] }) => ({ role }),
    simple: (response, { args: [role = ''] }) => roleText(role, response),
  }),
  request({
    usage: 'role list',
    description: 'Lists all roles',
    examples: ['raftkv role list'],
    method: AuthService.RoleList,
    simple: ({ roles }) => roles.map((name) => `${name}\n`),
  }),
  request({
    usage: 'role grant-permission <role name> <permission type> <key> [endkey]',
    description:
      'Grants a permission to a role: read, write or readwrite, on a key or a range [key, endkey)',
    flags: rangeFlags,
    examples: [
      'raftkv role grant-permission app readwrite --prefix app/',
      'raftkv role grant-permission app read /config/a /config/m',
    ],
    method: AuthService.RoleGrantPermission,
    request(call) {
      const [name = '', type = '', ...range] = call.args;
      const permType = Object.entries(Type).find(([known]) => known === type.toUpperCase())?.[1];
      if (permType === undefined) {
        throw badArguments(
          `invalid permission type: ${type}; choose one of read, write, readwrite`,
        );
      }
      return { name, perm: { permType, ...permittedRange(rangeFields(call.flags, range)) } };
    },
    simple: (_, { args }) => `Role ${args[0]} updated`,
  }),
  request({
    usage: 'role revoke-permission <role name> <key> [endkey]',
    description: 'Revokes a permission from a role. The key or range must equal the granted one.',
    flags: rangeFlags,
    examples: ['raftkv role revoke-permission app --prefix app/'],
    method: AuthService.RoleRevokePermission,
    request: (call) => ({
      role: call.args[0] ?? '',
      ...permittedRange(rangeFields(call.flags, call.args.slice(1))),
    }),
    simple(_, call) {
      const [role, key = '', ...end] = call.args;
      const { rangeEnd } = rangeFields(call.flags, [key, ...end]);
      const shown =
        rangeEnd === ''
          ? `key ${key}`
          : `range [${key}, ${rangeEnd === '\0' ? '<open ended>' : `${textOf(rangeEnd)})`}`;
      return `Permission of ${shown} is revoked from role ${role}`;
    },
  }),
];

/** A permission cannot have an empty key. */
function permittedRange({ key, rangeEnd }: RangeFields): RangeFields {
  return { key: key || '\0', rangeEnd };
}

function roleText(role: string, { perm }: Pick<AuthRoleGetResponse, 'perm'>): string {
  const those = (type: number): string =>
    perm
      .filter(({ permType }) => permType === type || permType === Type.READWRITE)
      .map((one) => `\n\t${rangeText(one)}`)
      .join('');
  return `Role ${role}\nKV Read:${those(Type.READ)}\nKV Write:${those(Type.WRITE)}`;
}

/** Formats a range as `[a, b) (prefix a)`. */
function rangeText({ key, rangeEnd }: Permission): string {
  const [from, end] = [textOf(key), textOf(rangeEnd)];
  if (rangeEnd === '') return from;
  const range = rangeEnd === '\0' ? `[${from}, <open ended>` : `[${from}, ${end})`;
  return isPrefix(key, rangeEnd) ? `${range} (prefix ${from})` : range;
}

const textOf = (key: string): string => Buffer.from(key, 'latin1').toString();

const isPrefix = (key: string, rangeEnd: string): boolean =>
  prefixEnd(Buffer.from(key, 'latin1')).toString('latin1') === rangeEnd;

export const accessCommands: readonly Command[] = [
  ...authCommands,
  ...userCommands,
  ...roleCommands,
];
