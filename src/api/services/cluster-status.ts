import type { Logger } from '../../lib/logger.js';
import type { MemberApi } from '../../member/api.js';
import {
  hasLostMajority,
  LOST_MAJORITY_REMEDY,
  missingVoters,
} from '../../member/membership/lost-majority.js';
import {
  ClusterStatusService,
  MembersResponse,
  MissingVotersResponse,
} from '../../rpc/generated/raftkv.status.js';
import type { ServiceTable } from '../../rpc/handlers.js';
import { unary } from './handler.js';

/** raftkv.status.ClusterStatus. */
export function clusterStatusService(member: MemberApi, logger: Logger): ServiceTable {
  // Callers without a user share one round of requests, so that they cannot flood the peers.
  let round: Promise<string[]> | null = null;
  const findMissing = (): Promise<string[]> =>
    (round ??= member
      .describeMembers()
      .then(missingVoters)
      .finally(() => (round = null)));
  return {
    unary: new Map([
      unary(ClusterStatusService.Members, logger, async () => {
        const members = await member.describeMembers();
        const isSelfManaged = members.some(({ phase }) => phase !== '');
        const remedy = isSelfManaged && hasLostMajority(members) ? LOST_MAJORITY_REMEDY : '';
        return MembersResponse.encode({ respondingMemberId: member.memberId, members, remedy });
      }),
      unary(ClusterStatusService.MissingVoters, logger, async () => {
        const names = member.status().leaderId === null ? await findMissing() : [];
        return MissingVotersResponse.encode({ names });
      }),
      unary(ClusterStatusService.LeaseOwners, logger, async (_request, call) => {
        await member.linearizableRead();
        return (await member.leases(call, true)).body;
      }),
    ]),
    streams: new Map(),
  };
}
