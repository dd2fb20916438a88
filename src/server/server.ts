import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { getHeapStatistics } from 'node:v8';
import type { TokenScheme } from '../api/auth/simple-tokens.js';
import type { AuditLog } from '../api/interceptors/audit-log.js';
import type { Tracing } from '../api/interceptors/tracing.js';
import { type ClientServices, clientServices } from '../api/services.js';
import { ScheduledBackups } from '../backup/schedule.js';
import { checkBackupLocation, openBackupStore } from '../backup/stores/location.js';
import { type JwtKeys, readJwtKeys } from '../config/auth-token.js';
import { ConfigError } from '../config/errors.js';
import { readPeerSecret } from '../config/peer-secret.js';
import type { ServerConfig } from '../config/server-config.js';
import { SystemClock, TICK_MS, TickClock } from '../lib/clock.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import type { Logger } from '../lib/logger.js';
import { onAbort } from '../lib/on-abort.js';
import { SystemRandom } from '../lib/random.js';
import { Member } from '../member/member.js';
import type { MembershipChange } from '../member/membership/change-reporter.js';
import { ReplicaLife } from '../member/membership/replica-life.js';
import type { MemberOptions } from '../member/options.js';
import { MemoryBudget, MAX_BUDGET_BYTES } from '../net/memory-budget.js';
import {
  type ConnectionLimits,
  connectionLimitsOfProcess,
  descriptorLimit,
  MIN_DESCRIPTORS,
} from '../net/descriptors.js';
import type { MemberId } from '../raft/messages.js';
import { defaultRaftOptions } from '../raft/options.js';
import type { ServiceTable } from '../rpc/handlers.js';
import { ReceiveLimit } from '../rpc/receive-limit.js';
import { hasData } from '../storage/data-directory.js';
import { waitForDiskSpace } from '../storage/files.js';
import { removeGarbage } from '../storage/garbage.js';
import { openDataDirectory } from '../storage/leveldb/level-disk.js';
import { finishSettingAside, SET_ASIDE, setAside } from '../storage/set-aside.js';
import { applyForceNewCluster } from './force-new-cluster.js';
import { logIgnoredOptions, otherClusterError, type OwnIdentity, ownIdentity } from './identity.js';
import { awaitInitialMembers, otherPeerUrls, requireNoSecondCluster } from './join-cluster.js';
import { chooseFreePorts, openClientListeners, requireFreePorts } from './listeners.js';
import { PeerNetwork } from './peers.js';
import { Replica } from './replica.js';
import { certificatesInUse, openClientTls, openPeerTls } from './tls.js';

const API = { component: 'api' };
const TRANSPORT = { component: 'transport' };
/** Interval at which a starting member checks whether it is ready. */
const READY_POLL_MS = 10;

/** Without a leader, a member with data serves clients after this time. */
const MAX_READY_WAIT_MS = 5_000;

/** Disk space to keep free for the log and for compactions. See member/space/disk-space.ts. */
const MIN_FREE_BYTES = 128 * 1024 * 1024;

/**
 * Keys and leases may need this part of V8's old generation, less PROGRAM_MIB. The deletion of all
 * of them in one request needs as much again, and a snapshot is loaded while the old keys are still
 * in memory.
 */
const KEY_MEMORY_PART = 0.4;
/** The part of the old generation that the budget of the clients may have. */
const CLIENT_MEMORY_PART = 0.25;
const MIN_LARGEST_REQUESTS = 16;
/** An idle connection needs 5 to 25 KiB of the heap, depending on the headers that it has sent. */
const CONNECTIONS_PER_MIB = 16;
/** The part of the old generation that the program needs. */
const PROGRAM_MIB = 16;
/**
 * The default of `--max-semi-space-size` in Node.js 20 and 22. That of Node.js 24 is larger, but
 * small beside its default heap.
 */
const SEMI_SPACE_MIB = 16;

