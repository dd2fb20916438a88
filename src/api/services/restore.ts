import { CommandKind } from '../../kv/commands.js';
import type { KvResult } from '../../kv/results.js';
import type { Logger } from '../../lib/logger.js';
import { type MemberApi, promised, type RequestContext } from '../../member/api.js';
import {
  RestoreRequest,
  RestoreRequest_Step as Step,
  RestoreResponse,
  RestoreService,
} from '../../rpc/generated/raftkv.status.js';
import type { ServiceTable } from '../../rpc/handlers.js';
import { unary } from './handler.js';

/** The raftkv.status.Restore service. The steps of a restore are executed in src/kv/restore.ts. */
export function restoreService(
  member: MemberApi,
  logger: Logger,
  unixSeconds: () => number,
): ServiceTable {
  const propose = async (request: RestoreRequest, call: RequestContext) => {
    let nowMs = 1000 * unixSeconds();
    if (request.step === Step.FINISH) nowMs = await member.prepareRestore(request.id, nowMs, call);
    const command = RestoreRequest.encode({ ...request, nowMs });
    const { revision } = await promised<KvResult>((done) =>
      member.propose(CommandKind.restore, command, call, done),
    );
    return RestoreResponse.encode({ revision });
  };
  return {
    unary: new Map([
      unary(RestoreService.Restore, logger, propose),
      // Force the step to UPLOAD. The audit log does not record the Upload method, so a caller must
      // not be able to execute any other step through that method.
      unary(RestoreService.Upload, logger, (request, call) =>
        propose({ ...request, step: Step.UPLOAD }, call),
      ),
    ]),
    streams: new Map(),
  };
}
