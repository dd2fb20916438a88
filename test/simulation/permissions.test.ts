// A permission is checked against users that are at least as new as the data that the call reads or
// changes. Here the member that receives the call has missed a change of the users.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SimpleTokens } from '../../src/api/auth/simple-tokens.js';
import { clientServices } from '../../src/api/services.js';
import { AuthOperation, CommandKind, encodeAuthCommand } from '../../src/kv/commands.js';
import { silentLogger } from '../../src/lib/logger.js';
import { joined } from '../../src/lib/parts.js';
import { promised } from '../../src/member/api.js';
import { AS_ROOT } from '../../src/member/auth.js';
import { Member } from '../../src/member/member.js';
import * as etcd from '../../src/rpc/generated/etcdserverpb.js';
import { KVService } from '../../src/rpc/generated/etcdserverpb.js';
import { METHODS } from '../../src/rpc/generated/methods.js';
import { BatchService } from '../../src/rpc/generated/raftkv.batch.js';
import { RestoreRequest_Step as Step } from '../../src/rpc/generated/raftkv.status.js';
import type { CallStatus } from '../../src/rpc/handlers.js';
import type { Method } from '../../src/rpc/service.js';
import { TestCall, withToken, wordOf } from '../unit/api/auth/support.js';
import { FakeStream } from '../unit/api/services/watch-support.js';
import { Deployment, PERSISTENT } from '../unit/member/self-managed-cluster.js';
import type { Host } from './cluster.js';

const LEASE = 7n;
const LEADER = { name: 'e', key: 'e/7', rev: 2, lease: LEASE };
const NO_PASSWORD = { noPassword: true };

/**
 * A valid request for each method. Null stands for a method that needs no permission, or that the
 * member answers here before it has caught up. unit/api/auth/second-check.test.ts covers those
 * that return data.
 */
const requests = (memberId: bigint): Record<string, object | null> => ({
  'KV/Range': { key: 'secret' },
  'KV/RangeStream': { key: 'secret' },
  'KV/Put': { key: 'k' },
  'KV/DeleteRange': { key: 'k' },
  'KV/Txn': { success: [{ request: { case: 'requestRange', value: { key: 'secret' } } }] },
  'Batch/Execute': {
    requests: [{ path: KVService.Put.path, request: KVService.Put.request.encode({ key: 'k' }) }],
  },
  'Health/List': null,
  'KV/Compact': { revision: 1 },
  'Watch/Watch': { requestUnion: { case: 'createRequest', value: { key: 'secret' } } },
  'Lease/LeaseGrant': { TTL: 60 },
  'Lease/LeaseRevoke': { ID: 8n },
  'Lease/LeaseKeepAlive': { ID: LEASE },
  'Lease/LeaseTimeToLive': { ID: LEASE },
  'Lease/LeaseLeases': null,
  'Cluster/MemberAdd': { peerURLs: ['http://new:2380'], isLearner: true },
  'Cluster/MemberRemove': { ID: 1n },
  'Cluster/MemberUpdate': { ID: memberId, peerURLs: ['http://elsewhere:2380'] },
  'Cluster/MemberList': { linearizable: true },
  'Cluster/MemberPromote': { ID: 1n },
  'Maintenance/Alarm': { action: 2, memberID: memberId, alarm: 1 },
  'Maintenance/Status': null,
  'Maintenance/Defragment': null,
  'Maintenance/Hash': null,
  'Maintenance/HashKV': null,
  'Maintenance/Snapshot': {},
  'Maintenance/MoveLeader': null,
  'Maintenance/Downgrade': { version: '3.6' },
  'Auth/AuthEnable': {},
  'Auth/AuthDisable': {},
  'Auth/AuthStatus': null,
  'Auth/Authenticate': null,
  'Auth/UserAdd': { name: 'new', options: NO_PASSWORD },
  'Auth/UserGet': { name: 'root' },
  'Auth/UserList': {},
  'Auth/UserDelete': { name: 'nobody' },
  'Auth/UserChangePassword': { name: 'root', hashedPassword: 'aGFzaA==' },
  'Auth/UserGrantRole': { user: 'root', role: 'root' },
  'Auth/UserRevokeRole': { name: 'nobody', role: 'root' },
  'Auth/RoleAdd': { name: 'new' },
  'Auth/RoleGet': { role: 'root' },
  'Auth/RoleList': {},
  'Auth/RoleDelete': { role: 'nothing' },
  'Auth/RoleGrantPermission': { name: 'nothing', perm: { key: 'k' } },
  'Auth/RoleRevokePermission': { role: 'nothing', key: 'k' },
  'Lock/Lock': { name: 'l', lease: LEASE },
  'Lock/Unlock': { key: 'k' },
  'Election/Campaign': { name: 'e', lease: LEASE },
  'Election/Proclaim': { leader: LEADER },
  'Election/Leader': { name: 'e' },
  'Election/Observe': { name: 'e' },
  'Election/Resign': { leader: LEADER },
  'ClusterStatus/Members': null,
  'ClusterStatus/MissingVoters': null,
  'ClusterStatus/SetVoters': { voters: 3 },
  'ClusterStatus/LeaseOwners': {},
  'Repair/Repair': null,
  'Restore/Restore': { step: Step.FINISH, id: 1n },
  'Restore/Upload': { id: 1n },
  'Health/Check': null,
  'Health/Watch': null,
});

