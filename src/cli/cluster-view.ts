/*
 * Asks a cluster for its members and for a verdict on its health. The commands `status`, `doctor`
 * and `member replace` use this module.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Client } from '../client/client.js';
import { ClientError, hasReason } from '../client/errors.js';
import type { CallOptions } from '../client/types.js';
import { formatId, hasStarted, shownName } from '../lib/ids.js';
import { finding, remedyFor } from '../member/status/findings.js';
import { judge, notAnswering, notStoring, type Verdict } from '../member/status/verdict.js';
import {
  ClusterService,
  MaintenanceService,
  type ResponseHeader,
} from '../rpc/generated/etcdserverpb.js';
import {
  ClusterStatusService,
  type DescribedMember,
  MembersResponse,
  type MissingVotersResponse,
} from '../rpc/generated/raftkv.status.js';
import { Status } from '../rpc/status.js';
import type { Globals } from './command.js';
import { askEach, hasCode, onlyAt, send, WaitingError, withClient } from './connect.js';
import { commandError, ExitCode, Failure } from './failure.js';
import { note } from './output.js';

export interface MemberView extends DescribedMember {
  /**
   * The member's first client URL. Empty if the member has not started yet, or serves no clients.
   */
  readonly endpoint: string;
  /** True if the member responds to its peers, or to a direct request from this command. */
  readonly isRunning: boolean;
  /** Why the member's status is missing. */
  readonly error: string;
}

/** How long the other endpoints may take to answer after one has described the cluster. */
const OTHER_ENDPOINTS_MS = 1_000;

/** Like `viewCluster`, but also reports a split brain among the endpoints that answer. */
export async function viewAllEndpoints(globals: Globals) {
  if (globals.endpoints.length === 1) return viewCluster(globals);
  const over = new AbortController();
  const asked = askEach(globals.endpoints, (endpoint) => identify(globals, endpoint, over.signal));
  try {
    const view = await viewCluster(globals);
    setTimeout(() => over.abort(), OTHER_ENDPOINTS_MS).unref();
    const { answers, failures } = await asked;
    for (const { endpoint, error } of failures) {
      if (hasCode(error, 'CLIENT_ABORTED')) note(`cannot check ${endpoint}: no answer in time`);
    }
    const identities = answers.map(({ answer }) => answer);
    const lacking = await Promise.all(identities.map((at) => lacksMember(globals, at, identities)));
    const isSplit =
      lacking.includes(true) ||
      identities.some((a) => identities.some((b) => areInDifferentClusters(a, b)));
    return isSplit ? { ...view, verdict: withSplitBrain(view.verdict, identities) } : view;
  } finally {
    over.abort();
  }
}

type Identity = Awaited<ReturnType<typeof identify>>;

/**
 * Finds out which member answers at an endpoint. Its record needs a login, but its IDs do not. A
 * proxy does not show the record, but forwards a transaction.
 */
async function identify(globals: Globals, endpoint: string, signal: AbortSignal) {
  const target = onlyAt(globals, endpoint);
  const withoutRecord = async (asked: Globals, isProxy: boolean) => {
    const { header } = await withClient(asked, (client) => client.txn({}, { signal }));
    return { ...header, endpoint, member: undefined, members: undefined, isProxy };
  };
  try {
    const listed = await withClient(target, (client) => client.memberList({ signal }));
    if (isFromProxy(listed)) return await withoutRecord(target, true);
    const member = listed.members.find(({ ID }) => ID === listed.header.memberId);
    return { ...listed.header, endpoint, member, members: listed.members, isProxy: false };
  } catch (thrown) {
    if (!hasCode(thrown, 'CLIENT_REJECTED')) throw thrown;
    return withoutRecord({ ...target, auth: undefined }, false);
  }
}

/** etcd's grpc-proxy answers MemberList itself. It lists proxies, and sends no header. */
function isFromProxy({ header }: { readonly header: ResponseHeader }): boolean {
  return header.clusterId === 0n;
}

/** Members that were started alone with the default peer URL have equal IDs, but other records. */
function areInDifferentClusters(a: Identity, b: Identity): boolean {
  if (a.clusterId !== b.clusterId) return true;
  if (a.isProxy || b.isProxy) return false;
  return a.memberId === b.memberId && !isDeepStrictEqual(a.member, b.member);
}

/**
 * Whether the cluster at an endpoint lacks one of the members that have answered. A member that
 * starts again on an empty disk derives the old cluster ID, but knows none of the later members.
 */
