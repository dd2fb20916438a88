import { formatId } from '../../lib/ids.js';
import {
  alarmsOf,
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

interface Row {
  readonly member: string;
  readonly id: string;
  readonly endpoint: string;
  readonly role: 'leader' | 'follower' | 'learner' | 'unreachable';
  readonly isLearner: boolean;
  /** See `DescribedMember.phase` in proto/status.proto. */
  readonly phase: string;
  readonly term: number;
  readonly index: number;
  /** Entries behind the member with the highest applied index. */
  readonly lag: number;
  readonly dbSizeBytes: number;
  readonly version: string;
  readonly error: string;
  /** Problems that the member reports: alarms, a full disk, no leader. */
  readonly errors: readonly string[];
}

function rowsOf(views: readonly MemberView[]): Row[] {
  const furthest = Math.max(...views.map(({ status }) => status?.raftAppliedIndex ?? 0));
  return views.map(({ member, endpoint, status, error, phase }) => {
    const shown = {
      member: shownName(member),
      id: formatId(member.ID),
      endpoint,
      error,
      isLearner: member.isLearner,
      phase,
    };
    const none = { term: 0, index: 0, lag: 0, dbSizeBytes: 0, version: '', errors: [] };
    if (status === null) return { ...shown, role: 'unreachable', ...none };
    const { leader, raftTerm: term, raftAppliedIndex: index, dbSize: dbSizeBytes, errors } = status;
    const role = leader === member.ID ? 'leader' : member.isLearner ? 'learner' : 'follower';
    return {
      ...shown,
      role,
      term,
      index,
      lag: furthest - index,
      dbSizeBytes,
      version: versionOf(status),
      errors,
    };
  });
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
    const rows = rowsOf(views);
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
