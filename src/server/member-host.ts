import { MAX_BUDGET_BYTES, MemoryBudget } from '../admission/memory-budget.js';
import { containerLimit, heapLimits, MIN_CONTAINER_BYTES, requireHeapFor } from '../config/heap.js';
import type { ServerConfig } from '../config/server-config.js';
import { toUrls } from '../config/urls.js';
import { TICK_MS, TickClock } from '../lib/clock.js';
import { CACHE_BYTES, MAX_UNFLUSHED_BYTES, MIN_FREE_BYTES } from '../lib/limits.js';
import type { Logger } from '../lib/logger.js';
import { SystemRandom } from '../lib/random.js';
import type { NewIdentity } from '../lifecycle/decision.js';
import type { MemberHost } from '../lifecycle/ports.js';
import { allUrls } from '../lifecycle/survey.js';
import type { Member } from '../member/member.js';
import type { MemberOptions } from '../member/options.js';
import { connectionLimitsOfProcess } from '../net/descriptors.js';
import { defaultRaftOptions, type RaftOptions } from '../raft/options.js';
import type { ServiceTable } from '../rpc/handlers.js';
import { ReceiveLimit } from '../rpc/receive-limit.js';
import type { openDataDirectory } from '../storage/leveldb/level-disk.js';
import type { Handshake } from '../transport/handshake.js';
import { startPeerServer } from '../transport/server.js';
import { GrpcTransport } from '../transport/transport.js';
import { logIgnoredOptions, warnOfUnknownMembers } from './ignored-options.js';
import { API, openPeerTls, TRANSPORT } from './keys.js';
import { serveClients } from './serve-clients.js';
import type { Startup } from './startup.js';

const MIN_LARGEST_REQUESTS = 16;

/** One member with its listeners. */
export interface Served {
  readonly member: Member;
  /** The gRPC services of the client API. Code in this process can call them directly. */
  readonly table: ServiceTable;
  readonly budget: MemoryBudget;
  /**
   * `clientUrls` and `httpUrls` list the URLs that the member listens on, with the ports that were
   * actually bound. Each list is empty if the member has no such listener.
   */
  readonly clientUrls: readonly string[];
  readonly httpUrls: readonly string[];
  /**
   * Resolves when the member has published its name and client URLs, and has applied all entries
   * that were committed up to that point. If a self-managed cluster is going to promote the member
   * to a voter, the promise also waits for the promotion. The promise never resolves if the member
   * is stopped first.
   */
  readonly ready: Promise<void>;
  /** The member's metrics without the process metrics, in the Prometheus text format. */
  readonly metrics: () => Promise<string>;
  /** Whether a peer has answered recently. */
  readonly reaches: (peer: bigint) => boolean;
  /** Fails the readiness checks from now on. The member keeps serving. */
  announceStop(): void;
  /** Reopens the audit log. Call this after the log file has been rotated. */
  reopenFiles(): void;
}

/** Connects a member to the clock, the disk and the network of this machine. */
export async function prepareMember(
  startup: Startup,
  directory: Awaited<ReturnType<typeof openDataDirectory>>,
  identity: NewIdentity,
  hasData: boolean,
): Promise<MemberHost<Served>> {
  const { config, logger, resources, network, secret } = startup;
  if (hasData && config.restoreFrom !== null) {
    logger.info({}, 'ignoring --restore-from, because the member has data');
  }
  if (containerLimit() < MIN_CONTAINER_BYTES) {
    const sizes = { limitBytes: containerLimit(), neededBytes: MIN_CONTAINER_BYTES };
    logger.warn(sizes, 'the memory limit is too low, the member may be killed under load');
  }
  const audit = await openAudit(config, logger);
  resources.add(() => audit?.close());
  let attached: { readonly member: Member; readonly handshake: Handshake };
  /** A member that closes its peer port loses its peers, which is no reason to warn. */
  let isClosing = false;
  const transport = new GrpcTransport({
    memberId: identity.memberId,
    logger: logger.child(TRANSPORT),
    secret,
    get tls() {
      return network.tls?.client ?? null;
    },
    get handshake() {
      return attached.handshake;
    },
    mayBeAbsent: (id) => isClosing || mayBeAbsent(attached.member, id),
  });
  resources.add(() => transport.close());

  return {
    options: memberOptions(config, identity),
    ports: {
      clock: new TickClock(),
      random: new SystemRandom(),
      disk: directory.disk,
      transport,
      peerClient: transport,
      logger,
      requireMemory: requireHeapFor,
    },
    async attach(member, handshake) {
      attached = { member, handshake };
      network.tls ??= await openPeerTls(config, allUrls(member.knownMembers.list()), logger);
    },
    setPeers: (peers) => transport.setPeers(peers),
    async serve(member, answers, signals) {
      const ignoresBootstrap = hasData && config.selfManagement === null;
      if (ignoresBootstrap) logIgnoredOptions(config, member, logger);
      const budget = clientBudget(config, member, logger.child(API));
      const peerServer = await startPeerServer(transport, {
        listenUrls: peerListenUrls(config, member),
        tls: network.tls?.server ?? null,
        handler: member.peerHandler,
        describeCluster: () => (member.members().length > 0 && answers.describe().cluster) || null,
        join: config.selfManagement ? answers : undefined,
        maxConnections: connectionLimitsOfProcess().peers,
        budget,
      });
      resources.add(() => peerServer.close());
      resources.add(async () => {
        isClosing = true;
        if (!signals.failed.aborted) await transport.announceStop(config.electionTimeoutMs / 2);
      });
      const parts = {
        member,
        budget,
        audit,
        disk: directory.meters,
        peers: transport.meters,
        ...signals,
      };
      const served = await serveClients(startup, parts);
      // Until the member has caught up, it may not know the members that were added last.
      if (ignoresBootstrap) {
        void served.ready.then(() => warnOfUnknownMembers(config, member, logger));
      }
      return {
        ...served,
        member,
        budget,
        reaches: (peer) => transport.isConnected(peer),
        reopenFiles: () => audit?.reopen(),
      };
    },
  };
}

