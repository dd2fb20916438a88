import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clientServices } from '../../../../src/api/services.js';
import { toKeyString } from '../../../../src/kv/key.js';
import { silentLogger } from '../../../../src/lib/logger.js';
import { Member } from '../../../../src/member/member.js';
import type { AppendEntriesArgs, AppendEntriesReply } from '../../../../src/raft/messages.js';
import { DeleteRangeRequest, KVService } from '../../../../src/rpc/generated/etcdserverpb.js';
import { LockService } from '../../../../src/rpc/generated/v3lockpb.js';
import { memoryChannel } from '../../../support/memory-channel.js';
import { until } from '../../../support/until.js';
import { agreeingPeers, LONG_MS, memberHome, peers } from '../../member/support.js';

test('a leader that was paused does not hand over a lock before a majority confirms that it still leads', async (t) => {
  /** Replies that have not arrived yet. Null: all arrive at once. */
  let late: (() => void)[] | null = null;
  let hasSentEntries = false;
  const transport = peers({
    ...agreeingPeers,
    appendEntries: (_peer, { term, entries }: AppendEntriesArgs) => {
      const reply = {
        term,
        success: true,
        hintIndex: 0,
        hintTerm: 0,
        needsSnapshot: false,
        isWatched: false,
        hasDiverged: false,
        commitIndex: 0,
      };
      if (late === null) return Promise.resolve(reply);
      hasSentEntries ||= entries.length > 0;
      return new Promise<AppendEntriesReply>((resolve) => late?.push(() => resolve(reply)));
    },
  });
  const { member, clock } = await (await memberHome(t, [1n, 2n, 3n])).start(transport);
  await until('it leads', () => member.status().role === 'leader');
  for (const id of [1n, 2n]) await member.leases.grant(30, id);

  const { table } = clientServices(member, silentLogger, { clock });
  const { channel } = memoryChannel(table, clock, 1024 * 1024);
  t.after(() => channel.close());
  const lock = async (lease: bigint) => {
    const request = LockService.Lock.request.encode({ name: 'lock', lease });
    const response = await channel.unary(
      { path: LockService.Lock.path, timeoutMs: Infinity },
      request,
    );
    return LockService.Lock.response.decode(response).key;
  };
  const key = toKeyString(await lock(1n));
  let isOwner = false;
  lock(2n).then(
    () => (isOwner = true),
    () => undefined,
  );
  await until('the second call waits', () => Member.inspect(member).watches.size > 0);

  const arrived: (() => void)[] = (late = []);
  const request = DeleteRangeRequest.encode({ key });
  channel
    .unary({ path: KVService.DeleteRange.path, timeoutMs: Infinity }, request)
    .catch(() => undefined);
  await until('the deletion is sent', () => hasSentEntries);
  // Meanwhile the others may have elected a leader, and the second lease has expired.
  clock.jump(LONG_MS);
  for (const arrive of arrived.splice(0)) arrive();
  await until('it has stepped down', () => member.status().role !== 'leader');
  await member.stop();
  assert.equal(isOwner, false);
});
