/*
 * Every call against every trouble. Each cell checks the "Rules for all calls" of
 * docs/reference/coordination.md. rows.ts has the calls, and troubles.ts has the troubles.
 */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { type Call, ClientError, CoordinationError } from '../../../../src/client.js';
import { watched } from '../support.js';
import {
  type BackgroundRow,
  BATCHED_ROWS,
  type CallRow,
  type EndRow,
  RELEASE_MS,
  ROWS,
} from './rows.js';
import { DEFAULT_TIMEOUT_MS, Stage } from './stage.js';
import type { Trouble } from './troubles.js';

export const TIMEOUT_MS = 1_000;
/** Timers that many calls share are rounded. */
export const TOLERANCE_MS = 50;

/** The rows to which a rule does not apply. The reference documents each case. */
const EXCEPTIONS = {
  /** A stream is not repeated, because the caller has seen a part of it. */
  retries: /^client\.receive/,
  /** A stream has no default timeout. */
  defaultTimeout: /^client\.receive/,
  /** Like etcd's own client, it waits for the revision that it has reached. */
  resync: /^client\.watch/,
  /** An established watch resumes without a log line, and the etcd client has no logger. */
  reports: /\.watch|\.leader$/,
};

interface Cell<Kind> {
  readonly t: TestContext;
  readonly name: string;
  readonly row: Kind;
  readonly trouble: Trouble;
}

/** Declares one test for each row and each of these columns, or for every `step`th cell. */
export function testColumns(columns: Record<string, Trouble>, step = 1): void {
  const rows = [...ROWS, ...BATCHED_ROWS];
  for (const [column, [title, trouble]] of Object.entries(columns).entries()) {
    for (const [name, row] of rows.filter((_, index) => (index + column) % step === 0)) {
      void test(`${name}: ${title}`, async (t) => {
        if (row.kind === 'call') await checkCall({ t, name, row, trouble });
        else if (row.kind === 'end') await checkEnd({ t, name, row, trouble });
        else await checkBackground({ t, name, row, trouble });
      });
    }
  }
}

/** Begins a trouble at one request of the application. */
class Trigger {
  hasFired = false;
  #begun: unknown;

  /** @param position counts from 1. With 0, the trouble begins at once */
  constructor(
    private readonly stage: Stage,
    private readonly trouble: Trouble,
    position: number,
  ) {
    const wanted = trouble.isAfter ? 'response' : 'request';
    const fire = (): void => {
      this.hasFired = true;
      this.#begun = trouble.begin(stage);
    };
    stage.channel.onMoment = (moment) => {
      if (moment === wanted && --position === 0) fire();
    };
    if (position === 0) fire();
  }

  async end(): Promise<void> {
    this.stage.channel.onMoment = () => undefined;
    await this.#begun;
    if (this.hasFired) await this.trouble.end?.(this.stage);
  }
}

/** Repeats `play` with the trouble at each request in turn. */
async function atEachRequest(
  { t, trouble }: Cell<unknown>,
  play: (stage: Stage, arm: () => Trigger, position: number) => Promise<void>,
): Promise<void> {
  for (let position = trouble.isAfter || trouble.isReal ? 1 : 0; ; position++) {
    await using stage = await Stage.open(trouble.isReal);
    if (trouble.losesData) await stage.store.backUp(t);
    let trigger: Trigger | undefined;
    try {
      await play(stage, () => (trigger = new Trigger(stage, trouble, position)), position);
    } catch (cause) {
      throw new Error(`with the trouble at request ${position}: ${String(cause)}`, { cause });
    }
    if (!trigger?.hasFired) return;
  }
}

async function checkCall(cell: Cell<CallRow>): Promise<void> {
  const { trouble } = cell;
  await atEachRequest(cell, (stage, arm) => playCall(cell, stage, arm, {}, false));
  if (trouble.end === undefined) return;
  await atEachRequest(cell, async (stage, arm, position) => {
    // Positions 0 and 1 both affect the first request, so one of them tests the default timeout.
    const usesDefault = position === 0 && !EXCEPTIONS.defaultTimeout.test(cell.name);
    await playCall(cell, stage, arm, usesDefault ? {} : { timeoutMs: TIMEOUT_MS }, true);
  });
}