async function lacksMember(globals: Globals, at: Identity, all: readonly Identity[]) {
  const isIncomplete = ({ members }: Pick<Identity, 'members'>) =>
    members !== undefined && all.some(({ memberId }) => !members.some(({ ID }) => ID === memberId));
  if (!isIncomplete(at)) return false;
  // The member may merely lag behind, so only a linearizable list counts.
  const request = { linearizable: true };
  const listed = send(onlyAt(globals, at.endpoint), ClusterService.MemberList, request);
  return listed.then(isIncomplete, () => false);
}

function withSplitBrain(verdict: Verdict, identities: readonly Identity[]): Verdict {
  const list = identities.map(
    ({ endpoint, member, memberId, clusterId }) =>
      `${endpoint} is ${member?.name ?? formatId(memberId)} of cluster ${formatId(clusterId)}`,
  );
  const split = finding(
    'ENDPOINTS_DIFFER',
    `the endpoints belong to different clusters: ${list.join(', ')}`,
  );
  const findings = [split, ...verdict.findings];
  if (verdict.state !== 'healthy') return { ...verdict, findings };
  const summary = finding('DEGRADED', 'cluster degraded: not all endpoints belong to it');
  return { ...verdict, state: 'degraded', summary, findings };
}

/**
 * Returns the status of all members, sorted by name. One endpoint reports on all of them, because
 * their own client URLs may be unreachable from this machine. If a member does not respond to that
 * endpoint, this function contacts the member directly to find out why.
 *
 * @throws ClientError when no endpoint answers; Failure when a login fails for lack of a leader
 */
export async function viewCluster(globals: Globals) {
  const first = await describeCluster(globals, globals).catch(async (thrown: unknown) => {
    if (thrown instanceof WaitingError) throw new Failure(ExitCode.unhealthy, thrown.message);
    await throwIfLoginLacksQuorum(globals, thrown);
    throw thrown;
  });
  const silent = first.members.filter(({ status }) => status === undefined);
  const urls = silent.flatMap(({ clientUrls }) => clientUrls.slice(0, 1));
  const { answers, failures } = await askForStatus(
    globals,
    silent.length === 0 ? [] : [...urls, ...globals.endpoints],
  );
  const ours = answers.filter(({ answer }) => answer.header.clusterId === first.clusterId);

  // If the member that we asked reports no leader, it may itself be cut off from the others. In
  // that case, ask a member that has a leader instead.
  const withLeader =
    first.verdict.state === 'leaderless' && ours.find(({ answer }) => answer.leader !== 0n);
  const described = withLeader
    ? await describeCluster(onlyAt(globals, withLeader.endpoint), globals)
    : first;
  if (withLeader && !described.members.some(({ id }) => id === first.memberId)) {
    throw new Failure(
      ExitCode.unhealthy,
      `member ${formatId(first.memberId)} reports that it has no leader, and the cluster at ` +
        `${withLeader.endpoint} does not list it; that member was removed, or runs on a copied ` +
        'data directory. Stop it, or use another endpoint',
    );
  }

  const members = described.members.map((member): MemberView => {
    const [endpoint = ''] = member.clientUrls;
    if (member.status) return { ...member, endpoint, isRunning: true, error: '' };
    const error = hasStarted(member) ? 'does not answer its peers' : 'has not started';
    if (ours.some(({ answer }) => answer.header.memberId === member.id)) {
      return { ...member, endpoint, isRunning: true, error };
    }
    const failure = failures.find((outcome) => outcome.endpoint === endpoint)?.error.message;
    // The endpoint may be served by a member of another cluster, for example if the member was
    // restarted with an empty data directory.
    const isForeign = answers.some(
      (outcome) => outcome.endpoint === endpoint && !ours.includes(outcome),
    );
    const reason = isForeign
      ? 'a member of another cluster answers at this endpoint'
      : (failure ?? error);
    return { ...member, endpoint, isRunning: false, error: reason };
  });
  // The peers of a member know only that it does not answer. Replace their message with the reason.
  const findings = described.verdict.findings.map((reported) => {
    const member = members.find(({ id }) => id === reported.memberIds[0]);
    if (reported.subject !== 'member' || !member?.error) return reported;
    // A restart would not help a member that is waiting.
    const isWaiting = failures.some(
      ({ endpoint, error }) => endpoint === member.endpoint && error instanceof WaitingError,
    );
    const message = `${shownName(member)}: ${member.error}`;
    return { ...reported, message, remedy: isWaiting ? '' : reported.remedy };
  });
  const verdict = { ...described.verdict, findings };
  return { ...described, verdict, members: members.sort((a, b) => (a.name < b.name ? -1 : 1)) };
}

interface Description extends Omit<MembersResponse, 'verdict'> {
  readonly clusterId: bigint;
  /** The member that has answered. */
  readonly memberId: bigint;
  readonly verdict: Verdict;
}

