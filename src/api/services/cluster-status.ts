import type { Logger } from '../../lib/logger.js';
import type { MemberApi } from '../../member/api.js';
import { hasLostMajority, LOST_MAJORITY_REMEDY } from '../../member/membership/lost-majority.js';
import { ClusterStatusService, MembersResponse } from '../../rpc/generated/raftkv.status.js';
import type { ServiceTable } from '../../rpc/handlers.js';
import { unary } from './handler.js';

/** raftkv.status.ClusterStatus. */
export function clusterStatusService(member: MemberApi, logger: Logger): ServiceTable {
  return {
    unary: new Map([
      unary(ClusterStatusService.Members, logger, async () => {
        const members = await member.describeMembers();
        const isSelfManaged = members.some(({ phase }) => phase !== '');
        const remedy = isSelfManaged && hasLostMajority(members) ? LOST_MAJORITY_REMEDY : '';
        return MembersResponse.encode({ respondingMemberId: member.memberId, members, remedy });
      }),
    ]),
    streams: new Map(),
  };
}
