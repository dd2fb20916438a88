import { setTimeout as sleep } from 'node:timers/promises';
import { Bcrypt } from '../api/auth/bcrypt.js';
import { createInitialRoot } from '../api/auth/initial-root.js';
import type { AuditLog } from '../api/interceptors/audit-log.js';
import { type ClientServiceOptions, clientServices } from '../api/services.js';
import { ScheduledBackups } from '../backup/schedule.js';
import { openBackupStore } from '../backup/stores/location.js';
import { ConfigError } from '../config/errors.js';
import { heapLimits } from '../config/heap.js';
import { SystemClock } from '../lib/clock.js';
import { asError } from '../lib/errors.js';
import { type Logger, RoutineWarning } from '../lib/logger.js';
import { onAbort } from '../lib/on-abort.js';
import type { MemberSignals } from '../lifecycle/ports.js';
import { expireRestoreAlarm } from '../member/maintenance/restore-alarm.js';
import type { Member } from '../member/member.js';
import { CallMeters } from '../rpc/call-meters.js';
import { monitorCertificates } from './certificate-expiry.js';
import { API, certificatesInUse } from './keys.js';
import { type ListenerParts, openClientListeners } from './listeners.js';
import type { Startup } from './startup.js';

/** The server must set each option of the services, except those that only tests replace. */
type ConfiguredOptions = Required<Omit<ClientServiceOptions, 'clock' | 'random' | 'unixSeconds'>>;

/** Interval at which a starting member checks whether it is ready. */
const READY_POLL_MS = 10;
/** A member that has data but no leader starts to serve clients after this time. */
const MAX_READY_WAIT_MS = 5_000;

interface Running
  extends MemberSignals, Pick<ListenerParts, 'member' | 'budget' | 'disk' | 'peers'> {
  readonly audit: AuditLog | null;
}

/**
 * Opens the ports for clients and starts the scheduled backups. Disconnects the clients when the
 * member fails.
 */
export async function serveClients(startup: Startup, running: Running) {
  const { logger, resources } = startup;
  const { member, failed, stopping } = running;
  const calls = new CallMeters(startup.config.metrics === 'extensive');
  const services = await openServices(startup, running, calls);
  resources.add(() => services.audit?.close());
  const backups = scheduledBackups(startup, member);
  member.reporter.certificateFindings = await monitorCertificates(startup);
  const canRead = () =>
    member.linearizableRead().then(
      () => true,
      () => false,
    );
  const caughtUp = until(member, () => member.isPublished && canRead());
  const closed = new AbortController();
  resources.add(() => closed.abort());
  const ports = { clock: new SystemClock(), wallClock: Date.now, logger };
  void caughtUp.then(() => expireRestoreAlarm(member.maintenance, ports, closed.signal));
  const hasRoot = initialRoot(startup, member);
  const ready = caughtUp
    .then(() => hasRoot)
    .then(() => until(member, () => !member.isAwaitingVote));
  const parts = {
    ...running,
    ...services,
    calls,
    serving: hasRoot.then(() => untilServing(member, caughtUp, logger)),
    backups,
    certificates: () => certificatesInUse(startup),
  };
  await startup.waiting.closeProbes();
  const { disconnectClients, ...listeners } = await openClientListeners(startup, parts, resources);
  resources.add(() => backups?.stop());
  // Start the backups only after the root user has been created. An earlier backup would contain no
  // users, and neither would a cluster that is restored from it.
  void hasRoot.then(() => backups?.start());
  const announceStop = (): void => {
    member.reporter.isStopping = true;
    services.health.setServing(false);
  };
  onAbort(stopping, announceStop);
  onAbort(failed, () => {
    services.health.setServing(false);
    disconnectClients?.().catch((error: unknown) =>
      logger.error({ err: asError(error) }, 'failed to disconnect clients'),
    );
  });
  return { table: services.table, ready, announceStop, ...listeners };
}

/**
 * Applies `--initial-root-password-file`, and resolves after authentication has been enabled.
 * Resolves at once if the option is not set. If authentication cannot be enabled, the member stops
 * and the promise never resolves.
 */
