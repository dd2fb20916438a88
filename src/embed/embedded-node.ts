import { EventEmitter } from 'node:events';
import { resolve } from 'node:path';
import { ClusterClient, type ClusterClientOptions } from '../client/cluster-client.js';
import { toClientError } from '../client/errors.js';
import { ConfigError } from '../config/errors.js';
import type { ServerConfig } from '../config/server-config.js';
import { CLOSE, type CloseOptions, Closing } from '../coordination/closing.js';
import { COORDINATOR, type CoordinatorOptions } from '../coordination/context.js';
import { type Coordinator, createCoordinator } from '../coordination/coordinator.js';
import { isAwaitedByOwnWork } from '../coordination/self-waits.js';
import type { Call } from '../coordination/types.js';
import { BootClock } from '../lib/clock.js';
import { CLOSE_MARGIN_MS } from '../lib/limits.js';
import { LOGGER, type Logger, silentLogger, toLogger } from '../lib/logger.js';
import { onAbort } from '../lib/on-abort.js';
import { is, isObject, optionsCheck, rule, type Rules } from '../lib/options.js';
import { NodeError } from './errors.js';
import { checkFrameworks } from './frameworks.js';
import { LinkChannel } from './link-channel.js';
import { MemberLink } from './member-link.js';
import {
  type MemberPlan,
  nodeConfig,
  type NodeOptions,
  type SharedNodeOptions,
  toSharedOptions,
} from './node-options.js';
import { METRICS } from './protocol.js';
import { shareNode } from './shared-nodes.js';
import type { NodeStatus } from './status.js';
import { temporaryDirectory } from './temporary-directory.js';
import { warningLogger } from './warning-logger.js';

/** The events of an embedded node. */
export interface NodeEvents {
  /**
   * The member has stopped after an error, such as a failed disk, or its thread has crashed. The
   * error has the code NODE_FAILED and a `cause`. Close the node.
   *
   * If there is no listener and the node is not closing, the error is thrown as an uncaught
   * exception, which ends the process.
   */
  failed: [error: NodeError];
}

/** Selects the permissions of a client or a coordinator. */
export interface AsUser {
  /**
   * While authentication is enabled, calls have only the permissions of this user. If the property
   * is omitted, calls have all permissions. Passing `undefined` or the empty string is an error, so
   * that an accidentally missing user name cannot grant all permissions.
   */
  readonly user?: string;
}

const checkOptions = optionsCheck((problem) => new ConfigError(problem));

const READY: Rules<Call> = { timeoutMs: is.number, signal: is.signal };

const USER = is.defined(
  rule(
    'the name of a user (omit the option to get all permissions)',
    (value) => typeof value === 'string' && value !== '',
  ),
);

/** Events that users may expect. Without an error, a listener would silently never be called. */
const MISSING_EVENTS = new Map([
  ['leader', 'to select one process for some work, use coordinator.lead'],
  ['membership', 'read node.status().members, or the log'],
]);

const READY_TIMEOUT_MS = 30_000;
const METRICS_TIMEOUT_MS = 5_000;
/**
 * How long a call waits for another process to take the member over, unless the call's own timeout
 * is shorter.
 */
const TAKEOVER_TIMEOUT_MS = 60_000;

/**
 * The handle through which an application uses its member of the cluster. It is created by
 * {@link startNode}. The member runs in a worker thread, either in this process or in another
 * process that uses the same data directory.
 */
export class EmbeddedNode extends EventEmitter<NodeEvents> implements AsyncDisposable {
  readonly #link: MemberLink;
  readonly #stopTimeoutMs: number;
  readonly #applicationLogger: Logger | undefined;
  readonly #clock = new BootClock();
  /** Aborted when the member has failed or `close` has ended. The abort reason says which. */
  readonly #stopped = new AbortController();
  /** Aborting it makes the next `startNode` create a new node. */
  readonly #shared: AbortController;
  /** Maps each open client to the coordinator that owns it, or to null if it has no coordinator. */
  readonly #open = new Map<ClusterClient, Coordinator | null>();
  /** The jobs, assignments and elections that were open at the last call of `startNode`. */
  #replaceable: readonly [string, Closing][] = [];
  #closing: Promise<void> | null = null;
  #phase: 'open' | 'closingCoordinators' | 'stoppingMember' | 'closed' = 'open';
  #isForced = false;

