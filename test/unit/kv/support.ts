import type { Credentials } from '../../../src/kv/auth/permissions.js';
import { CommandKind } from '../../../src/kv/commands.js';
import { KvError } from '../../../src/kv/errors.js';
import type { SteppedRange } from '../../../src/kv/range.js';
import type { KvResult } from '../../../src/kv/results.js';
import { KvStateMachine, type KvStateMachineOptions } from '../../../src/kv/state-machine.js';
import {
  PutRequest,
  RangeRequest,
  type RequestOp,
  TxnRequest,
} from '../../../src/rpc/generated/etcdserverpb.js';
import { MemoryKvStore } from './memory-kv-store.js';

/** Applies commands to a state machine, each at the next index. */
export class Driver {
  readonly term = 1;

  constructor(
    readonly store: MemoryKvStore,
    public machine: KvStateMachine,
  ) {}

  static async start(
    options?: KvStateMachineOptions,
    store = new MemoryKvStore(),
  ): Promise<Driver> {
    return new Driver(store, await KvStateMachine.open(store, options));
  }

  /** The caller of all commands. */
  caller: Credentials | null = null;

  /** The most keys in one step of a command. */
  stepKeys = Infinity;
  /** Called after each incomplete step of a command. */
  betweenSteps = (): void => {};

  apply(kind: CommandKind, request: Uint8Array): KvResult | KvError {
    const { appliedIndex } = this.machine;
    const command = {
      kind,
      bootId: 1,
      sequence: appliedIndex,
      request: Buffer.from(request),
      caller: this.caller,
    };
    let outcome = this.machine.beginApply(appliedIndex + 1, this.term, command, this.stepKeys);
    while (outcome === null) {
      this.betweenSteps();
      outcome = this.machine.continueApply(this.stepKeys);
    }
    return outcome;
  }

  done(kind: CommandKind, request: Uint8Array): KvResult {
    const outcome = this.apply(kind, request);
    if (outcome instanceof KvError) throw outcome;
    return outcome;
  }

  refused(kind: CommandKind, request: Uint8Array): string {
    const outcome = this.apply(kind, request);
    return outcome instanceof KvError ? outcome.code : 'done';
  }

  put(key: string, value: string): number {
    return this.done(
      CommandKind.put,
      PutRequest.encode({ key, value: Buffer.from(value, 'latin1') }),
    ).revision;
  }

  range(request: Partial<RangeRequest>): KvResult {
    return readThrough(this.machine.openRange(rangeOf(request)));
  }

  /** Opens the store again after a crash. Changes that were not flushed are lost. */
  restart(options?: KvStateMachineOptions): Promise<Driver> {
    return Driver.start(options, this.store.copy());
  }

  finishCompaction(): void {
    while (this.machine.compactionStep(3));
  }
}

/** Completes a read in steps of at most `maxKeys` keys. */
export function readThrough(read: SteppedRange, maxKeys = Infinity): KvResult {
  for (;;) {
    const result = read.step(maxKeys);
    if (result !== null) return result;
  }
}

/* Requests with the default values of all other fields. */
export const rangeOf = (fields: Partial<RangeRequest>) =>
  RangeRequest.decode(RangeRequest.encode(fields));
export const txnOf = (fields: Partial<TxnRequest>) => TxnRequest.decode(TxnRequest.encode(fields));

/* Operations of transactions. */
export function put(key: string, more: Partial<PutRequest> = {}): RequestOp {
  return {
    request: { case: 'requestPut', value: PutRequest.decode(PutRequest.encode({ key, ...more })) },
  };
}

export function del(key: string, rangeEnd = '', prevKv = false): RequestOp {
  return { request: { case: 'requestDeleteRange', value: { key, rangeEnd, prevKv } } };
}

export function get(key: string, more: Partial<RangeRequest> = {}): RequestOp {
  return { request: { case: 'requestRange', value: rangeOf({ key, ...more }) } };
}

export function nested(
  success: readonly RequestOp[],
  failure: readonly RequestOp[] = [],
): RequestOp {
  return { request: { case: 'requestTxn', value: { compare: [], success, failure } } };
}
