import type { Logger } from '../../lib/logger.js';
import type { MemberApi } from '../../member/api.js';
import { ClusterStatusService, MembersResponse } from '../../rpc/generated/raftkv.status.js';
import type { ServiceTable } from '../../rpc/handlers.js';
import { unary } from './handler.js';

/** raftkv.status.ClusterStatus. */
export function clusterStatusService(member: MemberApi, logger: Logger): ServiceTable {
  return {
    unary: new Map([
      unary(ClusterStatusService.Members, logger, async () =>
        MembersResponse.encode({
          respondingMemberId: member.memberId,
          members: await member.describeMembers(),
        }),
      ),
    ]),
    streams: new Map(),
  };
}
