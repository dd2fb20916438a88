/* What the rows of the table are made of. */
import assert from 'node:assert/strict';
import type { Client, ClusterClient, Coordinator, Login } from '../../src/etcd.js';
import { repeat } from '../load.js';

/** The etcd API, as gRPC and JSON offer it. */
export type Api = Pick<ClusterClient, Exclude<keyof Client, 'watch' | 'closed'> | 'receive'> & {
  watch(...args: Parameters<Client['watch']>): Watch;
};

export interface Watch extends AsyncIterable<{ readonly events: readonly unknown[] }> {
  readonly created: Promise<unknown>;
}

/**
 * Runs `raftkv`, or etcd's tools if the member is etcd, and resolves to the lines of the output.
 * With `lineCount`, it ends the command as soon as that many lines have arrived.
 */
export type Run = (
  args: readonly string[],
  options?: { readonly input?: string; readonly lineCount?: number },
) => Promise<string[]>;

/** The member on which the tasks run. */
export interface Member {
  /** For preparations and checks. It has all permissions. */
  readonly admin: ClusterClient;
  stop(): Promise<unknown>;
  /** Resolves when the member serves. */
  start(): Promise<void>;
}

export interface Setting {
  readonly member: Member;
  readonly size: number;
  /** A prefix that no other task uses. */
  readonly prefix: string;
  /** Returns the path of a file that no other task uses. */
  readonly path: (name: string) => string;
  /** Stores `size` keys, unless an earlier task of the group has done so. */
  readonly stored: () => Promise<Stored>;
}

export type Pair = readonly [key: string, value: string];

export interface Stored {
  readonly prefix: string;
  /** In the order of their keys. */
  readonly pairs: readonly Pair[];
  /** The revision of the first write. */
  readonly revision: number;
}

/** Something that users do. `prepare` and `check` are not timed. */
export interface Task<Data = unknown, Result = unknown> {
  /** `#` stands for the size. */
  readonly name: string;
  /** The usual size. */
  readonly size: number;
  /** etcd and its tools lack the feature. */
  readonly isOwn?: boolean;
  /** The user who does the task. */
  readonly login?: Login;
  prepare(setting: Setting): Data | Promise<Data>;
  /** For gRPC and JSON. */
  api?(api: Api, data: NoInfer<Data>): Promise<Result>;
  /** For `raftkv/client` and an embedded member. */
  library?(coordinator: Coordinator, data: NoInfer<Data>): Promise<Result>;
  command?(run: Run, data: NoInfer<Data>): Promise<Result>;
  /** For an embedded member, if the task needs no coordinator. */
  embedded?(data: NoInfer<Data>): Promise<Result>;
  /** Throws if the result is wrong. Also removes the leases and users of the task. */
  check(result: NoInfer<Result>, data: NoInfer<Data>, setting: Setting): unknown;
}

/** Infers the types of a task's data and result. */
export const task = <Data, Result>(definition: Task<Data, Result>): Task => definition;

/** The check of a task that counts what it has done. */
export function equalsSize(count: number, _data: unknown, { size }: Setting): void {
  assert.equal(count, size);
}

const CONCURRENCY = 16;

/** Like `map`, with a few calls at a time. */
export async function each<T, R>(items: readonly T[], call: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  let next = 0;
  await repeat({ concurrency: CONCURRENCY, calls: items.length }, async () => {
    const index = next++;
    results[index] = await call(items[index]!);
  });
  return results;
}

export const countTrue = (values: readonly boolean[]): number => values.filter(Boolean).length;
