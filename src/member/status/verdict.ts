/*
 * Judges the health of a cluster from the status of all its members, for example for
 * `raftkv status`, the console and `/can-stop`. The metrics and the other probes do not wait for
 * all members. They use `StatusReporter.findings` and the leader's health check instead.
 */
import { isVoter } from '../../kv/members.js';
import { groupBy } from '../../lib/group-by.js';
import { pluralize } from '../../lib/text.js';
import { failureDomain, failureTolerance, majoritySize, votersAmong } from '../../lib/voters.js';
import type {
  DescribedMember,
  Finding,
  Verdict as Message,
  Zone,
} from '../../rpc/generated/raftkv.status.js';
import { checkCluster, findDisconnected } from './checks.js';
import { finding, type Severity, withCode } from './findings.js';

export type Verdict = Message & { readonly summary: Finding };

/** Maps each summary code to its `Verdict.state` and to the text that describes it. */
const STATES = {
  HEALTHY: ['healthy', 'healthy'],
  DEGRADED: ['degraded', 'degraded'],
  REJECTS_WRITES: ['alarm', 'rejects writes'],
  STALLED: ['stalled', 'cannot commit'],
  NO_LEADER: ['leaderless', 'without a leader'],
  NO_MAJORITY: ['leaderless', 'without a leader'],
} as const;

const answers = ({ status }: DescribedMember) => status !== undefined;
const isLed = ({ status }: DescribedMember) => status !== undefined && status.leaderId !== 0n;

/** @param wantedVoters see `MembersResponse` in proto/status.proto */
export function judge(members: readonly DescribedMember[], wantedVoters = 0): Verdict {
  const sets = votersAmong(members);
  const voters = members.filter(isVoter);
  // If a majority of the voters has a leader, a member counts as present only if it has a leader
  // too. A member that answers but has no leader is then either partitioned or on another timeline.
  const isPresent = failureTolerance(sets, isLed) >= 0 ? isLed : answers;
  const isHealthy = (member: DescribedMember) => isPresent(member) && !member.isUnhealthy;
  const disconnected = findDisconnected(voters);
  const toleranceWithout = (lost: readonly DescribedMember[]) => {
    const left = voters.filter((voter) => isHealthy(voter) && !lost.includes(voter));
    const asLeader = left.map((leader) => {
      const cutOff = disconnected.filter((pair) => pair.includes(leader)).flat();
      const reached = left.filter((voter) => voter === leader || !cutOff.includes(voter));
      return failureTolerance(sets, (voter) => reached.includes(voter));
    });
    // The cluster survives N failures if N + 1 voters could each lead it despite N failures.
    const assured = asLeader.sort((a, b) => b - a).map((own, rank) => Math.min(own, rank));
    return Math.max(
      failureTolerance(sets, () => false),
      ...assured,
    );
  };
  const survivesLoss = (lost: readonly DescribedMember[]) => toleranceWithout(lost) >= 0;
  const hasMajority = failureTolerance(sets, isPresent) >= 0;
  const tolerance = toleranceWithout([]);
  const hasLeader = hasMajority && voters.some(isLed);
  const serves = tolerance >= 0 && hasLeader;
  const isJoint = voters.some(({ voteChange }) => voteChange !== '');
  const zones = describeZones(members, survivesLoss);
  const findings = checkCluster({
    members,
    reports: members.flatMap(({ status, ...member }) => (status ? { ...member, status } : [])),
    wantedVoters,
    hasMajority,
    hasLeader,
    tolerance,
    zones,
    disconnected,
  });

  const has = (severity: Severity) => findings.some((found) => found.severity === severity);
  let code: keyof typeof STATES = 'HEALTHY';
  if (!hasMajority) code = 'NO_MAJORITY';
  else if (!hasLeader) code = 'NO_LEADER';
  else if (!serves) code = 'STALLED';
  else if (has('critical')) code = 'REJECTS_WRITES';
  else if (has('error')) code = 'DEGRADED';
  const [state, words] = STATES[code];

  const learners = members.length - voters.length;
  const failures = tolerance === 0 ? 'no more failures' : pluralize(tolerance, 'failure');
  const [incoming, outgoing] = sets.map((set) => {
    const { length } = set;
    return `${set.filter(isHealthy).length} of ${length} members, quorum ${majoritySize(length)}`;
  });
  const facts = [
    isJoint ? `old voters (${outgoing}), new voters (${incoming})` : incoming,
    ...(learners === 0 ? [] : [pluralize(learners, 'learner')]),
    ...(serves ? [`tolerates ${failures}`] : []),
  ];
  const missing = voters.filter((voter) => !answers(voter));
  const stalled = voters.filter((voter) => isLed(voter) && voter.isUnhealthy);
  // The message names no members, because each of them has a finding of its own.
  let summary = finding(code, `cluster ${words}: ${facts.join(', ')}`, [...missing, ...stalled]);
  // Do not advise a repair if the missing voters may all be running.
  if (withCode(findings, 'ISOLATED')) summary = { ...summary, remedy: '' };
  return { state, serves, tolerance, zones, summary, findings };
}

function describeZones(
  members: readonly DescribedMember[],
  survivesLoss: (lost: readonly DescribedMember[]) => boolean,
): Zone[] {
  const groups = groupBy(members, ({ zone, peerUrls }) =>
    failureDomain({ zone, peerURLs: peerUrls }),
  );
  const zones = [...groups].map(([name, group]): Zone => {
    const learners = group.filter(({ isLearner }) => isLearner).length;
    return {
      name,
      isHost: group.every(({ zone }) => zone === ''),
      voters: group.length - learners,
      learners,
      survivesLoss: survivesLoss(group),
    };
  });
  return zones.sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Returns a text such as `n2, n3 do not answer`. */
export function notAnswering(names: readonly string[]): string {
  return `${doNot(names)} answer`;
}

export function notStoring(names: readonly string[]): string {
  return `${doNot(names)} store entries in time`;
}

function doNot(names: readonly string[]): string {
  return `${names.toSorted().join(', ')} ${names.length === 1 ? 'does' : 'do'} not`;
}
