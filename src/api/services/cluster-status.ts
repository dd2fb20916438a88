import { CommandKind } from '../../kv/commands.js';
import { formatId, shownName } from '../../lib/ids.js';
import type { Logger } from '../../lib/logger.js';
import { voterCountProblem } from '../../lib/voters.js';
import { hasVote, type MemberApi, promised } from '../../member/api.js';
import { missingVoters } from '../../member/status/majority-check.js';
import { judge } from '../../member/status/verdict.js';
import { SetVoterCount } from '../../rpc/generated/raftkv.commands.js';
import {
  ClusterStatusService,
  MembersResponse,
  MissingVotersResponse,
  SetVotersResponse,
} from '../../rpc/generated/raftkv.status.js';
import type { ServiceTable } from '../../rpc/handlers.js';
import { Status } from '../../rpc/status.js';
import { StatusError } from '../errors.js';
import { unary } from './handler.js';

/** raftkv.status.ClusterStatus. */
export function clusterStatusService(member: MemberApi, logger: Logger): ServiceTable {
  // Anyone can call MissingVoters without logging in, and the method asks all peers for their
  // status. Concurrent calls share one round of status requests, so that callers cannot flood the
  // peers.
  let round: Promise<string[]> | null = null;
  const findMissing = (): Promise<string[]> =>
    (round ??= member.reporter
      .describeMembers()
      .then(missingVoters)
      .finally(() => (round = null)));
  return {
    unary: new Map([
      unary(ClusterStatusService.Members, logger, async () => {
        const members = await member.reporter.describeMembers();
        const isSelfManaged = members.some(({ phase }) => phase !== '');
        const wantedVoters = isSelfManaged ? member.voterCount : 0;
        const respondingMemberId = member.memberId;
        const verdict = judge(members, wantedVoters);
        return MembersResponse.encode({ respondingMemberId, members, wantedVoters, verdict });
      }),
      unary(ClusterStatusService.MissingVoters, logger, async () => {
        const hasLeader = member.status().leaderId !== null;
        const names = await (hasLeader ? stalledVoters(member) : findMissing());
        return MissingVotersResponse.encode(names.length === 0 ? {} : { names, hasLeader });
      }),
      unary(ClusterStatusService.SetVoters, logger, async ({ voters }, call) => {
        const problem = voterCountProblem(voters);
        if (problem !== null) throw refusal(Status.INVALID_ARGUMENT, `voters: ${problem}`);
        await member.linearizableRead(call);
        requireVoterCount(member);
        const previousVoters = member.voterCount;
        const request = SetVoterCount.encode({ voters });
        await promised((done) => member.propose(CommandKind.setVoterCount, request, call, done));
        return SetVotersResponse.encode({ previousVoters, members: member.members().length });
      }),
      unary(ClusterStatusService.LeaseOwners, logger, async (_request, call) => {
        await member.linearizableRead(call);
        return (await member.leases.list(call, true)).body;
      }),
    ]),
    streams: new Map(),
  };
}

/**
 * Returns the names of the unhealthy voters if the cluster cannot commit without them. Otherwise,
 * returns an empty list.
 */
export async function stalledVoters(member: MemberApi): Promise<string[]> {
  const health = await member.reporter.recentHealth();
  if (health === undefined || health.tolerance >= 0) return [];
  return health.unhealthyIds
    .filter((id) => hasVote(member.consensus.configuration, id))
    .map((id) => {
      const record = member.members().find((known) => known.id === id);
      return record ? shownName(record) : formatId(id);
    });
}

/** @throws StatusError unless the cluster has a configured number of voters */
function requireVoterCount(member: MemberApi): void {
  if (!member.members().some(({ management }) => management)) {
    throw refusal(
      Status.FAILED_PRECONDITION,
      'cannot set the number of voters, because the members run without --join; ' +
        'use `member add`, `member promote` and `member remove`',
    );
  }
  if (member.voterCount !== 0) return;
  throw refusal(
    Status.FAILED_PRECONDITION,
    'the cluster has not stored a target number of voters yet; ' +
      'start or remove the members that have never run, and start all voters with --join',
  );
}

function refusal(code: Status, text: string): StatusError {
  return new StatusError({ code, message: `raftkv: ${text}` });
}
