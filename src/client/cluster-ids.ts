import { formatId } from '../lib/ids.js';
import { emitProcessWarning, type Logger } from '../lib/logger.js';

/** The client warns when the cluster ID has differed this often between consecutive responses. */
const MAX_SWITCHES = 3;
const MAX_IDS_PER_ENDPOINT = 7;

const WARNING =
  'the endpoints belong to different clusters, so calls see different data; ' +
  'run `raftkv status` with the same endpoints';

/**
 * Warns if the endpoints keep answering for different clusters. It refuses no call, because a
 * restore or a repair also changes the cluster ID, at one endpoint after the other.
 */
export class ClusterIds {
  /** The latest cluster IDs of each endpoint. A proxy can answer for several clusters in turn. */
  readonly #byEndpoint = new Map<string, readonly bigint[]>();
  #latest = 0n;
  /** Counted since an endpoint last answered with an ID that was new for it. */
  #switches = 0;

  /** @param logger default: a process warning */
  constructor(private readonly logger: Logger | undefined) {}

  /** Called for each response of a member that has a leader. */
  record(endpoint: string, clusterId: bigint): void {
    if (clusterId === 0n) return; // a proxy may send no header
    const known = this.#byEndpoint.get(endpoint) ?? [];
    if (!known.includes(clusterId)) {
      this.#byEndpoint.set(endpoint, [...known, clusterId].slice(-MAX_IDS_PER_ENDPOINT));
      this.#switches = 0;
    } else if (clusterId !== this.#latest && ++this.#switches === MAX_SWITCHES) {
      this.#warn();
    }
    this.#latest = clusterId;
  }

  #warn(): void {
    const clusters = [...this.#byEndpoint].map(
      ([endpoint, ids]) => `${ids.map(formatId).join()} at ${endpoint}`,
    );
    if (this.logger) this.logger.warn({ clusters }, WARNING);
    else emitProcessWarning(`${WARNING}: ${clusters.join(', ')}`, 'RAFTKV_CLIENT');
  }
}
