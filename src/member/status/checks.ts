/* The health checks of a cluster. They use no clock and no network. */
import { groupBy } from '../../lib/group-by.js';
import { shownName } from '../../lib/ids.js';
import { ago, formatTime, pluralize } from '../../lib/text.js';
import { failureTolerance } from '../../lib/voters.js';
import type {
  DescribedMember,
  Finding,
  MemberStatus,
  Zone,
} from '../../rpc/generated/raftkv.status.js';
import { finding, type FindingCode } from './findings.js';

/** A healthy member can be this many entries behind during a burst of writes. */
const USUAL_LAG = 5_000;
/** A member may need this long after its start to connect to all of its peers. */
export const CONNECT_SECONDS = 5;

export interface Named {
  readonly id: bigint;
  readonly name: string;
}

/** A member that has responded to the request for its status. */
interface Report extends Named {
  readonly status: MemberStatus;
  readonly isUnhealthy: boolean;
}

interface Reports {
  readonly members: readonly Named[];
  readonly reports: readonly Report[];
}

export interface Cluster extends Reports {
  readonly members: readonly DescribedMember[];
  /** See `MembersResponse` in proto/status.proto. */
  readonly wantedVoters: number;
  readonly hasMajority: boolean;
  /** Whether a majority answers, and one of the voters knows a leader. */
  readonly hasLeader: boolean;
  readonly tolerance: number;
  readonly zones: readonly Zone[];
  /** See `findDisconnected`. */
  readonly disconnected: readonly (readonly Named[])[];
}

/**
 * Returns the findings that are valid even if only some members were asked for their status. The
 * metrics use this function, because they are based on the local member's status alone.
 */
export function checkReports(cluster: Reports): Finding[] {
  return [replicatedState, ownReports, backups].flatMap((check) => [...check(cluster)]);
}

export function checkCluster(cluster: Cluster): Finding[] {
  const checks = [checkReports, eachMember, leaders, voters, zones, versions, discovery];
  return checks.flatMap((check) => [...check(cluster)]);
}

/**
 * Returns the status of the member that knows the alarms best, which is the one that has applied
 * the most entries. Healthy members are preferred, because an unhealthy one may follow a different
 * leader.
 */
function bestInformed(reports: readonly Report[]): MemberStatus | undefined {
  return reports.toSorted(
    (a, b) =>
      Number(a.isUnhealthy) - Number(b.isUnhealthy) ||
      b.status.appliedIndex - a.status.appliedIndex ||
      b.status.findings.length - a.status.findings.length,
  )[0]?.status;
}

/** Whether every member reports this finding, so that it should be shown only once. */
function isReplicated({ subject }: Finding): boolean {
  return subject === 'alarms' || subject === 'leases';
}

function* replicatedState({ members, reports }: Reports): Generator<Finding> {
  const status = bestInformed(reports);
  if (status === undefined) return;
  yield* status.findings.filter(isReplicated);
  yield* alarmFinding('DIVERGED', status.divergedIds, members);
  if (status.automaticRestore) {
    const { timeMs, backup, keys } = status.automaticRestore;
    yield finding(
      'RESTORED',
      `alarm RESTORED: at ${formatTime(timeMs)} the cluster had no data and restored ${backup} ` +
        `(keys: ${keys}); all changes after that backup are lost`,
    );
  }
}

/**
 * @param ids the ids of the members for which the alarm is raised. As in etcd, an id may be 0 or
 *   belong to no existing member
 */
export function alarmFinding(
  code: FindingCode,
  ids: readonly bigint[],
  members: readonly Named[],
): Finding[] {
  if (ids.length === 0) return [];
  const named = ids.map((id) => members.find((member) => member.id === id) ?? { id, name: '' });
  const names = listNames(named.filter(({ id }) => id !== 0n));
  return [finding(code, `alarm ${code}${names && ` at ${names}`}`, named)];
}

function* ownReports({ reports }: Reports): Generator<Finding> {
  for (const member of reports) {
    const { findings, errors, secondClusterUrl: url } = member.status;
    if (url) yield finding('SECOND_CLUSTER', `split brain: a second cluster answers at ${url}`);
    // The Status call of the etcd API reports only error texts. Turn those texts into findings.
    const all =
      findings.length > 0 ? findings : errors.map((text) => finding('REPORTED_ERROR', text));
    for (const own of all.filter((reported) => !isReplicated(reported))) {
      const memberIds = [member.id, ...own.memberIds];
      yield { ...own, memberIds, message: `${shownName(member)}: ${own.message}` };
    }
  }
}