/**
 * The URLs on which to listen for peers. If an embedded member is configured without such URLs, it
 * listens on its advertised peer URLs instead, but only if it has peers.
 */
function peerListenUrls({ listenPeerUrls }: ServerConfig, member: Member): readonly string[] {
  const members = member.members();
  if (listenPeerUrls.length > 0 || members.length <= 1) return toUrls(listenPeerUrls);
  return members.find(({ id }) => id === member.memberId)?.peerURLs ?? [];
}

/**
 * Whether a peer's absence is expected. In a self-managed cluster, learners come and go with each
 * deployment, so a learner may be absent while it is starting or stopping. The absence of a voter
 * is always a problem.
 */
function mayBeAbsent(member: Member, peer: bigint): boolean {
  const members = member.members();
  const record = members.find(({ id }) => id === peer);
  // A peer without a record is new: this member has not yet applied the entry that adds it. In a
  // self-managed cluster, such a peer may still be starting, so its absence is expected.
  if (!record) return members.some(({ management }) => management);
  const { isLearner, management, incarnation } = record;
  return isLearner && !!management && (management.isStopping || !incarnation);
}

/** Opens the audit log. Loads its module only if the log is enabled. @throws AuditFileError */
async function openAudit({ auditLog, name }: ServerConfig, logger: Logger) {
  if (auditLog === null) return null;
  const { AuditLog } = await import('../api/interceptors/audit-log.js');
  return AuditLog.open({ path: auditLog, member: name, logger });
}

/**
 * The memory budget for clients. It is a fraction of the heap, but always large enough for several
 * requests of the maximum size.
 */
function clientBudget(config: ServerConfig, member: Member, logger: Logger): MemoryBudget {
  const minBytes = MIN_LARGEST_REQUESTS * new ReceiveLimit(config.maxRequestBytes).bytes;
  return new MemoryBudget({
    limitBytes: Math.max(minBytes, Math.min(heapLimits().clientBytes, MAX_BUDGET_BYTES)),
    isAuthEnabled: () => member.auth.view.isEnabled,
    scheduler: member.scheduler,
    logger,
  });
}

/** `Required` ensures that a new option of the member cannot silently keep its default. */
function memberOptions(config: ServerConfig, identity: NewIdentity): Required<MemberOptions> {
  const { keyBytes, replyBytes, bufferScale } = heapLimits();
  const scaled = (bytes: number) => Math.floor(bufferScale * bytes);
  return {
    ...identity,
    firstRevision: identity.firstRevision,
    name: config.name,
    zone: config.zone,
    clientURLs: toUrls(config.advertiseClientUrls),
    selfManagement: config.selfManagement ?? undefined,
    strictReconfigCheck: config.strictReconfigCheck,
    maxLearners: config.maxLearners,
    maxRequestBytes: config.maxRequestBytes,
    maxLeasesPerUser: config.maxLeasesPerUser,
    tokenTtlMs: config.authTokenTtlSeconds * 1000,
    slowApplyMs: config.warningApplyDurationMs,
    quotaBytes: config.quotaBytes ?? undefined,
    autoCompaction: config.autoCompaction ?? undefined,
    comparison: config.comparison,
    reserveBytes: MIN_FREE_BYTES,
    maxMemoryBytes: keyBytes,
    tuning: {
      cacheBytes: scaled(CACHE_BYTES),
      maxUnflushedBytes: scaled(MAX_UNFLUSHED_BYTES),
      maxReplyBytes: config.maxResponseBytes || replyBytes,
    },
    raft: {
      maxAppendBytes: defaultRaftOptions.maxAppendBytes,
      maxInflightAppends: defaultRaftOptions.maxInflightAppends,
      maxApplyBatch: defaultRaftOptions.maxApplyBatch,
      maxLogBytes: scaled(defaultRaftOptions.maxLogBytes),
      maxUncommittedBytes: scaled(defaultRaftOptions.maxUncommittedBytes),
      heartbeatIntervalMs: config.heartbeatIntervalMs,
      // Poll as rarely as possible, because each check wakes up an idle process.
      pollIntervalMs: Math.min(
        TICK_MS,
        Math.max(defaultRaftOptions.pollIntervalMs, config.heartbeatIntervalMs),
      ),
      electionTimeoutMs: config.electionTimeoutMs,
      preVote: config.preVote,
      snapshotCount: config.snapshotCount,
      snapshotCatchupEntries: config.snapshotCatchupEntries,
    } satisfies Required<RaftOptions>,
  };
}
