import type { Clock } from '../lib/clock.js';
import { asError } from '../lib/errors.js';
import { type Owner } from './callers.js';
import { FairQueue } from './fair-queue.js';

/**
 * The length of a turn: how long tasks may run before the event loop gets to handle timers, disk
 * I/O and sockets again.
 */
export const TURN_MS = 10;
/** The length of a slice: how long one owner's tasks may run while other owners are waiting. */
export const SLICE_MS = 2;
/**
 * The scheduler measures the duration of only one in this many single-key reads. Measuring every
 * read would reduce the read throughput by 3 %.
 */
export const GETS_PER_READING = 17;

/** The classes of work, in the order in which they run. `gets` are reads of one key. */
export type WorkClass =
  'consensus' | 'apply' | 'admission' | 'watches' | 'gets' | 'reads' | 'input';

/**
 * A task performs either one step of limited size, or a series of small steps until its time slice
 * is over. It must not throw.
 *
 * @returns true if work remains, in which case the task is called again in a later turn
 */
export type Task = () => boolean;

/** The time slice of the running task. */
export interface Slice {
  readonly isOver: boolean;
}

/** A slice that never ends, for work that no scheduler interrupts. */
export const ENDLESS: Slice = { isOver: false };

/** The tasks of one work class. */
class WorkQueue {
  readonly tasks = new FairQueue<{ readonly owner: Owner; readonly task: Task }>();
  isRunning = false;
  #untimed = 0;

  /**
   * @param tasksPerReading the sampling interval for tasks that run without being queued. With an
   *   interval of n, the scheduler measures every nth task, and assumes that the others take
   *   equally long
   */
  constructor(readonly tasksPerReading = 1) {}

  /** Whether the scheduler may run the next task immediately, without timing it. */
  skipsReading(): boolean {
    if (this.tasks.amount > 0 || this.isRunning) return false;
    this.#untimed = (this.#untimed + 1) % this.tasksPerReading;
    return this.#untimed > 0;
  }
}

/**
 * Divides the time of the event loop, so that work for clients does not delay heartbeats and no
 * user delays other users much. Tasks run in turns, and all tasks in a turn share one deadline.
 *
 * A task runs at once while the turn has time left and no task of its class waits. Waiting tasks
 * run in the next turn. The work classes that have waiting tasks share that turn equally, and each
 * of them runs at least one task. Within a class, owners take turns.
 *
 * Invariant: a task never runs nested inside another task of the same class. Whenever a task is
 * waiting, a turn is open and the next turn is already scheduled.
 */