const nameOf = ({ path }: Method): string => path.replace(/^.*\./, '');
const REFUSED = /user name is empty|permission denied|invalid auth token|auth store is old/;
/** The errors for what a deposed leader has decided or appended before it stepped down. */
const DISCARDED = /leader changed|unhealthy cluster/;

/** A cluster with the users root and admin, who both have the role root. */
async function cluster() {
  const deployment = await Deployment.start({ ...PERSISTENT, voters: 3 }, 3, 1);
  const { sim } = deployment;
  const leader = () => sim.member(sim.cluster.leader as Host);
  const change = (operation: AuthOperation, request: Buffer = Buffer.alloc(0)) => {
    const command = encodeAuthCommand(operation, request);
    return sim.finish(
      'the change of the users',
      promised((done) => leader().propose(CommandKind.auth, command, { caller: AS_ROOT }, done)),
    );
  };
  for (const user of ['root', 'admin']) {
    const options = { noPassword: user === 'root' };
    await change(AuthOperation.userAdd, etcd.AuthUserAddRequest.encode({ name: user, options }));
    const grant = etcd.AuthUserGrantRoleRequest.encode({ user, role: 'root' });
    await change(AuthOperation.userGrantRole, grant);
  }
  await sim.finish('the grant', leader().leases.grant(600, LEASE));

  /** Returns a function that makes a call at `host`, whose outcome it records in `outcomes`. */
  const callerAt = (host: Host, outcomes: Map<string, string>) => {
    const options = { usesCertificates: true };
    const { table } = clientServices(sim.member(host), silentLogger, options);
    return (method: Method, request: object, call: TestCall): void => {
      const record = (outcome: string) => outcomes.set(nameOf(method), outcome);
      const bytes = method.request.encode(request);
      table.unary.get(method.path)?.(bytes, call, (failure, response) => {
        const isBatch = method.path === BatchService.Execute.path;
        const [inner] = isBatch
          ? BatchService.Execute.response.decode(joined(response!)).responses
          : [];
        record(wordOf(inner?.code ? (inner as CallStatus) : failure));
      });
      const stream = Object.assign(new FakeStream(), {
        send(message: Buffer): boolean {
          const { cancelReason } = method.response.decode(message) as { cancelReason?: string };
          record(cancelReason === undefined || cancelReason === '' ? 'ok' : cancelReason);
          return true;
        },
        end: (failure: Parameters<FakeStream['end']>[0]) => failure && record(wordOf(failure)),
      });
      table.streams.get(method.path)?.(stream, call).onMessage(bytes);
    };
  };
  return { sim, voters: deployment.voters as [Host, Host], leader, change, callerAt };
}

