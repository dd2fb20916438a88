import { useEffect, useState } from 'preact/hooks';
import { call, stream } from '../data/api.js';
import { toUint8Array } from '../data/bytes.js';
import {
  cluster,
  colorFor,
  composition,
  type Finding,
  findings,
  hexId,
  leader,
  type Member,
  nameOf,
  ownStatus,
  refreshCluster,
  serves,
  summary,
  titleFor,
} from '../data/cluster.js';
import { duration, number, size } from '../data/format.js';
import { collectSamples, samples } from '../data/metrics.js';
import { isReadOnly } from '../data/settings.js';
import { Chart } from '../parts/chart.js';
import { Equivalent, FormDialog } from '../parts/dialog.js';
import { Fact } from '../parts/fact.js';

type Action =
  | { readonly kind: 'lead'; readonly member: Member }
  | { readonly kind: 'remove'; readonly member: Member }
  | { readonly kind: 'disarm'; readonly alarm: Finding }
  | { readonly kind: 'backup' };

export function OverviewPage() {
  const [action, setAction] = useState<Action | null>(null);
  useEffect(() => {
    const stop = new AbortController();
    void collectSamples(stop.signal);
    return () => stop.abort();
  }, []);
  const known = cluster.value;
  const state = summary.value;
  if (!known || !state) return <p class="muted page">Loading …</p>;
  return (
    <div class="page">
      <section class={`state ${colorFor(state)}`} aria-label="State of the cluster">
        <h1>{titleFor(state)}</h1>
        <p>{state.message}</p>
        {state.remedy && <p>{state.remedy}</p>}
      </section>
      {findings.value.map((finding) => (
        <Notice
          key={finding.message}
          finding={finding}
          onDisarm={() => setAction({ kind: 'disarm', alarm: finding })}
        />
      ))}
      <section aria-label="Members">
        <header class="toolbar">
          <h2>Members</h2>
          <span class="muted">{composition(known.members)}</span>
          <span class="space" />
          <button onClick={() => setAction({ kind: 'backup' })}>Backup</button>
        </header>
        <div class="members">
          {known.members.map((member) => (
            <MemberCard key={member.id} member={member} onAction={setAction} />
          ))}
        </div>
      </section>
      <Charts />
      <LeaderChanges />
      {action && <ActionDialog action={action} onClose={() => setAction(null)} />}
    </div>
  );
}

interface NoticeProps {
  readonly finding: Finding;
  readonly onDisarm: () => void;
}

function Notice({ finding, onDisarm }: NoticeProps) {
  const { severity, subject, message, remedy } = finding;
  const isUrgent = severity === 'error' || severity === 'critical';
  const canDisarm = subject === 'alarms' && !isReadOnly && serves.value;
  return (
    <section class={`state ${colorFor(finding)}`} role={isUrgent ? 'alert' : undefined}>
      <p>{message}</p>
      {remedy && <p class="muted">{remedy}</p>}
      {canDisarm && <button onClick={onDisarm}>Disarm</button>}
    </section>
  );
}

/**
 * A member that lags by at most this many entries is shown as up to date. Members respond at
 * slightly different times, and a busy cluster always has entries in flight.
 */
const IN_PROGRESS = 100;

/** The role of a voter that is not the current leader. */
const ROLES = {
  leader: 'another leader',
  follower: 'follower',
  preCandidate: 'no leader',
  candidate: 'no leader',
} as const;

interface MemberCardProps {
  readonly member: Member;
  readonly onAction: (action: Action) => void;
}

function MemberCard({ member, onAction }: MemberCardProps) {
  const { status, phase } = member;
  const isLeader = member === leader.value;
  const lag = Math.max(0, (leader.value?.status?.commitIndex ?? 0) - (status?.appliedIndex ?? 0));
  const isDown =
    !status &&
    [summary.value, ...findings.value].some((one) => one?.member_ids?.includes(member.id));
  const isServing = member.id === cluster.value?.servingId;
  // Only the leader accepts a transfer of leadership.
  const isPageOfLeader = leader.value?.id === cluster.value?.servingId;
  const role = isLeader
    ? 'leader'
    : member.isLearner
      ? 'learner'
      : status
        ? ROLES[status.role]
        : 'no response';
  return (
    <article class={`card ${isDown ? 'down' : ''}`} aria-label={member.name || hexId(member.id)}>
      <header>
        <h3>{member.name || '(not started yet)'}</h3>
        <span class={`tag ${isLeader ? 'accent' : isDown ? 'bad' : ''}`}>{role}</span>
        {phase !== '' && phase !== 'running' && <span class="tag">{phase}</span>}
        {status && member.isUnhealthy && <span class="tag bad">unhealthy</span>}
      </header>
      {status ? (
        <dl class="facts">
          <Fact name="Data" title="Size of the keys with their history, and the quota">
            {size(status.inUseBytes)}
            {status.quotaBytes > 0 && <span class="muted"> of {size(status.quotaBytes)}</span>}
          </Fact>
          <Fact name="Behind" title="Log entries that this member has not applied yet">
            {!leader.value?.status ? 'unknown' : lag <= IN_PROGRESS ? 'up to date' : number(lag)}
          </Fact>
          <Fact name="Term" title="The Raft term: each election increases it">
            {number(status.term)}
          </Fact>
          {member.zone !== '' && <Fact name="Zone">{member.zone}</Fact>}
          <Fact name="Up for">{duration(status.uptimeSeconds)}</Fact>
          <Fact name="Version">{status.version}</Fact>
          {status.freeDiskBytes >= 0 && <Fact name="Free disk">{size(status.freeDiskBytes)}</Fact>}
        </dl>
      ) : (
        <p class="muted">It does not run, or this member cannot reach it.</p>
      )}
      <p class="muted address" title={`ID ${hexId(member.id)}`}>
        {member.clientUrls.map((url) => (
          <span key={url}>{isServing ? url : <a href={`${url}/console/`}>{url}</a>} </span>
        ))}
      </p>
      {!isReadOnly && serves.value && (
        <div class="toolbar">
          {status && !isLeader && !member.isLearner && isPageOfLeader && (
            <button onClick={() => onAction({ kind: 'lead', member })}>Make leader</button>
          )}
          <button onClick={() => onAction({ kind: 'remove', member })}>Remove</button>
        </div>
      )}
    </article>
  );
}

