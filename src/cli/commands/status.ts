import { formatId } from '../../lib/ids.js';
import {
  alarmsOf,
  furthestIndex,
  type MemberView,
  shownName,
  troublesOf,
  type Verdict,
  verdict,
  versionOf,
  viewCluster,
} from '../cluster-view.js';
import { defineCommand } from '../command.js';
import { ExitCode } from '../failure.js';
import { alignedText, humanBytes, jsonLine } from '../print.js';
import { writeOut } from '../stdio.js';

const EXIT_CODES: Readonly<Record<Verdict['state'], ExitCode>> = {
  healthy: ExitCode.ok,
  degraded: ExitCode.degraded,
  alarm: ExitCode.unhealthy,
  leaderless: ExitCode.unhealthy,
};

type Row = ReturnType<typeof rowOf>;

/** @param furthest the highest applied index of all members */
function rowOf({ member, endpoint, status, error, phase }: MemberView, furthest: number) {
  const { ID, isLearner } = member;
  const role = status?.leader === ID ? 'leader' : isLearner ? 'learner' : 'follower';
  return {
    member: shownName(member),
    id: formatId(ID),
    endpoint,
    error,
    isLearner,
    phase,
    role: status ? role : 'unreachable',
    term: status?.raftTerm ?? 0,
    index: status?.raftAppliedIndex ?? 0,
    lag: status ? furthest - status.raftAppliedIndex : 0,
    dbSizeBytes: status?.dbSize ?? 0,
    version: status ? versionOf(status) : '',
    errors: status?.errors ?? [],
  };
}

/** For example `learner (joining)` or `unreachable (learner, stopped)`. */
function roleText({ role, isLearner, phase }: Row): string {
  const notes = [
    ...(role === 'unreachable' && isLearner ? ['learner'] : []),
    ...(phase === '' || phase === 'running' ? [] : [phase]),
  ];
  return notes.length === 0 ? role : `${role} (${notes.join(', ')})`;
}

export const status = defineCommand({
  usage: 'status',
  description:
    'Shows the members of the cluster and how many failures it tolerates. ' +
    'One endpoint is sufficient. ' +
    'Exit code 6 when the cluster is degraded, 5 when it has no leader or an alarm.',
  examples: ['raftkv status', 'raftkv status -w json'],
  async run({ globals }) {
    const { views, remedy } = await viewCluster(globals);
    const { state, hasMajority, line } = verdict(views);
    const rows = views.map((view) => rowOf(view, furthestIndex(views)));
    const cells = rows.map((row) => {
      const { member, id, endpoint, role, term, index, lag, dbSizeBytes, version, error } = row;
      const values =
        role === 'unreachable'
          ? ['-', '-', '-', '-']
          : [term, index, lag, humanBytes(dbSizeBytes)].map(String);
      return [member, id, endpoint, roleText(row), ...values, version || error];
    });
    const head = ['MEMBER', 'ID', 'ENDPOINT', 'ROLE', 'TERM', 'INDEX', 'LAG', 'DB SIZE', 'VERSION'];
    const leaderless = views.filter(({ status }) => status?.leader === 0n);
    const notes = [
      line,
      ...leaderless.map(({ member }) => `${shownName(member)} has no leader`),
      ...[...alarmsOf(views), ...troublesOf(views)].map(
        ({ found, advice }) => `${found}; ${advice}`,
      ),
      ...(hasMajority ? [] : [remedy]),
    ];
    await writeOut(
      globals.format === 'json'
        ? jsonLine({ serves: state !== 'leaderless', members: rows, state })
        : [alignedText([head, ...cells]), ...notes.map((text) => `${text}\n`)],
    );
    return EXIT_CODES[state];
  },
});
