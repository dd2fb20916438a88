import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { type Credentials, TRUSTED } from '../../../src/kv/auth/permissions.js';
import {
  admitForwardedCommand,
  AuthOperation,
  CommandKind,
  decodeCommand,
  encodeAuthCommand,
  encodeCommand,
} from '../../../src/kv/commands.js';
import { KvError } from '../../../src/kv/errors.js';
import { KvStateMachine } from '../../../src/kv/state-machine.js';
import {
  AuthUserAddRequest,
  AuthUserGrantRoleRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { Member } from '../../../src/rpc/generated/raftkv.store.js';
import { MalformedMessageError } from '../../../src/rpc/wire.js';
import { likelyCommand } from '../../fuzz/peer-messages.js';
import { TestRandom } from '../../support/random.js';
import { contentHash } from './content-hash.js';
import { MemoryKvStore } from './memory-kv-store.js';

const bytes = fc.uint8Array({ maxLength: 40 }).map((array) => Buffer.from(array));
const command = fc
  .tuple(fc.constantFrom(...Object.values(CommandKind)), bytes)
  .map(([kind, request]) => encodeCommand(kind, 1, 1, request));

test('forwarded commands with random bytes are either rejected or applicable', async () => {
  const machine = await KvStateMachine.open(new MemoryKvStore());
  let index = 0;
  let applied = 0;
  fc.assert(
    fc.property(fc.oneof(command, bytes), (payload) => {
      try {
        admitForwardedCommand(payload, 1n);
      } catch (error) {
        return error instanceof MalformedMessageError;
      }
      machine.beginApply(++index, 1, decodeCommand(payload), Infinity);
      applied++;
      return true;
    }),
    { numRuns: 2_000 },
  );
  assert.ok(applied > 100);
});

test('a forwarded command without a user does not administer users and roles while authentication is enabled', async () => {
  const machine = await KvStateMachine.open(new MemoryKvStore());
  let index = 0;
  const administer = (
    operation: AuthOperation,
    request: Uint8Array,
    caller: Credentials | null,
    isForwarded = true,
  ) => {
    const payload = encodeCommand(
      CommandKind.auth,
      1,
      1,
      encodeAuthCommand(operation, request),
      caller,
    );
    const outcome = machine.beginApply(
      ++index,
      1,
      decodeCommand(isForwarded ? admitForwardedCommand(payload, 1n) : payload),
      Infinity,
    );
    return outcome instanceof KvError ? outcome.code : 'done';
  };
  const add = (name: string) => AuthUserAddRequest.encode({ name, options: { noPassword: true } });
  const grant = (user: string) => AuthUserGrantRoleRequest.encode({ user, role: 'root' });
  for (const user of ['root', 'mallory']) {
    assert.equal(
      administer(AuthOperation.userAdd, add(user), TRUSTED),
      'done',
      'authentication is still disabled',
    );
  }
  assert.equal(administer(AuthOperation.userGrantRole, grant('root'), null), 'done');
  assert.equal(administer(AuthOperation.enable, Buffer.alloc(0), null), 'done');
  assert.equal(administer(AuthOperation.userGrantRole, grant('mallory'), TRUSTED), 'KV_USER_EMPTY');
  assert.equal(administer(AuthOperation.disable, Buffer.alloc(0), TRUSTED), 'KV_USER_EMPTY');
  assert.equal(
    administer(AuthOperation.userGrantRole, grant('mallory'), { user: 'mallory', revision: 1 }),
    'KV_PERMISSION_DENIED',
  );
  assert.equal(
    administer(AuthOperation.userAdd, add('alice'), { user: 'root', revision: 1 }),
    'done',
  );
  assert.deepEqual(machine.auth.user('mallory')?.roles, []);
});

test('a member publishes only its own name and client URLs', () => {
  const payload = encodeCommand(
    CommandKind.publishMember,
    1,
    1,
    Member.encode({ id: 7n, clientURLs: ['http://evil'] }),
  );
  assert.throws(() => admitForwardedCommand(payload, 8n), /publishes only its own name/);
  assert.equal(admitForwardedCommand(payload, 7n), payload);
});

test('no committed command stops a member', async () => {
  const machine = await KvStateMachine.open(new MemoryKvStore());
  let index = 0;
  let unknown = 0;
  // Consensus checks membership changes before it appends them.
  const committed = fc
    .oneof(command, bytes)
    .filter((payload) => (payload[0] ?? 0) % 0x40 !== CommandKind.changeMember);
  fc.assert(
    fc.property(committed, (payload) => {
      try {
        machine.beginApply(++index, 1, decodeCommand(payload), Infinity);
      } catch (error) {
        assert.ok(error instanceof KvError && error.code === 'KV_NOT_CAPABLE', String(error));
        machine.applyNoop(index, 1);
        unknown++;
      }
    }),
    { numRuns: 2_000 },
  );
  assert.ok(unknown > 100 && unknown < index - 100);
});

test('rejects a forwarded membership change: only the leader proposes them', () => {
  const payload = encodeCommand(CommandKind.changeMember, 1, 1, Buffer.alloc(0));
  assert.throws(
    () => admitForwardedCommand(payload, 1n),
    /only the leader itself proposes membership changes/,
  );
});

test('commands that no service has checked stop no member, and leave data that it can load again', async () => {
  for (let seed = 1; seed <= 20; seed++) {
    const random = new TestRandom(BigInt(seed));
    const store = new MemoryKvStore();
    const machine = await KvStateMachine.open(store);
    for (let index = 1; index <= 60; index++) {
      let outcome = machine.beginApply(index, 1, decodeCommand(likelyCommand(random)), 2);
      while (outcome === null) outcome = machine.continueApply(2);
      while (machine.compactionStep(100));
      if (random.chance(0.2)) await machine.flush();
    }
    await machine.flush();
    assert.equal(
      contentHash(await KvStateMachine.open(store)),
      contentHash(machine),
      `seed ${seed}`,
    );
  }
});
