import { setImmediate } from 'node:timers/promises';
import { LRUCache } from 'lru-cache';
import { asError } from '../../lib/errors.js';
import { withoutPort } from '../../net/peer-address.js';
import type { UnaryContext } from '../../rpc/handlers.js';
import { Status } from '../../rpc/status.js';
import { StatusError } from '../errors.js';

/** What a queue needs of a call. It sets the listener of `onCancel` while the call is in it. */
export type WaitingCall = Pick<UnaryContext, 'peerAddress' | 'onCancel'>;

/** Work calls `endTurn` if it does something expensive. Otherwise similar calls follow at once. */
export type Work<T> = (endTurn: () => void) => Promise<T>;

/** One error for all calls: thousands can be cancelled at once, and a stack trace takes time. */
const CANCELLED = new StatusError({ code: Status.CANCELLED, message: 'context canceled' });
/** A turn also ends after this number of cheap jobs. */
const JOBS_PER_TURN = 100;
/** Connections that are remembered for wrong credentials. */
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
  /** Its place in the rotation. */
  path: readonly string[];
}

/** Groups, or connections at the lowest level. The first one has the turn. None is empty. */
type Rotation = Map<string, Rotation | Connection>;

/**
 * Runs work for callers that are not authenticated yet, one job at a time, so that a flood of calls
 * delays mostly its own sender. Turns rotate on four levels: among hosts; between the connections
 * of a host that have sent wrong credentials and its others; among groups; among connections.
 *
 * The queue has no limit that a flood could reach: the memory of a call is charged to its
 * connection, and a cancelled call leaves at once.
 */
export class FairQueue {
  readonly #connections = new Map<string, Connection>();
  readonly #rotation: Rotation = new Map();
  readonly #failed = new LRUCache<string, true>({ max: MAX_FAILED });
  #isRunning = false;

  /**
   * Runs `work` in its turn. Rejects if the call is cancelled. Work that has begun runs to its end
   * all the same, and keeps the others waiting.
   *
   * @param group connections whose next jobs have the same group share a turn
   */
  run<T>(call: WaitingCall, work: Work<T>, group = ''): Promise<T> {
    const address = call.peerAddress;
    const connection = this.#connections.get(address) ?? { address, jobs: new Set(), path: [] };
    return new Promise((resolve, reject) => {
      const run: Job['run'] = async (endTurn) => {
        let isCancelled = false;
        call.onCancel(() => (isCancelled = true));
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
        this.#remove(connection, job);
        reject(CANCELLED);
      });
      connection.jobs.add(job);
      if (connection.jobs.size === 1) this.#place(connection, job);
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
    for (let next = firstIn(this.#rotation); next; next = firstIn(this.#rotation)) {
      const { path, jobs } = next;
      const [job] = jobs;
      await job?.run(() => (jobsLeft = 0));
      if (job) this.#remove(next, job);
      if (--jobsLeft > 0) continue;
      // Callers that arrive in this turn of the event loop come before those that had their turn.
      await setImmediate();
      moveToEnd(this.#rotation, path);
      jobsLeft = JOBS_PER_TURN;
    }
    this.#isRunning = false;
  }

  #remove(connection: Connection, job: Job): void {
    const { address, jobs, path } = connection;
    jobs.delete(job);
    const [next] = jobs;
    if (next) return this.#place(connection, next);
    this.#connections.delete(address);
    remove(this.#rotation, path);
  }

  /**
   * Puts the connection into the groups of its next job. It keeps its place if they stay the same.
   */
  #place(connection: Connection, next: Job): void {
    const { address, path: before } = connection;
    const path = [
      withoutPort(address),
      this.#failed.has(address) ? 'failed' : 'other',
      next.group,
      address,
    ];
    if (path.every((key, level) => key === before[level])) return;
    connection.path = path;
    this.#connections.set(address, connection);
    insert(this.#rotation, path, connection);
    remove(this.#rotation, before);
  }
}

function firstIn(rotation: Rotation): Connection | undefined {
  const [first] = rotation.values();
  return first instanceof Map ? firstIn(first) : first;
}

function insert(
  rotation: Rotation,
  [key = '', ...rest]: readonly string[],
  connection: Connection,
): void {
  const child =
    rotation.get(key) ?? (rest.length === 0 ? connection : new Map<string, Connection>());
  rotation.set(key, child);
  if (child instanceof Map) insert(child, rest, connection);
}

function remove(rotation: Rotation, [key = '', ...rest]: readonly string[]): void {
  const child = rotation.get(key);
  if (child instanceof Map) remove(child, rest);
  if (!(child instanceof Map) || child.size === 0) rotation.delete(key);
}

function moveToEnd(rotation: Rotation, [key = '', ...rest]: readonly string[]): void {
  const child = rotation.get(key);
  if (child === undefined) return;
  rotation.delete(key);
  rotation.set(key, child);
  if (child instanceof Map) moveToEnd(child, rest);
}
