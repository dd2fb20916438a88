/* What `status`, `doctor` and `member replace` know about a cluster, and what they conclude. */
import { ClientError, hasReason } from '../client/errors.js';
import type { RemoteClient } from '../client/remote-client.js';
import type { Answer } from '../client/types.js';
import { asError } from '../lib/errors.js';
import { groupBy } from '../lib/group-by.js';
import { formatId } from '../lib/ids.js';
import { failureDomainOf, majorityOf, toleranceOf, type Vote, votersAmong } from '../lib/voters.js';
import {
  ClusterService,
  MaintenanceService,
  type Member,
  StatusResponse,
} from '../rpc/generated/etcdserverpb.js';
import {
  ClusterStatusService,
  type DescribedMember,
  type MemberStatus,
  type MissingVotersResponse,
} from '../rpc/generated/raftkv.status.js';
import { EtcdError } from '../rpc/status.js';
import type { Globals } from './command.js';
import { withClient, withEndpoint } from './connect.js';
import { ExitCode, Failure } from './failure.js';
import { askWhyWaiting, lacksGrpc, WaitingError } from './waiting.js';

/** The status of a member, or why it is unknown. */
export interface MemberView extends Details, Partial<Reports> {
  readonly member: Member;
  /** Its first client URL. Empty when it has not started yet, or serves no clients. */
  readonly endpoint: string;
  readonly status: StatusResponse | null;
  readonly error: string;
}

/** See `MemberStatus` in proto/status.proto. */
type Reports = Pick<
  MemberStatus,
  | 'secondClusterUrl'
  | 'backups'
  | 'discoveryGaps'
  | 'restoreId'
  | 'automaticRestore'
  | 'divergedIds'
>;

/** See `DescribedMember` in proto/status.proto. */
type Details = Pick<
  DescribedMember,
  'phase' | 'voteChange' | 'isUnhealthy' | 'zone' | 'votersOption'
>;

/** Those of a member of etcd. */
const NO_DETAILS = { phase: '', voteChange: '', isUnhealthy: false, zone: '', votersOption: 0 };

export interface ClusterReport {
  /** Sorted by name. */
  readonly views: readonly MemberView[];
  /** What to do if no majority answers. */
  readonly remedy: string;
  /** How many voters a self-managed cluster should have. 0: it has no such setting. */
  readonly wantedVoters: number;
}

const REMEDY =
  'Start the missing members, or repair the network. If their data are lost, run ' +
  '`raftkv repair`: see docs/how-to/runbooks.md, "When the majority is lost for good".';

export const STALLED_ADVICE = 'see docs/how-to/runbooks.md, "A member does not store entries"';

/**
 * Asks one of the endpoints what it knows of all members, because their client URLs may be
 * unreachable from here. Members of which it knows nothing are asked directly: it may be the one
 * that is cut off, or it may be etcd.
 *
 * @throws ClientError when no endpoint answers; Failure when a login fails for lack of a leader
 */
