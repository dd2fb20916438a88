import { etcdClusterVersion } from '../../kv/commands.js';
import { VERSION } from '../../lib/version.js';
import type { PeerClient } from '../../raft/ports.js';
import type { PeerRequest, PeerResponse } from '../../rpc/generated/raftkv.raft.js';
import type { DescribedMember, MemberStatus } from '../../rpc/generated/raftkv.status.js';
import type * as api from '../api.js';
import type { Member } from '../member.js';

/** Estimated size of the records that `kv.bytes` does not count. */
const BESIDE_RECORDS_BYTES = 4 * 1024;

export function memberStatus({
  node,
  applier,
  membership,
  memberId,
  clusterId,
  dbSizeBytes,
}: Member): api.MemberStatus {
  const { raft } = node;
  return {
    memberId,
    clusterId,
    term: raft.currentTerm,
    role: raft.stopped ? 'follower' : raft.role,
    leaderId: raft.stopped ? null : raft.leaderId,
    isLearner: membership.isLearner,
    commitIndex: raft.commitIndex,
    lastApplied: raft.lastApplied,
    revision: applier.kv.revision,
    dbSizeBytes,
    dbSizeInUseBytes: Math.min(dbSizeBytes, applier.kv.bytes + BESIDE_RECORDS_BYTES),
    clusterVersion: etcdClusterVersion(applier.kv.commandVersion),
  };
}

/** Describes this member to its peers, and all members to clients. */
export class StatusReporter {
  readonly #startedAt: number;

  constructor(
    private readonly member: Member,
    private readonly peerClient: PeerClient | null,
  ) {
    this.#startedAt = member.clock.now();
  }

  /** Answers the request of a peer for the status of this member. */
  answer({ request }: PeerRequest): PeerResponse['response'] {
    return request?.case === 'status' ? { case: 'status', value: this.#status() } : undefined;
  }

  async describeMembers(): Promise<readonly DescribedMember[]> {
    return Promise.all(
      this.member.members().map(async ({ id, name, peerURLs, clientURLs, isLearner }) => {
        const status = id === this.member.memberId ? this.#status() : await this.#ask(id);
        return {
          id,
          name,
          peerUrls: [...peerURLs],
          clientUrls: [...clientURLs],
          isLearner,
          status,
        };
      }),
    );
  }

  async #ask(peer: bigint): Promise<MemberStatus | undefined> {
    const { memberId, electionTimeoutMs } = this.member;
    const request = { case: 'status', value: {} } as const;
    const reply = await this.peerClient?.callPeer(
      peer,
      { originId: memberId, request },
      electionTimeoutMs,
    );
    return reply?.response?.case === 'status' ? reply.response.value : undefined;
  }

  #status(): MemberStatus {
    const { member } = this;
    const { maintenance, node, applier } = member;
    const status = memberStatus(member);
    const now = member.clock.now();
    const { freeBytes } = maintenance.disk;
    return {
      ...status,
      version: VERSION,
      leaderId: status.leaderId ?? 0n,
      appliedIndex: status.lastApplied,
      quotaBytes: maintenance.quotaBytes ?? 0,
      freeDiskBytes: Number.isFinite(freeBytes) ? freeBytes : -1,
      uptimeSeconds: seconds(now - this.#startedAt),
      keys: applier.kv.liveKeys,
      compactRevision: applier.kv.compactRevision,
      leaderChanges: node.raft.counts.recentLeaders.map(({ leaderId, term, at }) => ({
        leaderId,
        term,
        secondsAgo: seconds(now - at),
      })),
    };
  }
}

function seconds(ms: number): number {
  return Math.floor(ms / 1000);
}
