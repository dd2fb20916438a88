import type { CallContext } from '../../rpc/handlers.js';
import type { Interceptor } from './chain.js';

/** The metadata key in which etcd's clients send their API version, such as `3.7`. */
export const CLIENT_API_VERSION = 'client-api-version';
/**
 * The maximum number of versions that are counted separately. A limit is needed because clients can
 * send any version string, and each distinct string takes memory. Further versions and malformed
 * strings are counted as `other`.
 */
const MAX_VERSIONS = 100;
const VERSION = /^[\w.+-]{1,32}$/;

/** The number of calls for each API version that clients have reported. Used for the metrics. */
export type ClientRequests = ReadonlyMap<
  string,
  { readonly unary: number; readonly stream: number }
>;

export class ClientVersions {
  readonly requests = new Map<string, { unary: number; stream: number }>();

  readonly interceptor: Interceptor = (_method, next) => (exchange) => {
    this.count(exchange.call, 'unary');
    next(exchange);
  };

  count(call: CallContext, type: 'unary' | 'stream'): void {
    const version = call.metadata(CLIENT_API_VERSION) ?? 'unknown';
    const known = this.requests.get(version);
    if (known) {
      known[type]++;
    } else {
      const isListed = this.requests.size < MAX_VERSIONS && VERSION.test(version);
      const name = isListed ? version : 'other';
      const counts = this.requests.get(name) ?? { unary: 0, stream: 0 };
      this.requests.set(name, { ...counts, [type]: counts[type] + 1 });
    }
  }
}
