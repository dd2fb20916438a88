// What the fixtures and the upgrade test write to a cluster, and how they read it back.
import type { Client } from '../../src/client/client.js';
import { Permission_Type } from '../../src/rpc/generated/authpb.js';
import {
  AuthService,
  Compare_CompareTarget,
  KVService,
  LeaseService,
  MaintenanceService,
} from '../../src/rpc/generated/etcdserverpb.js';

const HOUR_SECONDS = 3600;
const ALL = { rangeEnd: '\0' };

/** Writes keys, leases, users and roles whose names begin with `prefix`, with every command. */
export async function fill(client: Client, prefix: string): Promise<void> {
  const key = `${prefix}changed`;
  await client.put(key, 'compacted');
  const { header } = await client.put(key, 'first');
  await client.put(key, 'second');
  await client.call(KVService.Compact, { revision: header.revision });
  await client.put(`${prefix}empty`, '');
  await client.put(Buffer.from(`${prefix}\0\xff`, 'latin1'), Buffer.from([0, 0x80, 0xff]));
  for (const name of ['a', 'b', 'c']) await client.put(`${prefix}deleted/${name}`, name);
  await client.del(`${prefix}deleted/a`, { rangeEnd: `${prefix}deleted/c` });
  const put = (key: string, value: string) =>
    ({ request: { case: 'requestPut', value: { key, value: Buffer.from(value) } } }) as const;
  const remove = (key: string) =>
    ({ request: { case: 'requestDeleteRange', value: { key } } }) as const;
  await client.call(KVService.Txn, {
    compare: [
      { key, target: Compare_CompareTarget.VERSION, targetUnion: { case: 'version', value: 3 } },
    ],
    success: [put(key, 'third'), remove(`${prefix}deleted/c`)],
    failure: [put(key, 'the comparison has failed')],
  });

  for (const name of ['leased', 'revoked']) {
    const { ID } = await client.leaseGrant(24 * HOUR_SECONDS);
    await client.put(prefix + name, name, { lease: ID });
    await client.leaseKeepAlive(ID);
    if (name === 'revoked') await client.leaseRevoke(ID);
  }

  const [user, role, deleted] = [`${prefix}alice`, `${prefix}reader`, `${prefix}deleted`];
  for (const name of [role, deleted]) await client.call(AuthService.RoleAdd, { name });
  for (const key of ['kept', 'revoked']) {
    const perm = { permType: Permission_Type.READWRITE, key, rangeEnd: `${key}0` };
    await client.call(AuthService.RoleGrantPermission, { name: role, perm });
  }
  await client.call(AuthService.RoleRevokePermission, {
    role,
    key: 'revoked',
    rangeEnd: 'revoked0',
  });
  await client.call(AuthService.UserAdd, { name: user, password: 'first' });
  await client.call(AuthService.UserChangePassword, { name: user, password: 'second' });
  await client.call(AuthService.UserAdd, { name: deleted, options: { noPassword: true } });
  for (const granted of [role, deleted]) {
    await client.call(AuthService.UserGrantRole, { user, role: granted });
  }
  await client.call(AuthService.UserRevokeRole, { name: user, role: deleted });
  await client.call(AuthService.UserDelete, { name: deleted });
  await client.call(AuthService.RoleDelete, { role: deleted });
}

const textOf = (bytes: Buffer): string => bytes.toString('latin1');

/**
 * All that a backup contains, as clients see it. The fixtures have the results of earlier releases,
 * so its shape must not change.
 */
export async function describeData(client: Client) {
  const { revision } = (await client.get('\0')).header;
  const { hash, compactRevision } = await client.call(MaintenanceService.HashKV, {});
  const { enabled, authRevision } = await client.call(AuthService.AuthStatus, {});
  const { users } = await client.call(AuthService.UserList, {});
  const { roles } = await client.call(AuthService.RoleList, {});
  const describeUser = async (name: string) => {
    const user = await client.call(AuthService.UserGet, { name });
    return { name, roles: user.roles };
  };
  const describeRole = async (role: string) => {
    const { perm } = await client.call(AuthService.RoleGet, { role });
    const permissions = perm.map(({ permType, key, rangeEnd }) => `${permType} ${key} ${rangeEnd}`);
    return { name: role, permissions };
  };
  return {
    revision,
    compactRevision,
    hash,
    history: await describeHistory(client, compactRevision, revision),
    leases: await describeLeases(client),
    auth: { enabled, authRevision },
    users: await Promise.all(users.map(describeUser)),
    roles: await Promise.all(roles.map(describeRole)),
  };
}

/** The keys at revision `first`, and each change after it. */
async function describeHistory(client: Client, first: number, last: number): Promise<string[]> {
  const { kvs } = await client.get('\0', { ...ALL, revision: first });
  const changes = [...kvs];
  for await (const { events } of client.watch('\0', { ...ALL, startRevision: first + 1 })) {
    changes.push(...events.flatMap(({ kv }) => kv ?? []));
    if (changes.at(-1)?.modRevision === last) break;
  }
  return changes.map(({ key, value, modRevision, createRevision, version, lease }) => {
    const metadata = `created ${createRevision}, version ${version}, lease ${lease}`;
    return `${modRevision}: ${textOf(key)} = ${textOf(value)} (${metadata})`;
  });
}

async function describeLeases(client: Client) {
  const { leases } = await client.call(LeaseService.LeaseLeases, {});
  const described = leases.map(async ({ ID }) => {
    const lease = await client.call(LeaseService.LeaseTimeToLive, { ID, keys: true });
    return {
      id: String(ID),
      grantedSeconds: lease.grantedTTL,
      hoursLeft: Math.round(lease.TTL / HOUR_SECONDS),
      keys: lease.keys.map(textOf).sort(),
    };
  });
  return (await Promise.all(described)).sort((a, b) => (a.id < b.id ? -1 : 1));
}