function* backups({ reports }: Reports): Generator<Finding> {
  if (reports.some(({ status }) => status.restoreId !== 0n)) {
    yield finding('RESTORING', 'a backup is being restored, and writes are refused');
  }
  const all = reports.flatMap(({ id, name, status }) =>
    status.backups ? { id, name, ...status.backups } : [],
  );
  if (all.length === 0) return;
  const ages = all.map(({ ageSeconds }) => ageSeconds).filter((age) => age >= 0);
  const failing = all.filter(({ isFailing }) => isFailing);
  const [latest] = (failing.length > 0 ? failing : all)
    .filter(({ error }) => error !== '')
    .sort((a, b) => a.errorAgeSeconds - b.errorAgeSeconds);
  const facts =
    (ages.length > 0 ? `last good backup ${ago(Math.min(...ages))}` : 'no good backup yet') +
    (latest
      ? `; last error ${ago(latest.errorAgeSeconds)} at ${latest.name}: ${latest.error}`
      : '');
  if (failing.length === 0) yield finding('BACKUPS_WORK', facts);
  else yield finding('BACKUPS_FAIL', `backups fail at ${listNames(failing)}; ${facts}`, failing);
  for (const [warning, group] of groupBy(all, ({ warning }) => warning)) {
    if (warning === '') continue;
    const risk = 'after a loss of all data, automatic restore might not use the last backup';
    yield finding('BACKUPS_AMBIGUOUS', `${risk}; at ${listNames(group)}, ${warning}`, group);
  }
}

/**
 * Reports the problems of individual members. Most have no remedy if the cluster has lost its
 * majority, because no member can be replaced or removed then, and the summary of the cluster's
 * health already gives the remedy.
 */
function* eachMember(cluster: Cluster): Generator<Finding> {
  const { members, reports, hasMajority, hasLeader, disconnected } = cluster;
  for (const pair of disconnected) {
    const names = pair.map(shownName).sort().join(' and ');
    yield finding('VOTERS_DISCONNECTED', `${names} cannot reach each other`, pair);
  }
  const best = bestInformed(reports);
  for (const member of members) {
    // Skip a member that has diverged, because the usual advice to restart it would not help. Its
    // DIVERGED alarm is reported separately, with the right remedy.
    if (best?.divergedIds.includes(member.id)) continue;
    if (!member.status && disconnected.flat().includes(member)) continue;
    // If the whole cluster lacks a leader, the summary says so once for all members that answer.
    if (member.status && !hasLeader) continue;
    const problem = memberProblem(member, best?.appliedIndex ?? 0);
    if (problem) yield hasMajority ? problem : { ...problem, remedy: '' };
  }
}

/** Returns the pairs of running voters that have no connection to each other. */
export function findDisconnected(voters: readonly DescribedMember[]): DescribedMember[][] {
  const leader = voters.find(({ status }) => status?.health);
  const running = voters.filter((voter) =>
    voter.status
      ? voter.status.uptimeSeconds >= CONNECT_SECONDS
      : leader && !voter.isUnhealthy && !lacks(leader, voter),
  );
  return running.flatMap((voter, index) =>
    running
      .slice(0, index)
      .filter((other) => lacks(voter, other) || lacks(other, voter))
      .map((other) => [other, voter]),
  );
}

/**
 * Whether one of `members` could lead a majority of each of the voter `sets`. This gives permission
 * to do without another voter, so unlike `findDisconnected`, it has no grace period.
 */
export function canFormMajority(
  sets: readonly (readonly bigint[])[],
  members: readonly Pick<DescribedMember, 'id' | 'status'>[],
): boolean {
  const staying = members.filter(
    ({ id, status }) => status?.isStopping === false && sets.flat().includes(id),
  );
  return staying.some((leader) => {
    const reached = staying.filter((other) => !lacks(leader, other) && !lacks(other, leader));
    return failureTolerance(sets, (voter) => reached.some(({ id }) => id === voter)) >= 0;
  });
}

/** See `StatusReporter.confirmMajority`. */
export type ConfirmMajority = (
  sets: readonly (readonly bigint[])[],
  ids: readonly bigint[],
) => Promise<boolean>;

function lacks({ status }: Pick<DescribedMember, 'status'>, { id }: Pick<Named, 'id'>) {
  return status?.disconnectedIds.includes(id);
}

