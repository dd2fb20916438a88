import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { CommandKind } from '../../../src/kv/commands.js';
import { KvError } from '../../../src/kv/errors.js';
import type { SteppedRange } from '../../../src/kv/range.js';
import type { KvResult } from '../../../src/kv/results.js';
import { storedBytes } from '../../../src/kv/revision-store.js';
import { joined } from '../../../src/lib/parts.js';
import * as pb from '../../../src/rpc/generated/etcdserverpb.js';
import { LeaseExpire } from '../../../src/rpc/generated/raftkv.commands.js';
import { root } from '../../support/wire/etcd-messages.js';
import { contentHash } from './content-hash.js';
import * as any from './generators.js';
import { type ModelResult, ReferenceModel } from './reference-model.js';
import { Driver, rangeOf } from './support.js';

const EVERYTHING = rangeOf({ key: '\0', rangeEnd: '\0' });
/** A very small cache, so that records are read from the store again. */
const OPTIONS = { cacheBytes: 3000 };

/** The response must have the bytes that protobufjs encodes for the answer of the model. */
function expectAnswer(method: string, outcome: KvResult | KvError, answer: ModelResult): void {
  if (outcome instanceof KvError) return assert.equal(outcome.code, answer);
  if (typeof answer === 'string') assert.fail(`${method} succeeded, expected ${answer}`);
  assert.equal(outcome.revision, answer.revision);
  const type = root.lookupType(`${method}Response`);
  const expected = Buffer.from(type.encode(type.fromObject(answer.message)).finish());
  if (expected.equals(joined(outcome.body))) return;
  assert.deepEqual(type.decode(joined(outcome.body)).toJSON(), type.decode(expected).toJSON());
  assert.fail('the same content has other bytes');
}

/** A state machine beside the model. Commands and reads take a step for each key. */
class Run {
  readonly model = new ReferenceModel();
  readonly #log: (readonly [CommandKind, Buffer])[] = [];
  /** Each function takes a step of an open read, and returns whether more remain. */
  #reads: (() => boolean)[] = [];

  constructor(public driver: Driver) {}

  apply(
    kind: CommandKind,
    request: Buffer,
    method: string,
    answer: (model: ReferenceModel) => ModelResult,
  ): void {
    this.#log.push([kind, request]);
    this.driver.stepKeys = 1;
    this.driver.betweenSteps = () => {
      this.#expectState(); // the one before the command
      this.stepReads();
      this.driver.machine.compactionStep(1);
    };
    expectAnswer(method, this.driver.apply(kind, request), answer(this.model));
    this.#expectState();
  }

  /** Opens a read. Its result must not depend on what happens until its last step. */
  read(method: string, open: () => SteppedRange, answer: ModelResult): void {
    let read: SteppedRange | undefined;
    const step = (): boolean => {
      try {
        const result = (read ??= open()).step(1);
        if (result === null) return true;
        expectAnswer(method, result, answer);
      } catch (error) {
        if (!(error instanceof KvError)) throw error;
        read?.close();
        expectAnswer(method, error, answer);
      }
      return false;
    };
    if (step()) this.#reads.push(step);
  }

  stepReads(): void {
    this.#reads = this.#reads.filter((step) => step());
  }

  /** Loses what is not flushed, and applies the log again. */
  async crash(): Promise<void> {
    const hash = contentHash(this.driver.machine);
    this.driver = await this.driver.restart(OPTIONS);
    for (const [kind, request] of this.#log.slice(this.driver.machine.appliedIndex)) {
      this.driver.apply(kind, request);
    }
    assert.equal(contentHash(this.driver.machine), hash);
  }

