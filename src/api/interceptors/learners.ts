import type { MemberApi } from '../../member/api.js';
import { RangeRequest } from '../../rpc/generated/etcdserverpb.js';
import { MalformedMessageError } from '../../rpc/wire.js';
import { NOT_FOR_LEARNERS } from '../errors.js';
import type { Check } from './chain.js';

/**
 * As in etcd, a manually added learner serves only serializable reads and the methods that have the
 * proto option `on_learner`.
 */
export function checkLearner(member: MemberApi): Check {
  return (method, _call, request) => {
    if (method.onLearner || member.membership.servesClients) return null;
    try {
      const isRange = method.request === RangeRequest && request !== undefined;
      return isRange && RangeRequest.decode(request).serializable ? null : NOT_FOR_LEARNERS;
    } catch (error) {
      // Let a malformed request through, so that the handler returns the proper error for it.
      if (error instanceof MalformedMessageError) return null;
      throw error;
    }
  };
}