function Charts() {
  const all = samples.value;
  const times = all.map(({ unixSeconds }) => unixSeconds);
  const series = (field: 'perSecond' | 'meanMs') => [
    { label: 'reads', color: '--accent', values: all.map(({ reads }) => reads[field]) },
    { label: 'writes', color: '--second', values: all.map(({ writes }) => writes[field]) },
  ];
  return (
    <section aria-label="Requests" class="charts">
      <Chart title="Requests of this member" unit="/s" times={times} series={series('perSecond')} />
      <Chart title="Mean latency" unit="ms" times={times} series={series('meanMs')} />
    </section>
  );
}

function LeaderChanges() {
  const changes = ownStatus.value?.leaderChanges ?? [];
  return (
    <section aria-label="Leader changes">
      <h2>Leader changes</h2>
      <ol class="plain">
        {changes.map(({ leaderId, term, secondsAgo }) => (
          <li key={term}>
            <strong>{nameOf(leaderId)}</strong>{' '}
            <span class="muted">
              in term {term}, {duration(secondsAgo)} ago
            </span>
          </li>
        ))}
      </ol>
    </section>
  );
}

function ActionDialog({
  action,
  onClose,
}: {
  readonly action: Action;
  readonly onClose: () => void;
}) {
  const send = (path: string, request: object) => () => call(path, request).then(refreshCluster);
  switch (action.kind) {
    case 'lead':
      return (
        <FormDialog
          title={`Make ${action.member.name} the leader`}
          onClose={onClose}
          action="Move the leader"

          onSubmit={send('maintenance/transfer-leadership', { targetID: action.member.id })}
        >
          <p>Writes wait for a moment while the members elect it.</p>
          <Equivalent
            command={
              `raftkv --endpoints ${leader.value?.clientUrls[0] ?? 'LEADER'} move-leader ` +
              `${hexId(action.member.id)}`
            }
          />
        </FormDialog>
      );
    case 'remove':
      return (
        <FormDialog
          title={`Remove ${action.member.name || hexId(action.member.id)}`}
          onClose={onClose}
          action="Remove member"
          isDangerous

          onSubmit={send('cluster/member/remove', { ID: action.member.id })}
        >
          <p>
            The member leaves the cluster for good. It cannot join again with its data directory.
          </p>
          <Equivalent command={`raftkv member remove ${hexId(action.member.id)}`} />
        </FormDialog>
      );
    case 'disarm':
      return (
        <FormDialog
          title={`Disarm ${action.alarm.code}`}
          onClose={onClose}
          action="Disarm"

          onSubmit={() => disarm(action.alarm)}
        >
          <p>If the cause remains, the alarm is raised again.</p>
          <Equivalent command="raftkv alarm disarm" />
        </FormDialog>
      );
    case 'backup':
      return <Backup onClose={onClose} />;
  }
}

async function disarm({ code, member_ids: ids = ['0'] }: Finding): Promise<void> {
  for (const memberID of ids) {
    await call('maintenance/alarm', { action: 'DEACTIVATE', memberID, alarm: code });
  }
  await refreshCluster();
}

function Backup({ onClose }: { readonly onClose: () => void }) {
  const [bytes, setBytes] = useState(0);
  const [closed] = useState(() => new AbortController());
  useEffect(() => () => closed.abort(), []);
  const save = async (): Promise<void> => {
    const parts: Blob[] = [];
    let total = 0;
    for await (const { blob } of stream<{ readonly blob: string }>(
      'maintenance/snapshot',
      [{}],
      closed.signal,
    )) {
      const part = toUint8Array(atob(blob));
      parts.push(new Blob([part]));
      setBytes((total += part.length));
    }
    download(
      new Blob(parts),
      `raftkv-${new Date().toISOString().slice(0, 16).replace(':', '')}.db`,
    );
  };
  return (
    <FormDialog title="Download a backup" onClose={onClose} action="Download" onSubmit={save}>
      <p>
        All keys with their history, leases, users and roles, from the member that serves this page.
      </p>
      <Equivalent command="raftkv snapshot save backup.db" />
      {bytes > 0 && <p aria-live="polite">{size(bytes)} received …</p>}
    </FormDialog>
  );
}

function download(content: Blob, name: string): void {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(content);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