type Cluster = Awaited<ReturnType<typeof cluster>>;

interface Story {
  /** Runs while all members are connected. Returns the credentials of the calls. */
  before(cluster: Cluster): Promise<() => TestCall>;
  /** The change that the member misses. */
  missed(cluster: Cluster): Promise<unknown>;
  /** The methods that the caller may still call afterwards. */
  readonly allowed: readonly string[];
}

const certificateOf = (peerCommonName: string) => () => new TestCall({ peerCommonName });

const STORIES: Record<string, Story> = {
  'authentication was enabled': {
    before: async () => () => new TestCall(),
    missed: ({ change }) => change(AuthOperation.enable),
    allowed: [],
  },
  'the user was deleted': {
    before: ({ change }) => change(AuthOperation.enable).then(() => certificateOf('admin')),
    missed: ({ change }) =>
      change(AuthOperation.userDelete, etcd.AuthUserDeleteRequest.encode({ name: 'admin' })),
    allowed: [],
  },
  'the role root was revoked': {
    before: ({ change }) => change(AuthOperation.enable).then(() => certificateOf('admin')),
    missed: ({ change }) =>
      change(
        AuthOperation.userRevokeRole,
        etcd.AuthUserRevokeRoleRequest.encode({ name: 'admin', role: 'root' }),
      ),
    allowed: [
      'Lease/LeaseGrant',
      'Lease/LeaseRevoke',
      'Lease/LeaseKeepAlive',
      'Lease/LeaseTimeToLive',
      'Cluster/MemberList',
    ],
  },
  'the password was changed': {
    async before({ sim, leader, change }) {
      await change(AuthOperation.enable);
      const admin = { user: 'admin', revision: leader().auth.view.revision };
      const login = new SimpleTokens(leader()).issue(admin, new TestCall());
      const { token } = await sim.finish('the login', login);
      return () => withToken(token);
    },
    missed: ({ change }) =>
      change(
        AuthOperation.userChangePassword,
        etcd.AuthUserChangePasswordRequest.encode({ name: 'admin', hashedPassword: 'hash' }),
      ),
    // The user keeps all permissions, and an open watch outlives its token. The log checks the user
    // of these commands but not the token.
    allowed: ['Watch/Watch', 'Lease/LeaseGrant', 'Lease/LeaseRevoke'],
  },
};

/** Makes calls at a member that has missed a change of the users, and then lets it catch up. */
async function callOutdatedMember(
  story: Story,
  role: string,
  names?: readonly string[],
  isUnchanged = false,
) {
  const started = await cluster();
  const { sim, voters, leader, callerAt } = started;
  const credentials = await story.before(started);
  await sim.settle();
  const host = role === 'leader' ? voters[0] : voters[1];
  const outcomes = new Map<string, string>();
  const call = callerAt(host, outcomes);
  const { node } = Member.inspect(sim.member(host));
  sim.isolate(host);
  if (role === 'leader') {
    // The leader is frozen, so it does not notice that it has been deposed.
    host.pause();
    await sim.electAny({ except: host });
  }
  await story.missed(started);
  assert.equal(node.status.isLeader, role === 'leader');
  const peerURLs = () =>
    leader()
      .members()
      .flatMap((member) => member.peerURLs);
  const before = peerURLs();

  const all = requests(host.id);
  if (isUnchanged) {
    all['Cluster/MemberUpdate'] = { ID: host.id, peerURLs: [`http://${host.name}:2380`] };
  }
  const wanted = names ?? Object.keys(all).filter((name) => all[name]);
  for (const method of METHODS.values()) {
    const request = all[nameOf(method)];
    if (request && wanted.includes(nameOf(method))) call(method, request, credentials());
  }
  sim.heal();
  if (role === 'leader') sim.scheduler.resume(host);
  await sim.until('all calls have ended', () => outcomes.size === wanted.length);
  await sim.pass(1000);
  const { renewed } = Member.inspect(leader()).meters.leases;
  return { outcomes, renewed, before, after: peerURLs() };
}

