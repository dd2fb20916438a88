import { AlarmType, MaintenanceService } from '../rpc/generated/etcdserverpb.js';
import { Status } from '../rpc/status.js';
import { ClusterClient, type ClusterClientOptions } from './cluster-client.js';
import { ClientError } from './errors.js';
import { type ChannelSecurity, GrpcChannel } from './grpc-channel.js';
import { nameIn } from './messages.js';
import { sourceOf, type TlsOptions } from './tls-options.js';

export interface RemoteClientOptions extends ClusterClientOptions {
  /** `host:port`, `http://host:port` or `https://host:port`, at least one. */
  readonly endpoints: readonly string[];
  /** For https endpoints, and for endpoints without a scheme. */
  readonly tls?: TlsOptions | null;
}

/** A client over the network. */
export class RemoteClient extends ClusterClient {
  /** Connects at the first call. @throws ClientError CLIENT_BAD_ENDPOINT */
  constructor({ endpoints, tls = null, ...options }: RemoteClientOptions) {
    const security = tls && securityOf(tls);
    super(
      endpoints.map((endpoint) => new GrpcChannel(endpoint, security)),
      options,
    );
  }
}

function securityOf(tls: TlsOptions): ChannelSecurity {
  return {
    source: sourceOf(tls),
    verifies: tls.insecureSkipVerify !== true,
    serverName: tls.serverName,
  };
}

/** The health of one endpoint. */
export interface Health {
  readonly endpoint: string;
  readonly healthy: boolean;
  /** Milliseconds, with fractions. */
  readonly tookMs: number;
  /** Null when healthy. */
  readonly error: ClientError | null;
}

/**
 * Checks a member with a linearizable read, as `etcdctl endpoint health`. "Permission denied" also
 * proves a quorum. A member of a cluster with alarms is not healthy.
 */
export async function checkHealth(
  endpoint: string,
  options: Omit<RemoteClientOptions, 'endpoints'> = {},
): Promise<Health> {
  const client = new RemoteClient({ ...options, endpoints: [endpoint] });
  const started = performance.now();
  try {
    await client.get('health').catch((thrown: unknown) => {
      if (!(thrown instanceof ClientError) || thrown.status !== Status.PERMISSION_DENIED) {
        throw thrown;
      }
    });
    const tookMs = performance.now() - started;
    const { alarms } = await client.call(
      MaintenanceService.Alarm,
      {},
      { isIdempotent: true, requireLeader: false },
    );
    const active = alarms.map(({ alarm }) => `${nameIn(AlarmType, alarm)} `).join('');
    const error =
      active === ''
        ? null
        : new ClientError('CLIENT_REJECTED', `Active Alarm(s): ${active}`, { endpoint });
    return { endpoint, healthy: error === null, tookMs, error };
  } catch (thrown) {
    if (!(thrown instanceof ClientError)) throw thrown;
    return { endpoint, healthy: false, tookMs: performance.now() - started, error: thrown };
  } finally {
    client.close();
  }
}
