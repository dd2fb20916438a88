/* The column "a thousand calls use one name" of the table in table.ts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Row, ROWS } from './rows.js';
import { Stage } from './stage.js';
import { TIMEOUT_MS, TOLERANCE_MS } from './table.js';
import { OUTAGES } from './troubles.js';

/** Of these calls, only the first can succeed. */
const ONLY_ONE = /ifAbsent|ifRevision|leaseRevoke/;
/** The rows `call` of the same methods cover these. */
const COVERED = /\.(held|waiting|open)$/;

const times = <T>(length: number, make: () => T) => Array.from({ length }, make);

async function measure(name: string, row: Row, count: number) {
  await using stage = await Stage.open();
  if (row.kind === 'background') {
    const all = await Promise.all(times(count, async () => row.start(stage)));
    await all.at(-1)!.verify();
  } else {
    const send = await row.prepare(stage);
    // Otherwise the small crowd would be over before the client has begun to send batches.
    await Promise.all([1, 2].map(() => stage.client.put('probe', '')));
    await stage.pass(0);
    const results = await stage.run(Promise.allSettled(times(count, () => send({}))));
    const failures = results.filter((result) => result.status === 'rejected');
    assert.equal(failures.length, ONLY_ONE.test(name) ? count - 1 : 0, String(failures[0]?.reason));
  }
  await stage.assertNothingLeft(false);
  await stage.run(stage.coordinator.close());
  const longLeases = [...stage.store.leases.all()].filter(({ ttlSeconds }) => ttlSeconds > 60);
  if (name !== 'client.leaseGrant') {
    assert.ok(longLeases.length <= 1, `${longLeases.length} leases`);
  }
  return stage.channel.cost;
}

for (const [name, row] of ROWS.filter(([name]) => !COVERED.test(name))) {
  test(`${name}: a thousand calls use one name`, async () => {
    const few = await measure(name, row, 200);
    const many = await measure(name, row, 1_000);
    // A cost that grows with the square would be 25 times as high.
    for (const unit of ['requests', 'bytes'] as const) {
      assert.ok(many[unit] <= 8 * few[unit], `${few[unit]} ${unit} have grown to ${many[unit]}`);
    }
  });

  if (row.kind !== 'call') continue;
  test(`${name}: many calls use one name while there is no leader`, async () => {
    await using stage = await Stage.open();
    const send = await row.prepare(stage);
    OUTAGES['there is no leader'].begin(stage);
    const calls = times(20, () => send({ timeoutMs: TIMEOUT_MS }));
    await stage.run(Promise.allSettled(calls), TIMEOUT_MS + TOLERANCE_MS);
    assert.equal((await row.effects?.(stage)) ?? 0, 0);
  });
}
