// Shared by the tests of `--restore-from` with a folder and with a real S3 server.
import assert from 'node:assert/strict';
import { methods } from '../../support/wire/etcd-messages.js';
import type { Decoded } from '../../support/wire/protobuf.js';
import { logLines } from '../flags/daemon.js';
import type { MemberProcess } from './harness.js';
import { EVERYTHING, revisionOf } from './writers.js';

export const RESTORED = 'restored a backup, all changes after it are lost';

/** Resolves to the revision. */
export async function put(member: MemberProcess, key: string, value = ''): Promise<bigint> {
  return revisionOf(await member.call(methods.put, { key, value }));
}

export async function keysOf(member: MemberProcess): Promise<string[]> {
  const { kvs = [] } = await member.call(methods.range, { ...EVERYTHING, keys_only: true });
  return (kvs as Decoded[]).map(({ key }) => (key as Buffer).toString());
}

/** The fields of the lines with this message, of all starts of the members. */
export function logged(members: readonly MemberProcess[], message: string) {
  return members.flatMap(({ log }) => logLines(log, message));
}

/** Waits until a member has written a backup with `revision`. */
export function untilBackedUp(members: readonly MemberProcess[], revision: bigint): Promise<void> {
  return (members[0] as MemberProcess).until(`has a backup of revision ${revision}`, () =>
    logged(members, 'wrote backup').some((line) => Number(line['revision']) >= revision),
  );
}

/** A client that has seen `revision` of the lost cluster gets an error, and higher revisions. */
export async function assertNotDeceived(member: MemberProcess, revision: bigint): Promise<void> {
  const old = member.call(methods.range, { key: 'any', revision });
  await assert.rejects(old, /required revision has been compacted/);
  const later = await put(member, 'later');
  assert.ok(later > revision && later < 10n ** 14n, `revision ${later} follows ${revision}`);
}
