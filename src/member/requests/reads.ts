import type { MemberContext } from '../context.js';
import type { KeySpaceHash } from '../../kv/hash.js';
import type { RangePart, SteppedRange } from '../../kv/range.js';
import type { KvResult } from '../../kv/results.js';
import type { KvStateMachine } from '../../kv/state-machine.js';
import { StepBudget, type Steps } from '../../kv/steps.js';
import { isSerializableTxn } from '../../kv/txn.js';
import type { Clock } from '../../lib/clock.js';
import { asError } from '../../lib/errors.js';
import { Fifo } from '../../lib/fifo.js';
import type { RaftNode } from '../../raft/node.js';
import type { RangeRequest, TxnRequest } from '../../rpc/generated/etcdserverpb.js';
import type { FlowControl, RequestProgress } from '../../rpc/handlers.js';
import { type RequestContext, type Done, promised } from '../api.js';
import type { AppliedWaiters } from '../apply/applied-waiters.js';
import type { Applier } from '../apply/applier.js';
import { MemberError } from '../errors.js';
import type { RequestDurations } from './request-durations.js';

/** The most reads that may wait until their read index is applied. */
const MAX_UNAPPLIED_READS = 50_000;

/** Read indexes that take longer are counted as slow, in ms. etcd retries after this time. */
const SLOW_READ_INDEX_MS = 500;

/**
 * Linearizable reads: waits for a read index, and until the state machine has applied it (Raft
 * dissertation, 6.4).
 *
 * Invariant: a read that has passed sees every write that any member acknowledged before the read
 * began. It relies on no clock: a majority confirms the leader after the read has begun.
 */
export class ReadBarrier {
  /** Counters for the metrics. */
  readonly counts = { slow: 0, failed: 0 };

  constructor(
    private readonly context: MemberContext,
    private readonly node: Pick<RaftNode, 'readIndex'>,
    private readonly waiters: AppliedWaiters,
  ) {}

  /** `pass` as a promise. */
  passed(): Promise<void> {
    return promised((done) => this.pass(done));
  }

  /**
   * Calls back when everything that was committed before this call is applied here.
   *
   * @param canSkipApply called when a majority has confirmed the leader, if entries are still to be
   *   applied. True: the caller does not need them
   * @param progress receives the times of the two waits
   */
  pass(done: Done<void>, canSkipApply?: () => boolean, progress: RequestProgress = {}): void {
    const { clock, requestTimeoutMs, consensus, lastApplied } = this.context;
    const { waiters } = this;
    if (waiters.size >= MAX_UNAPPLIED_READS) {
      done(
        new MemberError(
          'MEMBER_TOO_MANY_REQUESTS',
          `${waiters.size} reads wait to be answered already`,
        ),
      );
      return;
    }
    const begunAt = clock.now();
    const deadline = begunAt + requestTimeoutMs;
    progress.confirmedAt = Infinity;
    this.node.readIndex(deadline, (readIndex) => {
      progress.confirmedAt = clock.now();
      if (readIndex === null) this.counts.failed++;
      if (progress.confirmedAt - begunAt > SLOW_READ_INDEX_MS) this.counts.slow++;
      if (readIndex === null) {
        done(errorOf(consensus.isStopped ? 'stopped' : 'late'));
      } else if (lastApplied() >= readIndex || canSkipApply?.() === true) {
        done(null);
      } else {
        progress.appliedAt = Infinity;
        waiters.add({
          index: readIndex,
          deadline,
          resume: (end) => {
            progress.appliedAt = clock.now();
            done(end === 'applied' ? null : errorOf(end));
          },
        });
      }
    });
  }
}

function errorOf(end: 'late' | 'stopped'): MemberError {
  if (end === 'stopped') return new MemberError('MEMBER_STOPPED', 'the member has stopped');
  return new MemberError('MEMBER_TIMEOUT', 'the read was not confirmed and applied in time');
}

/** Keys that a read goes over before others get their turn. */
export const STEP_KEYS = 1000;

/** A read that is done in steps. */
interface SteppedRead<T> {
  step(maxKeys: number): T | null;
  readonly readBytes?: number;
  close(): void;
}

/** For calls without flow control. */
const UNLIMITED: FlowControl = {
  isCancelled: false,
  hasRoom: () => true,
  whenRoom: (run) => run(),
};

/**
 * Executes reads on what this member has applied: large ones in steps, and no faster than clients
 * receive the responses.
 */
