import fc from 'fast-check';
import { checkPut, checkTxn } from '../../../src/kv/checks.js';
import {
  AuthService as Auth,
  ClusterService as Cluster,
  KVService as KV,
  LeaseService as Lease,
  MaintenanceService as Maintenance,
  WatchService,
} from '../../../src/rpc/generated/etcdserverpb.js';
import * as any from '../../unit/kv/generators.js';
import { call, send, type Step, step, type Subject } from './engine.js';
import { lease, txnRequest } from './keys.js';
import type { Side } from './side.js';
import { create } from './watches.js';

const user = fc.constantFrom('root', 'ann', 'ann', 'bob', 'cyd', '');
const role = fc.constantFrom('root', 'r', 'r', 's', 't', '');
const password = any.mostly<string>('x', fc.constant('y'));
/**
 * No two ranges begin with the same key, because etcd confuses such permissions of a role
 * (docs/reference/differences-from-etcd.md).
 */
const permitted = fc.constantFrom(
  { key: 'a', rangeEnd: 'b' },
  { key: 'aa', rangeEnd: '' },
  { key: 'ab', rangeEnd: 'c' },
  { key: 'b', rangeEnd: '' },
  { key: 'c', rangeEnd: '\0' },
);

/**
 * Whether etcd permits a range that ends before it begins depends on the order of the permissions.
 */
function hasOnlyProperRanges(request: unknown): boolean {
  if (typeof request !== 'object' || request === null) return true;
  const { key = '', rangeEnd = '' } = request as { key?: string; rangeEnd?: string };
  return (rangeEnd <= '\0' || rangeEnd > key) && Object.values(request).every(hasOnlyProperRanges);
}

/**
 * For an invalid request with an invalid token, etcd and raftkv report different errors
 * (docs/reference/differences-from-etcd.md).
 */
const passes =
  <T>(check: (request: T) => void) =>
  (request: T) => {
    try {
      check(request);
      return true;
    } catch {
      return false;
    }
  };

async function logIn(side: Side, request: { name: string; password: string }): Promise<void> {
  const response = await side.call(Auth.Authenticate, request);
  if (response) side.tokens.set(request.name, response.token);
}

async function enable(side: Side): Promise<void> {
  for (const name of ['root', 'ann', 'bob']) await side.call(Auth.UserAdd, { name, password: 'x' });
  await side.call(Auth.RoleAdd, { name: 'r' });
  await side.call(Auth.RoleGrantPermission, {
    name: 'r',
    perm: { permType: 2, key: 'a', rangeEnd: 'b' },
  });
  await side.call(Auth.UserGrantRole, { user: 'ann', role: 'r' });
  await side.call(Auth.UserGrantRole, { user: 'root', role: 'root' });
  await side.call(Auth.AuthEnable, {});
  for (const name of ['root', 'ann', 'bob']) await logIn(side, { name, password: 'x' });
}

/**
 * Only cyd can be created without a password. etcd pretends to change the password of such a user
 * (docs/reference/differences-from-etcd.md).
 */
const isPasswordChanged = (name: string) => name !== 'root' && name !== 'cyd';
const perm = fc.tuple(fc.nat(2), permitted).map(([permType, range]) => ({ permType, ...range }));
const manage = any.weighted(
  [6, call(Auth.UserAdd, { name: user.filter(isPasswordChanged), password })],
  [
    2,
    call(Auth.UserAdd, {
      name: fc.constant('cyd'),
      password,
      options: fc.record({ noPassword: fc.boolean() }),
    }),
  ],
  // To etcd, a caller without a name is the user without a name
  // (docs/reference/differences-from-etcd.md).
  [4, call(Auth.UserGet, { name: user.filter((name) => name !== '') })],
  [2, call(Auth.UserList)],
  // In etcd, the leases of a deleted user stay (docs/reference/differences-from-etcd.md).
  [
    2,
    step('UserDelete', user, async (side, name) => {
      for (const ID of any.LEASE_IDS) await side.call(Lease.LeaseRevoke, { ID });
      await side.call(Auth.UserDelete, { name });
    }),
  ],
  [2, call(Auth.UserChangePassword, { name: user.filter(isPasswordChanged), password })],
  [9, call(Auth.UserGrantRole, { user, role })],
  [4, call(Auth.UserRevokeRole, { name: user, role })],
  [6, call(Auth.RoleAdd, { name: role })],
  [4, call(Auth.RoleGet, { role })],
  [2, call(Auth.RoleList)],
  [2, call(Auth.RoleDelete, { role })],
  [14, call(Auth.RoleGrantPermission, { name: role, perm })],
  [
    4,
    send(
      Auth.RoleRevokePermission,
      fc.tuple(role, permitted).map(([role, range]) => ({ role, ...range })),
    ),
  ],
  [2, call(Auth.AuthStatus)],
  [1, call(Auth.AuthEnable)],
  [1, call(Auth.AuthDisable)],
);

const range = any.deleteRangeRequest.filter(hasOnlyProperRanges);
const txn = txnRequest
  .filter(hasOnlyProperRanges)
  .filter(passes((request) => checkTxn(request, 128)));
const use = fc.oneof(
  send(KV.Put, any.putRequest.filter(passes(checkPut))),
  lease,
  send(KV.Range, range),
  send(KV.DeleteRange, range),
  send(KV.Txn, txn),
  // Only the first response: etcd continues a watch whose user loses the permission.
  step('Watch', range, async (side, request) => {
    const stream = await side.start(WatchService.Watch, create(request)).wait(1);
    side.recordCall(stream);
    stream.cancel();
  }),
);

const ID = fc.constant(5n);
const operate = fc.oneof(
  call(KV.Compact, { revision: fc.constant(1_000_000) }),
  call(Maintenance.Status),
  call(Maintenance.Alarm, { action: fc.constantFrom(0, 2), alarm: fc.constant(1) }),
  call(Maintenance.HashKV),
  call(Maintenance.Hash),
  call(Maintenance.Defragment),
  call(Cluster.MemberList, { linearizable: fc.boolean() }),
  call(Cluster.MemberRemove, { ID }),
  call(Cluster.MemberUpdate, { ID, peerURLs: fc.constant(['http://127.9.0.1:1']) }),
);

/** The token may be missing or revoked. */
function by(users: fc.Arbitrary<string>, steps: fc.Arbitrary<Step>): fc.Arbitrary<Step> {
  return fc.tuple(users, steps).map(([name, { title, run }]) => ({
    title: `as '${name}': ${title}`,
    run(side) {
      side.route = { ...side.route, user: name };
      return run(side);
    },
  }));
}

export const auth: Subject = {
  steps: any.weighted(
    [50, by(user, use)],
    [8, by(user, operate)],
    [25, by(fc.oneof(fc.constant('root'), user), manage)],
    [10, step('log in', fc.record({ name: user, password }), logIn)],
    [1, step('enable', fc.constant({}), enable)],
  ),
  prepare: enable,
  flags: ['--bcrypt-cost', '4'],
  sequences: 15,
  length: 800,
};
