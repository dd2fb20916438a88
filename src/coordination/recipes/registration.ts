import { hasReason, ignoreReason } from '../../client/errors.js';
import { opGet, opPut, rangeResult } from '../../client/messages.js';
import { toBuffer } from '../../client/ranges.js';
import type { Bytes, KeyValue } from '../../client/types.js';
import { LimitedLog } from '../../lib/logger.js';
import { is, type Rules } from '../../lib/options.js';
import { CALL, checkCall } from '../arguments.js';
import { type Context, type Operation, runUntil } from '../context.js';
import { closed, CoordinationError, mayBeApplied } from '../errors.js';
import { Lease } from '../lease.js';
import { REFUSAL_BACKOFF, retry } from '../retry.js';
import type { Call, Key } from '../types.js';
import { type Encoder, encodeValue, isModifiedAt, keyText } from '../values.js';
import { runSerially } from '../wait.js';
import { untilEvent } from './watch.js';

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
  return runSerially(context, key, options, async (operation) => {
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
    const bytes = encodeValue(this.key, value, this.#codec);
    // If the lease is lost, `#keepRegistered` registers the key again with a new lease.
    const put = (operation: Operation) =>
      retry(
        operation,
        REFUSAL_BACKOFF,
        () => this.#putIfOwn(operation, bytes),
        (thrown, delayMs) => {
          if (!hasReason(thrown, 'LEASE_NOT_FOUND') || operation.leftMs <= delayMs) throw thrown;
        },
      );
    await runSerially(this.#context, this.#rawKey, call, put, this.signal);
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
   *
   * @param newBytes the new value. Without it, the key is written only if it is not as it should be
   * @returns a revision at which the key was registered
   */
  async #putIfOwn(operation: Operation, newBytes?: Bytes): Promise<number> {
    const key = this.#rawKey;
    const lease = this.#lease;
    for (;;) {
      const { kv, revision } = await operation.get(key);
      if (kv !== undefined && kv.modRevision > this.#revision && !this.#ownLeases.has(kv.lease)) {
        const message = `another client has written key ${this.key}`;
        const err = new CoordinationError('COORDINATION_CONFLICT', message);
        this.#context.logger.warn({ ...this.#subject, err }, 'a registration has ended');
        this.#over.abort(err);
        throw this.signal.reason;
      }
      // A newer value on one of the own leases comes from an `update` whose response is missing.
      const isNewer = kv !== undefined && kv.modRevision > this.#revision;
      const bytes = newBytes ?? (isNewer ? kv.value : this.#bytes);
      if (newBytes === undefined && hasValue(kv, lease, bytes)) return revision;
      try {
        const { succeeded, header, responses } = await operation.repeatableTxn({
          compare: [isModifiedAt(key, kv?.modRevision)],
          success: [opPut(key, bytes, { lease: lease.leaseId })],
          failure: [opGet(key)],
        });
        // The comparison is also false if the client has repeated a request that was applied.
        const [found] = rangeResult(responses[0]);
        if (!succeeded && !hasValue(found, lease, bytes)) continue;
        this.#bytes = newBytes ?? this.#bytes;
        this.#revision = header.revision;
        return header.revision;
      } catch (thrown) {
        if (newBytes !== undefined && mayBeApplied(thrown)) this.#bytes = newBytes;
        lease.loseIfNotFound(thrown);
        throw thrown;
      }
    }
  }

  get #subject() {
    return { registration: this.#context.prefix + this.key };
  }

  /**
   * Registers the key again whenever the key is deleted or its lease is lost. Stops when another
   * client overwrites the key.
   */
  async #keepRegistered(operation: Operation): Promise<never> {
    const { logger, clock } = this.#context;
    const log = new LimitedLog(logger, () => clock.now());
    /** A revision at which the key was registered, or undefined if the key must be checked. */
    let seenRevision: number | undefined = this.#revision;
    const round = async (): Promise<void> => {
      if (seenRevision !== undefined) await this.#untilDisturbed(operation, seenRevision);
      seenRevision = await this.#registerAgain(operation);
    };
    const report = (err: unknown): void => {
      operation.signal.throwIfAborted();
      seenRevision = undefined;
      log.warn('failure', { ...this.#subject, err }, 'a registration cannot continue for now');
    };
    for (;;) await retry(operation, REFUSAL_BACKOFF, round, report);
  }

  async #untilDisturbed(operation: Operation, seenRevision: number): Promise<void> {
    await untilEvent(operation, seenRevision + 1, {
      key: this.#rawKey,
      isWanted: ({ type, kv }) => type === 'delete' || !this.#ownLeases.has(kv.lease),
      wake: this.#lease.signal,
    });
  }

  /** Returns a revision at which the key was registered, or undefined if the lease is gone. */
  async #registerAgain(operation: Operation): Promise<number | undefined> {
    const old = this.#lease;
    if (old.signal.aborted) {
      this.#lease = await Lease.grant(operation, old.ttlMs, this.key);
      this.#ownLeases.add(this.#lease.leaseId);
    }
    const revision = await this.#putIfOwn(operation).catch(ignoreReason('LEASE_NOT_FOUND'));
    if (old !== this.#lease) void old.close();
    return revision;
  }
}

function hasValue(kv: KeyValue | undefined, { leaseId }: Lease, bytes: Bytes): boolean {
  return kv?.lease === leaseId && kv.value.equals(toBuffer(bytes));
}
