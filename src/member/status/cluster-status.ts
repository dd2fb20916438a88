import { AlarmType } from '../../kv/alarms.js';
import type { MemberRecord } from '../../kv/members.js';
import { VERSION } from '../../lib/version.js';
import { allMemberIds, statusRequest } from '../../raft/messages.js';
import type { WorkResponse } from '../../rpc/generated/raftkv.raft.js';
import type {
  BackupStatus,
  ClusterHealth,
  DescribedMember,
  Finding,
  MemberStatus,
} from '../../rpc/generated/raftkv.status.js';
import type { MemberContext } from '../context.js';
import type { Maintenance } from '../maintenance/maintenance.js';
import { toMemberRecords } from '../membership/reconfiguration.js';
import {
  canFormMajority,
  checkReports,
  type ConfirmMajority,
  CONNECT_SECONDS,
  discovery,
  listNames,
} from './checks.js';
import { finding } from './findings.js';
import { currentHealth, type HealthCheck } from './health-check.js';
import { checkLeaseLimit, etcdErrors, ownFindings } from './own-findings.js';

/** Estimated size of the stored data that `kv.bytes` does not count. */
const BESIDE_RECORDS_BYTES = 4 * 1024;

/** Probes and metrics reuse a health check that is at most this many election timeouts old. */
const RECENT_CHECK_TIMEOUTS = 5;
/** A refused peer counts as running for this long. It tries to connect about once a second. */
const REFUSED_PEER_MS = 5_000;

/** A peer that has answered a survey. */
export interface RunningPeer {
  readonly id: bigint;
  /**
   * Whether it advertises the URLs at which this member calls it. If not, a status response with
   * the same id may come from a clone.
   */
  readonly isDiscovered: boolean;
}

/** Reports the status of this member to its peers, and the status of all members to clients. */
export class StatusReporter {
  /** See `MemberStatus.second_cluster_url` in proto/status.proto. */
  secondClusterUrl = '';
  /** See `MemberStatus.discovery_gaps` in proto/status.proto. */
  discoveryGaps: readonly string[] = [];
  /** The ids of the members that this member cannot find through its `--join` option. */
  undiscoveredIds: readonly bigint[] = [];
  /** Returns the peers that answer at addresses that this member must not call (PeerAddresses). */
  askUndiscovered: () => Promise<readonly RunningPeer[]> = async () => [];
  /** The result of `checkIsolation`. It is cleared when this member has a leader. */
  isolation: Finding | undefined;
  /** Set if the member takes scheduled backups. */
  describeBackups: (() => BackupStatus) | undefined;
  /** Set if the member is embedded in an application. */
  describeWork: (() => Promise<WorkResponse>) | undefined;
  certificateFindings: () => Finding[] = () => [];
  /** Set by runMajorityCheck while this member has no leader and reaches too few voters. */
  isMajorityLost = false;
  /** The number of repair requests that this member is checking or has accepted. */
  ownRepairs = 0;
  /** Whether this member has been told to stop. */
  isStopping = false;
  readonly #startedAt: number;
  #outdatedPeer = { reason: '', refusedAt: -Infinity };
  #recentHealth: Promise<ClusterHealth | undefined> | null = null;

  constructor(
    private readonly context: MemberContext,
    private readonly maintenance: Maintenance,
    private readonly healthCheck: HealthCheck,
    /** See `Autopilot.hasVacancy`. */
    private readonly hasVacancy: () => boolean,
    private readonly applier: { readonly isDamaged: boolean },
  ) {
    this.#startedAt = context.clock.now();
  }

  get disconnectedIds(): bigint[] {
    const { memberId, consensus, peerClient } = this.context;
    return allMemberIds(consensus.configuration).filter(
      (id) => id !== memberId && peerClient?.isConnected?.(id) === false,
    );
  }

  onOutdatedPeer(reason: string): void {
    this.#outdatedPeer = { reason, refusedAt: this.context.clock.now() };
  }

