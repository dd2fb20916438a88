import { crc32 } from 'node:zlib';
import { type AuthStore, encodeUser } from '../../../src/kv/auth/auth-store.js';
import { KvStateMachine } from '../../../src/kv/state-machine.js';
import { AuthSettings, Member, Role } from '../../../src/rpc/generated/raftkv.store.js';

export function hashKV(machine: KvStateMachine, revision: number) {
  const read = machine.openHash(revision);
  for (;;) {
    const hash = read.step(Infinity);
    if (hash !== null) return hash;
  }
}

/** Encodes the settings, users and roles in a fixed order. */
function encodeAuth(auth: AuthStore): Buffer {
  const { isEnabled, revision } = auth;
  const users = auth.userNames().map((name) => encodeUser(auth.user(name)!));
  const roles = auth.roleNames().map((name) => Role.encode(auth.role(name)!));
  return Buffer.concat([AuthSettings.encode({ isEnabled, revision }), ...users, ...roles]);
}

/** A hash of the whole replicated state, and of the index, which must agree with the records. */
export function contentHash(machine: KvStateMachine): number {
  const { mvcc, auth } = KvStateMachine.inspect(machine);
  const parts: unknown[] = [
    machine.appliedIndex,
    machine.appliedTerm,
    machine.revision,
    machine.compactRevision,
    machine.commandVersion,
    machine.timeline.id,
    hashKV(machine, 0).hash,
    crc32(encodeAuth(auth)),
    machine.alarms.list().map(({ type, memberId, isAutomatic }) => [type, memberId, isAutomatic]),
    machine.members().map((member) => crc32(Member.encode(member))),
    [...machine.removedMembers].sort(),
  ];
  mvcc.index.visit('', null, (key, history) => {
    for (let at = history.firstKept(mvcc.compactRevision); at <= history.newest; at++) {
      parts.push(key, history.main(at), history.sub(at), history.create(at), history.version(at));
    }
    return false;
  });
  for (const lease of [...mvcc.leases.all()].sort((a, b) => (a.id < b.id ? -1 : 1))) {
    const { id, grantIndex, ttlSeconds, remainingSeconds, owner, keys } = lease;
    parts.push(id, grantIndex, ttlSeconds, remainingSeconds, owner, [...keys].sort());
  }
  return crc32(Buffer.from(parts.join(' ')));
}
