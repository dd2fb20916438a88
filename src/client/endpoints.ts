import type { Clock } from '../lib/clock.js';
import { groupBy } from '../lib/group-by.js';
import { MaintenanceService } from '../rpc/generated/etcdserverpb.js';
import { Status } from '../rpc/status.js';
import { type Channel, ChannelError } from './channel.js';
import { ClientError, unreachable } from './errors.js';

/**
 * If the client has not connected to an endpoint within this time, it tries the next endpoint in
 * parallel.
 */
const NEXT_DIAL_MS = 200;
/** The time limit for a connection attempt that is waiting for slow name servers. */
const MAX_SLOW_DIAL_MS = 30_000;
/**
 * How long the client avoids an endpoint after that endpoint has failed. This is also the interval
 * between probes of an endpoint that is down.
 */
const AVOID_MS = 1_000;
const NO_ANSWER: readonly number[] = [Status.UNAVAILABLE, Status.DEADLINE_EXCEEDED];

/** One member, and what the client knows about its health. */
class Endpoint {
  /** The client prefers other endpoints until the clock reaches this time. */
  avoidUntil = -Infinity;
  /**
   * Whether connecting to the endpoint failed, or a call to it got no answer. If so, the client
   * avoids the endpoint until a probe succeeds.
   */
  isDown = false;

  constructor(readonly channel: Channel) {}
}

/** Selects an endpoint for each attempt, round-robin, and avoids endpoints that just failed. */
export class Endpoints {
  readonly all: readonly Endpoint[];
  #turn = 0;

  /** @throws ClientError CLIENT_BAD_ENDPOINT */
  constructor(
    channels: readonly Channel[],
    private readonly clock: Clock,
    private readonly dialTimeoutMs: number,
  ) {
    if (channels.length === 0) {
      throw new ClientError('CLIENT_BAD_ENDPOINT', 'no endpoint is given; pass one as host:port');
    }
    this.all = channels.map((channel) => new Endpoint(channel));
  }

  /**
   * Returns the endpoint for the next attempt, and connects to it first if necessary. Rejects with
   * CLIENT_ABORTED or CLIENT_UNREACHABLE.
   */
  next(signal: AbortSignal | undefined, leftMs: number): Endpoint | Promise<Endpoint> {
    const turn = this.#turn++ % this.all.length;
    const endpoint = this.all[turn] as Endpoint;
    const isReady =
      endpoint.channel.isConnected && !endpoint.isDown && endpoint.avoidUntil <= this.clock.now();
    return isReady && !signal?.aborted ? endpoint : this.#connect(turn, signal, leftMs);
  }

  async #connect(turn: number, signal: AbortSignal | undefined, leftMs: number): Promise<Endpoint> {
    const timeoutMs = Math.max(0, Math.min(this.dialTimeoutMs, leftMs));
    const maxMs = Math.min(MAX_SLOW_DIAL_MS, leftMs);
    const dials: Promise<Endpoint>[] = [];
    for (const endpoint of this.#inOrder(turn)) {
      dials.push(endpoint.channel.ready(timeoutMs, signal, maxMs).then(() => endpoint));
      const connected = await this.#firstConnected(dials);
      if (connected !== null) return connected;
      if (signal?.aborted) break;
      this.#setDown(endpoint);
    }
    return Promise.any(dials).catch(({ errors }: AggregateError) =>
      rethrow(errors as ClientError[]),
    );
  }

  /** Records that a call failed. Depending on the error, the client then avoids the endpoint. */
  onFailure(endpoint: Endpoint, { code }: ClientError): void {
    if (code === 'CLIENT_TIMEOUT' || code === 'CLIENT_UNREACHABLE') this.#setDown(endpoint);
    else if (code === 'CLIENT_UNAVAILABLE') this.#avoid(endpoint);
  }

  #setDown(endpoint: Endpoint): void {
    endpoint.isDown = true;
    this.#avoid(endpoint);
  }

  #avoid(endpoint: Endpoint): void {
    endpoint.avoidUntil = this.clock.now() + AVOID_MS;
  }

  /**
   * Returns the endpoints in round-robin order, except that recently failed endpoints come later
   * and endpoints that are down come last.
   */
  #inOrder(turn: number): readonly Endpoint[] {
    const { all } = this;
    const now = this.clock.now();
    for (const endpoint of all) {
      if (endpoint.isDown && endpoint.avoidUntil <= now) void this.#probe(endpoint);
    }
    const rank = ({ isDown, avoidUntil }: Endpoint) =>
      isDown ? Number.MAX_VALUE : Math.max(avoidUntil, now);
    return [...all.slice(turn), ...all.slice(0, turn)].sort((a, b) => rank(a) - rank(b));
  }

  /**
   * Returns the first endpoint that connects, or null if all fail or none connects within
   * NEXT_DIAL_MS.
   */
  async #firstConnected(dials: readonly Promise<Endpoint>[]): Promise<Endpoint | null> {
    const settled = new AbortController();
    const slow = this.clock.sleep(NEXT_DIAL_MS, settled.signal).then(() => null);
    try {
      return await Promise.race([Promise.any(dials).catch(() => null), slow]);
    } finally {
      settled.abort(null);
    }
  }

  /**
   * Sends a request to an endpoint that is down, and marks the endpoint as up if it answers, even
   * with an error. An open connection alone would prove nothing, because a suspended process keeps
   * its connections open.
   */
  async #probe(endpoint: Endpoint): Promise<void> {
    this.#avoid(endpoint);
    const { path, request } = MaintenanceService.Status;
    try {
      await endpoint.channel.ready(this.dialTimeoutMs);
      await endpoint.channel.unary({ path, timeoutMs: this.dialTimeoutMs }, request.encode({}));
    } catch (thrown) {
      if (!(thrown instanceof ChannelError) || NO_ANSWER.includes(thrown.status)) return;
    }
    endpoint.isDown = false;
  }
}

/**
 * Throws the error for a call that could not connect to any endpoint. If the call was aborted, this
 * function throws the abort error. Otherwise it throws an error that lists the endpoints, grouped
 * by the reason why they failed.
 */
function rethrow(failures: readonly ClientError[]): never {
  const other = failures.find(({ code }) => code !== 'CLIENT_UNREACHABLE');
  if (other !== undefined) throw other;
  const names = (some: typeof failures) => some.map(({ endpoint }) => endpoint);
  const reasons = [...groupBy(failures, ({ message }) => message)].map(
    ([reason, alike]) => `${names(alike).join(', ')}: ${reason}`,
  );
  throw unreachable(names(failures).join(), `no endpoint answers (${reasons.join('; ')})`);
}
