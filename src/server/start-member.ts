import { MAX_BUDGET_BYTES, MemoryBudget } from '../admission/memory-budget.js';
import type { NewIdentity } from '../bootstrap/joining-member.js';
import { StaticMember } from '../bootstrap/static-member.js';
import { ConfigError } from '../config/errors.js';
import { containerLimit, heapLimits, MIN_CONTAINER_BYTES, requireHeapFor } from '../config/heap.js';
import type { ServerConfig } from '../config/server-config.js';
import { urlsOf } from '../config/urls.js';
import { TICK_MS, TickClock } from '../lib/clock.js';
import { CACHE_BYTES, MAX_UNFLUSHED_BYTES, MIN_FREE_BYTES } from '../lib/limits.js';
import type { Logger } from '../lib/logger.js';
import { SystemRandom } from '../lib/random.js';
import { Member } from '../member/member.js';
import { markFlagAsUsed } from '../member/membership/repair.js';
import type { MemberOptions } from '../member/options.js';
import { connectionLimitsOfProcess } from '../net/descriptors.js';
import { defaultRaftOptions } from '../raft/options.js';
import { ReceiveLimit } from '../rpc/receive-limit.js';
import { logIgnoredOptions } from './identity.js';
import { PeerNetwork, type Rejection } from './peers.js';
import { API, type Data, type Startup, TRANSPORT } from './startup.js';

const MIN_LARGEST_REQUESTS = 16;

export interface Running {
  readonly member: Member;
  readonly peers: PeerNetwork;
  readonly budget: MemoryBudget;
  readonly peerUrls: readonly string[];
  /** Aborted when the member fails. */
  readonly failed: AbortSignal;
}

/** Starts the member and connects it to its peers. */
export async function startMember(
  startup: Startup,
  { directory, identity }: Data,
): Promise<Running> {
  const { config, logger, resources, signal, replica, peerTls, secret } = startup;
  if (containerLimit() < MIN_CONTAINER_BYTES) {
    const sizes = { limitBytes: containerLimit(), neededBytes: MIN_CONTAINER_BYTES };
    logger.warn(sizes, 'the memory limit is too low, the member may be killed under load');
  }
  const failed = new AbortController();
  // A peer can report the end of the member while it is still starting.
  const onRejected = (reason: Rejection): void =>
    void starting.then(
      (started) => (reason === 'removed' ? started.onRemoved() : started.onReplaced()),
      () => undefined,
    );
  const peers = new PeerNetwork(
    config,
    identity,
    peerTls,
    secret,
    onRejected,
    logger.child(TRANSPORT),
  );
  const { transport } = peers;
  resources.add(() => transport.close());
  const clock = new TickClock();
  let checks: StaticMember | undefined;
  const starting = Member.start(memberOptions(config, identity), {
    clock,
    random: new SystemRandom(),
    disk: directory.disk,
    transport,
    peerClient: transport,
    logger,
    requireMemory: requireHeapFor,
    onPeers: peers.setPeers,
    onMembershipChange: startup.onMembershipChange,
    onFailure: (error) => {
      failed.abort();
      startup.onFailure(error);
    },
    beforeBootstrap: async () => checks?.awaitInitialMembers(),
    beforeStart: async (loaded) => {
      if (config.forceNewCluster) await markFlagAsUsed(directory.disk);
      await replica?.checkOnlyVoter(loaded);
      signal?.throwIfAborted();
      await peers.connect(loaded, replica?.unconfirmedPeers(loaded));
      if (!replica) checks = new StaticMember(loaded, peers.describe, clock);
      const { bootstrap } = config;
      if (!(bootstrap instanceof ConfigError)) await checks?.requireNoSecondCluster(bootstrap);
      if (config.initialCorruptCheck && !loaded.isDamaged) {
        await loaded.compareWithPeers();
      }
    },
  });
  const member = await starting;
  resources.add(() => member.stop());
  signal?.throwIfAborted();
  if (identity.hasData && checks) {
    logIgnoredOptions(config, member, logger);
    const stopping = new AbortController();
    resources.add(() => stopping.abort());
    void checks.requireOwnCluster(config.dataDir, stopping.signal);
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

/** Clients get a part of the heap, and always room for some requests of the largest size. */
function clientBudget(config: ServerConfig, member: Member, logger: Logger): MemoryBudget {
  const minBytes = MIN_LARGEST_REQUESTS * new ReceiveLimit(config.maxRequestBytes).bytes;
  return new MemoryBudget({
    limitBytes: Math.max(minBytes, Math.min(heapLimits().clientBytes, MAX_BUDGET_BYTES)),
    isAuthEnabled: () => member.auth.view.isEnabled,
    scheduler: member.scheduler,
    logger,
  });
}

function memberOptions(config: ServerConfig, identity: NewIdentity): MemberOptions {
  const { keyBytes, bufferScale } = heapLimits();
  const scaled = (bytes: number) => Math.floor(bufferScale * bytes);
  return {
    ...identity,
    name: config.name,
    zone: config.zone,
    clientURLs: urlsOf(config.advertiseClientUrls),
    ...(config.selfManagement && { selfManagement: config.selfManagement }),
    strictReconfigCheck: config.strictReconfigCheck,
    maxLearners: config.maxLearners,
    maxRequestBytes: config.maxRequestBytes,
    maxLeasesPerUser: config.maxLeasesPerUser,
    tokenTtlMs: config.authTokenTtlSeconds * 1000,
    slowApplyMs: config.warningApplyDurationMs,
    ...(config.quotaBytes === null ? {} : { quotaBytes: config.quotaBytes }),
    ...(config.autoCompaction && { autoCompaction: config.autoCompaction }),
    comparison: config.comparison,
    reserveBytes: MIN_FREE_BYTES,
    maxMemoryBytes: keyBytes,
    tuning: { cacheBytes: scaled(CACHE_BYTES), maxUnflushedBytes: scaled(MAX_UNFLUSHED_BYTES) },
    raft: {
      ...defaultRaftOptions,
      maxLogBytes: scaled(defaultRaftOptions.maxLogBytes),
      maxUncommittedBytes: scaled(defaultRaftOptions.maxUncommittedBytes),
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
