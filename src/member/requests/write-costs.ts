import type { Credentials } from '../../kv/auth/permissions.js';
import { KvError } from '../../kv/errors.js';
import type { KvStateMachine } from '../../kv/state-machine.js';
import type { PutRequest, TxnRequest } from '../../rpc/generated/etcdserverpb.js';
import type { Done } from '../api.js';
import { MemberError } from '../errors.js';

/** The most bytes that the pending writes of a member copy with `ignore_value`. */
export const MAX_PENDING_COPIED_BYTES = 128 * 1024 * 1024;
/** Writes that copy less are not refused because of others. Their number is limited. */
const SMALL_COPY_BYTES = 16 * 1024;

/** Limits what writes cost beyond the size of their requests, before they enter the log. */
export class WriteCosts {
  #pendingBytes = 0;

  /** @returns the bytes of existing values that the write copies, or why it is refused */
  check(
    kv: KvStateMachine,
    write: PutRequest | TxnRequest,
    caller: Credentials | null,
  ): number | KvError | MemberError {
    const { copiedBytes, refusal } = kv.costOf(write);
    if (copiedBytes <= SMALL_COPY_BYTES && refusal === null) return copiedBytes;
    // The cost would reveal the size of keys. Only applying the write can deny it: this member may
    // lag.
    if (!isPermitted(kv, write, caller)) return 0;
    if (refusal !== null) return refusal;
    if (this.#pendingBytes + copiedBytes <= MAX_PENDING_COPIED_BYTES) return copiedBytes;
    return new MemberError(
      'MEMBER_TOO_MANY_REQUESTS',
      `pending writes copy ${this.#pendingBytes} bytes already`,
    );
  }

  /** Counts `bytes` until the returned callback is called instead of `done`. */
  charge<T>(bytes: number, done: Done<T>): Done<T> {
    if (bytes === 0) return done;
    this.#pendingBytes += bytes;
    return (error, result) => {
      this.#pendingBytes -= bytes;
      done(error, result);
    };
  }
}

function isPermitted(
  kv: KvStateMachine,
  write: PutRequest | TxnRequest,
  caller: Credentials | null,
): boolean {
  try {
    const permissions = kv.permissionsOf(caller);
    if ('compare' in write) permissions?.checkTxn(write);
    else permissions?.checkPut(write);
    return true;
  } catch (thrown) {
    if (thrown instanceof KvError) return false;
    throw thrown;
  }
}
