import type { Clock } from '../lib/clock.js';
import { groupBy } from '../lib/group-by.js';
import { Limiter } from '../lib/limiter.js';
import type { Logger } from '../lib/logger.js';
import { MaintenanceService } from '../rpc/generated/etcdserverpb.js';
import { type Channel, isAnswer } from './channel.js';
import { aborted, ClientError, notSentInTime, unreachable } from './errors.js';
import { OUTDATED, SeenData } from './seen-data.js';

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
/**
 * The maximum number of calls in flight per endpoint. Further calls wait in the client, where they
 * need little memory, and where lease renewals and lock releases can overtake them.
 */
export const MAX_CALLS_IN_FLIGHT = 256;
/** A member that has not answered within a shorter time may still be healthy. */
export const MIN_ATTEMPT_MS = 200;
/** An endpoint is down if calls wait for it, and none of its calls has ended for this long. */
const STALL_MS = 1_000;
/** The minimum time between two replacements of an endpoint's connection. */
const RECONNECT_INTERVAL_MS = 500;

/** One address, and what the client knows about its health. */
export class Endpoint {
  /** The client prefers other endpoints until the clock reaches this time. */
  avoidUntil = -Infinity;
  /**
   * Whether connecting to the endpoint failed, or a call to it got no answer. If so, the client
   * avoids the endpoint until a probe succeeds.
   */
  isDown = false;
  reconnectedAt = -Infinity;
  isMonitored = false;
  /** For each open stream, the function that ends it with an error. */
  readonly streams = new Set<(error: Error) => void>();

  constructor(
    readonly channel: Channel,
    public inFlight: Limiter,
  ) {}
}

/** Selects an endpoint for each attempt, round-robin, and avoids endpoints that just failed. */
export class Endpoints {
  readonly all: readonly Endpoint[];
  readonly seen: SeenData;
  #turn = 0;

  /** @throws ClientError CLIENT_BAD_ENDPOINT */
  constructor(
    channels: readonly Channel[],
    private readonly clock: Clock,
    private readonly dialTimeoutMs: number,
    logger: Logger | undefined,
  ) {
    if (channels.length === 0) {
      throw new ClientError('CLIENT_BAD_ENDPOINT', 'no endpoint is given; pass one as host:port');
    }
    this.all = channels.map(
      (channel) => new Endpoint(channel, new Limiter(clock, MAX_CALLS_IN_FLIGHT)),
    );
    const endStreams = (channel: Channel, error: Error): void =>
      this.all[channels.indexOf(channel)]?.streams.forEach((fail) => fail(error));
    this.seen = new SeenData(channels, endStreams, logger);
  }

  /**
   * Returns the endpoint for the next attempt, once it is connected and has room for the call. The
   * caller must call `inFlight.leave(weight)` afterwards. Rejects with CLIENT_ABORTED,
   * CLIENT_UNREACHABLE or CLIENT_TIMEOUT.
   *
   * @param weight the number of calls that this call counts as. With 0, it never waits for others
   */
  async next(weight: number, deadline: number, signal?: AbortSignal) {
    for (;;) {
      const endpoint = await this.#select(signal, deadline);
      const { channel, inFlight } = endpoint;
      if (weight === 0 || inFlight.tryEnter(weight)) return { endpoint, inFlight };
      for (const other of this.all) {
        if (this.#isReady(other) && other.inFlight.tryEnter(weight)) {
          return { endpoint: other, inFlight: other.inFlight };
        }
      }
      if (!endpoint.isMonitored) void this.#monitorQueue(endpoint);
      if (await inFlight.enter(weight, deadline, signal)) {
        const isUsable = channel.isConnected && !this.seen.isOutdated(channel);
        if (isUsable && this.clock.now() < deadline) return { endpoint, inFlight };
        inFlight.leave(weight);
      }
      if (signal?.aborted) throw aborted(channel.endpoint, signal);
      if (this.clock.now() >= deadline) throw notSentInTime(channel.endpoint);
    }
  }

