/* What `status`, `doctor` and `member replace` know about a cluster, and what they conclude. */
import { ClientError, hasReason } from '../client/errors.js';
import type { RemoteClient } from '../client/remote-client.js';
import type { Answer } from '../client/types.js';
import { asError } from '../lib/errors.js';
import { formatId } from '../lib/ids.js';
import {
  ClusterService,
  MaintenanceService,
  type Member,
  StatusResponse,
} from '../rpc/generated/etcdserverpb.js';
import { ClusterStatusService, type DescribedMember } from '../rpc/generated/raftkv.status.js';
import { EtcdError } from '../rpc/status.js';
import type { Globals } from './command.js';
import { withClient, withEndpoint } from './connect.js';
import { ExitCode, Failure } from './failure.js';
import { askWhyWaiting, lacksGrpc, WaitingError } from './waiting.js';

/** The status of a member, or why it is unknown. */
export interface MemberView {
  readonly member: Member;
  /** Its first client URL. Empty when it has not started yet, or serves no clients. */
  readonly endpoint: string;
  readonly status: StatusResponse | null;
  readonly error: string;
  /** See `DescribedMember.phase` in proto/status.proto. */
  readonly phase: string;
  /** See `MemberStatus.second_cluster_url` there. */
  readonly secondClusterUrl?: string;
}

export interface ClusterReport {
  /** Sorted by name. */
  readonly views: readonly MemberView[];
  /** What to do if no majority answers. */
  readonly remedy: string;
}

const REMEDY =
  'Start the missing members, or repair the network. If their data are lost, see ' +
  'docs/how-to/runbooks.md, "When the majority is lost for good".';

/**
 * Asks one of the endpoints what it knows of all members, because their client URLs may be
 * unreachable from here. Members of which it knows nothing are asked directly: it may be the one
 * that is cut off, or it may be etcd.
 *
 * @throws ClientError when no endpoint answers; Failure when a login fails for lack of a leader
 */
export async function viewCluster(globals: Globals): Promise<ClusterReport> {
  const { clusterId, known, remedy } = await withClient(globals, askOneMember).catch(
    async (thrown: unknown) => {
      if (hasReason(thrown, 'NO_LEADER')) throw await loginFailure(globals);
      throw (lacksGrpc(thrown) && (await waitingFailure(globals))) || thrown;
    },
  );
  const unknown = known.filter(({ status }) => status === null);
  const endpoints = unknown.map(({ endpoint }) => endpoint).filter((url) => url !== '');
  const answers = await askEndpoints(
    globals,
    unknown.length === 0 ? [] : [...endpoints, ...globals.endpoints],
  );
  const views = known.map((view) => (view.status ? view : withAnswer(view, clusterId, answers)));
  return {
    views: views.sort((a, b) => (a.member.name < b.member.name ? -1 : 1)),
    remedy: remedy || REMEDY,
  };
}

async function askOneMember(client: RemoteClient) {
  const { clusterId } = (await client.call(MaintenanceService.Status, {})).header;
  try {
    const { members, remedy } = await client.call(ClusterStatusService.Members, {});
    return { clusterId, known: members.map(viewOf), remedy };
  } catch (thrown) {
    // etcd does not have the service.
    if (!(thrown instanceof ClientError)) throw thrown;
  }
  const { members } = await client.call(ClusterService.MemberList, {}, { requireLeader: false });
  return { clusterId, known: members.map((member) => silent(member, '')), remedy: '' };
}

function silent(member: Member, phase: string): MemberView {
  const error = member.name === '' ? 'has not started' : 'does not answer its peers';
  return { member, endpoint: member.clientURLs[0] ?? '', status: null, error, phase };
}

