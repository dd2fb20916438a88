import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
} from '../../../src/client/channel.js';
import { ClientError } from '../../../src/client/errors.js';
import { asError } from '../../../src/lib/errors.js';
import { Status } from '../../../src/rpc/status.js';
import type { SeededRandom } from '../../../src/testing/simulation/random.js';
import type { Machine, Scheduler } from '../../../src/testing/simulation/scheduler.js';

/** Mean delay between application and member, in one direction. */
const DELAY_MS = 0.5;
/** How often the channel checks whether the peer still exists. */
const POLL_MS = 250;
/**
 * A connection that carries nothing is closed after this long: a keepalive interval and its
 * timeout.
 */
const KEEPALIVE_MS = 8_500;

/** The network between one application and the members. */
interface Connection {
  readonly scheduler: Scheduler;
  readonly random: SeededRandom;
  /** The machine of the application. */
  readonly from: Machine;
  /** Whether messages to that member are lost. */
  readonly isCut: (to: Machine) => boolean;
  /** The services of the process that runs on the machine; null when none answers. */
  readonly servicesOn: (to: Machine) => Channel | null;
}

/**
 * A connection from an application to a member over a network that delays messages and fails. The
 * real services of the member answer, inside the member's process.
 */
export class SimChannel implements Channel {
  readonly endpoint: string;
  /** Each call connects first. */
  readonly isConnected = false;
  readonly #connection: Connection;
  readonly #to: Machine;
  readonly #open = new Set<(error: ChannelError) => void>();
  #isClosed = false;

  constructor(connection: Connection, to: Machine) {
    this.endpoint = to.name;
    this.#connection = connection;
    this.#to = to;
  }

  async ready(timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const { isCut, servicesOn } = this.#connection;
    const { endpoint } = this;
    if (this.#isClosed || signal?.aborted === true) {
      throw new ClientError('CLIENT_ABORTED', 'the client is closed, or the call was given up', {
        endpoint,
      });
    }
    const isUnreachable = isCut(this.#to);
    await this.#pass(isUnreachable ? timeoutMs : this.#delay());
    if (isUnreachable || this.#to.status !== 'up' || servicesOn(this.#to) === null) {
      throw new ClientError('CLIENT_UNREACHABLE', `${endpoint} does not answer`, {
        endpoint,
        retryable: true,
      });
    }
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      const far = new AbortController();
      const end = this.#begin(call, (error) => {
        this.#deliver(() => far.abort());
        reject(error);
      });
      const copy = Buffer.from(request);
      this.#deliver((services) => {
        const answer = services.unary({ ...call, timeoutMs: Infinity, signal: far.signal }, copy);
        const back = (run: () => void): void => this.#respond(this.#delay(), () => end() && run());
        answer.then(
          (reply) => back(() => resolve(Buffer.from(reply))),
          (error: unknown) => back(() => reject(asError(error))),
        );
      });
    });
  }

  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream {
    const { scheduler } = this.#connection;
    let far: ChannelStream | null = null;
    // Messages of one stream stay in order, whatever the delay.
    const [upAt, downAt] = [{ ms: 0 }, { ms: 0 }];
    const inOrder = (last: { ms: number }): number => {
      last.ms = Math.max(last.ms + 1e-6, scheduler.nowMs + this.#delay());
      return last.ms - scheduler.nowMs;
    };
    const end = this.#begin({ ...call, timeoutMs: Infinity }, (error) => {
      this.#deliver(() => far?.cancel(), inOrder(upAt));
      listener.onEnd(error);
    });
    const down = (run: () => void, isLast = false): void =>
      this.#respond(inOrder(downAt), () => {
        if (isLast ? end() : end(true)) run();
      });
    this.#deliver((services) => {
      far = services.stream(
        { ...call, signal: undefined },
        {
          onMessage: (message) => {
            const copy = Buffer.from(message);
            down(() => listener.onMessage(copy));
          },
          onEnd: (error) => down(() => listener.onEnd(error), true),
        },
      );
    }, inOrder(upAt));
    return {
      send: (message) => {
        const copy = Buffer.from(message);
        this.#deliver(() => far?.send(copy), inOrder(upAt));
        return true;
      },
      end: () => this.#deliver(() => far?.end(), inOrder(upAt)),
      cancel: () => {
        if (end()) this.#deliver(() => far?.cancel(), inOrder(upAt));
      },
    };
  }

  close(): void {
    this.#isClosed = true;
    for (const fail of [...this.#open]) {
      fail(new ChannelError(Status.CANCELLED, 'the client is closed'));
    }
  }

  /**
   * Begins a call, which fails with its deadline, its signal or its connection.
   *
   * @returns a function that ends the call and returns whether it was still active; with `true` it
   *   only returns that
   */
  #begin(call: ChannelCall, fail: (error: ChannelError) => void): (onlyAsk?: boolean) => boolean {
    const { scheduler, from, isCut } = this.#connection;
    const [boot, farBoot] = [from.boot, this.#to.boot];
    let isOver = false;
    let silentMs = 0;
    const over = (error: ChannelError): void => {
      if (end()) fail(error);
    };
    const onAbort = (): void => over(new ChannelError(Status.CANCELLED, 'the call was given up'));
    const end = (onlyAsk = false): boolean => {
      if (isOver || onlyAsk) return !isOver;
      isOver = true;
      this.#open.delete(over);
      call.signal?.removeEventListener('abort', onAbort);
      return true;
    };
    const look = (): void => {
      scheduler.afterOn(from, boot, POLL_MS, 'connection', () => {
        if (isOver) return;
        silentMs = isCut(this.#to) || this.#to.status === 'paused' ? silentMs + POLL_MS : 0;
        const isGone = !this.#to.runs(farBoot) || silentMs >= KEEPALIVE_MS;
        if (isGone) over(new ChannelError(Status.UNAVAILABLE, 'the connection broke'));
        else look();
      });
    };
    this.#open.add(over);
    call.signal?.addEventListener('abort', onAbort, { once: true });
    if (call.timeoutMs !== Infinity) {
      scheduler.afterOn(from, boot, Math.max(0, call.timeoutMs), 'call deadline', () =>
        over(new ChannelError(Status.DEADLINE_EXCEEDED, 'Deadline exceeded')),
      );
    }
    look();
    return end;
  }

  /**
   * Delivers something to the member. If the network is cut, it is lost, and the connection breaks
   * later.
   */
  #deliver(run: (services: Channel) => void, delayMs = this.#delay()): void {
    const { scheduler, servicesOn, isCut } = this.#connection;
    if (isCut(this.#to)) return;
    const boot = this.#to.boot;
    scheduler.arriveAt(this.#to, delayMs, 'application call', () => {
      const services = this.#to.boot === boot ? servicesOn(this.#to) : null;
      if (services) run(services);
    });
  }

  #respond(delayMs: number, run: () => void): void {
    const { scheduler, from, isCut } = this.#connection;
    if (!isCut(this.#to)) scheduler.afterOn(from, from.boot, delayMs, 'application reply', run);
  }

  #pass(ms: number): Promise<void> {
    const { scheduler, from } = this.#connection;
    return new Promise((resolve) => scheduler.afterOn(from, from.boot, ms, 'connecting', resolve));
  }

  #delay(): number {
    return this.#connection.random.exponential(DELAY_MS);
  }
}
