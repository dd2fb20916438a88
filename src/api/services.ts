import { MAX_CONCURRENT_STREAMS } from '../http2/server-options.js';
import { type Clock, SystemClock } from '../lib/clock.js';
import type { Logger } from '../lib/logger.js';
import { type Random, SystemRandom } from '../lib/random.js';
import type { MemberApi } from '../member/api.js';
import { defaultMemberOptions } from '../member/options.js';
import { CallMeters } from '../rpc/call-meters.js';
import { mergeTables, type ServiceTable } from '../rpc/handlers.js';
import { ReceiveLimit } from '../rpc/receive-limit.js';
import { type LoginCounts, Passwords } from './auth/passwords.js';
import { SimpleTokens, type TokenScheme } from './auth/simple-tokens.js';
import { Audit, type AuditOptions } from './interceptors/audit.js';
import { Authorizer } from './interceptors/authorize.js';
import type { ClientRequests } from './interceptors/client-versions.js';
import { intercept } from './interceptors/interceptors.js';
import { LeaderMonitor } from './interceptors/leader-monitor.js';
import type { Tracing } from './interceptors/tracing.js';
import { LocalServices } from './local-services.js';
import { authService } from './services/auth.js';
import { batchHandler } from './services/batch.js';
import { clusterService } from './services/cluster.js';
import { clusterStatusService } from './services/cluster-status.js';
import { ResponseEncoder } from './services/handler.js';
import { healthService, type ServingState } from './services/health.js';
import { kvService } from './services/kv.js';
import { leaseService } from './services/lease.js';
import { recipeServices } from './services/lock-and-election.js';
import { maintenanceService } from './services/maintenance.js';
import { repairService } from './services/repair.js';
import { restoreService } from './services/restore.js';
import {
  DEFAULT_PROGRESS_INTERVAL_MS,
  watchService,
  type WatchServiceOptions,
} from './services/watch.js';

/** The gRPC services that a member offers to clients. */
export interface ClientServices {
  readonly table: ServiceTable;
  readonly health: ServingState;
  readonly clientRequests: ClientRequests;
  readonly logins: LoginCounts;
  readonly audit: Audit | null;
}

export interface ClientServiceOptions {
  /** If set, tracing is enabled for all methods. */
  readonly tracing?: Tracing | undefined;
  /**
   * A transaction may have at most this many conditions, and at most this many operations in each
   * branch. The default is 128, as in etcd.
   */
  readonly maxTxnOps?: number | undefined;
  /** The maximum size of a request that is written to the Raft log. */
  readonly maxRequestBytes?: number;
  /** See `Mvcc.maxReplyBytes`. */
  readonly maxReplyBytes?: number;
  /** The interval of progress notifications, for watches that request them. */
  readonly watchProgressIntervalMs?: number;
  /** The cost factor for hashing passwords. It corresponds to etcd's `--bcrypt-cost`. */
  readonly passwordCost?: number;
  /** Unary calls that take longer than this are logged. By default, slow calls are not logged. */
  readonly slowRequestMs?: number;
  /** The scheme for authentication tokens. The default is `SimpleTokens`. */
  readonly tokens?: TokenScheme | undefined;
  /**
   * Whether a call that has no token is authenticated by the common name in the client's
   * certificate (`--client-cert-auth`).
   */
  readonly usesCertificates?: boolean;
  readonly audit?: AuditOptions | undefined;
  /** A limit turns batches off, because a batch would count as one call. */
  readonly maxConcurrentStreams?: number;
  /** Counts the calls in batches. The server of each port counts the others. */
  readonly meters?: CallMeters;
  readonly clock?: Clock;
  readonly random?: Random;
  /**
   * Returns the current time. Two values are derived from it: the id of a new member, and the first
   * revision after a restore.
   */
  readonly unixSeconds?: () => number;
}

export function clientServices(
  member: MemberApi,
  logger: Logger,
  {
    tracing,
    maxTxnOps,
    maxRequestBytes = defaultMemberOptions.maxRequestBytes,
    maxReplyBytes = Infinity,
    watchProgressIntervalMs = DEFAULT_PROGRESS_INTERVAL_MS,
    passwordCost,
    slowRequestMs = Infinity,
    tokens = new SimpleTokens(member),
    usesCertificates = false,
    audit: auditOptions,
    maxConcurrentStreams = Infinity,
    meters = new CallMeters(),
    clock = new SystemClock(),
    random = new SystemRandom(),
    unixSeconds = () => Math.floor(Date.now() / 1000),
  }: ClientServiceOptions = {},
): ClientServices {
  const encoder = new ResponseEncoder(member);
  const health = healthService(logger);
  const watchOptions: WatchServiceOptions = {
    progressIntervalMs: watchProgressIntervalMs,
    fragmentBytes: new ReceiveLimit(maxRequestBytes).bytes,
    maxReplyBytes,
    clock,
    random,
  };
  const keySpace = mergeTables(
    kvService(member, encoder, logger, maxTxnOps),
    leaseService(member, encoder, logger),
    watchService(member, encoder, logger, watchOptions),
  );
  const local = new LocalServices(keySpace, maxRequestBytes, logger);
  const passwords = new Passwords(member, logger, passwordCost);
  const leaderMonitor = new LeaderMonitor(member.consensus, clock);
  const services = mergeTables(
    keySpace,
    ...recipeServices({ member, services: local, clock, logger }, encoder),
    clusterService(member, encoder, logger, unixSeconds),
    maintenanceService(member, encoder, logger),
    clusterStatusService(member, logger),
    repairService(member, logger, passwords),
    restoreService(member, logger, unixSeconds),
    authService(member, encoder, logger, passwords, tokens, leaderMonitor),
    health.table,
  );
  const audit = auditOptions ? new Audit(auditOptions, clock, member.auth) : null;
  const { table: single, clientRequests } = intercept(services, {
    member,
    authorizer: new Authorizer(member, tokens, usesCertificates, leaderMonitor, logger),
    leaderMonitor,
    audit,
    tracing: tracing ?? null,
    slowRequestMs,
    clock,
    logger,
  });
  const servesBatches = maxConcurrentStreams >= MAX_CONCURRENT_STREAMS;
  const batches = servesBatches ? [batchHandler(single, meters, clock, logger)] : [];
  const table = { ...single, unary: new Map([...single.unary, ...batches]) };
  return { table, health, clientRequests, logins: passwords.counts, audit };
}
