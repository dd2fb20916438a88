import { type ChannelOptions, experimental, Metadata, status } from '@grpc/grpc-js';
import { resolveHost } from '../lib/names.js';

const SCHEME = 'raftkv';
/**
 * A channel option that selects which of a name's addresses is tried first. Consecutive numbers
 * select different addresses. By default, the order is the one that DNS returns.
 */
export const FIRST_ADDRESS = 'raftkv.first_address';
/**
 * A channel option with a function that returns the AbortSignal for a new socket. grpc-js leaves a
 * socket open that is still connecting, but it passes each address to `net.connect` as it is.
 */
export const SOCKET_SIGNAL = 'raftkv.socket_signal';
/**
 * The minimum time between two DNS lookups. grpc-js requests a new lookup after each failed
 * connection attempt.
 */
const MIN_INTERVAL_MS = 1_000;

/**
 * Returns the grpc-js target for `host:port`. It uses a custom resolver, because the one in
 * grpc-js would block a thread of libuv's pool during each lookup.
 */
export function toGrpcTarget(address: string): string {
  experimental.registerResolver(SCHEME, NameResolver);
  return `${SCHEME}:${address}`;
}

type Result = Parameters<experimental.ResolverListener>[0];

class NameResolver implements experimental.Resolver {
  /** Set during a lookup and during the minimum interval that follows it. Null otherwise. */
  #running: AbortController | null = null;
  #isWantedAgain = false;

  constructor(
    private readonly target: experimental.GrpcUri,
    private readonly listener: experimental.ResolverListener,
    private readonly options: ChannelOptions,
  ) {}

  static getDefaultAuthority(target: experimental.GrpcUri): string {
    return target.path;
  }

  updateResolution(): void {
    this.#isWantedAgain = this.#running !== null;
    if (this.#running !== null) return;
    const { signal } = (this.#running = new AbortController());
    void this.#resolve(signal).then((result) => {
      if (signal.aborted) return;
      const isAccepted = this.listener(result, {}, null, '');
      setTimeout(() => {
        if (signal.aborted) return;
        this.#running = null;
        if (this.#isWantedAgain || !isAccepted) this.updateResolution();
      }, MIN_INTERVAL_MS).unref();
    });
  }

  /**
   * Cancels the current lookup. The resolver must remain usable, because grpc-js also calls this
   * method when a channel becomes idle, and uses the same resolver again later.
   */
  destroy(): void {
    this.#running?.abort();
    this.#running = null;
  }

  #inOrder(hosts: readonly string[]): readonly string[] {
    const first: unknown = this.options[FIRST_ADDRESS];
    if (typeof first !== 'number') return hosts;
    const sorted = hosts.toSorted();
    return [...sorted.splice(first % sorted.length), ...sorted];
  }

  #resolve(signal: AbortSignal): Promise<Result> {
    const { host = '', port = 0 } = experimental.splitHostPort(this.target.path) ?? {};
    const newSignal = this.options[SOCKET_SIGNAL] as (() => AbortSignal) | undefined;
    const toAddress = (host: string) => ({
      host,
      port,
      get signal() {
        // grpc-js can dial after it was closed, and Node.js would ignore the aborted signal.
        const socketSignal = newSignal?.();
        socketSignal?.throwIfAborted();
        return socketSignal;
      },
    });
    return resolveHost(host, signal).then(
      (hosts) =>
        experimental.statusOrFromValue(
          this.#inOrder(hosts).map((host) => ({ addresses: [toAddress(host)] })),
        ),
      ({ message: details }: Error) =>
        experimental.statusOrFromError({
          code: status.UNAVAILABLE,
          details,
          metadata: new Metadata(),
        }),
    );
  }
}