export class Queries {
  readonly #long: LongReads;
  /** Reads of one key do not wait behind those of ranges. */
  readonly #keyTurns: ReadTurns;
  readonly #rangeTurns: ReadTurns;

  constructor(
    private readonly context: MemberContext,
    private readonly applier: Pick<Applier, 'read'>,
    private readonly barrier: ReadBarrier,
    private readonly durations: RequestDurations,
  ) {
    const { clock } = context;
    this.#long = new LongReads(clock);
    this.#keyTurns = new ReadTurns(clock, KEY_READS_PER_SAMPLE);
    this.#rangeTurns = new ReadTurns(clock, 1);
  }

  /** Permissions are checked when the read begins. */
  range(request: RangeRequest, call: RequestContext, done: Done<KvResult>): void {
    const open: OpenRead = (kv) => {
      kv.permissionsOf(call.caller ?? null)?.checkRead(request);
      return kv.openRange(request);
    };
    const turns = request.rangeEnd === '' ? this.#keyTurns : this.#rangeTurns;
    const timed = this.durations.timed('Range', done);
    this.#confirmed(request.serializable, call, turns, timed, open);
  }

  /** Reads the first part of a range. Each part has a turn of the event loop of its own. */
  rangePart(request: RangeRequest, call: RequestContext, done: Done<RangePart>): void {
    const read = (kv: KvStateMachine): void => {
      const open = (): RangePart => {
        kv.permissionsOf(call.caller ?? null)?.checkRead(request);
        return kv.rangePart(request);
      };
      const part = opened(open, kv, done);
      if (part) done(null, part);
    };
    const begin = (): void => this.#rangeTurns.run(call, () => this.applier.read(read));
    if (request.serializable) this.context.clock.defer(begin);
    else this.#confirm(call, (error) => (error ? done(error) : begin()));
  }

  /** Executes a transaction that only reads. All its ranges begin at once. */
  txn(txn: TxnRequest, call: RequestContext, done: Done<KvResult>): void {
    const open: OpenRead = (kv) => {
      kv.permissionsOf(call.caller ?? null)?.checkTxn(txn);
      return kv.openTxn(txn);
    };
    this.#confirmed(
      isSerializableTxn(txn),
      call,
      this.#rangeTurns,
      this.durations.timed('ReadonlyTxn', done),
      open,
    );
  }

  /**
   * Runs any read of what is applied in steps, with the limits of ranges. `read` may begin twice.
   */
  inSteps(
    call: RequestContext,
    read: (kv: KvStateMachine, budget: StepBudget) => Steps<KvResult>,
  ): Promise<KvResult> {
    const open: OpenRead = (kv) => {
      const budget = new StepBudget(0);
      const steps = read(kv, budget);
      const step = (maxKeys: number): KvResult | null => {
        budget.renew(maxKeys);
        return steps.next().value ?? null;
      };
      return { step, close() {} };
    };
    return promised((done) => this.#begin(call, this.#rangeTurns, done, open));
  }

  #confirmed(
    isSerializable: boolean,
    call: RequestContext,
    turns: ReadTurns,
    done: Done<KvResult>,
    open: OpenRead,
  ): void {
    if (isSerializable) {
      call.confirmedAt = 0;
      return this.#begin(call, turns, done, open);
    }
    const onConfirmed = (error: Error | null): void => {
      call.onStep?.('Receive read index');
      if (error) done(error);
      else this.#begin(call, turns, done, open);
    };
    this.#confirm(call, onConfirmed);
  }

  /** Without a leader this takes seconds. Meanwhile a cancelled request must not stay in memory. */
  #confirm(call: RequestContext, done: (error: Error | null) => void): void {
    const onEnd = (error: Error | null | undefined): void =>
      done(error === undefined ? errorOf('late') : error);
    this.barrier.pass(call.untilCancelled?.(onEnd) ?? done, undefined, call);
  }

  #begin(call: RequestContext, turns: ReadTurns, done: Done<KvResult>, open: OpenRead): void {
    turns.run(call, () => this.#firstStep(call, turns, done, open));
  }

  /** Most reads need no other step. Discards the result when there is no room for it. */
  #firstStep(call: RequestContext, turns: ReadTurns, done: Done<KvResult>, open: OpenRead): void {
    const flow = call.flowControl ?? UNLIMITED;
    if (flow.isCancelled) return;
    if (!flow.hasRoom(0)) return flow.whenRoom(() => this.#begin(call, turns, done, open));
    this.applier.read((kv) => {
      const read = opened(open, kv, done);
      const result = read && stepped(read, done);
      if (!read || result === undefined) return;
      if (result && flow.hasRoom(result.body.length)) return done(null, result);
      if (!result && this.#long.hasPlace(call) && flow.hasRoom(Infinity)) {
        return this.#long.enter(call, (place) => stepThrough(read, flow, done, place));
      }
      read.close();
      if (result) flow.whenRoom(() => this.#begin(call, turns, done, open));
      else this.#beginLong(call, done, open);
    });
  }

  /**
   * Starts a read that needs several steps, once few others are under way and their results have
   * been received.
   */
  #beginLong(call: RequestContext, done: Done<KvResult>, open: OpenRead): void {
    const flow = call.flowControl ?? UNLIMITED;
    if (!flow.hasRoom(Infinity)) return flow.whenRoom(() => this.#beginLong(call, done, open));
    this.#long.enter(call, (place) => {
      if (flow.isCancelled) return place.leave();
      if (!flow.hasRoom(Infinity)) {
        place.leave();
        return this.#beginLong(call, done, open);
      }
      this.applier.read((kv) => {
        const read = opened(open, kv, done);
        if (read) stepThrough(read, flow, done, place);
        else place.leave();
      });
    });
  }
}

