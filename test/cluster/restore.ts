// What the tests of `--restore-from` share: those of a folder, and those of a real S3 server.
import assert from 'node:assert/strict';
import { methods } from '../wire/etcd-messages.js';
import type { Decoded } from '../wire/protobuf.js';
import { callOnce, type MemberProcess } from './harness.js';

export const RESTORED = 'restored a backup, all changes after it are lost';

/** Resolves to the revision. */
export async function put({ clientPort }: MemberProcess, key: string, value = ''): Promise<bigint> {
  const { header } = await callOnce(clientPort, methods.put, { key, value });
  return (header as Decoded)['revision'] as bigint;
}

export async function keysOf({ clientPort }: MemberProcess): Promise<string[]> {
  const all = { key: Buffer.of(0), range_end: Buffer.of(0), keys_only: true };
  const { kvs = [] } = await callOnce(clientPort, methods.range, all);
  return (kvs as { key: Buffer }[]).map(({ key }) => key.toString());
}

/** The fields of the lines with this message, of all starts of the members. */
export function logged(
  members: readonly MemberProcess[],
  message: string,
): Record<string, string | number>[] {
  return members
    .flatMap(({ log }) => log.split('\n').slice(0, -1))
    .filter((line) => line.includes(`"${message}"`))
    .map((line) => JSON.parse(line) as Record<string, string | number>);
}

/** Waits until a member has written a backup with `revision`. */
export function untilBackedUp(members: readonly MemberProcess[], revision: bigint): Promise<void> {
  return (members[0] as MemberProcess).until(`has a backup of revision ${revision}`, () =>
    logged(members, 'wrote backup').some((line) => Number(line['revision']) >= revision),
  );
}

/** A client that has seen `revision` of the lost cluster gets an error, and higher revisions. */
export async function assertNotDeceived(member: MemberProcess, revision: bigint): Promise<void> {
  const old = callOnce(member.clientPort, methods.range, { key: 'any', revision });
  await assert.rejects(old, /required revision has been compacted/);
  const later = await put(member, 'later');
  assert.ok(later > revision && later < 10n ** 14n, `revision ${later} follows ${revision}`);
}