function memberProblem(member: DescribedMember, appliedIndex: number): Finding | null {
  const { status, isLearner, isUnhealthy, phase } = member;
  const report = (code: FindingCode, text: string) =>
    finding(code, `${shownName(member)} ${text}`, [member]);
  const isSelfManaged = phase !== '';
  if (status === undefined) {
    if (!isLearner) return report(isSelfManaged ? 'REPLICA_DOWN' : 'VOTER_DOWN', 'does not answer');
    // In a self-managed cluster, learners come and go with each deployment. So a learner that does
    // not answer is reported only if its phase is `running`.
    return isSelfManaged && phase !== 'running' ? null : report('LEARNER_DOWN', 'does not answer');
  }
  if (status.leaderId === 0n) {
    return report(isLearner ? 'LEARNER_STALLED' : 'VOTER_CUT_OFF', 'has no leader');
  }
  if (isUnhealthy) {
    return report(
      isLearner ? 'LEARNER_STALLED' : 'VOTER_STALLED',
      'does not store entries in time',
    );
  }
  const lag = appliedIndex - status.appliedIndex;
  if (lag > USUAL_LAG) return report('LAGGING', `is ${lag} entries behind`);
  return isLearner && !isSelfManaged ? report('LEARNER_WAITS', 'is a learner') : null;
}

function* leaders({ reports }: Cluster): Generator<Finding> {
  const leading = reports.filter(({ status }) => status.role === 'leader');
  if (leading.length > 1) {
    yield finding('SEVERAL_LEADERS', `more than one leader: ${listNames(leading)}`, leading);
  }
}

function* voters({ members, wantedVoters, hasMajority }: Cluster): Generator<Finding> {
  const { length } = members.filter(
    (member) => !member.isLearner && member.voteChange !== 'losing',
  );
  if (length % 2 === 0 && hasMajority) {
    const message = `${length} voting members tolerate no more failures than ${length - 1} would`;
    yield finding('VOTERS_EVEN', message);
  }
  for (const [option, group] of groupBy(members, ({ votersOption }) => votersOption)) {
    if (wantedVoters === 0 || option === 0 || option === wantedVoters) continue;
    const setting = `the cluster is set to ${pluralize(wantedVoters, 'voter')}`;
    const message = `${setting}, but --voters is ${option} at ${listNames(group)}`;
    yield finding('VOTERS_OPTION', message, group);
  }
}

/**
 * Reports for each zone whether the cluster would survive the loss of that zone. Members without
 * `--zone` are grouped by host instead.
 *
 * If no member has a zone, the report is made only if the cluster spans several hosts and at least
 * two voters share a host. With only one host, or with at most one voter per host, the report would
 * add nothing to the summary of the cluster's health. The same holds if the cluster tolerates no
 * more failures.
 */
function* zones({ zones: all, tolerance }: Cluster): Generator<Finding> {
  const isShared = all.length > 1 && all.some(({ voters }) => voters > 1);
  if (tolerance <= 0 || (!isShared && all.every(({ isHost }) => isHost))) return;
  for (const { name, isHost, voters, learners, survivesLoss } of all) {
    const members =
      pluralize(voters, 'voter') + (learners ? `, ${pluralize(learners, 'learner')}` : '');
    const description = `${isHost ? 'host' : 'zone'} ${name}: ${members}`;
    if (survivesLoss) {
      yield finding('ZONE_SPARE', `${description}; the cluster can tolerate losing it`);
    } else {
      yield finding('ZONE_NEEDED', `${description}; the cluster cannot tolerate losing it`);
    }
  }
}

function* versions({ reports }: Cluster): Generator<Finding> {
  const all = [...new Set(reports.map(({ status }) => status.version))].sort();
  if (all.length > 1) {
    yield finding('VERSIONS_DIFFER', `members have different versions: ${all.join(', ')}`);
  }
}

/**
 * Reports the problems that members have found with their `--join` addresses, such as an address
 * that does not answer. The check is skipped while a member is down, because a silent address may
 * simply belong to that member.
 */
export function* discovery({ members, reports }: Reports): Generator<Finding> {
  if (reports.length < members.length) return;
  for (const gap of new Set(reports.flatMap(({ status }) => status.discoveryGaps))) {
    const group = reports.filter(({ status }) => status.discoveryGaps.includes(gap));
    const risk = 'automatic restore would fail after a loss of all data';
    yield finding(
      'DISCOVERY_GAP',
      `${risk}, because ${listNames(group)} found a problem with --join: ${gap}`,
      group,
    );
  }
}

export function listNames(members: readonly Named[]): string {
  return members.map(shownName).sort().join(', ');
}
