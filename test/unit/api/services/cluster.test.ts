import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addedMemberId, normalizePeerURLs } from '../../../../src/api/services/cluster.js';
import { Status } from '../../../../src/rpc/status.js';
import { call, dial, failsWith, serve } from '../server.js';

const { member, hostAndPort } = await serve();
const client = dial(hostAndPort);
const url = 'http://h2:2380';

test('derives the id of a new member from its URLs and the time, and avoids ids in use', () => {
  const idAt = (second: number, taken = 0n) => addedMemberId([url], second, (id) => id === taken);
  assert.notEqual(idAt(1), idAt(2));
  assert.equal(idAt(1, idAt(1)), idAt(2));
});

test('rejects the same invalid peer URLs as etcd, before a proposal', async () => {
  const invalid = failsWith(Status.INVALID_ARGUMENT, 'etcdserver: given member URLs are invalid');
  for (const peerURLs of [
    [],
    ['h2:2380'],
    ['http://h2'],
    ['http://h2:2380/'],
    ['ftp://h2:1'],
    [url, 'http://h 3:1'],
  ]) {
    await assert.rejects(call(client, '/etcdserverpb.Cluster/MemberAdd', { peerURLs }), invalid);
  }
  assert.deepEqual(normalizePeerURLs(['unix://x', 'HTTPS://[::1]:2 ', url]), [
    url,
    'https://[::1]:2',
    'unix://x',
  ]);
  assert.deepEqual(member.memberChanges, []);
});

test('MemberRemove, MemberPromote and MemberUpdate return the new list of members', async () => {
  const id = 2n ** 64n - 1n;
  member.changeOutcome = [
    { id: 5n, name: 'm5', peerURLs: [url], clientURLs: [], isLearner: false },
  ];
  for (const [method, change] of [
    ['MemberRemove', { kind: 'remove', id }],
    ['MemberPromote', { kind: 'promote', id }],
    ['MemberUpdate', { kind: 'update', id, peerURLs: [url] }],
  ] as const) {
    const reply = await call(client, `/etcdserverpb.Cluster/${method}`, {
      ID: String(id),
      peerURLs: [url],
    });
    assert.deepEqual(member.memberChanges.pop(), change);
    assert.deepEqual((reply as { members: unknown }).members, [
      { ID: '5', name: 'm5', peerURLs: [url] },
    ]);
  }
});
