import assert from 'node:assert/strict';
import { suite, test } from 'node:test';
import { COMMAND_VERSION, CommandKind } from '../../../src/kv/commands.js';
import type { StoredLease } from '../../../src/kv/lease-table.js';
import { KvStateMachine } from '../../../src/kv/state-machine.js';
import { decodeKeyValue } from '../../../src/kv/wire/key-value.js';
import { joined } from '../../../src/lib/parts.js';
import {
  LeaseGrantRequest,
  LeaseRevokeRequest,
  PutRequest,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { LeaseCheckpoints, LeaseExpire } from '../../../src/rpc/generated/raftkv.commands.js';
import { Member } from '../../../src/rpc/generated/raftkv.store.js';
import { assertLongKeysDoNotCollide, assertNoSlower, collidingIds } from '../lib/collisions.js';
import { contentHash } from './content-hash.js';
import { Driver } from './support.js';

const { put: PUT, txn: TXN } = CommandKind;
const { leaseGrant: GRANT, leaseRevoke: REVOKE, leaseExpire: EXPIRE } = CommandKind;
const RANGE_ALL = { key: '\0', rangeEnd: '\0' };

function grant(driver: Driver, id: bigint, ttlSeconds = 60n): StoredLease {
  driver.done(GRANT, LeaseGrantRequest.encode({ ID: id, TTL: Number(ttlSeconds) }));
  return driver.machine.leases.find(id) as StoredLease;
}

function put(driver: Driver, key: string, lease: bigint, more: Partial<PutRequest> = {}): void {
  driver.done(PUT, PutRequest.encode({ key, value: Buffer.from('v'), lease, ...more }));
}

function expire(
  driver: Driver,
  lease: { id: bigint; grantIndex: number },
  term = driver.term,
): number {
  const { id, grantIndex } = lease;
  return driver.done(EXPIRE, LeaseExpire.encode({ term, id, grantIndex })).revision;
}

const keysOf = (driver: Driver, id: bigint) =>
  [...(driver.machine.leases.find(id)?.keys ?? ['no lease'])].sort();

function liveKeys(driver: Driver): number {
  const { body } = driver.range({ ...emptyRange, ...RANGE_ALL });
  return body.length === 0 ? 0 : (joined(body).at(-1) as number);
}

const emptyRange = {
  limit: 0,
  revision: 0,
  sortOrder: 0,
  sortTarget: 0,
  serializable: true,
  keysOnly: false,
  countOnly: true,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
};

suite('leases in the state machine', () => {
  test('a checkpoint applies only in its term, to its grant, and if it is below the TTL', async () => {
    const driver = await Driver.start();
    const member = { id: 1n, name: '', peerURLs: [], clientURLs: [], isLearner: false };
    driver.machine.bootstrapMembers([member]);
    const incarnation = { number: 1, id: 1n };
    const published = Member.encode({ id: 1n, commandVersion: COMMAND_VERSION, incarnation });
    driver.done(CommandKind.publishMember, published);
    const lease = grant(driver, 1n, 600n);
    const record = (
      remainingSeconds: number,
      term = driver.term,
      grantIndex = lease.grantIndex,
    ) => {
      const checkpoints = [{ id: 2n }, { id: 1n, grantIndex, remainingSeconds }];
      driver.done(CommandKind.leaseCheckpoint, LeaseCheckpoints.encode({ term, checkpoints }));
      return lease.remainingSeconds;
    };
    assert.equal(record(500), 500);
    assert.equal(record(400, driver.term + 1), 500);
    assert.equal(record(400, driver.term, lease.grantIndex - 1), 500);
    assert.deepEqual([record(0), record(-1), record(601)], [0, 0, 0]);
  });

  test('a grant does not create a revision, and accepts each 64-bit id except 0', async () => {
    const driver = await Driver.start();
    for (const id of [1n, -1n, 2n ** 63n - 1n, -(2n ** 63n)]) {
      assert.equal(driver.done(GRANT, LeaseGrantRequest.encode({ ID: id, TTL: 5 })).revision, 1);
      assert.equal(driver.machine.leases.find(id)?.ttlSeconds, 5);
    }
    assert.equal(
      driver.refused(GRANT, LeaseGrantRequest.encode({ ID: -1n, TTL: 5 })),
      'KV_LEASE_EXISTS',
    );
    assert.equal(
      driver.refused(GRANT, LeaseGrantRequest.encode({ ID: 0n, TTL: 5 })),
      'KV_LEASE_NOT_FOUND',
    );
    const tooLong = LeaseGrantRequest.encode({ ID: 9n, TTL: 9_000_000_001 });
    assert.equal(driver.refused(GRANT, tooLong), 'KV_LEASE_TTL_TOO_LARGE');
    assert.equal(driver.machine.leases.size, 4);
  });

  test('revoking a lease deletes its keys in key order at one revision', async () => {
    const driver = await Driver.start();
    grant(driver, 7n);
    for (const key of ['b', '\xff', 'a', 'aa']) put(driver, key, 7n);
    put(driver, 'free', 0n);
    const { revision } = driver.done(REVOKE, LeaseRevokeRequest.encode({ ID: 7n }));
    assert.equal(revision, 7);
    assert.equal(liveKeys(driver), 1);
    await driver.machine.flush();
    const deleted = driver.store.changes().filter(({ main }) => main === revision);
    const keys = deleted.map(({ kv }) => decodeKeyValue(kv).key);
    assert.deepEqual(keys, ['a', 'aa', 'b', '\xff']);
    assert.equal(
      driver.refused(REVOKE, LeaseRevokeRequest.encode({ ID: 7n })),
      'KV_LEASE_NOT_FOUND',
    );
    assert.equal(
      driver.refused(PUT, PutRequest.encode({ key: 'late', lease: 7n })),
      'KV_LEASE_NOT_FOUND',
    );
    assert.equal(driver.machine.revision, revision);
  });

  test('a failed transaction does not change which keys a lease has', async () => {
    const driver = await Driver.start();
    grant(driver, 1n);
    grant(driver, 2n);
    put(driver, 'a', 1n);
    put(driver, 'b', 1n);
    const before = contentHash(driver.machine);
    const putOf = (key: string, lease: bigint) =>
      ({
        request: {
          case: 'requestPut',
          value: {
            key,
            value: Buffer.alloc(0),
            lease,
            prevKv: false,
            ignoreValue: false,
            ignoreLease: false,
          },
        },
      }) as const;
    // The range at a future revision in the nested transaction fails after the other operations
    // were executed.
    const failing = TxnRequest.encode({
      success: [
        putOf('a', 2n),
        {
          request: { case: 'requestDeleteRange', value: { key: 'b', rangeEnd: '', prevKv: false } },
        },
        putOf('c', 2n),
        {
          request: {
            case: 'requestPut',
            value: { ...putOf('b', 0n).request.value, ignoreLease: true },
          },
        },
      ],
    });
    const { appliedIndex, appliedTerm } = driver.machine;
    assert.equal(driver.refused(TXN, failing), 'KV_KEY_NOT_FOUND');
    assert.deepEqual([keysOf(driver, 1n), keysOf(driver, 2n)], [['a', 'b'], []]);
    const unknown = TxnRequest.encode({ success: [putOf('a', 0n), putOf('d', 5n)] });
    assert.equal(driver.refused(TXN, unknown), 'KV_LEASE_NOT_FOUND');
    assert.deepEqual(keysOf(driver, 1n), ['a', 'b']);
    assert.equal(driver.refused(TXN, TxnRequest.encode({ failure: [putOf('d', 5n)] })), 'done');
    // The hash includes the applied index, so the second state machine needs the same number of
    // failed commands.
    const twin = await Driver.start();
    grant(twin, 1n);
    grant(twin, 2n);
    put(twin, 'a', 1n);
    put(twin, 'b', 1n);
    assert.deepEqual(
      [twin.machine.appliedIndex, twin.machine.appliedTerm],
      [appliedIndex, appliedTerm],
    );
    assert.equal(contentHash(twin.machine), before);
    while (twin.machine.appliedIndex < driver.machine.appliedIndex) {
      twin.machine.applyNoop(twin.machine.appliedIndex + 1, 1);
    }
    assert.equal(contentHash(twin.machine), contentHash(driver.machine));
  });

  test('an expiry from an earlier term has no effect', async () => {
    const driver = await Driver.start();
    const lease = grant(driver, 7n);
    put(driver, 'a', 7n);
    assert.equal(expire(driver, lease, driver.term - 1), 2);
    assert.equal(expire(driver, lease, driver.term + 1), 2);
    assert.equal(liveKeys(driver), 1);
    assert.equal(expire(driver, lease), 3);
    assert.equal(liveKeys(driver), 0);
    assert.equal(expire(driver, lease), 3);
  });

  test('an expiry of an earlier lease with the same id has no effect', async () => {
    const driver = await Driver.start();
    const first = grant(driver, 7n);
    driver.done(REVOKE, LeaseRevokeRequest.encode({ ID: 7n }));
    grant(driver, 7n);
    put(driver, 'a', 7n);
    expire(driver, first);
    assert.deepEqual(keysOf(driver, 7n), ['a']);
  });

  test('leases and their keys survive a restart', async () => {
    const driver = await Driver.start();
    grant(driver, -3n, 1000n);
    grant(driver, 5n);
    put(driver, 'a', -3n);
    put(driver, 'b', -3n);
    put(driver, 'b', 5n);
    put(driver, 'c', -3n);
    put(driver, 'c', 0n);
    await driver.machine.flush();
    grant(driver, 6n);
    driver.done(REVOKE, LeaseRevokeRequest.encode({ ID: 6n }));
    grant(driver, 8n);
    await driver.machine.flush();
    driver.done(REVOKE, LeaseRevokeRequest.encode({ ID: 8n }));
    await driver.machine.flush();
    assert.equal(driver.machine.pendingBytes, 0);
    const restarted = await driver.restart();
    assert.equal(contentHash(restarted.machine), contentHash(driver.machine));
    assert.deepEqual(keysOf(restarted, -3n), ['a']);
    assert.equal(restarted.machine.leases.find(-3n)?.ttlSeconds, 1000);
    assert.deepEqual(
      [...restarted.machine.leases.all()].map(({ id }) => id).sort(),
      [-3n, 5n].sort(),
    );
  });

  test('a grant alone counts as a pending change', async () => {
    const driver = await Driver.start();
    grant(driver, 7n);
    assert.notEqual(driver.machine.pendingBytes, 0);
  });

  test('detects a key whose lease is missing when the store is opened', async () => {
    const driver = await Driver.start();
    grant(driver, 7n);
    put(driver, 'a', 7n);
    await driver.machine.flush();
    const [key] = driver.store.keys('lease') as [Buffer];
    const without = driver.store.copy();
    without.set('lease', key, null);
    await assert.rejects(KvStateMachine.open(without), { code: 'KV_DAMAGED_STORE' });
  });
});

test('ids that collide in a Map take no more time than others, and keep their order', () =>
  assertNoSlower(
    collidingIds(10_000),
    (index) => BigInt(index + 1),
    async (ids) => {
      const driver = await Driver.start();
      for (const id of ids) grant(driver, id);
      assert.deepEqual(
        Array.from(driver.machine.leases.all(), ({ id }) => id),
        ids,
      );
    },
  ));

test('long keys of equal length do not collide when they are attached and loaded', (t) =>
  assertLongKeysDoNotCollide(t, async (keys) => {
    const driver = await Driver.start();
    grant(driver, 1n);
    for (const key of keys) put(driver, key, 1n);
    put(driver, keys[0] as string, 0n);
    await driver.machine.flush();
    const attached = [...(await driver.restart()).machine.leases.find(1n)!.keys];
    assert.equal(attached.length, keys.length - 1);
    assert.ok(attached.every((key, at) => key === keys[at + 1]));
  }));
