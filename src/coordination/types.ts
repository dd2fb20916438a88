/** A key. Strings are encoded as UTF-8. Returned keys are always strings. */
export type Key = string | Uint8Array;

/** All keys that begin with a prefix. */
export interface Prefix {
  /** The prefix. An empty prefix selects all keys of the namespace. */
  readonly prefix: Key;
}

/** The option that every cancellable call accepts. */
export interface Cancellable {
  /** Cancels the call, which then rejects with the reason of the signal. */
  readonly signal?: AbortSignal | undefined;
}

/** The options of every call. An unknown option causes the error `COORDINATION_BAD_ARGUMENT`. */
export interface Call extends Cancellable {
  /**
   * The timeout for all requests of the call, in milliseconds. Default: the coordinator's
   * `defaultTimeoutMs`.
   */
  readonly timeoutMs?: number | undefined;
}

/** A key with its value. */
export interface Entry<T> {
  /** The key, without the prefix of the namespace. */
  readonly key: string;
  /** The value, as the codec has decoded it. */
  readonly value: T;
  /** The revision of the last change (etcd's mod revision). Use it for `ifRevision`. */
  readonly revision: number;
  /** The revision at which the key was created. */
  readonly createRevision: number;
  /** The number of puts since the key was created. */
  readonly version: number;
  /** The lease ID as 16 hexadecimal digits. Absent without a lease. */
  readonly lease?: string;
}

/**
 * The client that holds a lock, leads an election, or runs the work of `once`. `host`, `pid` and
 * `since` are reported by the holder itself. They are absent if the holder is another program, such
 * as etcdctl.
 */
export interface Holder {
  /** Its fencing token. */
  readonly token: number;
  /** The ID of its lease as 16 hexadecimal digits. */
  readonly lease: string;
  /** The name of its machine or container. */
  readonly host?: string;
  /** The ID of its process. */
  readonly pid?: number;
  /** When it became the holder, by its own clock. */
  readonly since?: Date;
}
