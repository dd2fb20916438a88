import type { Logger } from '../../lib/logger.js';
import type { MemberApi } from '../../member/api.js';
import { RepairResponse, RepairService } from '../../rpc/generated/raftkv.status.js';
import type { ServiceTable } from '../../rpc/handlers.js';
import { Status } from '../../rpc/status.js';
import type { Passwords } from '../auth/passwords.js';
import { StatusError } from '../errors.js';
import { unary } from './handler.js';

/** raftkv.status.Repair. */
export function repairService(
  member: MemberApi,
  logger: Logger,
  passwords: Passwords,
): ServiceTable {
  const repair = unary(RepairService.Repair, logger, async (request, call) => {
    const { memberId, user, password } = request;
    if (user !== '' && member.auth.view.isEnabled) {
      call.caller = await passwords.verifyLocally(user, password, call);
    }
    member.auth.permissionsFor(call.caller ?? null)?.checkRoot();
    const isMeant = memberId === member.memberId;
    const plan = await (isMeant ? member.repair.announce() : member.repair.plan());
    if (memberId === 0n) return RepairResponse.encode(plan);
    const refusal = isMeant
      ? plan.refusal
      : `the request was meant for another member, but reached ${plan.name}`;
    if (refusal !== '') {
      const message = `raftkv: nothing was repaired: ${refusal}`;
      throw new StatusError({ code: Status.FAILED_PRECONDITION, message });
    }
    member.repair.restart();
    return RepairResponse.encode(plan);
  });
  return { unary: new Map([repair]), streams: new Map() };
}