/**
 * Asks one member to describe the cluster.
 * @param asked the global options to connect with. The member is chosen from `asked.endpoints`
 * @throws Failure if all endpoints are proxies that hide the members
 */
function describeCluster(asked: Globals, globals: Globals): Promise<Description> {
  return withClient(asked, async (client) => {
    const { clusterId, memberId } = (await client.call(MaintenanceService.Status, {})).header;
    let response: MembersResponse;
    try {
      response = await client.call(ClusterStatusService.Members, {});
    } catch (thrown) {
      if (!(thrown instanceof ClientError)) throw thrown;
      if (thrown.status === Status.UNIMPLEMENTED && (await hidesMembers(asked, thrown.endpoint))) {
        return describeCluster(withoutProxy(asked, thrown.endpoint), globals);
      }
      response = await askEachMember(client, globals);
    }
    // There is no verdict if each member was asked directly. Compute it by the same rules.
    const verdict = response.verdict ?? judge(response.members, response.wantedVoters);
    return { ...response, clusterId, memberId, verdict: verdict as Verdict };
  });
}

async function hidesMembers(globals: Globals, endpoint: string): Promise<boolean> {
  const target = onlyAt(globals, endpoint);
  return isFromProxy(await send(target, ClusterService.MemberList, {}, { requireLeader: false }));
}

/** @throws Failure if there is no other endpoint */
function withoutProxy(globals: Globals, proxy: string): Globals {
  const endpoints = globals.endpoints.filter((endpoint) => endpoint !== proxy);
  if (endpoints.length > 0) return { ...globals, endpoints };
  throw commandError(
    `${proxy} is a gRPC proxy, which lists itself instead of the members. Add a member to ` +
      "--endpoints, or start the proxy with --advertise-client-url=''",
  );
}

/**
 * Asks each member directly for its status. This is the fallback if the `Members` call fails. That
 * call always fails on etcd, which lacks the method. On raftkv it can time out while the member
 * that handles it is waiting for responses from its peers.
 */
async function askEachMember(client: Client, globals: Globals): Promise<MembersResponse> {
  const listed = await client.call(ClusterService.MemberList, {}, { requireLeader: false });
  const urls = listed.members.flatMap(({ clientURLs }) => clientURLs);
  const { answers } = await askForStatus(globals, [...urls, ...globals.endpoints]);
  const members = listed.members.map(({ ID: id, name, peerURLs, clientURLs, isLearner }) => {
    // Answers are matched to members by ID, regardless of which endpoint they came from.
    const answer = answers
      .map((outcome) => outcome.answer)
      .find(({ header }) => header.clusterId === listed.header.clusterId && header.memberId === id);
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

/**
 * Asks each endpoint for its status. For a process that is waiting to join a cluster, the error
 * says why it is waiting.
 */
export function askForStatus(
  globals: Globals,
  endpoints = globals.endpoints,
  options?: CallOptions,
) {
  return askEach([...new Set(endpoints)], (endpoint) =>
    send(onlyAt(globals, endpoint), MaintenanceService.Status, {}, options),
  );
}

/**
 * If a login has failed because the cluster cannot commit, throws an error that names the missing
 * voters. The names come from the MissingVoters call, which needs no login. Does nothing if the
 * login has failed for another reason.
 */
async function throwIfLoginLacksQuorum(globals: Globals, thrown: unknown): Promise<void> {
  const isLeaderless = hasReason(thrown, 'NO_LEADER');
  const hasTimedOut = globals.auth && hasCode(thrown, 'CLIENT_TIMEOUT', 'CLIENT_UNAVAILABLE');
  if (!isLeaderless && !hasTimedOut) return;
  const { names, hasLeader } = await withClient({ ...globals, auth: undefined }, missingVoters);
  if (hasLeader) {
    throw new Failure(
      ExitCode.unhealthy,
      `cluster cannot commit; ${notStoring(names)}. ` +
        `No details are available, because logging in needs a write; ${remedyFor('STALLED')}`,
    );
  }
  if (!isLeaderless) return;
  const missing = names.length === 0 ? '' : `; ${notAnswering(names)}`;
  throw new Failure(
    ExitCode.unhealthy,
    `cluster without a leader${missing}. ` +
      `No details are available, because logging in needs a leader; ${remedyFor('NO_MAJORITY')}`,
  );
}

/** Asks which voters are missing. Returns no names if the call fails, as it always does on etcd. */
export function missingVoters(client: Client): Promise<MissingVotersResponse> {
  return client.call(ClusterStatusService.MissingVoters, {}).catch((thrown: unknown) => {
    if (thrown instanceof ClientError) return { names: [], hasLeader: false };
    throw thrown;
  });
}
