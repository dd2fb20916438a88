import { closeSync, openSync, readFileSync } from 'node:fs';

/** An entry of the history of the recipes. go/recipes/model.go says what each kind allows. */
export interface Operation {
  /** A later line with the same ID replaces this one. */
  readonly id: string;
  readonly object: string;
  /** `refused` withdraws an operation that certainly had no effect. */
  readonly kind:
    | 'acquire'
    | 'release'
    | 'fenced-write'
    | 'complete'
    | 'skip'
    | 'succeed'
    | 'add'
    | 'get'
    | 'refused'
    | Intervention['kind'];
  readonly client: number;
  /** Set if the client has called one of the server's services, instead of the library. */
  readonly service?: Service;
  /** See `now`. */
  readonly call: number;
  /** Absent while the outcome is unknown. */
  readonly return?: number;
  readonly token?: number;
  /** In hexadecimal. Absent if the recipe does not show its lease. */
  readonly lease?: string | undefined;
  readonly permits?: number;
  readonly amount?: number;
  readonly value?: number | undefined;
  /** The ticks of the job are numbered consecutively. */
  readonly tick?: number;
  readonly attempt?: number;
  readonly lastCompleted?: number;
}

/** What an action of the operator has done to one object. */
export interface Intervention {
  readonly kind: 'delete' | 'restore' | 'repair';
  readonly call: number;
  readonly return: number;
  /** The time by which each owner that has lost its key must know that. */
  readonly deadline: number;
  /** The create revisions of the keys that were deleted, or that a restore or a repair has left. */
  readonly tokens: readonly number[];
  /** For a deletion: the oldest key that was still waiting for the lock. */
  readonly firstWaiter?: number | undefined;
  /** For a restore or a repair: the revision after the jump. */
  readonly revision?: number;
  /** For a restore: leases that existed before it, in hexadecimal. */
  readonly leases?: readonly string[];
  /**
   * Set if the object's stored state was replaced: the value of a counter, or 1 if the key of
   * `once` says that the work is done. Otherwise 0.
   */
  readonly value?: number | undefined;
}

export const SERVICES = ['Lock', 'Election'] as const;
export type Service = (typeof SERVICES)[number];

/** Of the semaphore. */
export const PERMITS = 2;

/** Microseconds on the monotonic clock, which all processes of a machine share. */
export const now = () => Number(process.hrtime.bigint() / 1000n);

/** Reads the operations that a process appends to a file, one in each line. */
export class HistoryFile {
  readonly #descriptor: number;
  readonly #operations = new Map<string, Operation>();
  #incompleteLine = '';

  /** Creates the file. */
  constructor(readonly path: string) {
    this.#descriptor = openSync(path, 'w+');
  }

  read(): Operation[] {
    const lines = (this.#incompleteLine + readFileSync(this.#descriptor, 'utf8')).split('\n');
    this.#incompleteLine = lines.pop()!;
    for (const line of lines) {
      const operation = JSON.parse(line) as Operation;
      this.#operations.set(operation.id, operation);
    }
    return [...this.#operations.values()].filter(({ kind }) => kind !== 'refused');
  }

  close(): void {
    closeSync(this.#descriptor);
  }
}