/** A running member with its listeners. The daemon and embedded members use the same. */
export interface Server {
  readonly member: Member;
  /** The services for clients, for callers in this process. */
  readonly tables: readonly ServiceTable[];
  /** URLs with the actual ports. Empty without listeners of the kind. */
  readonly clientUrls: readonly string[];
  readonly httpUrls: readonly string[];
  readonly peerUrls: readonly string[];
  /**
   * Resolves when the member has published its name and client URLs, and has applied all entries
   * that were committed before. In a self-managed cluster it also has the vote that it is due.
   * Never resolves after `stop`.
   */
  readonly ready: Promise<void>;
  /** Whether a peer has answered recently. */
  readonly reaches: (peer: MemberId) => boolean;
  /** Reopens the audit log, after it was rotated. */
  reopenFiles(): void;
  /**
   * Hands leadership and vote over, waits up to `--shutdown-grace` for requests in progress, and
   * closes the data directory. Can be called several times.
   */
  stop(): Promise<void>;
}

export interface ServerHooks {
  /**
   * Called once when the member fails, for example after a disk error. It does not serve requests
   * any more.
   */
  readonly onFailure: (error: Error) => void;
  /** Called after each change that a self-managed cluster makes by itself. Must not throw. */
  readonly onMembershipChange?: ((change: MembershipChange) => void) | undefined;
  /** Cancels the start. Ignored once `startServer` has resolved. */
  readonly signal?: AbortSignal | undefined;
  /** In a self-managed cluster: returns the addresses of the replicas, instead of `--join`. */
  readonly discover?: (() => Promise<readonly string[]>) | undefined;
  /**
   * Called when a replica has joined a self-managed cluster again, after its member was removed.
   * `Server.member`, `tables` and `ready` are then those of a new member, with another id.
   */
  readonly onRejoined?: () => void;
}

/** Closes resources in the reverse order in which they were opened. */
class Resources {
  readonly #closers: (() => unknown)[] = [];

  add(close: () => unknown): void {
    this.#closers.push(close);
  }

  /** Closes all resources even if some fail. Rejects with the first error. */
  async close(): Promise<void> {
    const errors: unknown[] = [];
    for (const close of this.#closers.splice(0).reverse()) {
      try {
        await close();
      } catch (thrown) {
        errors.push(thrown);
      }
    }
    if (errors.length > 0) throw errors[0];
  }
}

/**
 * Starts a member and its listeners. When it rejects, everything has been closed again. A replica
 * without data first waits until it can join or bootstrap a cluster.
 */
export async function startServer(
  given: ServerConfig,
  logger: Logger,
  hooks: ServerHooks,
): Promise<Server> {
  requireDescriptors();
  const config = await chooseFreePorts(given);
  if (config.selfManagement === null) return startOnce(config, logger, hooks);
  const { onFailure, onRejoined = () => undefined } = hooks;
  await finishSettingAside(config);
  const life = await ReplicaLife.start(
    {
      logger,
      start: (onFailure, signal) => startOnce(config, logger, { ...hooks, onFailure, signal }),
      setAside: async (isKept) => {
        await setAside(config, isKept);
        if (isKept) logger.info({ path: join(config.dataDir, SET_ASIDE) }, 'set the data aside');
      },
      onRejoined,
      onFailure,
    },
    hooks.signal,
  );
  return {
    ...life.current,
    get member() {
      return life.current.member;
    },
    get tables() {
      return life.current.tables;
    },
    get ready() {
      return life.current.ready;
    },
    reaches: (peer) => life.current.reaches(peer),
    reopenFiles: () => life.current.reopenFiles(),
    stop: () => life.stop(),
  };
}

async function startOnce(
  config: ServerConfig,
  logger: Logger,
  hooks: ServerHooks,
): Promise<Server> {
  const resources = new Resources();
  try {
    hooks.signal?.throwIfAborted();
    return await start({ ...hooks, config, logger, resources });
  } catch (thrown) {
    await resources.close().catch((error: unknown) => {
      logger.error({ err: asError(error) }, 'failed to clean up after a failed start');
    });
    throw thrown;
  }
}