  /**
   * Checks whether peers only seem to be down, because they are too old or were not discovered.
   *
   * @param running the result of `askUndiscovered`. It includes a discovered peer that has been
   *   given the former address of another member.
   * @param reachedIds the members that have just answered a status request
   */
  checkIsolation(running: readonly RunningPeer[], reachedIds: readonly bigint[]): void {
    const { reason, refusedAt } = this.#outdatedPeer;
    if (this.context.clock.now() - refusedAt < REFUSED_PEER_MS) {
      const remedy = 'see docs/how-to/upgrade.md, "A skipped release"';
      this.isolation = { ...finding('ISOLATED', reason), subject: 'versions', remedy };
      return;
    }
    const ids = running
      .filter(({ id, isDiscovered }) => !isDiscovered || !reachedIds.includes(id))
      .map(({ id }) => id);
    const names = listNames(this.context.members().filter(({ id }) => ids.includes(id)));
    const text =
      'this member has a new address, and cannot find these running members through --join';
    this.isolation = names ? finding('ISOLATED', `${text}: ${names}`) : undefined;
  }

  /** What this member reports about itself in Maintenance.Status and in its metrics. */
  status() {
    const { memberId, clusterId, consensus, kv } = this.context;
    const { revision, bytes } = kv();
    const { dbSizeBytes } = this.maintenance.disk;
    return {
      memberId,
      clusterId,
      term: consensus.term,
      role: consensus.isStopped ? 'follower' : consensus.role,
      leaderId: consensus.isStopped ? null : consensus.leaderId,
      isLearner: kv().member(memberId)?.isLearner === true,
      commitIndex: consensus.commitIndex,
      lastApplied: consensus.lastApplied,
      revision,
      dbSizeBytes,
      dbSizeInUseBytes: Math.min(dbSizeBytes, bytes + BESIDE_RECORDS_BYTES),
    };
  }

  /**
   * Describes all members. A member that does not respond within an election timeout is listed
   * without a status. The leader is also asked to run a health check, for which it appends an empty
   * entry.
   */
  async describeMembers(): Promise<readonly DescribedMember[]> {
    const { kv, consensus, heartbeatIntervalMs } = this.context;
    const { configuration } = consensus;
    const known = withUnknown(kv().members(), allMemberIds(configuration));
    const statuses = await Promise.all(known.map(({ id }) => this.ask(id, heartbeatIntervalMs)));
    const answers = statuses.flatMap((status) => status ?? []).sort(byLatestLog);
    // Prefer the leader that this member follows. If the cluster has split into two groups with
    // diverged logs, the other group has a leader too.
    const ownLeader = statuses[known.findIndex(({ id }) => id === consensus.leaderId)];
    const leader = [ownLeader, ...answers].find((status) => status?.health);
    const canCommit = (leader?.health?.tolerance ?? -1) >= 0;
    // If no leader can commit, report the configuration of the member with the most up-to-date log.
    // That member is the most likely next leader, because all members that answer could vote for
    // it.
    const latest = canCommit ? leader : answers.find((status) => status.voters.length > 0);
    const incoming = latest?.voters ?? configuration.voters;
    const outgoing = latest?.outgoingVoters.length ? latest.outgoingVoters : incoming;
    const unhealthyIds = leader?.health?.unhealthyIds ?? [];
    return withUnknown(known, [...incoming, ...outgoing]).map((member, index) => {
      const { id, name, peerURLs, clientURLs, zone = '', votersOption = 0 } = member;
      const [isIncoming, isOutgoing] = [incoming.includes(id), outgoing.includes(id)];
      const change = isIncoming ? 'gaining' : 'losing';
      const status = statuses[index];
      return {
        id,
        name,
        peerUrls: [...peerURLs],
        clientUrls: [...clientURLs],
        isLearner: !isIncoming && !isOutgoing,
        voteChange: isIncoming === isOutgoing ? '' : change,
        isUnhealthy: unhealthyIds.includes(id),
        status,
        phase: describePhase(member, status !== undefined),
        zone,
        votersOption,
      };
    });
  }

