import { REMOTE_CLIENT, RemoteClient } from '../client/remote-client.js';
import type { TlsOptions } from '../client/tls-options.js';
import type { Login } from '../client/types.js';
import { SystemClock } from '../lib/clock.js';
import { is, type Rules } from '../lib/options.js';
import { checkArgument, checkOptions } from './arguments.js';
import { COORDINATOR, type CoordinatorOptions } from './context.js';
import { type Coordinator, createCoordinator } from './coordinator.js';
import { coordinatorLogger } from './logger.js';

/** The options of {@link connect}. `defaultTimeoutMs` also applies to the `connect` call itself. */
export interface ConnectOptions extends CoordinatorOptions {
  /**
   * One or more addresses, each in the form `host:port`, `http://host:port` or `https://host:port`.
   */
  readonly endpoints: readonly string[];
  /** The TLS settings. They apply to https endpoints and to endpoints without a scheme. */
  readonly tls?: TlsOptions;
  /** The credentials to log in with if authentication is enabled. */
  readonly auth?: Login;
  /** Timeout for connecting to one endpoint, in milliseconds. Default: 2000. */
  readonly dialTimeoutMs?: number;
  /** Aborts `connect`. Has no effect on a connected coordinator. */
  readonly signal?: AbortSignal;
}

const CONNECT: Rules<ConnectOptions> = {
  endpoints: REMOTE_CLIENT.endpoints,
  tls: REMOTE_CLIENT.tls,
  auth: REMOTE_CLIENT.auth,
  dialTimeoutMs: REMOTE_CLIENT.dialTimeoutMs,
  signal: is.signal,
  ...COORDINATOR,
};

/**
 * Connects to a cluster of raftkv or etcd. Resolves when one endpoint has answered.
 *
 * @throws {@link ClientError} `CLIENT_UNREACHABLE` if no endpoint can be reached in time;
 *   `CLIENT_BAD_ENDPOINT` if an endpoint is invalid
 * @throws {@link CoordinationError} `COORDINATION_BAD_ARGUMENT` for an unknown option
 * @example
 * ```ts
 * const coordinator = await connect({ endpoints: ['127.0.0.1:2379'] });
 * await coordinator.put('greeting', 'hello');
 * await coordinator.close();
 * ```
 */
export async function connect(options: ConnectOptions): Promise<Coordinator> {
  checkArgument('the options of connect', options, is.object);
  checkOptions('connect', options, CONNECT);
  const { namespace, defaultTimeoutMs, closeGraceMs, logger, signal, ...connection } = options;
  const coordinator = createCoordinator({
    client: new RemoteClient({
      ...connection,
      logger: coordinatorLogger(new SystemClock(), logger),
    }),
    ownsClient: true,
    namespace,
    defaultTimeoutMs,
    closeGraceMs,
    logger,
  });
  try {
    await coordinator.status({ signal });
    return coordinator;
  } catch (thrown) {
    await coordinator.close();
    throw thrown;
  }
}