/** What the steps of a start share. */
interface Startup extends ServerHooks {
  readonly config: ServerConfig;
  readonly logger: Logger;
  readonly resources: Resources;
  /** Only in a self-managed cluster. */
  readonly replica?: Replica;
}

/**
 * Each step needs the results of those before it. A stop closes in the reverse order: clients,
 * peers, member, data.
 */
async function start(given: Startup): Promise<Server> {
  const { resources, signal } = given;
  // Wrong options and ports must fail before the identity is stored: it depends on the peer URLs.
  const keys = await readKeys(given);
  if (given.config.backups) checkBackupLocation(given.config.backups.directory);
  await requireFreePorts(given.config);
  const startup = await withReplica(given, keys);
  const data = await openData(startup, keys);
  const running = await startMember(startup, keys, data);
  const { member, peers, peerUrls } = running;
  const { services, ready, urls } = await serveClients(startup, keys, data, running);
  resources.add(() => member.handOver());
  resources.add(() => services.health.setServing(false));
  signal?.throwIfAborted();

  let stopping: Promise<void> | null = null;
  return {
    member,
    tables: services.tables,
    ...urls,
    peerUrls,
    ready,
    reaches: (peer) => peers.meters.of(peer).isActive,
    reopenFiles: () => data.audit?.reopen(),
    stop: () => (stopping ??= resources.close()),
  };
}

type Keys = Awaited<ReturnType<typeof readKeys>>;
type Data = Awaited<ReturnType<typeof openData>>;
type Running = Awaited<ReturnType<typeof startMember>>;

async function readKeys({ config, logger }: Startup) {
  return {
    clientTls: await openClientTls(config, logger.child(API)),
    peerTls: await openPeerTls(config, otherPeerUrls(config), logger.child(TRANSPORT)),
    secret: readPeerSecret(config, '--peer-secret-file'),
    jwtKeys: config.authToken.kind === 'jwt' ? readJwtKeys(config.authToken, '--auth-token') : null,
  };
}

/** In a self-managed cluster: answers probes from now on, and derives the advertised URLs. */
async function withReplica(startup: Startup, keys: Keys): Promise<Startup> {
  const { config, resources } = startup;
  if (config.selfManagement === null) return startup;
  const replica = new Replica({ ...startup, ...keys, ...config.selfManagement });
  resources.add(() => replica.close());
  return { ...startup, replica, config: await replica.open(connectionLimits()) };
}

/** Opens the data directory and the audit log, and finds out which member this is. */
async function openData(startup: Startup, { clientTls, peerTls, secret }: Keys) {
  const { config, logger, resources, signal, replica } = startup;
  const directory = await openDirectory(config, logger, signal);
  resources.add(() => directory.close());
  signal?.throwIfAborted();
  await applyForceNewCluster(config, directory.disk, logger);
  const identity = await ownIdentity({
    config,
    disk: directory.disk,
    security: { tls: peerTls?.client ?? null, secret },
    clientTls,
    peerTls,
    logger,
    signal: signal ?? new AbortController().signal,
    join: replica?.join,
  });
  const ids = {
    memberId: formatId(identity.memberId),
    clusterId: formatId(identity.clusterId),
  };
  logger.info(ids, 'starting as member of a cluster');
  signal?.throwIfAborted();
  const audit = await openAudit(config, logger);
  resources.add(() => audit?.close());
  return { directory, identity, audit };
}

