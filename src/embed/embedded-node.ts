import { EventEmitter } from 'node:events';
import { SERVER_STOPPED } from '../api/errors.js';
import { LocalChannel, LocalServices } from '../api/local-channel.js';
import { ClusterClient, type ClusterClientOptions } from '../client/cluster-client.js';
import {
  type Coordinator,
  type CoordinatorOptions,
  createCoordinator,
} from '../coordination/coordinator.js';
import { BootClock } from '../lib/clock.js';
import { asError } from '../lib/errors.js';
import { formatPaddedId } from '../lib/ids.js';
import { type Logger, silentLogger } from '../lib/logger.js';
import { onAbort } from '../lib/on-abort.js';
import { MemberError } from '../member/errors.js';
import { identityAtStart, prepareDataDir } from '../server/data-directory.js';
import { type Server, startServer } from '../server/server.js';
import { NodeError } from './errors.js';
import { nodeConfig, type NodeOptions } from './node-options.js';
import { type LeaderChange, Leaderless, leaderOf, watchLeader } from './readiness.js';

/** The events of an embedded node. */
export interface NodeEvents {
  /** The leader or the term has changed, or there is no leader. */
  leader: [change: LeaderChange];
  /** The member has stopped after an error, such as a failed disk. Close the node. */
  failed: [error: NodeError];
}

export interface AsUser {
  /** Limits calls to the permissions of this user. Default: all permissions. */
  readonly user?: string | undefined;
}

const READY_TIMEOUT_MS = 30_000;
/** Longer timers fire immediately in Node.js. */
const MAX_TIMER_MS = 2 ** 31 - 1;
/** Time after shutdownGraceMs before `close` gives up. */
const STOP_MARGIN_MS = 10_000;

export interface NodeParts {
  readonly name: string;
  readonly server: Server;
  readonly maxRequestBytes: number;
  readonly shutdownGraceMs: number;
  readonly logger: Logger;
}

/** A member of a cluster in this process. Created by startNode. */
export class EmbeddedNode extends EventEmitter<NodeEvents> implements AsyncDisposable {
  readonly name: string;
  /** 16 hexadecimal digits. */
  readonly id: string;
  readonly clusterId: string;
  /** The URLs for other clients. Empty without a client port. */
  readonly clientUrls: readonly string[];
  readonly #parts: NodeParts;
  readonly #clock = new BootClock();
  /** Aborted, with the reason, when the member has failed or the node is closed. */
  readonly #stopped = new AbortController();
  readonly #services: LocalServices;
  readonly #leaderless: Leaderless;
  /** The channels of open coordinators and clients. */
  readonly #open = new Map<LocalChannel, { close(): unknown }>();
  #closing: Promise<void> | null = null;

  constructor(parts: NodeParts) {
    super();
    const { server, name, logger, maxRequestBytes } = parts;
    this.#parts = parts;
    this.name = name;
    this.id = formatPaddedId(server.member.memberId);
    this.clusterId = formatPaddedId(server.member.clusterId);
    this.clientUrls = server.clientUrls;
    this.#services = new LocalServices(server.tables, maxRequestBytes, logger);
    this.#leaderless = new Leaderless(server, this.#clock);
    void watchLeader(server.member, (change) => {
      this.#leaderless.onLeaderChange(change);
      // In a separate turn of the event loop, so that an error in a listener does not affect the
      // member.
      setImmediate(() => this.emit('leader', change));
    });
  }

