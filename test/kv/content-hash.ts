import { crc32 } from 'node:zlib';
import { encodeAlarmKey, encodeAlarmRecord } from '../../src/kv/alarms.js';
import type { LeaseTable } from '../../src/kv/lease-table.js';
import type { Mvcc } from '../../src/kv/mvcc.js';
import { KvStateMachine } from '../../src/kv/state-machine.js';
import { Member } from '../../src/rpc/generated/raftkv.store.js';

/** A hash of the whole replicated state. */
export function contentHash(machine: KvStateMachine): number {
  const { mvcc, auth } = KvStateMachine.inspect(machine);
  const numbers = [
    machine.appliedIndex,
    machine.appliedTerm,
    machine.revision,
    machine.compactRevision,
    machine.commandVersion,
    machine.timeline.id,
    hashIndex(mvcc),
    hashLeases(mvcc.leases),
  ];
  let hash = crc32(Buffer.from(numbers.join(' ')), machine.hashKV(0).hash);
  hash = crc32(auth.content(), hash);
  for (const alarm of machine.alarms.list()) {
    hash = crc32(encodeAlarmRecord(alarm), crc32(encodeAlarmKey(alarm), hash));
  }
  for (const member of machine.members()) hash = crc32(Member.encode(member), hash);
  return crc32(Buffer.from([...machine.removedMembers].sort().join(' ')), hash);
}

/** A hash of the index, which must agree with the records. */
function hashIndex(mvcc: Mvcc): number {
  let hash = 0;
  mvcc.index.visit('', null, (key, history) => {
    for (
      let position = history.firstKept(mvcc.compactRevision);
      position <= history.newest;
      position++
    ) {
      const numbers = [
        history.main(position),
        history.sub(position),
        history.create(position),
        history.version(position),
      ];
      hash = crc32(Buffer.from(`${key} ${numbers.join(' ')}`), hash);
    }
    return false;
  });
  return hash;
}

/** A hash of all leases and their keys. */
function hashLeases(leases: LeaseTable): number {
  let hash = 0;
  for (const lease of [...leases.all()].sort((a, b) => (a.id < b.id ? -1 : 1))) {
    const { id, grantIndex, ttlSeconds, remainingSeconds, owner } = lease;
    const keys = [...lease.keys].sort().join();
    hash = crc32(Buffer.from([id, grantIndex, ttlSeconds, remainingSeconds, keys].join(' ')), hash);
    hash = crc32(Buffer.from(owner), hash);
  }
  return hash;
}
