import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import type { Member } from '../member/member.js';
import type { AdmitArgs } from '../rpc/generated/raftkv.join.js';
import type { ClusterDescription } from '../rpc/generated/raftkv.raft.js';
import type { JoinHandler } from '../transport/join.js';
import type { MemberState } from './decision.js';
import type { MemberEnvironment } from './ports.js';
import { NO_ANSWER } from './survey.js';

/** Answers the surveys of other processes on behalf of a member, and their requests to join. */
export class MemberAnswers implements JoinHandler {
  constructor(
    private readonly member: Member,
    private readonly parts: MemberEnvironment,
  ) {}

  describe(): MemberState['own'] {
    const { member } = this;
    const { memberId, consensus, identity, revision } = member;
    const isNew = consensus.lastApplied === 0 && member.members().length > 0;
    return {
      ...NO_ANSWER,
      id: memberId,
      peerURLs: this.parts.peerURLs,
      cluster: {
        clusterId: member.clusterId,
        memberId,
        members: member.knownMembers.list(),
        removedIds: [...member.kv().removedMembers],
        commandVersion: member.kv().commandVersion,
        timeline: identity.timeline,
        ancestorAuthVersions: member.kv().timeline.ancestorAuthVersions,
        isLeaderless: !consensus.hasActiveLeader(),
      },
      leaderId: consensus.leaderId ?? 0n,
      firstRevision: isNew ? revision : 0,
      revision,
      log: consensus.log.summary(),
      incarnationId: identity.incarnation.id,
      configuration: { outgoingVoters: [], ...consensus.configuration },
    };
  }

  /**
   * Adds a replica that asks to join. First checks that the replica answers at each of its peer
   * URLs, to catch a wrong URL.
   */
  async admit(args: AdmitArgs): Promise<ClusterDescription> {
    const { network, signal } = this.parts;
    for (const url of args.peerURLs) {
      const { id } = await network.describePeer(url, signal).catch((thrown: unknown) => {
        throw new Error(`the replica cannot be reached at ${url}: ${asError(thrown).message}`);
      });
      if (id !== args.id) throw new Error(`another process, ${formatId(id)}, answers at ${url}`);
    }
    await this.member.membership.admit(args);
    return this.describe().cluster;
  }
}