  /** At the end the store contains exactly the revisions that compaction keeps. */
  async finish(): Promise<void> {
    while (this.#reads.length > 0) this.stepReads();
    const { machine, store } = this.driver;
    const hash = contentHash(machine);
    machine.compactionStep(Infinity); // completes a scan for an earlier revision
    assert.equal(machine.compactionStep(Infinity), false, 'a read has not released its revision');
    assert.equal(contentHash(machine), hash);
    await machine.flush();
    const stored = store.changes().map(({ main, sub }) => `${main}.${sub}`);
    assert.deepEqual(stored.sort(), this.model.kept());
    const bytes = store.changes().reduce((sum, { kv }) => sum + storedBytes(kv), 0);
    assert.equal(machine.bytes, bytes);
    await this.crash();
  }

  #expectState(): void {
    const { model, driver } = this;
    const { machine } = driver;
    expectAnswer('Range', driver.range(EVERYTHING), model.range(EVERYTHING));
    assert.equal(machine.compactRevision, model.compactRevision);
    assert.deepEqual(
      new Map(
        Array.from(machine.leases.all(), ({ id, ttlSeconds, keys }) => [
          id,
          [ttlSeconds, ...[...keys].sort()],
        ]),
      ),
      new Map(
        Array.from(model.leases, ([id, ttlSeconds]) => [id, [ttlSeconds, ...model.keysOf(id)]]),
      ),
    );
    const { changes } = machine.changes.of('a', Math.max(1, machine.compactRevision), 100, 10_000);
    assert.ok(changes.every(({ revision }) => revision <= model.revision));
  }
}

function action<T>(
  weight: number,
  name: string,
  input: fc.Arbitrary<T>,
  perform: (run: Run, drawn: T) => unknown,
) {
  const bind = (drawn: T) => ({
    perform: (run: Run) => perform(run, drawn),
    toString: () => `\n${name} ${fc.stringify(drawn)}`,
  });
  return [weight, input.map(bind)] as const;
}

const grant = fc.record({
  ID: any.leaseId,
  TTL: fc.constantFrom(1, 5, 9_000_000_000, 9_000_000_001),
});
const actions = any.weighted(
  action(20, 'put', any.putRequest, (run, put) =>
    run.apply(CommandKind.put, pb.PutRequest.encode(put), 'Put', (model) => model.put(put)),
  ),
  action(2, 'delete', any.deleteRangeRequest, (run, range) => {
    const request = pb.DeleteRangeRequest.encode(range);
    run.apply(CommandKind.deleteRange, request, 'DeleteRange', (model) => model.deleteRange(range));
  }),
  action(10, 'txn', any.txnRequest, (run, txn) =>
    run.apply(CommandKind.txn, pb.TxnRequest.encode(txn), 'Txn', (model) => model.txn(txn)),
  ),
  action(4, 'compact', any.revision, (run, revision) => {
    const request = pb.CompactionRequest.encode({ revision });
    run.apply(CommandKind.compact, request, 'Compaction', (model) => model.compact(revision));
  }),
  action(5, 'grant', grant, (run, { ID, TTL }) => {
    const request = pb.LeaseGrantRequest.encode({ ID, TTL });
    run.apply(CommandKind.leaseGrant, request, 'LeaseGrant', (model) =>
      model.leaseGrant(ID, BigInt(TTL)),
    );
  }),
  action(1, 'revoke', any.leaseId, (run, ID) => {
    const request = pb.LeaseRevokeRequest.encode({ ID });
    run.apply(CommandKind.leaseRevoke, request, 'LeaseRevoke', (model) => model.leaseRevoke(ID));
  }),
  action(1, 'expire', any.leaseId, (run, id) => {
    const { term, machine } = run.driver;
    const request = LeaseExpire.encode({
      term,
      id,
      grantIndex: machine.leases.find(id)?.grantIndex ?? 1,
    });
    run.apply(CommandKind.leaseExpire, request, 'LeaseRevoke', (model) =>
      model.leases.has(id) ? model.leaseRevoke(id) : { revision: model.revision, message: {} },
    );
  }),
  action(15, 'range', any.rangeRequest, (run, range) =>
    run.read('Range', () => run.driver.machine.openRange(range), run.model.range(range)),
  ),
  action(4, 'read-only txn', any.readOnlyTxnRequest, (run, txn) =>
    run.read('Txn', () => run.driver.machine.openTxn(txn), run.model.txn(txn)),
  ),
  action(4, 'compaction step', fc.nat(9), (run, keys) =>
    run.driver.machine.compactionStep(keys + 1),
  ),
  action(4, 'flush', fc.constant(null), (run) => run.driver.machine.flush()),
  action(2, 'crash', fc.constant(null), (run) => run.crash()),
);

test('returns the same results as the reference model, in steps and through flushes, compactions and crashes', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(actions, { maxLength: 100, size: 'max' }), async (drawn) => {
      const run = new Run(await Driver.start(OPTIONS));
      for (const { perform } of drawn) await perform(run);
      await run.finish();
    }),
    { numRuns: 200, unbiased: true },
  );
});
