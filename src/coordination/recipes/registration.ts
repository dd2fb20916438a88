import { ClientError } from '../../client/errors.js';
import { compare, opPut } from '../../client/messages.js';
import type { Bytes, KeyValueEvent } from '../../client/types.js';
import { is, type Rules } from '../../lib/options.js';
import { CALL, checkArgument, checkOptions } from '../arguments.js';
import type { Encoder } from '../codecs.js';
import { type Context, isLeaseNotFound, Operation, run } from '../context.js';
import { CoordinationError } from '../errors.js';
import { DEFAULT_TTL_MS, Lease } from '../lease.js';
import type { Call, Key } from '../types.js';
import { encodeValue, keyText } from '../values.js';
import { untilEvent } from './watch.js';

/** The delay before `update` retries while the key is being registered again. */
const RETRY_PAUSE_MS = 100;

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
  checkArgument('the key of register', key, is.bytes);
  checkOptions('register', options, REGISTER);
  const { ttlMs = DEFAULT_TTL_MS } = options;
  const bytes = encodeValue(key, value, codec);
  return run(context, options, async (operation) => {
    const lease = await Lease.grant(context, ttlMs, operation, context.prefix + keyText(key));
    try {
      // The put is unconditional, because the latest registration wins.
      const { header } = await context.client.put(
        key,
        bytes,
        { lease: lease.leaseId },
        operation.repeatable,
      );
      return new Registration(context, key, { bytes, codec, ttlMs }, lease, header.revision);
    } catch (thrown) {
      void lease.close();
      throw thrown;
    }
  });
}

interface RegisteredValue<T> {
  bytes: Bytes;
  readonly codec: Encoder<T>;
  readonly ttlMs: number;
}

/**
 * A key that exists as long as this process. The latest registration of a key wins, so a restarted
 * process takes over its old key. A registration ends when another client puts its key.
 */
export class Registration<in T = string> implements AsyncDisposable {
  /** The key, without the prefix of the namespace. */
  readonly key: string;
  readonly #context: Context;
  readonly #rawKey: Key;
  readonly #value: RegisteredValue<T>;
  readonly #over = new AbortController();
  readonly #finished: Promise<void>;
  #lease: Lease;
  /**
   * The IDs of all leases that the key had. A lost lease, and the key with it, can still exist for
   * a while.
   */
  readonly #ownLeases: Set<bigint>;
  /**
   * The revision of this registration's latest write. Writes up to it never count as conflicts,
   * because a restore changes their lease IDs.
   */
  #revision: number;

  /** @internal */
  constructor(
    context: Context,
    key: Key,
    value: RegisteredValue<T>,
    lease: Lease,
    revision: number,
  ) {
    this.key = keyText(key);
    this.#context = context;
    this.#rawKey = key;
    this.#value = value;
    this.#lease = lease;
    this.#ownLeases = new Set([lease.leaseId]);
    this.#revision = revision;
    this.#finished = this.#run(revision);
  }

  /**
   * Fires when the registration is closed, and with COORDINATION_CONFLICT when another client has
   * put the key. It does not fire when the lease is lost.
   */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  /** Writes a new value. Rejects with COORDINATION_CONFLICT if another client has put the key. */
  async update(value: T, call: Call = {}): Promise<void> {
    checkOptions('update', call, CALL);
    const before = this.#value.bytes;
    // From now on, a repeated registration writes the new value, even if this update fails.
    this.#value.bytes = encodeValue(this.key, value, this.#value.codec);
    try {
      await run(this.#context, call, (operation) => this.#update(operation), this.#over.signal);
    } catch (thrown) {
      if (thrown instanceof ClientError && thrown.code === 'CLIENT_REJECTED') {
        this.#value.bytes = before;
      }
      throw thrown;
    }
  }

  /** Deletes the key, unless another client has put it. Takes at most two seconds. */
  async close(): Promise<void> {
    this.#over.abort(
      new CoordinationError('COORDINATION_CLOSED', `registration ${this.key} is closed`),
    );
    await this.#finished;
  }

  /** Calls {@link Registration.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #update(operation: Operation): Promise<void> {
    for (;;) {
      try {
        await this.#putIfOwn(operation);
        return;
      } catch (thrown) {
        // `#run` registers the key again, with a new lease.
        if (!isLeaseNotFound(thrown) || operation.leftMs <= 0) throw thrown;
        await this.#context.clock.sleep(RETRY_PAUSE_MS, operation.signal);
      }
    }
  }

  /**
   * Puts the key if it is absent or ours. Returns the revision. Rejects with COORDINATION_CONFLICT.
   */
  async #putIfOwn(operation: Operation): Promise<number> {
    const { client } = this.#context;
    const lease = this.#lease;
    for (;;) {
      const [kv] = (await client.get(this.#rawKey, {}, operation.request)).kvs;
      if (kv !== undefined && kv.modRevision > this.#revision && !this.#ownLeases.has(kv.lease)) {
        const conflict = new CoordinationError(
          'COORDINATION_CONFLICT',
          `another has put key ${this.key}`,
        );
        this.#over.abort(conflict);
        throw conflict;
      }
      const compared = compare(this.#rawKey, 'modRevision', '=', kv?.modRevision ?? 0);
      const put = opPut(this.#rawKey, this.#value.bytes, { lease: lease.leaseId });
      try {
        const { succeeded, header } = await client.txn(
          { compare: [compared], success: [put] },
          operation.repeatable,
        );
        if (!succeeded) continue;
        this.#revision = header.revision;
        return header.revision;
      } catch (thrown) {
        if (isLeaseNotFound(thrown)) lease.lose(`lease ${lease.id} has run out or was revoked`);
        throw thrown;
      }
    }
  }

  /**
   * Registers the key again when it is deleted or its lease is lost, until another client puts it.
   */
  async #run(revision: number): Promise<void> {
    const operation = new Operation(this.#context, { timeoutMs: Infinity }, this.#over.signal);
    try {
      for (let from = revision; ;) {
        await this.#untilChanged(operation, from + 1);
        const old = this.#lease;
        if (old.signal.aborted) {
          const name = this.#context.prefix + this.key;
          this.#lease = await Lease.grant(this.#context, this.#value.ttlMs, operation, name);
          this.#ownLeases.add(this.#lease.leaseId);
        }
        from = await this.#putIfOwn(operation).catch((thrown: unknown) => {
          if (isLeaseNotFound(thrown)) return from;
          throw thrown;
        });
        if (old !== this.#lease) void old.close();
      }
    } catch (thrown) {
      this.#over.abort(operation.errorFor(thrown));
    } finally {
      operation.end();
      await this.#lease.close();
    }
  }

  /** Resolves when the key is deleted, another client writes it, or its lease is lost. */
  async #untilChanged({ signal }: Operation, startRevision: number): Promise<void> {
    const lease = this.#lease;
    const isChanged = ({ type, kv }: KeyValueEvent) =>
      type === 'delete' || !this.#ownLeases.has(kv.lease);
    const event = (operation: Operation) =>
      untilEvent(this.#context, operation, { key: this.#rawKey }, { startRevision }, isChanged);
    try {
      await run(this.#context, { signal }, event, lease.signal);
    } catch (thrown) {
      if (thrown !== lease.signal.reason || signal.aborted) throw thrown;
    }
  }
}
