/* Asks a cluster for its members and its verdict, for `status`, `doctor` and `member replace`. */
import { ClientError, hasReason } from '../client/errors.js';
import type { RemoteClient } from '../client/remote-client.js';
import type { Answer } from '../client/types.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import { remedyFor } from '../member/status/findings.js';
import { judge, notAnswering, notStoring, type Verdict } from '../member/status/verdict.js';
import {
  ClusterService,
  MaintenanceService,
  type StatusResponse,
} from '../rpc/generated/etcdserverpb.js';
import {
  ClusterStatusService,
  type DescribedMember,
  MembersResponse,
  type MissingVotersResponse,
} from '../rpc/generated/raftkv.status.js';
import type { Globals } from './command.js';
import { withClient, withEndpoint } from './connect.js';
import { ExitCode, Failure } from './failure.js';
import { askWhyWaiting, lacksGrpc, WaitingError } from './waiting.js';

export interface MemberView extends DescribedMember {
  /** Its first client URL. Empty when it has not started yet, or serves no clients. */
  readonly endpoint: string;
  /** Whether the member responds to its peers, or at least to this command. */
  readonly isRunning: boolean;
  /** Why it has no status. */
  readonly error: string;
}

interface Description extends MembersResponse {
  readonly clusterId: bigint;
  /** The member that was asked. */
  readonly memberId: bigint;
  readonly verdict: Verdict;
}

export interface ClusterReport extends Description {
  /** Sorted by name. */
  readonly members: readonly MemberView[];
}

/**
 * Asks one of the endpoints about all members, because their client URLs may be unreachable from
 * here. The members that do not respond to that endpoint are asked directly, to find out why.
 *
 * @throws ClientError when no endpoint answers; Failure when a login fails for lack of a leader
 */
export async function viewCluster(globals: Globals): Promise<ClusterReport> {
  const describe = (client: RemoteClient) => describeCluster(client, globals);
  const first = await withClient(globals, describe).catch(async (thrown: unknown) => {
    const failure = lacksGrpc(thrown) ? waitingFailure(globals) : loginFailure(globals, thrown);
    throw (await failure) ?? thrown;
  });
  const silent = first.members.filter(({ status }) => status === undefined);
  const endpoints = silent.flatMap(({ clientUrls }) => clientUrls.slice(0, 1));
  const answers = await askEndpoints(
    globals,
    silent.length === 0 ? [] : [...endpoints, ...globals.endpoints],
  );
  // The member that was asked may be the one that is cut off.
  const led = [...answers].find(
    ([, answer]) => isOfCluster(answer, first.clusterId) && answer.leader !== 0n,
  );
  const isCutOff = led !== undefined && first.verdict.state === 'leaderless';
  const described = isCutOff ? await withEndpoint(globals, led[0], describe) : first;
  if (isCutOff && !described.members.some(({ id }) => id === first.memberId)) {
    throw new Failure(
      ExitCode.unhealthy,
      `member ${formatId(first.memberId)} answers without a leader, and the cluster at ${led[0]} ` +
        'does not list it; it was removed, or is a copy, so stop it or use another endpoint',
    );
  }
  const members = described.members.map((member) => viewMember(member, first.clusterId, answers));
  return { ...described, members: members.sort((a, b) => (a.name < b.name ? -1 : 1)) };
}

async function describeCluster(client: RemoteClient, globals: Globals): Promise<Description> {
  const { clusterId, memberId } = (await client.call(MaintenanceService.Status, {})).header;
  const response = await client.call(ClusterStatusService.Members, {}).catch((thrown: unknown) => {
    if (!(thrown instanceof ClientError)) throw thrown;
    return askEachMember(client, globals);
  });
  // Members of 0.3.0 and of etcd send no verdict, so the same rules run here.
  const verdict = response.verdict ?? judge(response.members, response.wantedVoters);
  return { ...response, clusterId, memberId, verdict: verdict as Verdict };
}

/**
 * The fallback for etcd, and for a member whose peer timeout is longer than this command's timeout.
 */
async function askEachMember(client: RemoteClient, globals: Globals): Promise<MembersResponse> {
  const listed = await client.call(ClusterService.MemberList, {}, { requireLeader: false });
  const urls = listed.members.flatMap(({ clientURLs }) => clientURLs);
  const answers = await askEndpoints(globals, [...urls, ...globals.endpoints]);
  const members = listed.members.map(({ ID: id, name, peerURLs, clientURLs, isLearner }) => {
    const answer = findAnswer(answers, listed.header.clusterId, id);
    const status = answer && {
      version: answer.raftkvVersion || `etcd ${answer.version}`,
      leaderId: answer.leader,
      term: answer.raftTerm,
      appliedIndex: answer.raftAppliedIndex,
      dbSizeBytes: answer.dbSize,
      errors: answer.errors,
    };
    return { id, name, peerUrls: peerURLs, clientUrls: clientURLs, isLearner, status };
  });
  return MembersResponse.decode(MembersResponse.encode({ members }));
}

