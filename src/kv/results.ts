import type { Gathered } from '../lib/parts.js';
import { KvError } from './errors.js';

/**
 * The result of a command or a read: a response message without its header. The header is field 1
 * of etcd's responses, so the gRPC services can write the header in front of `body` without
 * decoding anything.
 */
export interface KvResult {
  /** The store's revision after the command. It goes into the response header. */
  readonly revision: number;
  /** The encoded response, with all fields except the header. */
  readonly body: Gathered;
}

/** A result, or the reason why the command has changed nothing. */
export type ApplyOutcome = KvResult | KvError;

/** The largest response in bytes, as in etcd. */
export const MAX_REPLY_BYTES = 2 ** 31 - 1 - 1024;
/**
 * The size limit for the results of one transaction. Without this limit, a transaction with 128
 * operations could read the whole key space 128 times, on every member. The limit is part of the
 * state machine, so all members reject the same transactions. It also applies to deletions that
 * return previous values.
 */
export const MAX_TXN_REPLY_BYTES = 128 * 1024 * 1024;

/** The maximum number of bytes that the tag and the length prefix of a protobuf field take. */
export const FIELD_BYTES = 6;

/** The body of a write that was applied, but whose response exceeds `Mvcc.maxReplyBytes`. */
export const DISCARDED_BODY = Buffer.alloc(0);

/** Limits the size of a response while it is built. */
export class ReplyLimit {
  #bytes = 0;

  /** @param keptBytes the size above which the response is counted but not built */
  constructor(
    private readonly limitBytes: number,
    private readonly keptBytes = Infinity,
    readonly isWrite = false,
  ) {}

  get isDiscarded(): boolean {
    return this.#bytes > this.keptBytes;
  }

  /** @throws KvError KV_REPLY_TOO_LARGE */
  spend(bytes: number): void {
    assertReplyFits((this.#bytes += bytes), this.limitBytes);
  }

  /** @throws KvError KV_REPLY_TOO_LARGE if the response to a read was not built */
  assertKept(): void {
    if (!this.isWrite) assertReplyFits(this.#bytes, this.keptBytes);
  }
}

/** @throws KvError KV_REPLY_TOO_LARGE */
export function assertReplyFits(bytes: number, limitBytes: number): void {
  if (bytes <= limitBytes) return;
  throw new KvError(
    'KV_REPLY_TOO_LARGE',
    `the response needs at least ${bytes} bytes, but the limit is ${limitBytes}; ` +
      'request fewer keys at a time, or give the member more memory or a higher ' +
      '--max-response-bytes (neither raises the limit of a transaction above 128 MiB)',
  );
}