  /** Moves the waiting calls away from a member that has stopped answering. */
  async #monitorQueue(endpoint: Endpoint): Promise<void> {
    endpoint.isMonitored = true;
    do {
      const { inFlight } = endpoint;
      const { departures } = inFlight;
      const begunAt = this.clock.now();
      await this.clock.sleep(STALL_MS);
      const wasPaused = this.clock.now() - begunAt < STALL_MS / 2;
      if (wasPaused || inFlight.departures > departures) continue;
      this.#setDown(endpoint);
      if (this.all.some((candidate) => this.#isHealthy(candidate))) inFlight.dismissWaiters();
      else this.#reconnect(endpoint, this.clock.now() - STALL_MS);
    } while (endpoint.inFlight.hasWaiters);
    endpoint.isMonitored = false;
  }

  #isReady(endpoint: Endpoint): boolean {
    return (this.all.length === 1 || this.#isHealthy(endpoint)) && endpoint.channel.isConnected;
  }

  #select(signal: AbortSignal | undefined, deadline: number): Endpoint | Promise<Endpoint> {
    const turn = this.#turn++ % this.all.length;
    const endpoint = this.all[turn] as Endpoint;
    return this.#isReady(endpoint) && !signal?.aborted
      ? endpoint
      : this.#connect(turn, signal, deadline);
  }

  async #connect(
    turn: number,
    signal: AbortSignal | undefined,
    deadline: number,
  ): Promise<Endpoint> {
    const begunAt = this.clock.now();
    const dials: Promise<Endpoint>[] = [];
    for (const endpoint of this.#inOrder(turn)) {
      if (this.seen.isOutdated(endpoint.channel)) {
        dials.push(Promise.reject(unreachable(endpoint.channel.endpoint, OUTDATED)));
        continue;
      }
      const leftMs = deadline - this.clock.now();
      const timeoutMs = Math.max(0, Math.min(this.dialTimeoutMs, leftMs));
      const maxMs = Math.min(MAX_SLOW_DIAL_MS, leftMs);
      dials.push(endpoint.channel.ready(timeoutMs, signal, maxMs).then(() => endpoint));
      const connected = await this.#firstConnected(dials);
      if (connected !== null) return connected;
      if (signal?.aborted) break;
      this.#setDown(endpoint);
    }
    return Promise.any(dials).catch(({ errors }: AggregateError) => {
      if (this.#hasWaited(begunAt)) this.#reconnect(this.all[turn] as Endpoint, begunAt);
      return rethrow(errors as ClientError[]);
    });
  }

  /** Records that a call failed. Depending on the error, the client then avoids the endpoint. */
  onFailure(endpoint: Endpoint, { code }: ClientError, sentAt: number): void {
    if (code === 'CLIENT_TIMEOUT' || code === 'CLIENT_UNREACHABLE') {
      this.#setDown(endpoint);
      if (this.#hasWaited(sentAt)) this.#reconnect(endpoint, sentAt);
    } else if (code === 'CLIENT_UNAVAILABLE') {
      this.#avoid(endpoint);
      if (endpoint.channel.isConnected) this.#reconnect(endpoint, sentAt);
    }
  }

  #hasWaited(since: number): boolean {
    return this.clock.now() - since >= MIN_ATTEMPT_MS;
  }

  #isHealthy({ isDown, avoidUntil, channel }: Endpoint): boolean {
    return !isDown && avoidUntil <= this.clock.now() && !this.seen.isOutdated(channel);
  }

  /**
   * If no endpoint is healthy, looks for another member behind this one, which may be a load
   * balancer or a name with several addresses.
   * @param usedAt when the failed attempt began. It says nothing about a later connection
   */
  #reconnect(endpoint: Endpoint, usedAt: number): void {
    const { reconnectedAt, channel } = endpoint;
    const now = this.clock.now();
    if (usedAt < reconnectedAt || now < reconnectedAt + RECONNECT_INTERVAL_MS) return;
    if (this.all.some((candidate) => this.#isHealthy(candidate))) return;
    // A new connection would discard the verdict.
    if (this.seen.isOutdated(channel)) return;
    endpoint.reconnectedAt = now;
    channel.reconnect?.(() => {
      // The calls on the old connection may never be answered, and must not block the new one.
      endpoint.inFlight.dismissWaiters();
      endpoint.inFlight = new Limiter(this.clock, MAX_CALLS_IN_FLIGHT);
    });
  }

  #setDown(endpoint: Endpoint): void {
    endpoint.isDown = true;
    this.#avoid(endpoint);
  }

  #avoid(endpoint: Endpoint): void {
    endpoint.avoidUntil = this.clock.now() + AVOID_MS;
    this.seen.doubt(endpoint.channel);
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
      if (!isAnswer(thrown)) return;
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
