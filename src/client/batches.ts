import type { DeleteRangeRequest, TxnRequest } from '../rpc/generated/etcdserverpb.js';
import { type BatchedResponse, BatchService } from '../rpc/generated/raftkv.batch.js';
import { EMPTY, type Input } from '../rpc/message.js';
import { Status } from '../rpc/status.js';
import { MalformedMessageError } from '../rpc/wire.js';
import { ChannelError } from './channel.js';
import { toClientError } from './errors.js';
import { type SharedCall, SharedCalls } from './shared-calls.js';

/** The calls of a batch have one deadline, so theirs may differ by only this part of a timeout. */
const DEADLINE_PRECISION = 1 / 64;
const PROBE_MS = 5_000;
/** A proxy may log or punish an unknown path, so it gets one at most this often. */
const PROBE_INTERVAL_MS = 60_000;

const { path, request, response } = BatchService.Execute;

/**
 * Sends writes and transactions as batches (proto/batch.proto). Until a connection has answered an
 * empty batch, they go alone, because a proxy can fail an unknown path in a way that would leave
 * the outcome of a write unknown.
 */
export class Batches extends SharedCalls {
  /** The connection that has answered a probe, or null. */
  #session: object | undefined | null = null;
  #nextProbeAt = -Infinity;

  protected override canShare(): boolean {
    if (this.#session === this.channel.session) return true;
    if (this.#nextProbeAt <= this.clock.now()) void this.#probe();
    return false;
  }

  async #probe(): Promise<void> {
    const { session } = this.channel;
    this.#goAlone();
    try {
      const bytes = await this.channel.unary({ path, timeoutMs: PROBE_MS }, EMPTY);
      if (!response.decode(bytes).isServed) return;
      this.#session = session;
      this.#nextProbeAt = -Infinity;
    } catch {
      // This is etcd, an earlier release, or a proxy that knows only etcd's paths.
    }
  }

  #goAlone(): void {
    this.#session = null;
    this.#nextProbeAt = this.clock.now() + PROBE_INTERVAL_MS;
  }

  protected classOf({ call, deadline }: SharedCall): number {
    const stepMs = 2 ** Math.floor(Math.log2(call.timeoutMs * DEADLINE_PRECISION));
    return deadline - (deadline % stepMs);
  }

  protected isFast(): boolean {
    return true;
  }

  protected async sendTogether(calls: readonly SharedCall[]): Promise<void> {
    if (!this.canShare()) return this.sendAlone(calls);
    const timeoutMs = Math.max(...calls.map(({ deadline }) => deadline)) - this.clock.now();
    const call = { ...calls[0]?.call, path, timeoutMs, signal: whenAllCancelled(calls) };
    const requests = calls.map((one) => ({ path: one.call.path, request: one.request.bytes }));
    try {
      const bytes = await this.channel.unary(call, request.encode({ requests }));
      const { responses } = response.decode(bytes);
      if (responses.length !== calls.length) {
        throw new MalformedMessageError('outcomes are missing');
      }
      this.adapt(bytes.length / calls.length);
      for (const [index, one] of calls.entries()) this.#settle(one, responses[index]!);
    } catch (thrown) {
      if (thrown instanceof ChannelError && isRefusedWhole(thrown)) {
        // A proxy has chosen another member than for the probe, or finds the batch too large.
        this.#goAlone();
        this.sendAlone(calls);
      } else {
        for (const { reject } of calls) reject(thrown);
      }
    }
  }

  #settle(one: SharedCall, outcome: BatchedResponse): void {
    const { code, message, detail, isTooLong } = outcome;
    if (isTooLong) return this.sendAlone([one]);
    if (code !== Status.OK) return one.reject(new ChannelError(code, message, detail));
    try {
      one.resolve(one.request.method.response.decode(outcome.response));
    } catch (thrown) {
      one.reject(thrown);
    }
  }
}

/** Whether the batch was refused as a whole, so that nothing was applied, but not for overload. */
function isRefusedWhole(thrown: ChannelError): boolean {
  // A proxy limits the size of bodies, and a member never executes a part of a message.
  if (/HTTP status (code )?413$/.test(thrown.message)) return true;
  const { retryable, maybeApplied } = toClientError(thrown, '', true);
  return !retryable && !maybeApplied;
}

function whenAllCancelled(calls: readonly SharedCall[]): AbortSignal | undefined {
  if (calls.some(({ call }) => call.signal === undefined)) return undefined;
  const all = new AbortController();
  let left = calls.length;
  const onCancel = (): void => {
    if (--left === 0) all.abort(null);
  };
  for (const one of calls) one.onCancel = onCancel;
  return all.signal;
}

/** Whether a request reads or deletes a range of any size, and could keep the others waiting. */
export function isUnbounded(
  message: Input<TxnRequest & DeleteRangeRequest & { limit: number }>,
): boolean {
  const { rangeEnd, limit, success, failure } = message;
  const hasUnbounded = (operations: typeof success) =>
    operations?.some(({ request: inner }) => isUnbounded(inner?.value ?? {}));
  return Boolean((rangeEnd && !limit) || hasUnbounded(success) || hasUnbounded(failure));
}
