import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TRUSTED } from '../../../../src/kv/auth/permissions.js';
import { enableUsers, TestCall } from '../auth/support.js';
import { watchedMember } from './watch-support.js';

const by = (user: string, revision: number | null = null) =>
  new TestCall({ caller: { user, revision } });
const range = (key: string, end = '') => ({ key: Buffer.from(key), range_end: Buffer.from(end) });
const DENIED = 'rpc error: code = PermissionDenied desc = etcdserver: permission denied';
const EMPTY = 'rpc error: code = InvalidArgument desc = etcdserver: user name is empty';

/** A member where alice may read [a, c). */
async function guarded() {
  const watched = await watchedMember();
  enableUsers(watched.member.authStore);
  return watched;
}

test('rejects a watch on a range that the user may not read completely', async () => {
  const { open, create } = await guarded();
  const alice = open(by('alice'));
  assert.deepEqual(alice.create(range('a', 'c')), ['0 created @1']);
  for (const [key, end] of [
    ['a', 'd'],
    ['c', ''],
    ['a', '\0'],
    ['', '\0'],
    ['Z', 'b'],
  ] as const) {
    assert.deepEqual(
      alice.create(range(key, end)),
      [`-1 created canceled (${DENIED}) @1`],
      `${key} ${end}`,
    );
  }
  assert.deepEqual(open(by('bob')).create(range('a')), [`-1 created canceled (${DENIED}) @1`]);
  assert.deepEqual(open(by('root')).create(range('', '\0')), ['0 created @1']);
  assert.deepEqual(create(range('a')), [`-1 created canceled (${EMPTY}) @1`]);
});

test('cancels a watch when its user loses the permission, before any later event', async () => {
  const { member, open } = await guarded();
  const { create, stream } = open(by('alice'));
  create(range('a'));
  create(range('b'));
  member.put('a');
  assert.deepEqual(stream.lines(), ['0 @2 2+a']);
  member.changeAuth((store) => {
    store.setRole({ name: 'app', permissions: [{ type: 0, key: 'b', rangeEnd: '' }] });
    store.raiseRevision();
  });
  assert.deepEqual(stream.lines(), [`0 canceled (${DENIED}) @2`]);
  member.put('a');
  member.put('b');
  assert.deepEqual(stream.lines(), ['1 @4 4+b']);
  // The cancellation is sent only once.
  member.changeAuth((store) => store.raiseRevision());
  assert.deepEqual(stream.lines(), []);
});

test('also cancels unsynced watches and the watches of a slow client', async () => {
  const { member, open } = await guarded();
  const { create, stream } = open(by('alice'));
  for (let round = 0; round < 3; round++) member.put('a');
  create({ ...range('a'), start_revision: 1 });
  stream.isRead = false;
  create(range('a'));
  member.put('a');
  member.changeAuth((store) => {
    store.removeUser('alice');
    store.raiseRevision();
  });
  stream.lines();
  stream.drain();
  member.catchUp();
  assert.deepEqual(stream.lines(), []);
});

test('a watch stays open when the auth revision changes but its permission does not', async () => {
  const { member, open } = await guarded();
  const { create, stream } = open(by('alice', member.authStore.revision));
  assert.deepEqual(create(range('a')), ['0 created @1']);
  member.changeAuth((store) => store.raiseRevision());
  member.put('a');
  assert.deepEqual(stream.lines(), ['0 @2 2+a']);
  // A new watch with the old auth revision is rejected.
  assert.match(create(range('a'))[0] ?? '', /revision of auth store is old/);
});

test('enabling authentication cancels watches without a user', async () => {
  const { member, open, create, stream } = await watchedMember();
  const inside = open(new TestCall({ caller: TRUSTED }));
  inside.create(range('a'));
  create(range('a'));
  member.changeAuth(enableUsers);
  assert.deepEqual(stream.lines(), [`0 canceled (${EMPTY}) @1`]);
  member.put('a');
  assert.deepEqual([stream.lines(), inside.stream.lines()], [[], ['0 @2 2+a']]);
  member.changeAuth((store) => store.setEnabled(false));
  assert.deepEqual(create(range('a')), ['1 created @2']);
});

test('a closed stream does not receive auth changes', async () => {
  const { member, open } = await guarded();
  const { create, stream, listener } = open(by('alice'));
  create(range('a'));
  const before = member.authListeners;
  listener.onCancel();
  assert.equal(member.authListeners, before - 1);
  member.changeAuth((store) => {
    store.removeUser('alice');
    store.raiseRevision();
  });
  assert.deepEqual(stream.lines(), []);
});
