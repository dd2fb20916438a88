import { ignoreReason } from '../../client/errors.js';
import { keyOf } from '../../client/messages.js';
import { prefixEnd } from '../../client/ranges.js';
import { shellWord } from '../../lib/shell.js';
import { Permission_Type as Type } from '../../rpc/generated/authpb.js';
import { type AuthRoleGetResponse, AuthService } from '../../rpc/generated/etcdserverpb.js';
import type { Command } from '../command.js';
import { request } from '../connect.js';
import { badArguments } from '../failure.js';
import { rangeFields, rangeFlags, requirePrefix, toggle, value, type Values } from '../flags.js';
import { readNewPassword, splitUser } from '../input.js';
import { textLines } from '../output.js';

const ROOT = 'root';

const interactive = { ...toggle('if false, read the password from stdin'), default: true };

export const accessCommands: readonly Command[] = [
  request({
    usage: 'auth enable',
    description:
      'Enables authentication. The user root must exist, and is granted the role root if ' +
      "necessary. From then on, each request must come from a user, and that user's roles " +
      'determine what is allowed.',
    examples: ['raftkv user add root && raftkv auth enable', 'raftkv --user root get a'],
    method: AuthService.AuthEnable,
    async request(_, client) {
      // Ignore errors here. If the user root does not exist, the AuthEnable call below reports
      // that.
      const { roles } = await client
        .call(AuthService.UserGet, { name: ROOT })
        .catch(() => ({ roles: [ROOT] }));
      if (!roles.includes(ROOT)) {
        await client.call(AuthService.RoleAdd, { name: ROOT }).catch(ignoreReason('ROLE_EXISTS'));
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
    async request({ args: [given = ''], flags }) {
      if (flags['no-password']) return { name: given, options: { noPassword: true } };
      if (flags['new-user-password']) return { name: given, password: flags['new-user-password'] };
      const { name, password: inArgument } = splitUser(given);
      if (name === '') throw badArguments('empty user name is not allowed');
      const password = inArgument ?? (await readNewPassword(name));
      if (password !== '') return { name, password };
      throw badArguments(
        `the password is empty, so anybody could log in as ${name}; give a password, ` +
          'or use --no-password for a user who authenticates with a certificate',
      );
    },
    simple: (_, { sent }) => `User ${sent.name} created`,
  }),
  request({
    usage: 'user delete <user name>',
    description: "Deletes a user. The user's tokens become invalid immediately.",
    examples: ['raftkv user delete alice'],
    method: AuthService.UserDelete,
    request: ({ args: [name = ''] }) => ({ name }),
    simple: (_, { sent }) => `User ${sent.name} deleted`,
  }),
  request({
    usage: 'user get <user name>',
    description: 'Gets the roles of a user',
    flags: { detail: toggle('show the permissions of each role; applies only to -w simple') },
    examples: ['raftkv user get alice --detail'],
    method: AuthService.UserGet,
    request: ({ args: [name = ''] }) => ({ name }),
    async simple({ roles }, { sent, flags, globals, client }) {
      const lines = textLines([`User: ${sent.name}`]);
      if (!flags.detail || globals.format !== 'simple') {
        return [...lines, ...textLines([['Roles:', ...roles].join(' ')])];
      }
      for (const role of roles) {
        lines.push('\n', ...roleLines(role, await client.call(AuthService.RoleGet, { role })));
      }
      return lines;
    },
  }),
  request({
    usage: 'user list',
    description: 'Lists all users',
    examples: ['raftkv --user root user list'],
    method: AuthService.UserList,
    simple: ({ users }) => textLines(users),
  }),
  request({
    usage: 'user passwd <user name>',
    description: "Changes the password of a user. The user's existing tokens become invalid.",
    flags: { interactive },
    examples: ['raftkv --user root user passwd alice'],
    method: AuthService.UserChangePassword,
    request: async ({ args: [name = ''] }) => {
      const password = await readNewPassword(name);
      if (password === '') throw badArguments('the password is empty');
      return { name, password };
    },
    simple: () => 'Password updated',
  }),
  request({
    usage: 'user grant-role <user name> <role name>',
    description: 'Grants a role to a user',
    examples: ['raftkv user grant-role alice app'],
    method: AuthService.UserGrantRole,
    request: ({ args: [user = '', role = ''] }) => ({ user, role }),
    simple: (_, { sent }) => `Role ${sent.role} is granted to user ${sent.user}`,
  }),
  request({
    usage: 'user revoke-role <user name> <role name>',
    description: 'Revokes a role from a user',
    examples: ['raftkv user revoke-role alice app'],
    method: AuthService.UserRevokeRole,
    request: ({ args: [name = '', role = ''] }) => ({ name, role }),
    simple: (_, { sent }) => `Role ${sent.role} is revoked from user ${sent.name}`,
  }),

  request({
    usage: 'role add <role name>',
    description: 'Adds a new role without permissions',
    examples: ['raftkv role add app'],
    method: AuthService.RoleAdd,
    request: ({ args: [name = ''] }) => ({ name }),
    simple: (_, { sent }) => `Role ${sent.name} created`,
  }),
  request({
    usage: 'role delete <role name>',
    description: 'Deletes a role, and revokes it from all users',
    examples: ['raftkv role delete app'],
    method: AuthService.RoleDelete,
    request: ({ args: [role = ''] }) => ({ role }),
    simple: (_, { sent }) => `Role ${sent.role} deleted`,
  }),
  request({
    usage: 'role get <role name>',
    description: 'Gets the permissions of a role',
    examples: ['raftkv role get app'],
    method: AuthService.RoleGet,
    request: ({ args: [role = ''] }) => ({ role }),
    simple: (response, { sent }) => roleLines(sent.role, response),
  }),
  request({
    usage: 'role list',
    description: 'Lists all roles',
    examples: ['raftkv role list'],
    method: AuthService.RoleList,
    simple: ({ roles }) => textLines(roles),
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
    request({ args: [name = '', type = '', ...range], flags }) {
      const permType = Object.entries(Type).find(([known]) => known === type.toUpperCase())?.[1];
      if (permType === undefined) {
        throw badArguments(
          `invalid permission type: ${type}; choose one of read, write, readwrite`,
        );
      }
      requirePrefix(`role grant-permission ${shellWord(name)} ${type}`, flags, range);
      const [key, rangeEnd] = range;
      if (key === '' && rangeEnd) {
        throw badArguments(
          `the key is empty, so the permission would cover all keys before ${rangeEnd}; ` +
            'give the first key of the range',
        );
      }
      return { name, perm: { permType, ...permittedRange(flags, range) } };
    },
    simple: (_, { sent }) => `Role ${sent.name} updated`,
  }),
  request({
    usage: 'role revoke-permission <role name> <key> [endkey]',
    description:
      'Revokes a permission from a role. The key or range must match the one that was granted.',
    flags: rangeFlags,
    examples: ['raftkv role revoke-permission app --prefix app/'],
    method: AuthService.RoleRevokePermission,
    request: ({ args: [role = '', ...range], flags }) => ({
      role,
      ...permittedRange(flags, range),
    }),
    simple: (_, { sent: { role, key, rangeEnd } }) =>
      `Permission of ${rangeEnd ? 'range' : 'key'} ${rangeText(key, rangeEnd)} ` +
      `is revoked from role ${role}`,
  }),
];

/**
 * The key range of a permission. A permission cannot have an empty key, so an empty key becomes a
 * zero byte.
 */
function permittedRange(flags: Values<typeof rangeFlags>, args: readonly string[]) {
  const { key, rangeEnd } = rangeFields(flags, args);
  return { key: key || '\0', rangeEnd };
}

function roleLines(role: string, { perm }: AuthRoleGetResponse): string[] {
  const rangeLines = (type: number): string[] => {
    const ranges = perm
      .filter(({ permType }) => permType === type || permType === Type.READWRITE)
      .map(({ key, rangeEnd }) => {
        const isPrefix = keyOf(prefixEnd(Buffer.from(key, 'latin1'))) === rangeEnd;
        return `${rangeText(key, rangeEnd)}${isPrefix ? ` (prefix ${decodeKey(key)})` : ''}`;
      });
    return textLines(ranges).map((line) => `\t${line}`);
  };
  return [
    ...textLines([`Role ${role}`, 'KV Read:']),
    ...rangeLines(Type.READ),
    'KV Write:\n',
    ...rangeLines(Type.WRITE),
  ];
}

/** Formats a key as `a`, and a range as `[a, b)`. */
function rangeText(key: string, rangeEnd: string): string {
  if (rangeEnd === '') return decodeKey(key);
  return `[${decodeKey(key)}, ${rangeEnd === '\0' ? '<open ended>' : `${decodeKey(rangeEnd)})`}`;
}

const decodeKey = (key: string) => Buffer.from(key, 'latin1').toString();