  /**
   * The result of the leader's health check, at most a few election timeouts old. Undefined if
   * there is no leader or the leader does not answer. Callers share one request, so that they
   * cannot flood a peer.
   */
  async recentHealth(): Promise<ClusterHealth | undefined> {
    const { consensus, electionTimeoutMs } = this.context;
    if (consensus.leaderId === null) return undefined;
    return (this.#recentHealth ??= this.ask(
      consensus.leaderId,
      RECENT_CHECK_TIMEOUTS * electionTimeoutMs,
    )
      .then((status) => status?.health)
      .finally(() => (this.#recentHealth = null)));
  }

  /**
   * The status of a member. Undefined if it does not answer within an election timeout. A leader
   * that is asked for a health check, or a member that is asked to call the voters, has two
   * election timeouts to answer. For the parameters, see StatusRequest in proto/raft.proto.
   */
  async ask(
    id: bigint,
    healthMaxAgeMs = 0,
    callsVoters = false,
  ): Promise<MemberStatus | undefined> {
    const { memberId, consensus, electionTimeoutMs, peerClient } = this.context;
    if (id === memberId) return this.answer(healthMaxAgeMs);
    const request = statusRequest({
      healthMaxAgeMs,
      isRepairing: this.ownRepairs > 0,
      callsVoters,
    });
    const isChecking = healthMaxAgeMs > 0 && id === consensus.leaderId;
    const timeoutMs = (isChecking || callsVoters ? 2 : 1) * electionTimeoutMs;
    const reply = await peerClient?.callPeer(id, { originId: memberId, request }, timeoutMs);
    return reply?.response?.case === 'status' ? reply.response.value : undefined;
  }

  /** Asks the members with these ids. See `canFormMajority`. */
  readonly confirmMajority: ConfirmMajority = async (sets, ids) => {
    const asked = ids.map(async (id) => ({ id, status: await this.ask(id, 0, true) }));
    return canFormMajority(sets, await Promise.all(asked));
  };

  /** Answers a status request that has `callsVoters`. */
  async callVoters(): Promise<MemberStatus> {
    const { otherVoters } = this.context.consensus;
    const answers = await Promise.all(otherVoters.map((id) => this.ask(id)));
    const silentIds = otherVoters.filter((_, at) => !answers[at]);
    return { ...this.describe(), disconnectedIds: [...this.disconnectedIds, ...silentIds] };
  }

  /** Asks a peer about the work of its application. Undefined if the peer does not answer. */
  async askAboutWork(id: bigint): Promise<WorkResponse | undefined> {
    const { memberId: originId, electionTimeoutMs, peerClient, kv } = this.context;
    if (this.disconnectedIds.includes(id)) return undefined;
    const request = statusRequest({ asksAboutWork: true });
    const reply = await peerClient?.callPeer(id, { originId, request }, electionTimeoutMs);
    if (reply?.response?.case === 'work') return reply.response.value;
    if (!reply) return undefined;
    return { isWorking: false, isStopping: kv().member(id)?.management?.isStopping === true };
  }

  /**
   * Answers a status request. The log indexes are read before the health check runs. Otherwise they
   * would include the entry that the check appends, and the other members would seem to lag.
   */
  async answer(healthMaxAgeMs: number): Promise<MemberStatus> {
    const status = this.describe();
    const isChecking = healthMaxAgeMs > 0 && status.role === 'leader';
    return isChecking ? { ...status, health: await this.healthCheck.run(healthMaxAgeMs) } : status;
  }

  /**
   * The findings that this member can report without asking other members. Used for the metrics.
   */
  findings(): Finding[] {
    const { memberId: id, kv, consensus } = this.context;
    const report = {
      id,
      name: kv().member(id)?.name ?? '',
      status: this.describe(),
      isUnhealthy: false,
    };
    const findings = checkReports({ members: kv().members(), reports: [report] });
    findings.push(...discovery({ members: [report], reports: [report] }));
    const { uptimeSeconds, disconnectedIds } = report.status;
    const lacksVoter = consensus.otherVoters.some((id) => disconnectedIds.includes(id));
    if (consensus.isVoter && lacksVoter && uptimeSeconds >= CONNECT_SECONDS) {
      findings.push(finding('VOTERS_DISCONNECTED', 'cannot reach another voter'));
    }
    const health = currentHealth(consensus);
    if (consensus.leaderId === null && this.isMajorityLost) {
      findings.push(finding('NO_MAJORITY', 'cannot reach a majority of voters'));
    } else if (consensus.leaderId === null) {
      findings.push(finding('NO_LEADER', 'this member has no leader'));
    } else if (health && health.tolerance < 0) {
      findings.push(finding('STALLED', 'too few voters are storing log entries'));
    }
    return findings;
  }

  /** The status of this member with the details that the web console shows. */
  describe(): MemberStatus {
    const { clock, consensus, kv, quotaBytes = 0, maxMemoryBytes = 0 } = this.context;
    const status = this.status();
    const now = clock.now();
    const { freeBytes } = this.maintenance.disk;
    const findings = ownFindings(
      this.maintenance,
      kv().members(),
      this.undiscoveredIds,
      this.context.admission.shedCaller,
    );
    findings.push(...checkLeaseLimit(kv().mostLeasesPerUser, this.context.maxLeasesPerUser));
    if (this.isolation) findings.push(this.isolation);
    if (this.applier.isDamaged) {
      findings.push(finding('WAITING', 'waiting for a snapshot to replace its damaged data'));
    }
    return {
      ...status,
      version: VERSION,
      leaderId: status.leaderId ?? 0n,
      appliedIndex: status.lastApplied,
      quotaBytes,
      maxMemoryBytes: Math.floor(maxMemoryBytes),
      freeDiskBytes: Number.isFinite(freeBytes) ? freeBytes : -1,
      uptimeSeconds: seconds(now - this.#startedAt),
      hasVacancy: this.hasVacancy(),
      errors: etcdErrors(this.maintenance),
      findings: [...findings, ...this.certificateFindings()],
      disconnectedIds: this.disconnectedIds,
      isStopping: this.isStopping,
      secondClusterUrl: this.secondClusterUrl,
      discoveryGaps: this.discoveryGaps,
      backups: this.describeBackups?.(),
      restoreId: kv().restoreId ?? 0n,
      ownTimelineIds: [...kv().timeline.restores, kv().timeline.id],
      leases: kv().leases.size,
      automaticRestore: kv().alarms.automaticRestore,
      divergedIds: kv()
        .alarms.list(AlarmType.diverged)
        .map(({ memberId }) => memberId),
      voters: consensus.configuration.voters,
      outgoingVoters: consensus.configuration.outgoingVoters ?? [],
      health: undefined,
      lastLogIndex: consensus.log.lastIndex,
      lastLogTerm: consensus.log.lastTerm,
      isRepairing: this.ownRepairs > 0,
      keys: kv().liveKeys,
      compactRevision: kv().compactRevision,
      leaderChanges: consensus.counts.recentLeaders.map(({ leaderId, term, at }) => ({
        leaderId,
        term,
        secondsAgo: seconds(now - at),
      })),
    };
  }
}

/** Returns `members`, plus one unnamed record for each id in `ids` that is not in `members`. */
function withUnknown(members: readonly MemberRecord[], ids: readonly bigint[]): MemberRecord[] {
  const unknown = [...new Set(ids)].filter((id) => !members.some((member) => member.id === id));
  return [...members, ...toMemberRecords({ voters: unknown, learners: [] })];
}

function byLatestLog(a: MemberStatus, b: MemberStatus): number {
  return b.lastLogTerm - a.lastLogTerm || b.lastLogIndex - a.lastLogIndex;
}

/** See `DescribedMember.phase` in proto/status.proto. */
function describePhase({ management, incarnation }: MemberRecord, isAnswering: boolean): string {
  if (!management) return '';
  if (!management.isStopping) return incarnation ? 'running' : 'joining';
  if (management.isTemporary) return 'leaving';
  return isAnswering ? 'stopping' : 'stopped';
}

function seconds(ms: number): number {
  return Math.floor(ms / 1000);
}
