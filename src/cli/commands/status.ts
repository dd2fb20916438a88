import { formatId, shownName } from '../../lib/ids.js';
import { findingText } from '../../member/status/findings.js';
import { EtcdError } from '../../rpc/status.js';
import { type MemberView, viewAllEndpoints } from '../cluster-view.js';
import { defineCommand } from '../command.js';
import { ExitCode } from '../failure.js';
import { alignedLines, humanBytes, terminalColumns, wrappedLines, writeResult } from '../output.js';

/**
 * The exit code for each severity of the summary. The severity `critical` is not listed here,
 * and results in `ExitCode.unhealthy`.
 */
const EXIT_CODES: Readonly<Record<string, ExitCode>> = {
  ok: ExitCode.ok,
  error: ExitCode.degraded,
};

type Row = ReturnType<typeof toRow>;

/** @param furthest the highest applied index of all members */
function toRow(view: MemberView, furthest: number) {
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

/** Describes a member's role, such as `learner (joining)` or `unreachable (learner, stopped)`. */
function roleText({ role, isLearner, phase, voteChange, isUnhealthy }: Row): string {
  const notes = [
    role === 'unreachable' && isLearner && 'learner',
    phase !== 'running' && phase,
    voteChange && `${voteChange} its vote`,
    role !== 'unreachable' && isUnhealthy && 'unhealthy',
  ].filter(Boolean);
  return notes.length === 0 ? role : `${role} (${notes.join(', ')})`;
}

const ifAnswering = (cell: (row: Row) => number | string) => (row: Row) =>
  row.role === 'unreachable' ? '-' : String(cell(row));

const COLUMNS: Readonly<Record<string, (row: Row) => string>> = {
  MEMBER: ({ member }) => member,
  ID: ({ id }) => id,
  ENDPOINT: ({ endpoint }) => endpoint,
  ZONE: ({ zone }) => zone || '-',
  ROLE: roleText,
  TERM: ifAnswering(({ term }) => term),
  INDEX: ifAnswering(({ index }) => index),
  LAG: ifAnswering(({ lag }) => lag),
  'DB SIZE': ifAnswering(({ dbSizeBytes }) => humanBytes(dbSizeBytes)),
  VERSION: ifAnswering(({ version }) => version),
};

/** The optional columns, most useful first. Each is shown if it still fits. */
const OPTIONAL_COLUMNS = ['ZONE', 'LAG', 'VERSION', 'ENDPOINT', 'DB SIZE', 'TERM', 'INDEX', 'ID'];

/** Formats the table with the columns that fit the terminal. */
async function tableLines(rows: readonly Row[]): Promise<string[]> {
  const linesWith = (titles: readonly string[]) => {
    const columns = Object.entries(COLUMNS).filter(([title]) => titles.includes(title));
    const cells = rows.map((row) => columns.map(([, cell]) => cell(row)));
    return alignedLines([columns.map(([title]) => title), ...cells]);
  };
  const fits = (line: string) => line.trimEnd().length <= (terminalColumns() ?? Infinity);
  // A replica that has lost its disk is listed twice for a while, under the same name.
  const hasNamesakes = new Set(rows.map(({ member }) => member)).size < rows.length;
  const titles = hasNamesakes ? ['MEMBER', 'ID', 'ROLE'] : ['MEMBER', 'ROLE'];
  for (const title of OPTIONAL_COLUMNS) {
    if (title === 'ZONE' && rows.every(({ zone }) => zone === '')) continue;
    if ((await linesWith([...titles, title])).every(fits)) titles.push(title);
  }
  return linesWith(titles);
}

export const status = defineCommand({
  usage: 'status',
  description:
    'Shows the members of the cluster, how many failures it tolerates, ' +
    'whether it survives the loss of each zone, and the age of its last good backup. ' +
    'One endpoint is sufficient. Exits with code 6 if the cluster is degraded, ' +
    'and with code 5 if it rejects writes or cannot commit them.',
  examples: ['raftkv status', 'raftkv status -w json'],
  async run({ globals }) {
    const { members: views, wantedVoters, verdict } = await viewAllEndpoints(globals);
    const { serves, state, tolerance, zones, summary } = verdict;
    const furthest = Math.max(...views.map(({ status }) => status?.appliedIndex ?? 0));
    const rows = views.map((view) => toRow(view, furthest));
    const findings = [summary, ...verdict.findings].map((finding) => ({
      ...finding,
      memberIds: finding.memberIds.map(formatId),
    }));
    // Some members get no finding, such as a learner that is joining.
    const errors = views
      .filter(
        ({ id, error }) =>
          error && !verdict.findings.some((finding) => finding.memberIds.includes(id)),
      )
      .map((view) => `${shownName(view)}: ${view.error}`);
    await writeResult(
      globals,
      { serves, members: rows, state, tolerance, wantedVoters, zones, findings },
      [
        ...(await tableLines(rows)),
        ...[...findings.map(findingText), ...errors].flatMap(wrappedLines),
      ],
    );
    return EXIT_CODES[summary.severity] ?? ExitCode.unhealthy;
  },
});
