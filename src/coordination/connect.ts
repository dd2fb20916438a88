import { RemoteClient } from '../client/remote-client.js';
import type { TlsOptions } from '../client/tls-options.js';
import type { Login } from '../client/types.js';
import { type Coordinator, createCoordinator } from './coordinator.js';
import type { Encoding } from './types.js';

export interface ConnectOptions {
  /** `host:port`, `http://host:port` or `https://host:port`, at least one. */
  readonly endpoints: readonly string[];
  /** For https endpoints, and for endpoints without a scheme. */
  readonly tls?: TlsOptions;
  /** The user, if authentication is enabled. */
  readonly auth?: Login;
  /** A prefix for all keys. Returned keys do not contain it. */
  readonly namespace?: string;
  /** The encoding of values, if a call does not set it. Default: `utf8`. */
  readonly encoding?: Encoding;
  /** The default timeout of calls, and of `connect` itself. Default: 5000. */
  readonly defaultTimeoutMs?: number;
  /** Timeout for connecting to one endpoint. Default: 2000. */
  readonly dialTimeoutMs?: number;
  /** Aborts `connect`. Has no effect on a connected coordinator. */
  readonly signal?: AbortSignal;
}

/**
 * Connects to a cluster. Resolves when one endpoint has answered. Rejects with CLIENT_UNREACHABLE
 * if none can be connected in time, and with CLIENT_BAD_ENDPOINT if an endpoint is invalid.
 */
export async function connect(options: ConnectOptions): Promise<Coordinator> {
  const { namespace, encoding, defaultTimeoutMs, signal, ...connection } = options;
  const client = new RemoteClient(connection);
  const coordinator = createCoordinator({
    client,
    ownsClient: true,
    namespace,
    encoding,
    defaultTimeoutMs,
  });
  try {
    await coordinator.status({ signal });
    return coordinator;
  } catch (thrown) {
    await coordinator.close();
    throw thrown;
  }
}
