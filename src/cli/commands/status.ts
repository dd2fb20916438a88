import { formatId } from '../../lib/ids.js';
import { shownName } from '../../member/status/checks.js';
import { findingText } from '../../member/status/findings.js';
import { EtcdError } from '../../rpc/status.js';
import { type MemberView, viewCluster } from '../cluster-view.js';
import { defineCommand } from '../command.js';
import { ExitCode } from '../failure.js';
import { alignedText, humanBytes, jsonLine } from '../print.js';
import { writeOut } from '../stdio.js';

/** The exit code for each severity of the summary. A critical summary exits as unhealthy. */
const EXIT_CODES: Readonly<Record<string, ExitCode>> = {
  ok: ExitCode.ok,
  error: ExitCode.degraded,
};

type Row = ReturnType<typeof rowOf>;

/** @param furthest the highest applied index of all members */
function rowOf(view: MemberView, furthest: number) {
  const { id, endpoint, status, error, isLearner, phase, voteChange, isUnhealthy, zone } = view;
  const role = status?.leaderId === id ? 'leader' : isLearner ? 'learner' : 'follower';
  return {
    member: shownName(view),
    id: formatId(id),
    endpoint,
    error,
    isLearner,
    phase,
    voteChange,
    isUnhealthy,
    zone,
    votersOption: view.votersOption,
    role: status ? role : 'unreachable',
    term: status?.term ?? 0,
    index: status?.appliedIndex ?? 0,
    lag: status ? furthest - status.appliedIndex : 0,
    dbSizeBytes: status?.dbSizeBytes ?? 0,
    version: status?.version ?? '',
    errors: [...(status?.leaderId === 0n ? [EtcdError.noLeader] : []), ...(status?.errors ?? [])],
    backups: status?.backups,
    isRestoring: Boolean(status?.restoreId),
    automaticRestore: status?.automaticRestore,
    discoveryGaps: status?.discoveryGaps ?? [],
  };
}

/** For example `learner (joining)` or `unreachable (learner, stopped)`. */
function roleText({ role, isLearner, phase, voteChange, isUnhealthy }: Row): string {
  const notes = [
    ...(role === 'unreachable' && isLearner ? ['learner'] : []),
    ...(phase === '' || phase === 'running' ? [] : [phase]),
    ...(voteChange === '' ? [] : [`${voteChange} its vote`]),
    ...(isUnhealthy && role !== 'unreachable' ? ['unhealthy'] : []),
  ];
  return notes.length === 0 ? role : `${role} (${notes.join(', ')})`;
}

export const status = defineCommand({
  usage: 'status',
  description:
    'Shows the members of the cluster, how many failures it tolerates, ' +
    'whether it survives the loss of each zone, and the age of its last good backup. ' +
    'One endpoint is sufficient. ' +
    'Exit code 6 when the cluster is degraded, 5 when it cannot commit or rejects writes.',
  examples: ['raftkv status', 'raftkv status -w json'],
  async run({ globals }) {
    const { members: views, wantedVoters, verdict } = await viewCluster(globals);
    const { serves, state, tolerance, zones, summary } = verdict;
    const furthest = Math.max(...views.map(({ status }) => status?.appliedIndex ?? 0));
    const ifZoned = (cell: string) => (views.some(({ zone }) => zone !== '') ? [cell] : []);
    const rows = views.map((view) => rowOf(view, furthest));
    const cells = rows.map((row) => {
      const { member, id, endpoint, role, term, index, lag, dbSizeBytes, version, error } = row;
      const values =
        role === 'unreachable'
          ? ['-', '-', '-', '-']
          : [term, index, lag, humanBytes(dbSizeBytes)].map(String);
      return [
        member,
        id,
        endpoint,
        ...ifZoned(row.zone || '-'),
        roleText(row),
        ...values,
        version || error,
      ];
    });
    const head = [
      'MEMBER',
      'ID',
      'ENDPOINT',
      ...ifZoned('ZONE'),
      'ROLE',
      'TERM',
      'INDEX',
      'LAG',
      'DB SIZE',
      'VERSION',
    ];
    const findings = [summary, ...verdict.findings].map((one) => ({
      ...one,
      memberIds: one.memberIds.map(formatId),
    }));
    await writeOut(
      globals.format === 'json'
        ? jsonLine({ serves, members: rows, state, tolerance, wantedVoters, zones, findings })
        : [alignedText([head, ...cells]), ...findings.map((one) => `${findingText(one)}\n`)],
    );
    return EXIT_CODES[summary.severity] ?? ExitCode.unhealthy;
  },
});
