import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ReplicaLife } from '../../src/bootstrap/replica-life.js';
import { silentLogger } from '../../src/lib/logger.js';
import { MemberError } from '../../src/member/errors.js';

/** Whether a replica keeps the data of a member that is removed, and knows these voters. */
async function isKeptAfterRemoval(voters: readonly bigint[]): Promise<boolean> {
  const member = { peersAndSelf: () => [], consensus: { configuration: { voters } } };
  let fail!: (error: Error) => void;
  let onSetAside!: (isKept: boolean) => void;
  const isKept = new Promise<boolean>((resolve) => (onSetAside = resolve));
  const life = await ReplicaLife.start({
    logger: silentLogger,
    start: async ({ onFailure }) => {
      fail = onFailure;
      return { member, stop: async () => undefined };
    },
    setAside: async (isKept) => onSetAside(isKept),
    onRejoined: () => undefined,
    onFailure: assert.fail,
  });
  fail(new MemberError('MEMBER_REMOVED', 'removed'));
  return isKept.finally(() => life.stop());
}

test('a member that is removed before its first snapshot does not replace data that are kept', async () => {
  assert.equal(await isKeptAfterRemoval([1n, 2n, 3n]), true);
  assert.equal(await isKeptAfterRemoval([]), false);
});