  /** @internal */
  constructor(
    link: MemberLink,
    shutdownGraceMs: number,
    shared: AbortController,
    logger: Logger | undefined,
  ) {
    super();
    this.#applicationLogger = logger;
    this.#link = link;
    this.#stopTimeoutMs = shutdownGraceMs + CLOSE_MARGIN_MS;
    this.#shared = shared;
    link.isWorking = () => this.#closings().some(({ hasFiniteWork }) => hasFiniteWork);
    link.on('failed', (error) => this.#onFailed(error));
    (this as EventEmitter).on('newListener', (event: string) => {
      const advice = MISSING_EVENTS.get(event);
      if (advice) throw new ConfigError(`a node has no event ${event}; ${advice}`);
    });
  }

  /** The name of the member. */
  get name(): string {
    return this.status().name;
  }

  /**
   * The id of the member, as 16 hexadecimal digits. In a self-managed cluster, the id changes if
   * this replica is removed from the cluster and later joins again.
   */
  get id(): string {
    return this.status().id;
  }

  /** The id of the cluster: 16 hexadecimal digits. A repair changes it. */
  get clusterId(): string {
    return this.status().clusterId;
  }

  /**
   * The URLs at which the member serves clients over the network. They contain the ports that were
   * actually bound. The list is empty if the option `listenClientUrls` is not set.
   */
  get clientUrls(): readonly string[] {
    return this.#link.state.clientUrls;
  }

  /**
   * Resolves when there is a leader and this member has caught up with it. The default of
   * `timeoutMs` is 30 seconds.
   * @throws NodeError NODE_NOT_READY, NODE_CLOSED or NODE_FAILED; ConfigError for an unknown
   *   option; or the reason of the signal
   */
  async ready(options: Call = {}): Promise<void> {
    checkOptions('ready', options, READY);
    const { timeoutMs = READY_TIMEOUT_MS, signal } = options;
    const ended = new AbortController();
    const over = AbortSignal.any([this.#stopped.signal, ended.signal, ...(signal ? [signal] : [])]);
    over.throwIfAborted();
    void this.#clock.sleep(timeoutMs, over).then(() => ended.abort(this.#notReady(timeoutMs)));
    const client = this.client();
    onAbort(client.closed, () => ended.abort(this.#closedError()));
    try {
      await this.#link.until(() => this.#link.state.isReady, Infinity, over);
      // Use a linearizable read, which completes only when this member has applied everything that
      // was committed before the read.
      const call = { signal: over, timeoutMs: Infinity, waitForReady: true };
      await client.get('\0', { keysOnly: true }, call);
    } catch (thrown) {
      // This error may end the process, which must not happen during the member's hand-over.
      if (client.closed.aborted) await this.#closing?.catch(() => undefined);
      throw over.aborted ? over.reason : thrown;
    } finally {
      ended.abort(null);
      client.close();
    }
  }

  /**
   * Creates a coordinator for locks, leases, elections, watches and keys. Create one and share it,
   * because each coordinator stays in memory until it is closed or the node is closed. A
   * coordinator renews its leases in the application's thread, so an application that hangs loses
   * its locks.
   *
   * A coordinator that is created during {@link close} is already closing. Running work can use it,
   * but it starts no jobs, assignments or elections.
   *
   * @throws NodeError NODE_CLOSED, or ConfigError for an unknown option or an invalid `user`
   */
  coordinator(options: CoordinatorOptions & AsUser = {}): Coordinator {
    checkOptions('coordinator', options, { ...COORDINATOR, user: USER });
    const { user, logger = this.#applicationLogger, ...rest } = options;
    const client = this.#connect(user);
    const coordinator = createCoordinator({
      ...rest,
      logger,
      client,
      clock: this.#clock,
      ownsClient: true,
    });
    for (const [id, closing] of this.#replaceable) {
      coordinator.context.participants.set(id, closing);
    }
    this.#open.set(client, coordinator);
    if (this.#phase !== 'open') this.#closeLate(coordinator.context.closing);
    return coordinator;
  }

  /**
   * A hot reload calls `startNode` again and creates a new coordinator. Its jobs must then replace
   * the jobs of the old code.
   * @internal
   */
  onStartNode(): void {
    const all = this.#coordinators().flatMap(({ context }) => [...context.participants]);
    this.#replaceable = all.filter(([, { begun }]) => !begun.aborted);
  }

  #coordinators(): Coordinator[] {
    return [...this.#open.values()].filter((coordinator) => coordinator !== null);
  }

  #closings(): Closing[] {
    return this.#coordinators().map(({ context }) => context.closing);
  }

  /**
   * Creates a client for the etcd API. Closing the node also closes the client.
   *
   * @throws NodeError NODE_CLOSED, or ConfigError for an unknown option or an invalid `user`
   */
  client(options: Pick<ClusterClientOptions, 'commandTimeoutMs'> & AsUser = {}): ClusterClient {
    checkOptions('client', options, { commandTimeoutMs: is.number, user: USER });
    const { user, ...rest } = options;
    return this.#connect(user, rest);
  }

  /**
   * The status that the member last reported. The member reports a new leader at once, and other
   * changes ten times a second.
   */
  status(): NodeStatus {
    return this.#link.state.status;
  }

  /**
   * Returns the metrics of the member in the text format of Prometheus, so that the application can
   * serve them on its own endpoint. Process metrics are left out, because they could collide with
   * those that the application exports. This method works even if the cluster has no leader.
   *
   * @throws NodeError NODE_CLOSED or NODE_FAILED; ClientError while another process takes the
   *   member over, or if the member does not answer within 5 seconds
   */
  async metrics(): Promise<string> {
    const { signal } = this.#stopped;
    const channel = new LinkChannel(this.#link, { endpoint: this.name, clock: this.#clock });
    const call = { path: METRICS, timeoutMs: METRICS_TIMEOUT_MS, signal };
    try {
      return (await channel.unary(call, Buffer.alloc(0))).toString();
    } catch (thrown) {
      signal.throwIfAborted();
      if (this.#phase === 'stoppingMember' && !this.#link.connection) throw this.#closedError();
      throw toClientError(thrown, this.name);
    }
  }

  /**
   * Closes the node. It first closes all coordinators, each of which waits for its running work
   * (see {@link Coordinator.close}), and then closes all clients. If the member runs in this
   * process, the member then transfers its leadership and stops. If another process uses the same
   * data directory, that process takes the member over. It is safe to call this method more than
   * once. The other methods of the node work until the member has stopped.
   *
   * If the majority needs this member, it stays for up to 15 seconds while other replicas finish
   * their work, even with `force`.
   * @throws NodeError NODE_CLOSE_TIMEOUT when the member does not stop in time
   */
  close(options?: CloseOptions): Promise<void> {
    checkOptions('close', options, CLOSE);
    this.#isForced ||= options?.force === true;
    this.#closing ??= this.#close();
    if (this.#isForced) void this.#closeCoordinators();
    return this.#isForced ? this.#closing : this.#unlessOwnWork(this.#closing);
  }

  async #unlessOwnWork(closing: Promise<void>): Promise<void> {
    const contexts = this.#coordinators().map(({ context }) => context);
    if (!(await isAwaitedByOwnWork(contexts))) return closing;
    closing.catch((err: unknown) => this.#link.logger.error({ err }, 'failed to close the node'));
  }

  /** The same as {@link close}, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #onFailed(cause: Error): void {
    const message = `member ${this.name} has stopped: ${cause.message}`;
    const failure = new NodeError('NODE_FAILED', message, { cause });
    this.#stopped.abort(failure);
    this.#shared.abort();
    // Emit in a separate turn, so that a listener that throws cannot affect a call in progress.
    setImmediate(() => {
      const hasListener = this.emit('failed', failure);
      if (!hasListener && this.#phase === 'open') throw failure;
    });
  }

  #closedError(): NodeError {
    return new NodeError('NODE_CLOSED', `node ${this.name} is closed`);
  }

  #notReady(timeoutMs: number): NodeError {
    const { whyNoLeader, status } = this.#link.state;
    const why =
      whyNoLeader === null
        ? `the member has applied only ${status.appliedIndex} of at least ` +
          `${status.commitIndex} committed entries`
        : `there is no leader; ${whyNoLeader}`;
    return new NodeError('NODE_NOT_READY', `not ready within ${timeoutMs} ms: ${why}`);
  }

  #connect(user: string | undefined, options?: ClusterClientOptions): ClusterClient {
    if (this.#phase === 'closed') throw this.#closedError();
    const clock = this.#clock;
    const channel = new LinkChannel(this.#link, { endpoint: this.name, clock, user });
    const client = new ClusterClient([channel], {
      ...options,
      dialTimeoutMs: TAKEOVER_TIMEOUT_MS,
      clock,
    });
    this.#open.set(client, null);
    onAbort(client.closed, () => this.#open.delete(client));
    return client;
  }

  async #closeCoordinators(): Promise<void> {
    const group = this.#closings();
    Closing.join(group);
    await Promise.all(group.map((closing) => closing.close({ force: this.#isForced })));
  }

  /** Closes a new coordinator at once, so that its work cannot postpone `close` forever. */
  #closeLate(closing: Closing): void {
    const group = this.#closings();
    Closing.join(this.#phase === 'stoppingMember' ? [closing, this.#untilStopped()] : group);
    void closing.close({ force: this.#isForced });
  }

  /** Keeps the reads and writes of its group available until the member has stopped. */
  #untilStopped(): Closing {
    const settings = { clock: this.#clock, logger: silentLogger, graceMs: 0 };
    const closing = new Closing(settings, 'the node', () => undefined);
    closing.waitFor({ name: this.name }, this.#stopped.signal);
    return closing;
  }

  async #close(): Promise<void> {
    this.#phase = 'closingCoordinators';
    this.#shared.abort();
    this.#link.announceClose();
    // Close the coordinators before the clients. A coordinator waits for its running work, which
    // may still use a client, and then revokes its leases.
    await this.#closeCoordinators();
    // The work may have created more coordinators, which have leases too.
    await this.#closeCoordinators();
    for (const client of this.#open.keys()) client.close();
    this.#phase = 'stoppingMember';
    const hasStopped = await this.#link.close(this.#stopTimeoutMs).finally(() => {
      this.#phase = 'closed';
      this.#stopped.abort(this.#closedError());
      for (const client of this.#open.keys()) client.close();
    });
    if (hasStopped) return;
    throw new NodeError(
      'NODE_CLOSE_TIMEOUT',
      `member ${this.name} has not stopped within ${this.#stopTimeoutMs} ms; ` +
        'its data directory stays locked',
    );
  }
}

/**
 * Starts a member of a cluster in a worker thread. Resolves when the member is running, which may
 * be before the cluster has a leader: see {@link EmbeddedNode.ready}. With the option `cluster`,
 * the call first waits, without a time limit, until the replica has joined or bootstrapped a
 * cluster.
 *
 * A data directory has one member. Processes that call `startNode` with the same directory share
 * that member, and if the process that runs the member ends, one of the others takes it over. A
 * second call with the same directory in the same process returns the same node.
 *
 * @example
 * ```ts
 * const node = await startNode({ name: 'n1', dataDir: './data' });
 * await node.ready();
 * const coordinator = node.coordinator();
 * await coordinator.put('greeting', 'hello');
 * await node.close();
 * ```
 * @throws ConfigError if the options are invalid or the directory's member is already running with
 *   different options; an error with the code LISTEN_FAILED or STORAGE_...; NodeError
 *   NODE_NOT_READY if another process runs the member and does not answer for 15 seconds; or the
 *   reason of `signal`
 */
export async function startNode(options: NodeOptions): Promise<EmbeddedNode> {
  if (!isObject(options)) {
    throw new ConfigError("startNode needs options, such as { dataDir: './data' }");
  }
  const { logger: output = warningLogger(), signal, ...others } = options;
  checkOptions('startNode', { logger: output, signal }, { logger: LOGGER, signal: is.signal });
  const logger = toLogger(output, warningLogger());
  const given = toSharedOptions(others);
  const { config } = nodeConfig(given);
  checkFrameworks(given.dataDir, logger);
  signal?.throwIfAborted();
  const plan = planMember(given, config);
  const node = await shareNode(plan.options, signal, async (shared) => {
    const link = await MemberLink.open(plan, logger, signal);
    return new EmbeddedNode(link, config.shutdownGraceMs, shared, options.logger && logger);
  });
  node.onStartNode();
  const onError = (err: Error) => logger.error({ err }, 'failed to close the node');
  if (signal) onAbort(signal, () => void node.close().catch(onError));
  return node;
}

/** @throws ConfigError if the application has not chosen where the data lives */
function planMember(given: SharedNodeOptions, config: ServerConfig): MemberPlan {
  if (given.dataDir !== undefined) {
    return { options: { ...given, dataDir: resolve(config.dataDir) }, isTemporary: false };
  }
  if (given.cluster && given.temporary) {
    const dataDir = temporaryDirectory(config, given.temporary);
    return { options: { ...given, dataDir, leaveOnStop: true }, isTemporary: true };
  }
  throw new ConfigError(
    'cluster needs either dataDir or temporary. Set dataDir to a persistent directory to ' +
      'keep the keys, and the records of once and of jobs, when all replicas stop. ' +
      "If they may be lost then, as with locks and caches, set temporary to the application's name",
  );
}
