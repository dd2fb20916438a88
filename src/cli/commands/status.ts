import { formatId } from '../../lib/ids.js';
import { backupFindings, discoveryProblems } from '../backup-checks.js';
import {
  alarmsOf,
  furthestIndex,
  type MemberView,
  notableZones,
  shownName,
  STALLED_ADVICE,
  troublesOf,
  type Verdict,
  verdict,
  versionOf,
  viewCluster,
  voterOptionsOf,
  zoneLine,
} from '../cluster-view.js';
import { defineCommand } from '../command.js';
import { ExitCode } from '../failure.js';
import { alignedText, humanBytes, jsonLine } from '../print.js';
import { writeOut } from '../stdio.js';

const EXIT_CODES: Readonly<Record<Verdict['state'], ExitCode>> = {
  healthy: ExitCode.ok,
  degraded: ExitCode.degraded,
  alarm: ExitCode.unhealthy,
  stalled: ExitCode.unhealthy,
  leaderless: ExitCode.unhealthy,
};

type Row = ReturnType<typeof rowOf>;

/** @param furthest the highest applied index of all members */
function rowOf(view: MemberView, furthest: number) {
  const { member, endpoint, status, error, phase, voteChange, isUnhealthy, zone } = view;
  const { ID, isLearner } = member;
  const role = status?.leader === ID ? 'leader' : isLearner ? 'learner' : 'follower';
  return {
    member: shownName(member),
    id: formatId(ID),
    endpoint,
    error,
    isLearner,
    phase,
    voteChange,
    isUnhealthy,
    zone,
    votersOption: view.votersOption,
    role: status ? role : 'unreachable',
    term: status?.raftTerm ?? 0,
    index: status?.raftAppliedIndex ?? 0,
    lag: status ? furthest - status.raftAppliedIndex : 0,
    dbSizeBytes: status?.dbSize ?? 0,
    version: status ? versionOf(status) : '',
    errors: status?.errors ?? [],
    backups: view.backups,
    isRestoring: Boolean(view.restoreId),
    automaticRestore: view.automaticRestore,
    discoveryGaps: view.discoveryGaps ?? [],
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
    'Exit code 6 when the cluster is degraded, its backups fail, one is being restored or it has ' +
    'the alarm RESTORED or DIVERGED, 5 when it cannot commit or has another alarm.',
  examples: ['raftkv status', 'raftkv status -w json'],
  async run({ globals }) {
    const report = await viewCluster(globals);
    const { views, remedy, wantedVoters } = report;
    const whole = verdict(views);
    const { state, hasMajority, tolerance, line, zones } = whole;
    const ifZoned = (cell: string) => (views.some(({ zone }) => zone !== '') ? [cell] : []);
    const rows = views.map((view) => rowOf(view, furthestIndex(views)));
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
    const leaderless = views.filter(({ status }) => status?.leader === 0n);
    const backups = backupFindings(views);
    const notes = [
      line,
      ...notableZones(whole).map(zoneLine),
      ...leaderless.map(({ member }) => `${shownName(member)} has no leader`),
      ...[
        ...alarmsOf(views),
        ...troublesOf(views),
        ...voterOptionsOf(report),
        ...backups,
        ...discoveryProblems(views),
      ].map(({ found, advice }) => (advice === '' ? found : `${found}; ${advice}`)),
      ...(state === 'stalled' ? [STALLED_ADVICE] : []),
      ...(hasMajority ? [] : [remedy]),
    ];
    const serves = state !== 'leaderless' && state !== 'stalled';
    await writeOut(
      globals.format === 'json'
        ? jsonLine({ serves, members: rows, state, tolerance, wantedVoters, zones })
        : [alignedText([head, ...cells]), ...notes.map((text) => `${text}\n`)],
    );
    const isFailing = backups.some(({ level }) => level === 'error');
    return EXIT_CODES[state] || (isFailing ? ExitCode.degraded : ExitCode.ok);
  },
});