/** Starts the member and connects it to its peers. `failed` is aborted when it fails. */
async function startMember(
  startup: Startup,
  { peerTls, secret }: Keys,
  { directory, identity }: Data,
) {
  const { config, logger, resources, signal, replica } = startup;
  const failed = new AbortController();
  // A peer can report the removal while the member is still starting.
  const onRemoved = (): void =>
    void starting.then(
      (started) => started.onRemoved(),
      () => undefined,
    );
  const peers = new PeerNetwork(
    config,
    identity,
    peerTls,
    secret,
    onRemoved,
    logger.child(TRANSPORT),
  );
  const { transport } = peers;
  resources.add(() => transport.close());
  const starting = Member.start(memberOptions(config, identity), {
    clock: new TickClock(),
    random: new SystemRandom(),
    disk: directory.disk,
    transport,
    peerClient: transport,
    logger,
    onPeers: peers.setPeers,
    onMembershipChange: startup.onMembershipChange,
    onFailure: (error) => {
      failed.abort();
      startup.onFailure(error);
    },
    beforeBootstrap: (isStopped) =>
      awaitInitialMembers(config, identity.clusterId, peers.security, isStopped),
    beforeStart: async (loaded) => {
      await peers.connect(loaded);
      await requireNoSecondCluster(config, loaded.clusterId, loaded.members(), peers.security);
      if (config.initialCorruptCheck && !loaded.isDamaged) {
        await loaded.compareWithPeers();
      }
    },
  });
  const member = await starting;
  resources.add(() => member.stop());
  signal?.throwIfAborted();
  if (identity.hasData && !replica) {
    logIgnoredOptions(config, identity, member.members(), logger);
    void otherClusterError(config, member, peers.security).then(
      (error) => error && member.leave(error),
    );
  }
  const budget = clientBudget(config, member, logger.child(API));
  const peerServer = await peers.listen(
    member,
    connectionLimitsOfProcess().peers,
    budget,
    replica?.handlerOf(member),
  );
  resources.add(() => peerServer.close());
  replica?.keepConnected(member, peers.setFound);
  return { member, peers, budget, peerUrls: peerServer.addresses, failed: failed.signal };
}

/**
 * Opens the ports for clients and starts the scheduled backups. Disconnects the clients when the
 * member fails.
 */
async function serveClients(
  startup: Startup,
  { clientTls, peerTls, jwtKeys }: Keys,
  data: Data,
  running: Running,
) {
  const { config, logger, resources } = startup;
  const { member, peers, budget, failed } = running;
  const services = await openServices(
    config,
    member,
    { audit: data.audit, jwtKeys },
    resources,
    logger.child(API),
  );
  const backups = scheduledBackups(config, member, logger);
  const caughtUp = untilCaughtUp(member);
  const ready = caughtUp.then(() => untilVoteIsSettled(member));
  const parts = {
    ...services,
    serving: untilServing(member, caughtUp, logger),
    member,
    backups: backups?.counts ?? null,
    disk: data.directory.meters,
    peers: peers.meters,
    tls: clientTls?.server ?? null,
    certificates: () => certificatesInUse([clientTls, peerTls]),
    logger: logger.child(API),
    limits: connectionLimits(),
    budget,
  };
  await startup.replica?.closeProbes();
  const { disconnectClients, ...urls } = await openClientListeners(config, parts, (close) =>
    resources.add(close),
  );
  resources.add(() => backups?.stop());
  backups?.start();
  onAbort(failed, () => {
    services.health.setServing(false);
    disconnectClients().catch((error: unknown) =>
      logger.error({ err: asError(error) }, 'failed to disconnect clients'),
    );
  });
  return { services, ready, urls };
}

/** Clients get a part of the heap, and always room for some requests of the largest size. */
function clientBudget(config: ServerConfig, member: Member, logger: Logger): MemoryBudget {
  const heapPartBytes = CLIENT_MEMORY_PART * oldGenerationMib() * 2 ** 20;
  const minBytes = MIN_LARGEST_REQUESTS * new ReceiveLimit(config.maxRequestBytes).bytes;
  return new MemoryBudget({
    limitBytes: Math.max(minBytes, Math.min(heapPartBytes, MAX_BUDGET_BYTES)),
    isAuthEnabled: () => member.auth.view.isEnabled,
    logger,
  });
}

