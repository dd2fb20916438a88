import { setImmediate } from 'node:timers/promises';
import { LRUCache } from 'lru-cache';
import { FairQueue } from '../../admission/fair-queue.js';
import { asError } from '../../lib/errors.js';
import { withoutPort } from '../../net/peer-address.js';
import type { UnaryContext } from '../../rpc/handlers.js';
import { CONTEXT_CANCELED, StatusError } from '../errors.js';

/**
 * The part of a call that the queue uses. While the call is queued, only the queue may set the
 * call's `onCancel` callback.
 */
export type WaitingCall = Pick<UnaryContext, 'peerAddress' | 'onCancel'>;

/**
 * A queued job. A job that does expensive work calls `endTurn`, so that another caller is served
 * next. If a job does not call `endTurn`, more jobs of the same caller may run in the same turn.
 */
export type Work<T> = (endTurn: () => void) => Promise<T>;

/**
 * All cancelled calls share this error object, because thousands of calls can be cancelled at once
 * and capturing a stack trace for each would be slow.
 */
const CANCELLED = new StatusError(CONTEXT_CANCELED);
/** A caller's turn ends after this many jobs, even if none of them has called `endTurn`. */
const JOBS_PER_TURN = 100;
/** The maximum number of connections that are remembered as having sent wrong credentials. */
const MAX_FAILED = 10_000;

interface Job {
  /** Never rejects. */
  readonly run: Work<void>;
  readonly group: string;
}

/** The jobs of one connection, in the order of their arrival. */
interface Connection {
  readonly address: string;
  readonly jobs: Set<Job>;
}

/**
 * Runs work for callers that are not authenticated yet, one job at a time, so that a flood of calls
 * mostly delays the client that sends it. Turns rotate on four levels:
 *
 * 1. Hosts take turns.
 * 2. A host's connections form two sets, which alternate: connections that have sent wrong
 *    credentials, and all others.
 * 3. Within each set, the groups of jobs take turns (see `run`).
 * 4. Within a group, connections take turns.
 *
 * The queue has no size limit, because a flood could fill a bounded queue and lock others out.
 * Instead, the memory of a call is charged to its connection, and a cancelled call is removed
 * immediately.
 */
export class LoginQueue {
  readonly #connections = new Map<string, Connection>();
  /** Each entry of `#connections` is in this queue exactly once, unless its job is running. */
  readonly #queue = new FairQueue<Connection>();
  readonly #failed = new LRUCache<string, true>({ max: MAX_FAILED });
  #isRunning = false;

  /**
   * Queues `work` as a job. Rejects if the call is cancelled. Cancellation does not interrupt a
   * running job, so the other jobs keep waiting until it has finished.
   *
   * @param group the name of the job's group, such as a user name. Groups take turns, so a group
   *   gets no extra turns by using more connections
   */
  run<T>(call: WaitingCall, work: Work<T>, group = ''): Promise<T> {
    const address = call.peerAddress;
    const connection = this.#connections.get(address) ?? { address, jobs: new Set() };
    return new Promise((resolve, reject) => {
      const run: Job['run'] = async (endTurn) => {
        let isCancelled = false;
        call.onCancel(() => (isCancelled = true), true);
        try {
          const result = await work(endTurn);
          if (isCancelled) reject(CANCELLED);
          else resolve(result);
        } catch (thrown) {
          reject(asError(thrown));
        }
        call.onCancel(null);
      };
      const job = { run, group };
      call.onCancel(() => {
        call.onCancel(null);
        connection.jobs.delete(job);
        reject(CANCELLED);
      }, true);
      connection.jobs.add(job);
      if (!this.#connections.has(address)) this.#place(connection);
      if (!this.#isRunning) void this.#runAll();
    });
  }

  /** Records that the caller has sent wrong credentials. */
  onFailed({ peerAddress }: WaitingCall): void {
    this.#failed.set(peerAddress, true);
  }

  async #runAll(): Promise<void> {
    this.#isRunning = true;
    let jobsLeft = JOBS_PER_TURN;
    for (let next = this.#queue.shift(); next; next = this.#queue.shift()) {
      const [job] = next.jobs;
      let cost = 1;
      if (job) {
        await job.run(() => (cost = JOBS_PER_TURN));
        next.jobs.delete(job);
        this.#queue.charge(cost / JOBS_PER_TURN);
        jobsLeft -= cost;
      }
      this.#place(next);
      if (jobsLeft > 0) continue;
      await setImmediate();
      jobsLeft = JOBS_PER_TURN;
    }
    this.#isRunning = false;
  }

  /**
   * Queues the connection under the group that its next job belongs to. Forgets the connection if
   * it has no jobs left.
   */
  #place(connection: Connection): void {
    const { address } = connection;
    const [next] = connection.jobs;
    if (!next) return void this.#connections.delete(address);
    this.#connections.set(address, connection);
    const path = [withoutPort(address), this.#failed.has(address), next.group, address];
    this.#queue.push(path, connection);
  }
}
