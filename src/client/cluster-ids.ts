import { formatId } from '../lib/ids.js';
import { emitProcessWarning, type Logger } from '../lib/logger.js';

/** The client warns when the cluster ID has differed this often between consecutive responses. */
const MAX_SWITCHES = 3;

const WARNING =
  'the endpoints belong to different clusters, so calls see different data; ' +
  'run `raftkv status` with the same endpoints';

/**
 * Warns if the endpoints keep answering for different clusters. It refuses no call, because a
 * restore or a repair also changes the cluster ID, at one endpoint after the other.
 */
export class ClusterIds {
  readonly #byEndpoint = new Map<string, bigint>();
  #latest = 0n;
  /** Counted since an endpoint last changed its cluster ID. */
  #switches = 0;

  /** @param logger default: a process warning */
  constructor(private readonly logger: Logger | undefined) {}

  /** Called for each response of a member that has a leader. */
  record(endpoint: string, clusterId: bigint): void {
    if (clusterId === 0n) return; // a proxy may send no header
    if (this.#byEndpoint.get(endpoint) !== clusterId) {
      this.#byEndpoint.set(endpoint, clusterId);
      this.#switches = 0;
    } else if (clusterId !== this.#latest && ++this.#switches === MAX_SWITCHES) {
      this.#warn();
    }
    this.#latest = clusterId;
  }

  #warn(): void {
    const clusters = [...this.#byEndpoint].map(
      ([endpoint, id]) => `${formatId(id)} at ${endpoint}`,
    );
    if (this.logger) this.logger.warn({ clusters }, WARNING);
    else emitProcessWarning(`${WARNING}: ${clusters.join(', ')}`, 'RAFTKV_CLIENT');
  }
}
