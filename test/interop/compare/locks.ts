import fc from 'fast-check';
import { compare, opPut } from '../../../src/client/messages.js';
import { KVService as KV, LeaseService as Lease } from '../../../src/rpc/generated/etcdserverpb.js';
import { ElectionService as Election } from '../../../src/rpc/generated/v3electionpb.js';
import { LockService as Lock } from '../../../src/rpc/generated/v3lockpb.js';
import { until } from '../../support/until.js';
import type { Call } from './calls.js';
import { call, step, type Subject } from './engine.js';
import type { Side } from './side.js';

const name = fc.constantFrom('l', 'l/x', '');
const value = Buffer.from('one');

interface Contender {
  readonly lease: bigint;
  /** `cancels` and `expires` happen while it waits, the others when it is the owner. */
  readonly end: 'releases' | 'revokes' | 'cancels' | 'expires';
}

function queueOf(...ends: Contender['end'][]) {
  const lease = fc.constantFrom(0x11n, 0x22n, 0x1234_5678_9abc_def0n, -5n);
  const contender = fc.record({ lease, end: fc.constantFrom(...ends) });
  return fc.record({
    name,
    contenders: fc.uniqueArray(contender, { selector: (entrant) => entrant.lease, minLength: 1 }),
  });
}

/**
 * Lets all contenders enter the queue, and then ends one after the other. A response is compared
 * when it is expected to arrive.
 */
async function contend<Request, Response>(
  side: Side,
  queue: { readonly name: string; readonly contenders: readonly Contender[] },
  enter: (lease: bigint) => Call<Request, Response>,
  release: (response: Response, lease: bigint) => Promise<void>,
): Promise<void> {
  const hasKey = async (lease: bigint) =>
    (await side.probe(KV.Range, { key: `${queue.name}/${lease.toString(16)}` }))?.count === 1;
  const entered = [];
  for (const { lease, end } of queue.contenders) {
    await side.call(Lease.LeaseGrant, { ID: lease, TTL: 10_000 });
    const waiting = enter(lease);
    await (entered.length === 0 ? waiting.wait() : until('a key is created', () => hasKey(lease)));
    entered.push({ lease, end, waiting });
  }
  await side.call(KV.Range, { key: '\0', rangeEnd: '\0' });
  const remaining = entered.slice(0, 1);
  for (const contender of entered.slice(1)) {
    const { lease, end, waiting } = contender;
    side.recordCall(waiting, waiting.status === null ? 'waits' : 'is answered');
    if (end === 'cancels') waiting.cancel();
    else remaining.push(contender);
    if (end === 'cancels') await until('a key is deleted', async () => !(await hasKey(lease)));
    if (end === 'expires') await side.call(Lease.LeaseRevoke, { ID: lease });
  }
  for (const { lease, end, waiting } of remaining) {
    const response = side.recordCall(await waiting.wait());
    if (response === undefined) continue;
    await (end === 'releases'
      ? release(response, lease)
      : side.call(Lease.LeaseRevoke, { ID: lease }));
  }
}

const lock = step('lock', queueOf('releases', 'revokes', 'cancels', 'expires'), (side, queue) => {
  const enter = (lease: bigint) => side.start(Lock.Lock, { name: queue.name, lease });
  return contend(side, queue, enter, async ({ key }, lease) => {
    side.recordCall(await enter(lease).wait()); // the owner does not wait
    // Only raftkv has written the key again (docs/reference/differences-from-etcd.md).
    const rewrite = opPut(key, '', { lease });
    await side.probe(KV.Txn, { compare: [compare(key, 'version', '=', 1)], success: [rewrite] });
    await side.call(Lock.Unlock, { key: key.toString('latin1') });
  });
});

/** etcd lets a campaign win whose lease has expired (docs/reference/differences-from-etcd.md). */
const elect = step('elect', queueOf('releases', 'revokes', 'cancels'), (side, queue) => {
  const enter = (lease: bigint) =>
    side.start(Election.Campaign, { name: queue.name, lease, value });
  return contend(side, queue, enter, async ({ leader }, lease) => {
    const observer = await side.start(Election.Observe, { name: queue.name }).wait(1);
    await side.call(Election.Proclaim, { leader, value: Buffer.from('two') });
    side.recordCall(await observer.wait(2));
    observer.cancel();
    side.recordCall(await enter(lease).wait()); // proclaims the first value again
    await side.call(Election.Leader, { name: queue.name });
    await side.call(Election.Resign, { leader });
    await side.call(Election.Proclaim, { leader, value });
    await side.call(Election.Resign, { leader });
  });
});

const rejected = fc.oneof(
  call(Lock.Lock, { name, lease: fc.constant(99n) }),
  call(Lock.Unlock, { key: name }),
  call(Election.Campaign, { name, lease: fc.constant(99n) }),
  call(Election.Leader, { name }),
  call(Election.Proclaim),
  call(Election.Resign),
);

export const locks: Subject = { steps: fc.oneof(lock, elect, rejected), sequences: 5, length: 100 };