async function initialRoot({ rootPassword, config, logger }: Startup, member: Member) {
  if (rootPassword === null) return;
  const hashPassword = () => new Bcrypt().hash(rootPassword, config.passwordCost);
  if (await createInitialRoot({ member, hashPassword, clock: new SystemClock(), logger })) return;
  member.leave(
    new ConfigError(
      '--initial-root-password-file is set, but authentication is disabled. The option cannot ' +
        'enable it, because users or roles have already been changed in this cluster. ' +
        'This member is stopping to avoid serving clients without authentication. To enable ' +
        'authentication, block client access, start the members without the option, ' +
        'add the user root if it is missing, and run `raftkv auth enable`; ' +
        'see docs/how-to/users.md, "From the first start"',
    ),
  );
  return new Promise<void>(() => undefined);
}

/** Creates the gRPC services of the client API. */
async function openServices(startup: Startup, { member, audit }: Running, meters: CallMeters) {
  const { config, jwtKeys } = startup;
  const logger = startup.logger.child(API);
  const tracing = await openTracing(startup, logger);
  // Load the JWT module only if JWT tokens are configured.
  const tokens =
    jwtKeys && new (await import('../api/auth/jwt-tokens.js')).JwtTokens(member, jwtKeys, logger);
  return clientServices(member, logger, {
    meters,
    maxConcurrentStreams: config.maxConcurrentStreams,
    maxTxnOps: config.maxTxnOps,
    maxRequestBytes: config.maxRequestBytes,
    maxReplyBytes: config.maxResponseBytes || heapLimits().replyBytes,
    watchProgressIntervalMs: config.watchProgressNotifyIntervalMs,
    passwordCost: config.passwordCost,
    slowRequestMs: config.warningUnaryRequestDurationMs,
    usesCertificates: config.clientCertAuth,
    tracing,
    audit: audit ? { sink: audit.record, level: config.auditLogLevel } : undefined,
    tokens: tokens ?? undefined,
  } satisfies ConfiguredOptions);
}

function scheduledBackups({ config, logger }: Startup, member: Member) {
  const { backups, backupKeyFile, restoreFrom, name } = config;
  if (backups === null) return null;
  const schedule = new ScheduledBackups(member, name, backups, {
    clock: new SystemClock(),
    wallClock: Date.now,
    logger,
    openStore: (signal) => openBackupStore(backups.directory, backupKeyFile, signal),
  });
  const isEncrypted = backupKeyFile !== null;
  member.reporter.describeBackups = () => ({ ...schedule.status(restoreFrom), isEncrypted });
  return schedule;
}

/** Starts distributed tracing if it is enabled. Its modules are loaded only in that case. */
async function openTracing({ config, resources }: Startup, logger: Logger) {
  if (!config.enableDistributedTracing) return undefined;
  const [{ Tracing }, { TraceExporter }] = await Promise.all([
    import('../api/interceptors/tracing.js'),
    import('../api/interceptors/trace-exporter.js'),
  ]);
  const { distributedTracingServiceName: name, distributedTracingInstanceId: id } = config;
  const resource = { 'service.name': name, ...(id && { 'service.instance.id': id }) };
  const exporter = new TraceExporter(config.distributedTracingAddress, resource, logger);
  resources.add(() => exporter.close());
  return new Tracing(exporter.add, config.distributedTracingSamplingRate);
}

/**
 * Resolves when clients can be served. This is the case when the member has caught up with the
 * cluster, or when it has data but still has no leader after MAX_READY_WAIT_MS. Never resolves if
 * the member is stopped first.
 */
async function untilServing(member: Member, ready: Promise<void>, logger: Logger): Promise<void> {
  let isReady = false;
  void ready.then(() => (isReady = true));
  const lateAt = performance.now() + MAX_READY_WAIT_MS;
  const isLeaderless = () => member.status().leaderId === null && member.members().length > 0;
  await until(member, () => isReady || (performance.now() >= lateAt && isLeaderless()));
  if (!isReady) logger.warn({}, RoutineWarning.noLeader);
}

/** Resolves once `isReached` returns true. Never resolves if the member stops first. */
async function until(member: Member, isReached: () => boolean | Promise<boolean>): Promise<void> {
  while (!member.isStopped) {
    if (await isReached()) return;
    await sleep(READY_POLL_MS);
  }
  return new Promise(() => undefined);
}