export class TurnScheduler implements Slice {
  readonly #queues: Readonly<Record<WorkClass, WorkQueue>> = {
    consensus: new WorkQueue(),
    apply: new WorkQueue(),
    admission: new WorkQueue(),
    watches: new WorkQueue(),
    gets: new WorkQueue(GETS_PER_READING),
    reads: new WorkQueue(),
    input: new WorkQueue(),
  };
  readonly #inOrder = Object.values(this.#queues);
  /**
   * The clock readings (ms) at which the turn and the slice end. `#turnEnd` is null while no turn
   * is open, and `#sliceEnd` is null while no task is running.
   */
  #turnEnd: number | null = null;
  #sliceEnd: number | null = null;
  /**
   * The time that tasks have used while no turn was open. The scheduler opens a turn only when this
   * time reaches `SLICE_MS`. Opening a turn for every request would cost 10% more CPU time, because
   * each turn has to schedule a callback that detects its end.
   */
  #spentMs = 0;
  /** Whether a port has accepted a connection in this iteration of the event loop. */
  #hasAccepted = false;
  /** The clock reading (ms) until which the next turn may be postponed. Null if it is not. */
  #postponedUntil: number | null = null;

  constructor(readonly clock: Clock) {}

  get isOver(): boolean {
    return this.#sliceEnd !== null && this.clock.now() >= this.#sliceEnd;
  }

  /**
   * Returns a slice that starts now and is as long as a whole turn. It is meant for a step that
   * must make progress even when other tasks use up every turn.
   */
  wholeTurn(): Slice {
    const { clock } = this;
    const end = clock.now() + TURN_MS;
    return {
      get isOver() {
        return clock.now() >= end;
      },
    };
  }

  /**
   * Runs `task` now if possible. If this method is called from another task, `task` shares the
   * slice of the calling task. This is a hot path.
   */
  run(workClass: WorkClass, owner: Owner, task: Task): void {
    const work = this.#queues[workClass];
    if (work.skipsReading()) {
      if (this.#runSlice(work, task, this.#sliceEnd)) this.defer(workClass, owner, task);
      return;
    }
    const now = this.clock.now();
    const end = this.#sliceEnd ?? this.#turnEnd ?? now + TURN_MS - this.#spentMs;
    const mustWait = now >= end || work.isRunning || work.tasks.amount > 0;
    const hasWorkLeft = mustWait || this.#runSlice(work, task, end);
    if (hasWorkLeft) work.tasks.push(owner.path, { owner, task });
    if (this.#turnEnd !== null) return;
    if (this.#sliceEnd === null) this.#spentMs += work.tasksPerReading * (this.clock.now() - now);
    if (hasWorkLeft || this.#spentMs >= SLICE_MS) this.#openTurn(end);
  }

  /** Like `run`, but always queues `task` instead of calling it synchronously. */
  defer(workClass: WorkClass, owner: Owner, task: Task): void {
    this.#openTurn(this.#sliceEnd ?? this.clock.now() + TURN_MS);
    this.#queues[workClass].tasks.push(owner.path, { owner, task });
  }

  /**
   * Called when a port has accepted a connection. Node.js accepts only one connection per port in
   * each iteration of the event loop. If each iteration ran a full turn, new connections would pile
   * up in the kernel, including those of health checks. So while connections keep arriving, the
   * scheduler postpones the next turn, for at most as long as the previous turn took.
   */
  onAccepted(): void {
    this.#hasAccepted = this.#turnEnd !== null;
  }

  /** Runs a generator as a task. Resolves to its result, or rejects with its error. */
  finish<T>(workClass: WorkClass, owner: Owner, steps: Iterator<void, T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.run(workClass, owner, () => {
        try {
          const next = steps.next();
          if (!next.done) return true;
          resolve(next.value);
        } catch (thrown) {
          reject(asError(thrown));
        }
        return false;
      });
    });
  }

  /**
   * Opens a turn that ends at `end`, unless one is already open. Returns the open turn's deadline.
   */
  #openTurn(end: number): number {
    if (this.#turnEnd === null) this.clock.defer(this.#nextTurn);
    return (this.#turnEnd ??= end);
  }

  readonly #nextTurn = (): void => {
    if (this.#hasAccepted) {
      this.#hasAccepted = false;
      const now = this.clock.now();
      const unusedMs = Math.max(0, (this.#turnEnd as number) - now);
      this.#postponedUntil ??= now + TURN_MS - unusedMs;
      if (now < this.#postponedUntil) return this.clock.defer(this.#nextTurn);
    }
    this.#postponedUntil = null;
    this.#turnEnd = null;
    this.#spentMs = 0;
    const waiting = this.#inOrder.filter(({ tasks }) => tasks.amount > 0);
    for (const [index, work] of waiting.entries()) {
      const now = this.clock.now();
      const leftMs = this.#openTurn(now + TURN_MS) - now;
      this.#runQueue(work, now, now + leftMs / (waiting.length - index));
    }
  };

  /**
   * Runs the queued tasks of a class until `end`, but returns early when a task has work left.
   * Returning early keeps turns short during a large read. It also puts the steps of that read in
   * different turns, even on a simulated clock, which does not advance during a step.
   */
  #runQueue(work: WorkQueue, now: number, end: number): void {
    for (let next = work.tasks.shift(); next; next = now < end ? work.tasks.shift() : undefined) {
      const begunAt = now;
      const sliceEnd = work.tasks.amount > 0 ? Math.min(end, now + SLICE_MS) : end;
      const hasWorkLeft = this.#runSlice(work, next.task, sliceEnd);
      now = this.clock.now();
      const slices = Math.max((now - begunAt) / SLICE_MS, hasWorkLeft ? 1 : 0);
      work.tasks.charge(next.owner.costFactor * slices);
      if (hasWorkLeft) return work.tasks.push(next.owner.path, next);
    }
  }

  #runSlice(work: WorkQueue, task: Task, end: number | null): boolean {
    const outerEnd = this.#sliceEnd;
    this.#sliceEnd = end;
    work.isRunning = true;
    try {
      return task();
    } finally {
      work.isRunning = false;
      this.#sliceEnd = outerEnd;
    }
  }
}