test('the table of requests has every method of the client port', () => {
  const names = [...METHODS.values()].map(nameOf).filter((name) => !/^(Raft|Join)\//.test(name));
  assert.deepEqual(Object.keys(requests(1n)).sort(), names.sort());
});

for (const role of ['follower', 'leader']) {
  for (const [name, story] of Object.entries(STORIES)) {
    test(`a ${role} that has missed that ${name} refuses the calls after catching up`, async () => {
      const { outcomes, renewed, before, after } = await callOutdatedMember(story, role);
      const served = [...outcomes].filter(
        ([, outcome]) => !REFUSED.test(outcome) && !(role === 'leader' && DISCARDED.test(outcome)),
      );
      assert.deepEqual(
        served.filter(([method]) => !story.allowed.includes(method)),
        [],
      );
      assert.deepEqual(after, before);
      assert.equal(renewed, story.allowed.includes('Lease/LeaseKeepAlive') ? 1 : 0);
    });
  }

  test(`a ${role} that has missed that authentication was enabled still serves root`, async () => {
    const story = {
      ...STORIES['authentication was enabled'],
      before: async () => certificateOf('root'),
    };
    const names = [
      'Cluster/MemberList',
      ...(role === 'follower' ? ['Cluster/MemberUpdate'] : []),
      'ClusterStatus/LeaseOwners',
      'Lease/LeaseKeepAlive',
      'Maintenance/Snapshot',
    ];
    const { outcomes } = await callOutdatedMember(story as Story, role, names);
    assert.deepEqual(outcomes, new Map(names.map((name) => [name, 'ok'])));
  });
}

test('root gets a backup and the plan of a repair from a member without a majority', async () => {
  const { sim, voters, change, callerAt } = await cluster();
  await change(AuthOperation.enable);
  await sim.settle();
  sim.isolate(voters[1]);
  await sim.pass(5000);
  const outcomes = new Map<string, string>();
  const call = callerAt(voters[1], outcomes);
  const names = ['Maintenance/Snapshot', 'Repair/Repair', 'ClusterStatus/Members'];
  for (const method of METHODS.values()) {
    if (names.includes(nameOf(method))) call(method, {}, certificateOf('root')());
  }
  await sim.until('all calls have ended', () => outcomes.size === names.length);
  assert.deepEqual(outcomes, new Map(names.map((name) => [name, 'ok'])));
});

test('a change that has no effect does not reveal the members to a caller without a login', async () => {
  const story = STORIES['authentication was enabled'] as Story;
  const { outcomes } = await callOutdatedMember(story, 'follower', ['Cluster/MemberUpdate'], true);
  assert.deepEqual([...outcomes.values()], ['user name is empty']);
});

test('frequent changes of the roles hold up neither renewals nor membership changes', async () => {
  const { sim, voters, leader, change, callerAt } = await cluster();
  await change(AuthOperation.enable);
  await sim.settle();
  let roles = 0;
  let isChanging = true;
  const addRole = (): void => {
    const request = etcd.AuthRoleAddRequest.encode({ name: `role ${roles++}` });
    const command = encodeAuthCommand(AuthOperation.roleAdd, request);
    leader().propose(CommandKind.auth, command, { caller: AS_ROOT }, () => isChanging && addRole());
  };
  sim.cluster.links.fate = () => [10];
  for (let loops = 0; loops < 3; loops++) {
    addRole();
    await sim.pass(7);
  }
  const outcomes = new Map<string, string>();
  const call = callerAt(voters[1], outcomes);
  const update = { ID: voters[1].id, peerURLs: ['http://elsewhere:2380'] };
  call(etcd.LeaseService.LeaseKeepAlive, { ID: LEASE }, certificateOf('root')());
  call(etcd.ClusterService.MemberUpdate, update, certificateOf('root')());
  await sim.pass(1000);
  isChanging = false;
  assert.deepEqual([...outcomes.values()], ['ok', 'ok']);
});