function requireDescriptors(): void {
  const limit = descriptorLimit();
  if (limit >= MIN_DESCRIPTORS) return;
  throw new ConfigError(
    `this process may open ${limit} files, and a member needs at least ${MIN_DESCRIPTORS}; ` +
      'raise the limit with ulimit -n, or with LimitNOFILE= in systemd',
  );
}

/** Limits connections by file descriptors, and by the heap: an idle one is not in the budget. */
function connectionLimits(): ConnectionLimits {
  const limits = connectionLimitsOfProcess();
  const fitting = Math.floor(CONNECTIONS_PER_MIB * oldGenerationMib());
  return { ...limits, clients: Math.min(limits.clients, fitting) };
}

/** The services for clients. */
async function openServices(
  config: ServerConfig,
  member: Member,
  { audit, jwtKeys }: { readonly audit: AuditLog | null; readonly jwtKeys: JwtKeys | null },
  resources: Resources,
  logger: Logger,
): Promise<ClientServices> {
  const tracing = await openTracing(config, resources, logger);
  return clientServices(member, logger, {
    maxTxnOps: config.maxTxnOps,
    maxRequestBytes: config.maxRequestBytes,
    watchProgressIntervalMs: config.watchProgressNotifyIntervalMs,
    passwordCost: config.passwordCost,
    slowRequestMs: config.warningUnaryRequestDurationMs,
    usesCertificates: config.clientCertAuth,
    tracing,
    ...(audit === null ? {} : { audit: { sink: audit.record, level: config.auditLogLevel } }),
    ...(jwtKeys === null ? {} : { tokens: await jwtTokens(member, jwtKeys, logger) }),
  });
}

/** Removes garbage if the disk is full, waits for free disk space, and opens the data directory. */
async function openDirectory(
  { dataDir, walDir, unsafeNoFsync }: ServerConfig,
  logger: Logger,
  signal: AbortSignal | undefined,
): ReturnType<typeof openDataDirectory> {
  const makeRoom = async () => !(await hasData(dataDir)) || removeGarbage(dataDir, walDir, logger);
  for (const path of [dataDir, ...(walDir === null ? [] : [walDir])]) {
    await waitForDiskSpace(path, logger, signal, makeRoom);
  }
  return openDataDirectory(dataDir, { logDir: walDir, isSynced: !unsafeNoFsync });
}

function memberOptions(
  config: ServerConfig,
  { memberId, clusterId, initialMembers, joinedMembers, firstRevision }: OwnIdentity,
): MemberOptions {
  return {
    memberId,
    clusterId,
    name: config.name,
    clientURLs: config.advertiseClientUrls.map(({ url }) => url),
    initialMembers,
    joinedMembers,
    ...(firstRevision === undefined ? {} : { firstRevision }),
    ...(config.selfManagement === null ? {} : { selfManagement: config.selfManagement }),
    strictReconfigCheck: config.strictReconfigCheck,
    maxLearners: config.maxLearners,
    maxRequestBytes: config.maxRequestBytes,
    tokenTtlMs: config.authTokenTtlSeconds * 1000,
    slowApplyMs: config.warningApplyDurationMs,
    ...(config.quotaBytes === null ? {} : { quotaBytes: config.quotaBytes }),
    ...(config.autoCompaction === null ? {} : { autoCompaction: config.autoCompaction }),
    comparison: config.comparison,
    leastFreeBytes: MIN_FREE_BYTES,
    maxMemoryBytes: KEY_MEMORY_PART * (oldGenerationMib() - PROGRAM_MIB) * 2 ** 20,
    raft: {
      ...defaultRaftOptions,
      heartbeatIntervalMs: config.heartbeatIntervalMs,
      // As seldom as possible, because each check wakes up an idle process.
      pollIntervalMs: Math.min(
        TICK_MS,
        Math.max(defaultRaftOptions.pollIntervalMs, config.heartbeatIntervalMs),
      ),
      electionTimeoutMs: config.electionTimeoutMs,
      preVote: config.preVote,
      snapshotCount: config.snapshotCount,
      snapshotCatchupEntries: config.snapshotCatchupEntries,
    },
  };
}