type OpenRead = (kv: KvStateMachine) => SteppedRange;

/** Hashes the key space with its history through `revision`, in steps; 0 means the current one. */
export function runHash(
  kv: KvStateMachine,
  clock: Clock,
  revision: number,
  done: Done<KeySpaceHash>,
): void {
  const read = opened(() => kv.openHash(revision), kv, done);
  if (read) stepThrough(read, UNLIMITED, done, { resume: (step) => clock.defer(step), leave() {} });
}

/**
 * Runs one step in each turn of the event loop, until the read ends or its caller has gone away.
 * Then leaves its place.
 */
function stepThrough<T>(
  read: SteppedRead<T>,
  flow: FlowControl,
  done: Done<T>,
  place: ReadPlace,
): void {
  if (flow.isCancelled) {
    read.close();
    place.leave();
    return;
  }
  const result = stepped(read, done);
  if (result === null) {
    place.resume(() => stepThrough(read, flow, done, place), read.readBytes ?? 0);
    return;
  }
  place.leave();
  if (result !== undefined) done(null, result);
}

/** Null if `open` failed. Then `done` was called with the error. */
function opened<T>(
  open: (kv: KvStateMachine) => T,
  kv: KvStateMachine,
  done: Done<never>,
): T | null {
  try {
    return open(kv);
  } catch (error) {
    done(asError(error));
    return null;
  }
}

/**
 * Null if the read needs more steps; undefined if it failed. Then `done` was called with the error.
 */
function stepped<T>(read: SteppedRead<T>, done: Done<never>): T | null | undefined {
  try {
    return read.step(STEP_KEYS);
  } catch (error) {
    read.close();
    done(asError(error));
    return undefined;
  }
}

/**
 * The most reads with several steps that run at the same time. Each of them holds its partial
 * result in memory.
 */
export const MAX_LONG_READS = 4;
/** One connection leaves a place for the others. */
const MAX_LONG_READS_OF_CONNECTION = MAX_LONG_READS - 1;
/** Only one read at a time goes on beyond this many bytes, as partial results are not charged. */
const LARGE_READ_BYTES = 16 * 1024 * 1024;

/** The permission to run a read with several steps. */
export interface ReadPlace {
  /** Calls `step` in a later turn of the event loop. */
  resume(step: () => void, readBytes: number): void;
  /** Frees the place. Must be called once. */
  leave(): void;
}