  /**
   * Resolves when there is a leader and this member has caught up with it.
   * @param options.timeoutMs default: 30 seconds
   * @throws NodeError NODE_NOT_READY, NODE_CLOSED or NODE_FAILED, or the reason of the signal
   */
  async ready(
    options: { readonly timeoutMs?: number; readonly signal?: AbortSignal } = {},
  ): Promise<void> {
    const { timeoutMs = READY_TIMEOUT_MS, signal } = options;
    const late = AbortSignal.timeout(Math.min(timeoutMs, MAX_TIMER_MS));
    const over = AbortSignal.any([this.#stopped.signal, late, ...(signal ? [signal] : [])]);
    over.throwIfAborted();
    const client = this.client();
    const caughtUp = async (): Promise<void> => {
      await this.#parts.server.ready;
      // A linearizable read waits for everything that was committed before.
      await client.get(
        '\0',
        { keysOnly: true },
        { signal: over, timeoutMs: Infinity, waitForReady: true },
      );
    };
    try {
      await Promise.race([
        caughtUp(),
        new Promise<never>((_, reject) => onAbort(over, () => reject(over.reason as Error))),
      ]);
    } catch (thrown) {
      if (over.reason === late.reason) throw this.#notReady(timeoutMs);
      throw over.aborted ? over.reason : thrown;
    } finally {
      client.close();
    }
  }

  /**
   * Creates a coordinator for locks, leases, elections, watches and keys. It is closed with the
   * node.
   *
   * @throws NodeError NODE_CLOSED
   */
  coordinator(
    options: Pick<CoordinatorOptions, 'namespace' | 'encoding' | 'defaultTimeoutMs'> & AsUser = {},
  ): Coordinator {
    const { user, ...rest } = options;
    const [channel, client] = this.#connect({ user });
    const coordinator = createCoordinator({
      ...rest,
      client,
      clock: this.#clock,
      ownsClient: true,
    });
    this.#open.set(channel, coordinator);
    return coordinator;
  }

  /**
   * Creates a client for the etcd API. It is closed with the node.
   *
   * @throws NodeError NODE_CLOSED
   */
  client(options: Pick<ClusterClientOptions, 'commandTimeoutMs'> & AsUser = {}): ClusterClient {
    return this.#connect(options)[1];
  }

  /** The status of the member. IDs are 16 hexadecimal digits. */
  status() {
    const { member } = this.#parts.server;
    const { role, term, revision, commitIndex, lastApplied, dbSizeBytes } = member.status();
    return {
      id: this.id,
      name: this.name,
      clusterId: this.clusterId,
      role,
      term,
      /** The member has failed, or the node has been closed. */
      isStopped: member.isStopped,
      /** Null: no leader. */
      leader: leaderOf(member).id,
      revision,
      commitIndex,
      appliedIndex: lastApplied,
      dbSizeBytes,
      /** A member has no name until its first start. */
      members: member.members().map(({ id, name, peerURLs, clientURLs }) => ({
        id: formatPaddedId(id),
        name,
        peerUrls: peerURLs,
        clientUrls: clientURLs,
      })),
    };
  }

  /**
   * Transfers the leadership and resolves when this member is not the leader any more.
   * @param target id or name of a member. Default: the member with the most complete log
   * @throws MemberError MEMBER_NOT_LEADER, MEMBER_BAD_TRANSFEREE or MEMBER_TIMEOUT
   */
  async transferLeadership(target?: string): Promise<void> {
    const { member } = this.#parts.server;
    if (target === undefined) return member.transferLeadership();
    const record = member
      .members()
      .find(({ id, name }) => name === target || formatPaddedId(id) === target);
    if (record !== undefined || !member.isLeader) {
      return member.transferLeadership(record?.id ?? 0n);
    }
    const names = member.members().map(({ name, id }) => name || formatPaddedId(id));
    throw new MemberError(
      'MEMBER_BAD_TRANSFEREE',
      `there is no member ${target}; there are ${names.join(', ')}`,
    );
  }

  /**
   * Closes all coordinators and clients, transfers the leadership, and stops the member. Can be
   * called several times.
   * @throws NodeError NODE_CLOSE_TIMEOUT when the member does not stop in time
   */
  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Called by startNode when the member has failed. */
  fail(error: Error): void {
    const failure = new NodeError(
      'NODE_FAILED',
      `member ${this.name} has stopped: ${error.message}`,
      { cause: error },
    );
    this.#stopped.abort(failure);
    for (const channel of this.#open.keys()) channel.cutOff(SERVER_STOPPED);
    setImmediate(() => this.emit('failed', failure));
  }

  #notReady(timeoutMs: number): NodeError {
    const { leaderId, lastApplied, commitIndex } = this.#parts.server.member.status();
    const why =
      leaderId === null
        ? `no leader, ${this.#leaderless.explain()}`
        : `it has applied ${lastApplied} entries of at least ${commitIndex}`;
    return new NodeError('NODE_NOT_READY', `not ready within ${timeoutMs} ms: ${why}`);
  }

  #connect({ user, ...options }: ClusterClientOptions & AsUser): [LocalChannel, ClusterClient] {
    if (this.#closing) throw new NodeError('NODE_CLOSED', `node ${this.name} is closed`);
    const channel: LocalChannel = new LocalChannel({
      endpoint: this.name,
      clock: this.#clock,
      services: () => this.#services,
      caller: user === undefined ? undefined : { user, revision: null },
      whyNoLeader: () => this.#leaderless.explain(),
      onClosed: () => this.#open.delete(channel),
    });
    const client = new ClusterClient([channel], { ...options, clock: this.#clock });
    this.#open.set(channel, client);
    return [channel, client];
  }

  async #close(): Promise<void> {
    const { server, shutdownGraceMs } = this.#parts;
    this.#stopped.abort(new NodeError('NODE_CLOSED', `node ${this.name} is closed`));
    // Coordinators revoke their leases while the member is still running.
    await Promise.all([...this.#open.values()].map(async (open) => open.close()));
    const timeoutMs = shutdownGraceMs + STOP_MARGIN_MS;
    let timer: NodeJS.Timeout | undefined;
    const timedOut = new Promise<never>((_resolve, reject) => {
      const message =
        `member ${this.name} has not stopped within ${timeoutMs} ms; ` +
        'its data directory stays locked';
      timer = setTimeout(() => reject(new NodeError('NODE_CLOSE_TIMEOUT', message)), timeoutMs);
    });
    await Promise.race([server.stop(), timedOut]).finally(() => clearTimeout(timer));
  }
}

/**
 * Starts a member of a cluster in this process. Resolves when the member runs, but it may not have
 * a leader yet: see EmbeddedNode.ready. A process can have several nodes.
 * @throws ConfigError, ListenError, STORAGE_LOCKED when the data directory is in use,
 *   STORAGE_DAMAGE, or the reason of `signal`
 */
export async function startNode({
  logger = silentLogger,
  signal,
  ...options
}: NodeOptions): Promise<EmbeddedNode> {
  const { config, warnings } = nodeConfig(options);
  signal?.throwIfAborted();
  await identityAtStart(config); // report errors before anything is created
  prepareDataDir(config.dataDir, 'dataDir');
  for (const warning of warnings) logger.warn({ detail: warning }, 'suspicious configuration');

  let failure: Error | null = null;
  let node: EmbeddedNode | null = null;
  const onFailure = (error: Error): void => {
    failure = error;
    node?.fail(error);
  };
  const server = await startServer(config, logger, { onFailure, signal });
  const { name, maxRequestBytes, shutdownGraceMs } = config;
  const started = new EmbeddedNode({ name, server, maxRequestBytes, shutdownGraceMs, logger });
  node = started;
  if (failure !== null) started.fail(failure);
  const closed = (thrown: unknown): void =>
    logger.error({ err: asError(thrown) }, 'failed to close the node');
  if (signal) onAbort(signal, () => void started.close().catch(closed));
  return started;
}