function scheduledBackups(
  { backups, name }: ServerConfig,
  member: Member,
  logger: Logger,
): ScheduledBackups | null {
  if (backups === null) return null;
  return new ScheduledBackups(member, name, backups, {
    clock: new SystemClock(),
    wallClock: Date.now,
    logger,
    openStore: (signal) => openBackupStore(backups.directory, signal),
  });
}

/** The module is loaded only when it is used. */
async function jwtTokens(member: Member, keys: JwtKeys, logger: Logger): Promise<TokenScheme> {
  const { JwtTokens } = await import('../api/auth/jwt-tokens.js');
  return new JwtTokens(member, keys, logger);
}

/** The modules are loaded only when they are used. */
async function openTracing(
  config: ServerConfig,
  resources: Resources,
  logger: Logger,
): Promise<Tracing | undefined> {
  if (!config.enableDistributedTracing) return undefined;
  const [{ Tracing }, { TraceExporter }] = await Promise.all([
    import('../api/interceptors/tracing.js'),
    import('../api/interceptors/trace-exporter.js'),
  ]);
  const { distributedTracingServiceName: name, distributedTracingInstanceId: id } = config;
  const resource = { 'service.name': name, ...(id === '' ? {} : { 'service.instance.id': id }) };
  const exporter = new TraceExporter(config.distributedTracingAddress, resource, logger);
  resources.add(() => exporter.close());
  return new Tracing(exporter.add, config.distributedTracingSamplingRate);
}

/** The module is loaded only when it is used. @throws AuditFileError */
async function openAudit(
  { auditLog, name }: ServerConfig,
  logger: Logger,
): Promise<AuditLog | null> {
  if (auditLog === null) return null;
  const { AuditLog } = await import('../api/interceptors/audit-log.js');
  return AuditLog.open({ path: auditLog, member: name, logger });
}

/**
 * Resolves when clients can be served: when the member is ready, or when it has data but no leader
 * for some time. Never resolves after `stop`.
 */
async function untilServing(member: Member, ready: Promise<void>, logger: Logger): Promise<void> {
  let isReady = false;
  void ready.then(() => (isReady = true));
  const lateAt = performance.now() + MAX_READY_WAIT_MS;
  while (!isReady) {
    if (member.isStopped) return ready;
    const isLeaderless = member.status().leaderId === null && member.members().length > 0;
    if (isLeaderless && performance.now() >= lateAt) {
      logger.warn({}, 'no leader, serving only status and serializable reads');
      return;
    }
    await sleep(READY_POLL_MS);
  }
}

async function untilCaughtUp(member: Member): Promise<void> {
  while (!member.isStopped) {
    if (member.isPublished && (await canRead(member))) return;
    await sleep(READY_POLL_MS);
  }
  return new Promise(() => undefined);
}

async function untilVoteIsSettled(member: Member): Promise<void> {
  while (!member.isStopped) {
    if (!member.isAwaitingVote) return;
    await sleep(READY_POLL_MS);
  }
  return new Promise(() => undefined);
}

function canRead(member: Member): Promise<boolean> {
  return member.linearizableRead().then(
    () => true,
    () => false,
  );
}

/**
 * The limit of V8 for long-lived objects. V8 reports only its sum with the young generation, which
 * is three semi-spaces.
 */
function oldGenerationMib(): number {
  const { NODE_OPTIONS } = process.env;
  const options = [NODE_OPTIONS, ...process.execArgv].join(' ').replaceAll('_', '-');
  const given = (flag: string) =>
    Number([...options.matchAll(new RegExp(`--${flag}=(\\d+)`, 'g'))].at(-1)?.[1]);
  const youngMib = 3 * (given('max-semi-space-size') || SEMI_SPACE_MIB);
  const limitMib = getHeapStatistics().heap_size_limit / 2 ** 20;
  // An application may have changed NODE_OPTIONS since its start.
  return Math.min(given('max-old-space-size') || limitMib - youngMib, limitMib);
}