export async function viewCluster(globals: Globals): Promise<ClusterReport> {
  const { clusterId, known, remedy, wantedVoters } = await withClient(globals, askOneMember).catch(
    async (thrown: unknown) => {
      const failure = lacksGrpc(thrown) ? waitingFailure(globals) : loginFailure(globals, thrown);
      throw (await failure) ?? thrown;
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
    wantedVoters,
  };
}

async function askOneMember(client: RemoteClient) {
  const { clusterId } = (await client.call(MaintenanceService.Status, {})).header;
  try {
    const { members, remedy, wantedVoters } = await client.call(ClusterStatusService.Members, {});
    return { clusterId, known: members.map(viewOf), remedy, wantedVoters };
  } catch (thrown) {
    // etcd does not have the service.
    if (!(thrown instanceof ClientError)) throw thrown;
  }
  const { members } = await client.call(ClusterService.MemberList, {}, { requireLeader: false });
  const known = members.map((member) => silent(member, NO_DETAILS));
  return { clusterId, known, remedy: '', wantedVoters: 0 };
}

function silent(member: Member, details: Details): MemberView {
  const error = member.name === '' ? 'has not started' : 'does not answer its peers';
  return { ...details, member, endpoint: member.clientURLs[0] ?? '', status: null, error };
}

function viewOf(described: DescribedMember): MemberView {
  const { id: ID, name, peerUrls: peerURLs, clientUrls: clientURLs, isLearner } = described;
  const view = silent({ ID, name, peerURLs, clientURLs, isLearner }, described);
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
  const { secondClusterUrl, backups, discoveryGaps, restoreId, automaticRestore, divergedIds } =
    described.status;
  const reports = {
    secondClusterUrl,
    backups,
    discoveryGaps,
    restoreId,
    automaticRestore,
    divergedIds,
  };
  return { ...view, ...reports, status, error: '' };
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

/**
 * A login needs a cluster that commits. MissingVoters needs no login, so the error can name the
 * voters. Null if the call has failed for another reason.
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
        `A login is a write, so there are no details; ${STALLED_ADVICE}`,
    );
  }
  if (!isLeaderless) return null;
  const missing = names.length === 0 ? '' : `; ${notAnswering(names)}`;
  return new Failure(
    ExitCode.unhealthy,
    `cluster without a leader${missing}. ` +
      `A login needs a leader, so there are no details. ${REMEDY}`,
  );
}

/** Names nobody if the call fails, as it does at etcd. */
export function missingVoters(client: RemoteClient): Promise<MissingVotersResponse> {
  return client.call(ClusterStatusService.MissingVoters, {}).catch((thrown: unknown) => {
    if (thrown instanceof ClientError) return { names: [], hasLeader: false };
    throw thrown;
  });
}

/** `n2, n3 do not answer` */
export function notAnswering(names: readonly string[]): string {
  return `${doNot(names)} answer`;
}

export function notStoring(names: readonly string[]): string {
  return `${doNot(names)} store entries in time`;
}

function doNot(names: readonly string[]): string {
  return `${names.toSorted().join(', ')} ${names.length === 1 ? 'does' : 'do'} not`;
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
  DIVERGED:
    'that member has acknowledged writes that the cluster has lost; ' +
    'see docs/how-to/runbooks.md, "Logs that have diverged"',
};

/** The member that has applied the most. It knows the alarms best. */
export function furthestView(views: readonly MemberView[]): MemberView | undefined {
  const furthest = furthestIndex(views);
  return views.find(({ status }) => status?.raftAppliedIndex === furthest);
}

/** The alarms that stop writes. */
export function alarmsOf(views: readonly MemberView[]): Problem[] {
  return (furthestView(views)?.status?.errors ?? []).flatMap((text) => {
    const [, id = '0', name] = ALARM.exec(text) ?? [];
    if (name === undefined) return [];
    return [describeAlarm(name, BigInt(id), views)];
  });
}

function describeAlarm(name: string, memberId: bigint, views: readonly MemberView[]): Problem {
  const member = views.find((view) => view.member.ID === memberId)?.member;
  const place = memberId === 0n ? '' : ` at ${member ? shownName(member) : formatId(memberId)}`;
  return { found: `alarm ${name}${place}`, advice: ALARM_ADVICE[name] ?? '' };
}

/** The members with the alarm DIVERGED. */
export function divergedIds(views: readonly MemberView[]): readonly bigint[] {
  return furthestView(views)?.divergedIds ?? [];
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
  const diverged = divergedIds(views).map((id) => describeAlarm('DIVERGED', id, views));
  return [...secondClusters, ...diverged, ...ofMembers];
}

/** Members whose own option says something else than the cluster does. */
export function voterOptionsOf({ views, wantedVoters }: ClusterReport): Problem[] {
  if (wantedVoters === 0) return [];
  const others = views.filter(({ votersOption }) => ![0, wantedVoters].includes(votersOption));
  return [...groupBy(others, ({ votersOption }) => votersOption)].map(([option, group]) => ({
    found:
      `the cluster is set to ${counted(wantedVoters, 'voter')}, but --voters is ${option} at ` +
      group.map(({ member }) => shownName(member)).join(', '),
    advice: 'correct the option, or the cluster with `raftkv member set-voters`',
  }));
}

export interface Verdict {
  /** With an alarm, the cluster rejects writes. A stalled one has a leader, and cannot commit. */
  readonly state: 'healthy' | 'degraded' | 'alarm' | 'stalled' | 'leaderless';
  /** Whether a majority of the voters answers. Without one, members cannot be changed. */
  readonly hasMajority: boolean;
  /** How many more voters may fail. */
  readonly tolerance: number;
  readonly line: string;
  /** The failure domains, sorted by name. */
  readonly zones: readonly Zone[];
}

export interface Zone {
  readonly name: string;
  /** Its members have no `--zone`. */
  readonly isHost: boolean;
  readonly voters: number;
  readonly learners: number;
  /** Whether the healthy voters elsewhere are a majority. */
  readonly survivesLoss: boolean;
}

const WORDS: Readonly<Record<Verdict['state'], string>> = {
  healthy: 'healthy',
  degraded: 'degraded',
  alarm: 'rejects writes',
  stalled: 'cannot commit',
  leaderless: 'without a leader',
};

/** Summarizes the state of the cluster. Learners that do not answer do not change it. */
export function verdict(views: readonly MemberView[]): Verdict {
  const members = views.map((view) => ({ ...view, isLearner: view.member.isLearner }));
  const voters = members.filter(({ isLearner }) => !isLearner);
  const sets = votersAmong(members);
  const answers = ({ status }: MemberView) => status !== null;
  const isLed = ({ status }: MemberView) => status !== null && status.leader !== 0n;
  // Beside a majority with a leader, a member without one is cut off, or of another timeline.
  const isPresent = toleranceOf(sets, isLed) >= 0 ? isLed : answers;
  const isHealthy = (view: MemberView) => isPresent(view) && !view.isUnhealthy;
  const hasMajority = toleranceOf(sets, isPresent) >= 0;
  const tolerance = toleranceOf(sets, isHealthy);
  const isWhole = voters.every((voter) => isLed(voter) && isHealthy(voter));
  let state: Verdict['state'] = 'healthy';
  if (!hasMajority || !voters.some(isLed)) state = 'leaderless';
  else if (tolerance < 0) state = 'stalled';
  else if (alarmsOf(views).length > 0) state = 'alarm';
  else if (!isWhole || troublesOf(views).length > 0) state = 'degraded';
  else if (furthestView(views)?.automaticRestore) state = 'degraded';

  const learners = views.length - voters.length;
  const failures = tolerance === 0 ? 'no more failures' : counted(tolerance, 'failure');
  const [incoming, outgoing] = sets.map((set) => {
    const { length } = set;
    return `${set.filter(isHealthy).length} of ${length} members, quorum ${majorityOf(length)}`;
  });
  const isJoint = voters.some(({ voteChange }) => voteChange !== '');
  const facts = [
    isJoint ? `old voters ${outgoing}, new voters ${incoming}` : incoming,
    ...(learners === 0 ? [] : [counted(learners, 'learner')]),
    ...(state === 'leaderless' || tolerance < 0 ? [] : [`tolerates ${failures}`]),
  ];
  const missing = namesOf(voters.filter((voter) => !answers(voter)));
  const stalled = namesOf(voters.filter((voter) => isLed(voter) && voter.isUnhealthy));
  const line = [
    `cluster ${WORDS[state]}: ${facts.join(', ')}`,
    ...(missing.length === 0 ? [] : [notAnswering(missing)]),
    ...(stalled.length === 0 ? [] : [notStoring(stalled)]),
  ].join('; ');
  return { state, hasMajority, tolerance, line, zones: zonesOf(members, isHealthy) };
}

function zonesOf(
  members: readonly (MemberView & Vote)[],
  isHealthy: (view: MemberView) => boolean,
): Zone[] {
  const groups = groupBy(members, ({ zone, member }) => failureDomainOf({ ...member, zone }));
  const zones = [...groups].map(([name, group]): Zone => {
    const learners = group.filter(({ isLearner }) => isLearner).length;
    const remains = (voter: MemberView & Vote) => isHealthy(voter) && !group.includes(voter);
    return {
      name,
      isHost: group.every(({ zone }) => zone === ''),
      voters: group.length - learners,
      learners,
      survivesLoss: toleranceOf(votersAmong(members), remains) >= 0,
    };
  });
  return zones.sort((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * The zones that say more than the summary. Without `--zone` they do not, if all members are on one
 * host, or each voter has its own.
 */
export function notableZones({ zones, state }: Verdict): readonly Zone[] {
  if (state === 'leaderless' || state === 'stalled') return [];
  const isShared = zones.length > 1 && zones.some(({ voters }) => voters > 1);
  return isShared || zones.some(({ isHost }) => !isHost) ? zones : [];
}

/** `zone a: 2 voters, 1 learner; the cluster does not survive its loss` */
export function zoneLine({ name, isHost, voters, learners, survivesLoss }: Zone): string {
  const members = counted(voters, 'voter') + (learners ? `, ${counted(learners, 'learner')}` : '');
  const outcome = survivesLoss ? 'survives' : 'does not survive';
  return `${isHost ? 'host' : 'zone'} ${name}: ${members}; the cluster ${outcome} its loss`;
}

function namesOf(views: readonly MemberView[]): string[] {
  return views.map(({ member }) => shownName(member));
}

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}