/** @param isLasting whether the trouble lasts longer than the timeout */
async function playCall(
  { name, row, trouble }: Cell<CallRow>,
  stage: Stage,
  arm: () => Trigger,
  options: Call,
  isLasting: boolean,
): Promise<void> {
  const send = await row.prepare(stage);
  await stage.pass(0);
  const trigger = arm();
  const call = watched(send({ ...options, signal: stage.caller.signal }));
  const endsEarly = trouble.end !== undefined && !isLasting;
  if (endsEarly) await stage.pass(50).then(() => trigger.end());
  await stage.pass(0);
  const limitMs =
    (options.timeoutMs ?? DEFAULT_TIMEOUT_MS) + (stage.runs > 0 ? (row.releaseMs ?? 0) : 0);
  await stage.until('the call has ended', () => !call.isPending, limitMs + TOLERANCE_MS);
  const effectsAtEnd = trouble.losesData ? 0 : await row.effects?.(stage);
  if (!endsEarly) await trigger.end();
  // A call that has failed must not continue when the trouble is over.
  await stage.pass(500);
  const effects = Math.max(effectsAtEnd ?? 0, (await row.effects?.(stage)) ?? 0);
  assert.ok(effects <= 1, `the call has taken effect ${effects} times`);

  const { error } = call;
  if (error === undefined) {
    const mayBeUndone = trouble.losesData || (trouble.ends && row.isRepeatable);
    if (row.effects && !mayBeUndone) assert.equal(effects, 1, 'the call has had no effect');
  } else if (trouble.ends === 'calls') {
    const reason = name.startsWith('client.') ? (error as Error).cause : error;
    assert.equal(reason, stage.caller.signal.reason);
  } else {
    assert.ok(error instanceof ClientError || error instanceof CoordinationError, error as Error);
    const check = (isTrue: boolean, rule: string) =>
      assert.ok(isTrue, `${rule}: ${error.code}, ${error.message}`);
    const { maybeApplied, retryable } = error;
    const isUnsafe = maybeApplied && !retryable;
    check(trigger.hasFired, 'the call has failed without a trouble');
    if (effects > 0 && !trouble.losesData) {
      check(row.isRepeatable ? maybeApplied : isUnsafe, 'the call was applied');
    }
    if (row.effects === undefined) check(!maybeApplied, 'a read cannot be applied');
    if (trouble.call !== 'may fail') check(retryable || maybeApplied, 'a retry is safe');
    if (trouble.call === 'succeeds' && effects === 0) check(!maybeApplied, 'the call was refused');
    if (trouble.ends) check(/CLOSED|ABORTED|LEASE_LOST/.test(error.code), 'the call was closed');
    if (!isLasting && trouble.call !== 'may fail' && !EXCEPTIONS.retries.test(name)) {
      check(trouble.call === 'succeeds if safe' && isUnsafe, 'the call should have been retried');
    }
  }
  await stage.assertNothingLeft(isLasting || (trouble.call === 'may fail' && !trouble.ends));
}

async function checkEnd(cell: Cell<EndRow>): Promise<void> {
  const { row, trouble } = cell;
  await atEachRequest(cell, async (stage, arm) => {
    const end = await row.prepare(stage);
    await stage.pass(0);
    const trigger = arm();
    await stage.run(end(), RELEASE_MS + TOLERANCE_MS);
    await trigger.end();
    await stage.assertNothingLeft(trouble.end !== undefined);
  });
}

async function checkBackground(cell: Cell<BackgroundRow>): Promise<void> {
  const { name, trouble } = cell;
  if (trouble.losesData && EXCEPTIONS.resync.test(name)) return;
  await playBackground(cell, false);
  if (trouble.end) await playBackground(cell, true);
}

/** @param isSevere if true, the trouble lasts for two TTLs, and the leases expire at its start */
async function playBackground(
  { t, name, row, trouble }: Cell<BackgroundRow>,
  isSevere: boolean,
): Promise<void> {
  await using stage = await Stage.open(trouble.isReal);
  const { store, channel, ttlMs, log } = stage;
  const running = await row.start(stage);
  if (trouble.losesData) await stage.pass(100).then(() => store.backUp(t));
  for (let count = 0; count < 20; count++) await store.client.put('other', '');
  await running.verify();
  await stage.pass(200);
  const leases = [...store.leases.all()].filter(({ ttlSeconds }) => ttlSeconds * 1_000 === ttlMs);

  await trouble.begin(stage);
  if (trouble.end) {
    // Make the application send requests during the trouble.
    channel.endCalls();
    if (isSevere) for (const { id } of leases) await store.client.leaseRevoke(id);
    await stage.pass(isSevere ? 2 * ttlMs : ttlMs / 5);
    const isAffected = leases.length > 0 || trouble.call !== 'may fail';
    if (isSevere && isAffected && !EXCEPTIONS.reports.test(name)) {
      assert.ok(log.lines.length > 0, 'nothing was logged');
    }
    await trouble.end(stage);
  }
  await stage.pass(ttlMs / 2);

  const mayBeLost = isSevere || trouble.losesData;
  if (trouble.ends !== 'everything' && !(mayBeLost && running.lost?.aborted)) {
    await running.verify();
    assert.ifError(running.lost?.reason);
    if (!mayBeLost) assert.deepEqual(log.with('lost a lease'), []);
  }
  await stage.assertNothingLeft(false);
}