/** Limits the long reads that run at the same time. The others wait in a queue. */
export class LongReads {
  /** The connection of each read that has a place. */
  readonly #open: (string | undefined)[] = [];
  /** The first one runs. The others wait with their next step. */
  readonly #large: { readonly place: ReadPlace; readonly step: () => void }[] = [];
  readonly #waiting = new WaitingReads<{
    readonly call: RequestContext;
    readonly begin: (place: ReadPlace) => void;
  }>();

  constructor(private readonly clock: Pick<Clock, 'defer'>) {}

  hasPlace({ peerAddress }: RequestContext): boolean {
    return this.#hasPlaceFor(peerAddress);
  }

  /** Calls `begin` when a place is free, unless the call was cancelled while it waited. */
  enter(call: RequestContext, begin: (place: ReadPlace) => void): void {
    if (this.hasPlace(call)) begin(this.#take(call));
    else this.#waiting.push(call, { call, begin });
  }

  readonly #hasPlaceFor = (connection: string | undefined): boolean =>
    this.#open.length < MAX_LONG_READS &&
    this.#open.filter((other) => other === connection).length < MAX_LONG_READS_OF_CONNECTION;

  #take({ peerAddress }: RequestContext): ReadPlace {
    this.#open.push(peerAddress);
    const place: ReadPlace = {
      resume: (step, readBytes) => {
        const isNewlyLarge = readBytes > LARGE_READ_BYTES && this.#large[0]?.place !== place;
        if (isNewlyLarge && this.#large.push({ place, step }) > 1) return;
        this.clock.defer(step);
      },
      leave: () => {
        if (this.#large[0]?.place === place) {
          this.#large.shift();
          const [next] = this.#large;
          if (next) this.clock.defer(next.step);
        }
        this.#open.splice(this.#open.indexOf(peerAddress), 1);
        this.#beginNext();
      },
    };
    return place;
  }

  /** The next read begins in a later turn: it may end at once, and so may all others that wait. */
  #beginNext(): void {
    while (this.#open.length < MAX_LONG_READS) {
      const next = this.#waiting.shift(this.#hasPlaceFor);
      if (next === undefined) return;
      if (next.call.flowControl?.isCancelled === true) continue;
      const place = this.#take(next.call);
      this.clock.defer(() => next.begin(place));
    }
  }
}

/** A queue in which connections take turns, so that a flood of reads delays others little. */
class WaitingReads<T> {
  /** In the order of their next turn. None is empty. */
  readonly #connections = new Map<string | undefined, Fifo<T>>();

  get isEmpty(): boolean {
    return this.#connections.size === 0;
  }

  push({ peerAddress }: RequestContext, read: T): void {
    const reads = this.#connections.get(peerAddress) ?? new Fifo();
    reads.push(read);
    this.#connections.set(peerAddress, reads);
  }

  /** @param mayRun connections for which it is false keep their place in the queue */
  shift(mayRun?: (connection: string | undefined) => boolean): T | undefined {
    for (const [peerAddress, reads] of this.#connections) {
      if (mayRun?.(peerAddress) === false) continue;
      this.#connections.delete(peerAddress);
      if (reads.length > 1) this.#connections.set(peerAddress, reads);
      return reads.shift();
    }
    return undefined;
  }
}

/** How long reads of one kind run before the event loop gets a turn, in ms. */
export const MAX_READ_TURN_MS = 10;
/** Timing each read of a single key would cost 3 % of their throughput. */
const KEY_READS_PER_SAMPLE = 17;

/**
 * Spreads reads over turns of the event loop. Thousands can arrive together, or be confirmed by one
 * heartbeat. The time is summed up over turns, so that a short read costs no timer.
 *
 * Invariant: when half of the time is spent, the next turn is scheduled, which renews it. So reads
 * wait only in a turn that is really long.
 */
class ReadTurns {
  #spentMs = 0;
  readonly #waiting = new WaitingReads<() => void>();
  #isScheduled = false;
  #reads = 0;

  /** @param readsPerSample one of so many reads is timed, and counts for all of them */
  constructor(
    private readonly clock: Clock,
    private readonly readsPerSample: number,
  ) {}

  /** Calls `read` now, or in a later turn after the earlier reads of its connection. */
  run(call: RequestContext, read: () => void): void {
    if (this.#waiting.isEmpty && this.#spentMs < MAX_READ_TURN_MS) this.#timed(read);
    else this.#waiting.push(call, read);
  }

  #timed(read: () => void): void {
    this.#reads = (this.#reads + 1) % this.readsPerSample;
    if (this.#reads > 0) return read();
    const begunAt = this.clock.now();
    read();
    this.#spentMs += this.readsPerSample * (this.clock.now() - begunAt);
    if (this.#spentMs >= MAX_READ_TURN_MS / 2) this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.clock.defer(() => {
      this.#isScheduled = false;
      this.#spentMs = 0;
      while (!this.#waiting.isEmpty && this.#spentMs < MAX_READ_TURN_MS) {
        this.#timed(this.#waiting.shift()!);
      }
    });
  }
}