/** For each endpoint, the status of the member that answers there, or the error. */
export type Answers = ReadonlyMap<string, Answer<StatusResponse> | Error>;

export async function askEndpoints(
  globals: Globals,
  endpoints: readonly string[],
): Promise<Answers> {
  const answers = [...new Set(endpoints)].map(async (endpoint) => {
    const answer = await withEndpoint(globals, endpoint, (client) =>
      client.call(MaintenanceService.Status, {}),
    ).catch(async (thrown: unknown) => {
      return (lacksGrpc(thrown) && (await askWhyWaiting(globals, endpoint))) || asError(thrown);
    });
    return [endpoint, answer] as const;
  });
  return new Map(await Promise.all(answers));
}

function isOfCluster(
  answer: Answer<StatusResponse> | Error,
  clusterId: bigint,
): answer is Answer<StatusResponse> {
  return !(answer instanceof Error) && answer.header.clusterId === clusterId;
}

/** Matches an answer to a member by its ID, regardless of which endpoint it came from. */
function findAnswer(answers: Answers, clusterId: bigint, id: bigint) {
  return [...answers.values()]
    .filter((answer) => isOfCluster(answer, clusterId))
    .find(({ header }) => header.memberId === id);
}

function viewMember(member: DescribedMember, clusterId: bigint, answers: Answers): MemberView {
  const [endpoint = ''] = member.clientUrls;
  if (member.status) return { ...member, endpoint, isRunning: true, error: '' };
  const isRunning = findAnswer(answers, clusterId, member.id) !== undefined;
  const answer = isRunning ? undefined : answers.get(endpoint);
  let error = member.name === '' ? 'has not started' : 'does not answer its peers';
  if (answer instanceof Error) error = answer.message;
  // For example a member that was started with an empty data directory.
  else if (answer && !isOfCluster(answer, clusterId)) error = 'a member of another cluster answers';
  return { ...member, endpoint, isRunning, error };
}

/**
 * Returns a failure that says why endpoints are waiting to join a cluster, or null if none is
 * waiting.
 */
async function waitingFailure(globals: Globals): Promise<Failure | null> {
  const lines = [...(await askEndpoints(globals, globals.endpoints))].flatMap(([url, answer]) =>
    answer instanceof WaitingError ? `${url} is ${answer.message}` : [],
  );
  return lines.length === 0 ? null : new Failure(ExitCode.unhealthy, lines.join('\n'));
}

/**
 * Explains a failed login. A login needs a cluster that can commit, but MissingVoters needs no
 * login, so the error can still name the missing voters. Returns null if the call failed for
 * another reason.
 */
async function loginFailure(globals: Globals, thrown: unknown): Promise<Failure | null> {
  const isLeaderless = hasReason(thrown, 'NO_LEADER');
  const hasTimedOut =
    thrown instanceof ClientError && ['CLIENT_TIMEOUT', 'CLIENT_UNAVAILABLE'].includes(thrown.code);
  if (!isLeaderless && !(hasTimedOut && globals.auth)) return null;
  const { names, hasLeader } = await withClient({ ...globals, auth: undefined }, missingVoters);
  if (hasLeader) {
    return new Failure(
      ExitCode.unhealthy,
      `cluster cannot commit; ${notStoring(names)}. ` +
        `A login is a write, so there are no details; ${remedyFor('STALLED')}`,
    );
  }
  if (!isLeaderless) return null;
  const missing = names.length === 0 ? '' : `; ${notAnswering(names)}`;
  return new Failure(
    ExitCode.unhealthy,
    `cluster without a leader${missing}. ` +
      `A login needs a leader, so there are no details; ${remedyFor('NO_MAJORITY')}`,
  );
}

/** Returns no names if the call fails, as it does on etcd. */
export function missingVoters(client: RemoteClient): Promise<MissingVotersResponse> {
  return client.call(ClusterStatusService.MissingVoters, {}).catch((thrown: unknown) => {
    if (thrown instanceof ClientError) return { names: [], hasLeader: false };
    throw thrown;
  });
}
