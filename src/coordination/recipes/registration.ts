import { ClientError, ignoreReason } from '../../client/errors.js';
import { opPut } from '../../client/messages.js';
import type { Bytes } from '../../client/types.js';
import { is, type Rules } from '../../lib/options.js';
import { CALL, checkCall } from '../arguments.js';
import { type Context, type Operation, run, runUntil } from '../context.js';
import { closed, CoordinationError } from '../errors.js';
import { Lease } from '../lease.js';
import type { Call, Key } from '../types.js';
import { type Encoder, encodeValue, isModifiedAt, keyText } from '../values.js';
import { untilEvent } from './watch.js';

/**
 * The delay between retries of `update` after the lease is lost. The update can succeed only when
 * the key has been registered again with a new lease.
 */
const RETRY_DELAY_MS = 100;

/** The options of {@link Coordinator.register}. */
export interface RegisterOptions extends Call {
  /**
   * How long the key remains after this process has crashed, in milliseconds. The server enforces a
   * minimum. Default: 10,000.
   */
  readonly ttlMs?: number | undefined;
}

const REGISTER: Rules<RegisterOptions> = { ttlMs: is.positive, ...CALL };

export async function register<T>(
  context: Context,
  codec: Encoder<T>,
  key: Key,
  value: T,
  options: RegisterOptions = {},
): Promise<Registration<T>> {
  checkCall('register', { key }, options, REGISTER);
  const bytes = encodeValue(key, value, codec);
  return run(context, options, async (operation) => {
    const lease = await Lease.grant(operation, options.ttlMs, keyText(key));
    try {
      // The put is unconditional, because the latest registration wins.
      const { header } = await context.client.put(
        key,
        bytes,
        { lease: lease.leaseId },
        operation.repeatable,
      );
      return new Registration(context, codec, key, bytes, lease, header.revision);
    } catch (thrown) {
      void lease.close();
      throw thrown;
    }
  });
}

/**
 * A key that exists as long as this process runs. The latest registration of a key wins, so a
 * restarted process takes over its old key. A registration ends when another client overwrites the
 * key.
 */
export class Registration<in T = string> implements AsyncDisposable {
  /** The key, without the prefix of the namespace. */
  readonly key: string;
  readonly #context: Context;
  readonly #codec: Encoder<T>;
  readonly #rawKey: Key;
  readonly #over = new AbortController();
  readonly #finished: Promise<void>;
  #bytes: Bytes;
  #lease: Lease;
  /**
   * The IDs of all leases that this registration has used. A lease that the client considers lost
   * can still exist on the server for a while, and so can the key attached to it.
   */
  readonly #ownLeases = new Set<bigint>();
  /**
   * The revision of this registration's latest write. If the key has not been modified since then,
   * it still belongs to this registration, even if its lease is not in `#ownLeases`. The lease can
   * be missing from that set because a restore changes lease IDs.
   */
  #revision: number;

  /** @internal */
  constructor(
    context: Context,
    codec: Encoder<T>,
    key: Key,
    bytes: Bytes,
    lease: Lease,
    revision: number,
  ) {
    this.key = keyText(key);
    this.#context = context;
    this.#rawKey = key;
    this.#codec = codec;
    this.#bytes = bytes;
    this.#lease = lease;
    this.#ownLeases.add(lease.leaseId);
    this.#revision = revision;
    this.#finished = runUntil(context, [this.signal, context.closing.begun], (operation) =>
      this.#keepRegistered(operation),
    )
      .catch((thrown: unknown) => this.#over.abort(thrown))
      .then(() => this.#lease.close());
  }

  /**
   * Fires when the registration is closed, or when another client has overwritten the key. In the
   * second case, the reason is COORDINATION_CONFLICT. The signal does not fire when the lease is
   * lost.
   */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  /**
   * Writes a new value. Rejects with COORDINATION_CONFLICT if another client has overwritten the
   * key.
   */
  async update(value: T, call: Call = {}): Promise<void> {
    checkCall('update', {}, call);
    const before = this.#bytes;
    // Remember the new value before writing it, so that it is used if the key must be registered
    // again later. If the update fails, `#bytes` is reset to the old value only if the cluster has
    // definitely rejected the write.
    this.#bytes = encodeValue(this.key, value, this.#codec);
    // If the lease is lost, `#keepRegistered` registers the key again with a new lease.
    const put = (operation: Operation) =>
      operation.retryOn('LEASE_NOT_FOUND', RETRY_DELAY_MS, () => this.#putIfOwn(operation));
    try {
      await run(this.#context, call, put, this.signal);
    } catch (thrown) {
      if (thrown instanceof ClientError && thrown.code === 'CLIENT_REJECTED') {
        this.#bytes = before;
      }
      throw thrown;
    }
  }

  /** Deletes the key, unless another client has overwritten it. Takes at most two seconds. */
  async close(): Promise<void> {
    this.#over.abort(closed(`registration ${this.key}`));
    await this.#finished;
  }

  /** Calls {@link Registration.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * Writes the key if it is absent or still belongs to this registration. Otherwise rejects with
   * COORDINATION_CONFLICT.
   */
  async #putIfOwn(operation: Operation): Promise<void> {
    const key = this.#rawKey;
    const lease = this.#lease;
    for (;;) {
      const { kv } = await operation.get(key);
      if (kv !== undefined && kv.modRevision > this.#revision && !this.#ownLeases.has(kv.lease)) {
        const message = `another client has written key ${this.key}`;
        this.#over.abort(new CoordinationError('COORDINATION_CONFLICT', message));
        throw this.signal.reason;
      }
      try {
        const { succeeded, header } = await operation.repeatableTxn({
          compare: [isModifiedAt(key, kv?.modRevision)],
          success: [opPut(key, this.#bytes, { lease: lease.leaseId })],
        });
        if (!succeeded) continue;
        this.#revision = header.revision;
        return;
      } catch (thrown) {
        lease.loseIfNotFound(thrown);
        throw thrown;
      }
    }
  }

  /**
   * Registers the key again whenever the key is deleted or its lease is lost. Stops when another
   * client overwrites the key.
   */
  async #keepRegistered(operation: Operation): Promise<never> {
    for (;;) {
      const old = this.#lease;
      await untilEvent(operation, this.#revision + 1, {
        key: this.#rawKey,
        isWanted: ({ type, kv }) => type === 'delete' || !this.#ownLeases.has(kv.lease),
        wake: old.signal,
      });
      if (old.signal.aborted) {
        this.#lease = await Lease.grant(operation, old.ttlMs, this.key);
        this.#ownLeases.add(this.#lease.leaseId);
      }
      await this.#putIfOwn(operation).catch(ignoreReason('LEASE_NOT_FOUND'));
      if (old !== this.#lease) void old.close();
    }
  }
}
