import type { MemberRecord } from '../../kv/members.js';
import { VERSION } from '../../lib/version.js';
import type { DescribedMember, MemberStatus } from '../../rpc/generated/raftkv.status.js';
import type * as api from '../api.js';
import type { MemberContext } from '../context.js';
import type { DiskUsage } from '../space/disk-usage.js';
import { problemsOf } from './problems.js';

/** Estimated size of the records that `kv.bytes` does not count. */
const BESIDE_RECORDS_BYTES = 4 * 1024;

/** Describes this member to its peers, and all members to clients. */
export class StatusReporter {
  /** See `MemberStatus.second_cluster_url` in proto/status.proto. */
  secondClusterUrl = '';
  readonly #startedAt: number;

  constructor(
    private readonly context: MemberContext,
    private readonly membership: Pick<api.MembershipApi, 'isLearner'>,
    private readonly maintenance: Pick<api.MaintenanceApi, 'alarms' | 'disk' | 'memory'>,
    private readonly usage: DiskUsage,
    /** See `Autopilot.hasVacancy`. */
    private readonly hasVacancy: () => boolean,
  ) {
    this.#startedAt = context.clock.now();
  }

  status(): api.MemberStatus {
    const { memberId, clusterId, consensus } = this.context;
    const { revision, bytes } = this.context.kv();
    const { dbSizeBytes } = this.usage;
    return {
      memberId,
      clusterId,
      term: consensus.term,
      role: consensus.isStopped ? 'follower' : consensus.role,
      leaderId: consensus.isStopped ? null : consensus.leaderId,
      isLearner: this.membership.isLearner,
      commitIndex: consensus.commitIndex,
      lastApplied: consensus.lastApplied,
      revision,
      dbSizeBytes,
      dbSizeInUseBytes: Math.min(dbSizeBytes, bytes + BESIDE_RECORDS_BYTES),
    };
  }

  async describeMembers(): Promise<readonly DescribedMember[]> {
    const { memberId, kv } = this.context;
    return Promise.all(
      kv()
        .members()
        .map(async (member) => {
          const { id, name, peerURLs, clientURLs, isLearner } = member;
          const status = id === memberId ? this.describe() : await this.ask(id);
          return {
            id,
            name,
            peerUrls: [...peerURLs],
            clientUrls: [...clientURLs],
            isLearner,
            status,
            phase: phaseOf(member, status !== undefined),
          };
        }),
    );
  }

  /** The status of a peer. Undefined if it does not answer within an election timeout. */
  async ask(peer: bigint): Promise<MemberStatus | undefined> {
    const { memberId, electionTimeoutMs, peerClient } = this.context;
    const request = { case: 'status', value: {} } as const;
    const reply = await peerClient?.callPeer(
      peer,
      { originId: memberId, request },
      electionTimeoutMs,
    );
    return reply?.response?.case === 'status' ? reply.response.value : undefined;
  }

  /** The status of this member with the details that the web console shows. */
  describe(): MemberStatus {
    const { clock, consensus, kv, quotaBytes = 0 } = this.context;
    const status = this.status();
    const now = clock.now();
    const { freeBytes } = this.usage;
    return {
      ...status,
      version: VERSION,
      leaderId: status.leaderId ?? 0n,
      appliedIndex: status.lastApplied,
      quotaBytes,
      freeDiskBytes: Number.isFinite(freeBytes) ? freeBytes : -1,
      uptimeSeconds: seconds(now - this.#startedAt),
      hasVacancy: this.hasVacancy(),
      errors: problemsOf(this.maintenance),
      secondClusterUrl: this.secondClusterUrl,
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

/** See `DescribedMember.phase` in proto/status.proto. */
function phaseOf({ management, incarnation }: MemberRecord, isAnswering: boolean): string {
  if (!management) return '';
  if (!management.isStopping) return incarnation ? 'running' : 'joining';
  if (management.isTemporary) return 'leaving';
  return isAnswering ? 'stopping' : 'stopped';
}

function seconds(ms: number): number {
  return Math.floor(ms / 1000);
}
