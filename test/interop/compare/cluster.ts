import { setTimeout as sleep } from 'node:timers/promises';
import fc from 'fast-check';
import {
  ClusterService as Cluster,
  KVService as KV,
  MaintenanceService as Maintenance,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { until } from '../../support/until.js';
import { freePlace, peerUrlOf } from '../../system/cluster/harness.js';
import * as any from '../../unit/kv/generators.js';
import { call, send, step, type Subject } from './engine.js';
import { deleteRange, lease, put, range, txnRequest } from './keys.js';
import type { Side } from './side.js';

/** An index beyond the members gives an unknown ID. */
const idOf = (side: Side, index: number): bigint => side.memberIds.at(index) ?? 5n;

const moveLeader = step('MoveLeader', fc.constantFrom(0, 1, 2, 1000), async (side, target) => {
  await until('the first member leads', async () => {
    const member = side.cluster.members.indexOf(await side.cluster.leader());
    await side.probe(Maintenance.MoveLeader, { targetID: idOf(side, 0) }, { member });
    return member === 0;
  });
  await side.cluster.ready();
  await side.call(Maintenance.MoveLeader, { targetID: idOf(side, target) });
  await side.cluster.ready();
});

const inspect = fc.oneof(
  call(Maintenance.Status),
  call(Maintenance.Hash),
  call(Maintenance.Defragment),
  call(Maintenance.Alarm, { alarm: fc.nat(3) }),
  call(Cluster.MemberList, { linearizable: fc.boolean() }),
);

/** etcd executes the puts of nested transactions in spite of NOSPACE. */
const flatTxn = txnRequest.filter((txn) => !fc.stringify(txn).includes('requestTxn'));
const use = any.weighted(
  [6, put],
  [1, deleteRange],
  [3, send(KV.Txn, flatTxn)],
  [1, range],
  [3, lease],
  [3, inspect],
  [
    1,
    step('Compact', fc.nat(9), (side, age) =>
      side.call(KV.Compact, { revision: side.revision - age || 1, physical: true }),
    ),
  ],
);

const raised = fc.record({
  alarm: fc.constantFrom(1, 2),
  members: fc.subarray([0, 1000]),
  steps: fc.array(use),
});
const duringAlarm = step('alarm', raised, async (side, { alarm, members, steps }) => {
  for (const index of members) {
    await side.call(Maintenance.Alarm, { action: 1, alarm, memberID: idOf(side, index) });
  }
  for (const { run } of steps) await run(side);
  for (const index of [0, 1000]) {
    await side.call(Maintenance.Alarm, { action: 2, alarm, memberID: idOf(side, index) });
  }
});

const hashKv = step('HashKV', fc.integer({ min: -1, max: 4 }), async (side, age) => {
  const revision = side.revision - age;
  // Up to the compact revision, etcd answers with stored hashes
  // (docs/reference/differences-from-etcd.md).
  if (revision < 2 || !(await side.probe(KV.Range, { key: 'a', revision: revision - 1 }))) return;
  await side.call(Maintenance.HashKV, { revision: age === 0 ? 0 : revision });
});

const downgrade = call(Maintenance.Downgrade, {
  action: fc.nat(1),
  version: fc.constantFrom('x', '3.2.0'),
});

export const maintenance: Subject = {
  steps: any.weighted([20, use], [6, duringAlarm], [6, hashKv], [1, moveLeader], [1, downgrade]),
  sequences: 5,
  length: 500,
};

/* Three members run all the time. Most of the added ones exist only in the list of members. */
const RUNNING = 3;

async function listAdded(side: Side) {
  const { members = [] } = (await side.probe(Cluster.MemberList, { linearizable: true })) ?? {};
  return side.memberIds.slice(RUNNING).flatMap((id) => members.filter(({ ID }) => ID === id));
}

async function addMember(side: Side, peerURLs: readonly string[], isLearner: boolean) {
  const response = await side.call(Cluster.MemberAdd, { peerURLs, isLearner });
  if (response?.member) side.memberIds.push(response.member.ID);
  return response;
}

/**
 * Lists differ from each other, because etcd derives the ID from the URLs and the time. Some share
 * a URL.
 */
const urls = fc
  .tuple(fc.ipV4(), fc.subarray(['http://127.9.0.1:1']))
  .map(([host, shared]) => [`http://${host.replace(/^\d+/, '127')}:1`, ...shared]);
const invalidUrls = fc.subarray(
  ['127.0.0.1:1', 'http://127.0.0.1', 'http://a:1/path', 'ftp://a:1', ''],
  {
    maxLength: 1,
  },
);

const add = step(
  'MemberAdd',
  fc.tuple(any.weighted([4, urls], [1, invalidUrls]), fc.boolean()),
  async (side, drawn) => {
    // The running members must remain a majority.
    if ((await listAdded(side)).length < RUNNING - 1) await addMember(side, ...drawn);
  },
);

const change = step(
  'change',
  fc.tuple(fc.constantFrom('MemberRemove', 'MemberUpdate', 'MemberPromote'), fc.nat(2), urls),
  async (side, [name, index, peerURLs]) => {
    // Without such a member: one that was probably removed, or an unknown one.
    const ID = (await listAdded(side))[index]?.ID ?? idOf(side, RUNNING + index);
    await (name === 'MemberUpdate'
      ? side.call(Cluster[name], { ID, peerURLs })
      : side.call(Cluster[name], { ID }));
  },
);

/** A learner starts, rejects most requests, is promoted and removed. */
const join = step('join', fc.array(fc.oneof(put, range, inspect)), async (side, steps) => {
  const { route, cluster } = side;
  for (const { ID } of await listAdded(side)) await side.call(Cluster.MemberRemove, { ID });
  const place = await freePlace(`m${side.memberIds.length + 1}`);
  const { members = [] } = (await addMember(side, [peerUrlOf(place)], true)) ?? {};
  await cluster.ready(); // the learner may ask any member for the list
  const learner = cluster.prepareMember(
    place,
    members.map((member) => ({ ...member, peerURLs: [...member.peerURLs], clientURLs: [] })),
  );
  learner.start();
  await learner.until(
    'publishes its name',
    async () => (await listAdded(side))[0]?.name === place.name,
  );
  side.route = { member: RUNNING };
  await learner.until('has all keys', async () => {
    const response = await side.probe(KV.Range, { key: 'a', serializable: true });
    return (
      response?.header?.revision === side.revision &&
      (await side.probe(Maintenance.Status, {}))?.isLearner === true
    );
  });
  for (const { run } of steps) await run(side);
  side.route = route;
  const ID = idOf(side, -1);
  await learner.until(
    'is promoted',
    async () => (await side.probe(Cluster.MemberPromote, { ID })) !== undefined,
  );
  await side.call(Cluster.MemberList, { linearizable: true });
  await side.call(Cluster.MemberRemove, { ID });
  cluster.forget(learner);
  await learner.kill();
});

export const membership: Subject = {
  steps: any.weighted([20, add], [30, change], [5, inspect], [5, put], [3, moveLeader], [1, join]),
  members: RUNNING,
  // A self-managed cluster keeps its number of voters: it demotes one when another is added.
  bootstrap: 'static',
  flags: ['--strict-reconfig-check=false'],
  sequences: 3,
  length: 200,
};

/** etcd treats a member as unhealthy until it has been connected for five seconds. */
export const strictMembership: Subject = { ...membership, flags: [], prepare: () => sleep(5500) };
