import { is, isObject, rule, type Rules } from '../lib/options.js';
import { CLUSTER_CLIENT, ClusterClient, type ClusterClientOptions } from './cluster-client.js';
import { checkOptions } from './errors.js';
import { GrpcChannel } from './grpc-channel.js';
import { TLS, type TlsOptions } from './tls-options.js';

/** The options of {@link RemoteClient}. */
export interface RemoteClientOptions extends ClusterClientOptions {
  /**
   * The addresses of one or more members, each as `host:port`, `http://host:port` or
   * `https://host:port`.
   */
  readonly endpoints: readonly string[];
  /** The TLS settings. They apply to https endpoints and to endpoints without a scheme. */
  readonly tls?: TlsOptions | null;
}

export const REMOTE_CLIENT: Rules<RemoteClientOptions> = {
  endpoints: is.array,
  tls: rule('an object', (value) => value === null || isObject(value)),
  ...CLUSTER_CLIENT,
};

/**
 * A client for the etcd API over the network.
 *
 * @example
 * ```ts
 * const client = new RemoteClient({ endpoints: ['127.0.0.1:2379'] });
 * const { kvs } = await client.get('jobs/', { rangeEnd: prefixEnd('jobs/') });
 * client.close();
 * ```
 */
export class RemoteClient extends ClusterClient {
  /**
   * Creates the client. It does not connect until the first call is made.
   * @throws {@link ClientError} `CLIENT_BAD_ENDPOINT` or `CLIENT_BAD_ARGUMENT`
   */
  constructor(options: RemoteClientOptions) {
    checkOptions('RemoteClient', options, REMOTE_CLIENT);
    const { endpoints = [], tls = null, ...others } = options;
    checkOptions('tls', tls ?? {}, TLS);
    super(
      endpoints.map((endpoint) => new GrpcChannel(endpoint, tls)),
      others,
    );
  }
}