function viewOf(described: DescribedMember): MemberView {
  const { id: ID, name, peerUrls: peerURLs, clientUrls: clientURLs, isLearner } = described;
  const view = silent({ ID, name, peerURLs, clientURLs, isLearner }, described.phase);
  if (!described.status) return view;
  const { leaderId, term, appliedIndex, dbSizeBytes, version, errors } = described.status;
  const fields = {
    leader: leaderId,
    raftTerm: term,
    raftAppliedIndex: appliedIndex,
    dbSize: dbSizeBytes,
    raftkvVersion: version,
    errors: leaderId === 0n ? [EtcdError.noLeader, ...errors] : errors,
  };
  const status = StatusResponse.decode(StatusResponse.encode(fields));
  return { ...view, status, error: '', secondClusterUrl: described.status.secondClusterUrl };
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

/** An answer counts for the member whose ID it has, at whichever endpoint it was given. */
function withAnswer(view: MemberView, clusterId: bigint, answers: Answers): MemberView {
  for (const status of answers.values()) {
    if (status instanceof Error) continue;
    const { header } = status;
    if (header.clusterId === clusterId && header.memberId === view.member.ID) {
      return { ...view, status, error: '' };
    }
  }
  const answer = answers.get(view.endpoint);
  if (answer === undefined) return view;
  if (answer instanceof Error) return { ...view, error: answer.message };
  // For example a member that was started with an empty data directory.
  const isOther = answer.header.clusterId !== clusterId;
  return isOther ? { ...view, error: 'a member of another cluster answers' } : view;
}

/** The reasons of the endpoints that wait to join a cluster. Null if none does. */
async function waitingFailure(globals: Globals): Promise<Failure | null> {
  const lines = [...(await askEndpoints(globals, globals.endpoints))].flatMap(([url, answer]) =>
    answer instanceof WaitingError ? `${url} is ${answer.message}` : [],
  );
  return lines.length === 0 ? null : new Failure(ExitCode.unhealthy, lines.join('\n'));
}

/** A login needs a leader. MissingVoters needs no login, so the error can name the voters. */
async function loginFailure(globals: Globals): Promise<Failure> {
  const { names } = await withClient({ ...globals, auth: undefined }, (client) =>
    client.call(ClusterStatusService.MissingVoters, {}),
  ).catch((thrown: unknown) => {
    if (thrown instanceof ClientError) return { names: [] };
    throw thrown;
  });
  const missing = names.length === 0 ? '' : `; ${notAnswering(names)}`;
  return new Failure(
    ExitCode.unhealthy,
    `cluster without a leader${missing}. ` +
      `A login needs a leader, so there are no details. ${REMEDY}`,
  );
}

/** `n2, n3 do not answer` */
export function notAnswering(names: readonly string[]): string {
  return `${names.toSorted().join(', ')} ${names.length === 1 ? 'does' : 'do'} not answer`;
}

/** Its name, or its id before its first start. */
export function shownName({ name, ID }: Member): string {
  return name || formatId(ID);
}

/** The version of the server program: raftkv's own, or for example `etcd 3.7.1`. */
export function versionOf({ version, raftkvVersion }: StatusResponse): string {
  return raftkvVersion || `etcd ${version}`;
}

/** The highest applied index of all members. */
export function furthestIndex(views: readonly MemberView[]): number {
  return Math.max(...views.map(({ status }) => status?.raftAppliedIndex ?? 0));
}

/** Something that needs an operator. */
export interface Problem {
  readonly found: string;
  readonly advice: string;
}

/** An alarm among the errors of a status, as raftkv and etcd write it. */
const ALARM = /^(?:memberID:(\d+) +)?alarm:(\w+)/;

const ALARM_ADVICE: Readonly<Record<string, string>> = {
  NOSPACE: 'delete keys and compact; see docs/how-to/runbooks.md, "Writes fail for lack of space"',
  CORRUPT: 'see docs/how-to/runbooks.md, "Members that differ"',
};

/** The alarms, as the member that has applied the most knows them. */
export function alarmsOf(views: readonly MemberView[]): Problem[] {
  const [latest] = views
    .flatMap(({ status }) => status ?? [])
    .sort((a, b) => b.raftAppliedIndex - a.raftAppliedIndex);
  return (latest?.errors ?? []).flatMap((text) => {
    const [, id = '0', name] = ALARM.exec(text) ?? [];
    if (name === undefined) return [];
    const member = views.find((view) => view.member.ID === BigInt(id))?.member;
    const place = id === '0' ? '' : ` at ${member ? shownName(member) : formatId(BigInt(id))}`;
    return [{ found: `alarm ${name}${place}`, advice: ALARM_ADVICE[name] ?? '' }];
  });
}

/** What members report about themselves, except that they have no leader. */
export function troublesOf(views: readonly MemberView[]): Problem[] {
  const secondClusters = views
    .filter(({ secondClusterUrl }) => secondClusterUrl)
    .map(({ secondClusterUrl }) => ({
      found: `alarm: a second cluster answers at ${secondClusterUrl}`,
      advice: 'see docs/how-to/self-managed.md, "A second cluster"',
    }));
  const ofMembers = views.flatMap(({ member, status }) =>
    (status?.errors ?? [])
      .filter((text) => !ALARM.test(text) && text !== EtcdError.noLeader)
      .map((text) => ({
        found: `${shownName(member)}: ${text}`,
        advice: text.startsWith('disk ')
          ? 'free disk space before the member stops'
          : 'see docs/how-to/runbooks.md, "Writes fail for lack of space"',
      })),
  );
  return [...secondClusters, ...ofMembers];
}

export interface Verdict {
  /** With an alarm, the cluster rejects writes. */
  readonly state: 'healthy' | 'degraded' | 'alarm' | 'leaderless';
  /** Whether a majority of the voters answers. Without one, members cannot be changed. */
  readonly hasMajority: boolean;
  readonly line: string;
}

const WORDS: Readonly<Record<Verdict['state'], string>> = {
  healthy: 'healthy',
  degraded: 'degraded',
  alarm: 'rejects writes',
  leaderless: 'without a leader',
};

/** Summarizes the state of the cluster. Learners that do not answer do not change it. */
export function verdict(views: readonly MemberView[]): Verdict {
  const voters = views.filter(({ member }) => !member.isLearner);
  const learners = views.length - voters.length;
  const quorum = Math.floor(voters.length / 2) + 1;
  const reachable = voters.filter(({ status }) => status !== null);
  const led = reachable.filter(({ status }) => status?.leader !== 0n);
  // Beside a majority with a leader, a member without one is cut off, or of another timeline.
  const answering = led.length >= quorum ? led : reachable;
  const spare = answering.length - quorum;
  const hasMajority = spare >= 0;
  let state: Verdict['state'] = 'healthy';
  if (!hasMajority || led.length === 0) state = 'leaderless';
  else if (alarmsOf(views).length > 0) state = 'alarm';
  else if (led.length < voters.length || troublesOf(views).length > 0) state = 'degraded';
  const failures =
    spare === 0 ? 'no more failures' : spare === 1 ? '1 failure' : `${spare} failures`;
  const facts = [
    `${answering.length} of ${voters.length} members`,
    `quorum ${quorum}`,
    ...(learners === 0 ? [] : [`${learners} learner${learners === 1 ? '' : 's'}`]),
    ...(state === 'leaderless' ? [] : [`tolerates ${failures}`]),
  ];
  const names = voters.flatMap(({ member, status }) => (status ? [] : [shownName(member)]));
  const missing = names.length === 0 ? '' : `; ${notAnswering(names)}`;
  return { state, hasMajority, line: `cluster ${WORDS[state]}: ${facts.join(', ')}${missing}` };
}
