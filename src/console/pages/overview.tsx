import { signal } from '@preact/signals';
import { shellWord } from '../../lib/shell.js';
import { call, stream } from '../data/api.js';
import { toUint8Array } from '../data/bytes.js';
import {
  cluster,
  colorFor,
  type Finding,
  findMember,
  leader,
  type Member,
  members,
  serving,
  type Status,
  titleFor,
  verdict,
} from '../data/cluster.js';
import { count, duration, hexId, number, size } from '../data/format.js';
import { followSamples } from '../data/metrics.js';
import { Chart } from '../parts/chart.js';
import { DialogButton, openDialog } from '../parts/dialog.js';
import { Fact } from '../parts/elements.js';
import { useFollowed } from '../parts/hooks.js';

export function OverviewPage() {
  if (!cluster.value) return <p class="muted page">Loading …</p>;
  const { summary, findings = [] } = verdict.value;
  const learners = members.value.filter(({ is_learner }) => is_learner).length;
  return (
    <div class="page">
      <section class={`state ${colorFor(summary)}`} aria-label="State of the cluster">
        <h1>{titleFor(summary)}</h1>
        <p>{summary.message}</p>
        <Remedy {...summary} />
        {findings.map((finding) => (
          <Notice key={finding.message} {...finding} />
        ))}
      </section>
      <section aria-label="Members">
        <header class="toolbar">
          <h2>Members</h2>
          <span class="muted">
            {count(members.value.length - learners, 'voter')}
            {learners > 0 && `, ${count(learners, 'learner')}`}
          </span>
          <span class="space" />
          <DialogButton
            label="Backup"
            title="Download a backup"
            action="Download"
            command="raftkv snapshot save backup.db"
            changesNothing
            onSubmit={downloadBackup}
          >
            <p>
              The backup contains all keys with their history, leases, users and roles, as stored by
              the member that serves this page. <strong>The file is not encrypted</strong>, even if
              scheduled backups are.
            </p>
            <p aria-live="polite">{backupProgress}</p>
          </DialogButton>
        </header>
        <div class="members">
          {members.value.map((member) => (
            <MemberCard key={member.id} {...member} />
          ))}
        </div>
      </section>
      <Charts />
      <section aria-label="Leader changes">
        <h2>Leader changes</h2>
        <ol class="plain">
          {serving.value?.status?.leader_changes?.map(({ leader_id, term, seconds_ago = 0 }) => (
            <li key={term}>
              <strong>{findMember(leader_id)?.name ?? hexId(leader_id)}</strong>{' '}
              <span class="muted">
                in term {term}, {duration(Number(seconds_ago))} ago
              </span>
            </li>
          ))}
        </ol>
      </section>
    </div>
  );
}

/** Shows the remedy of a finding. The parts between backticks are commands. */
function Remedy({ remedy }: Finding) {
  if (!remedy) return null;
  const parts = remedy.split('`');
  return <p class="muted">{parts.map((part, at) => (at % 2 ? <code>{part}</code> : part))}</p>;
}

function Notice(finding: Finding) {
  const { code, severity, subject, message, member_ids = ['0'] } = finding;
  const isUrgent = severity === 'error' || severity === 'critical';
  const disarm = async (): Promise<void> => {
    for (const memberID of member_ids) {
      await call('maintenance/alarm', { action: 'DEACTIVATE', memberID, alarm: code });
    }
  };
  return (
    <section class={`finding ${colorFor(finding)}`} role={isUrgent ? 'alert' : undefined}>
      <p>{message}</p>
      <Remedy {...finding} />
      {subject === 'alarms' && verdict.value.serves && (
        <DialogButton
          label="Disarm"
          title={`Disarm ${code}`}
          command="raftkv alarm disarm"
          onSubmit={disarm}
        >
          <p>If the cause remains, the alarm is raised again.</p>
        </DialogButton>
      )}
    </section>
  );
}

/**
 * Maps the Raft role that a voter reports to the role that the page shows. It is not used for the
 * current leader.
 */
const ROLES = {
  leader: 'another leader',
  follower: 'follower',
  preCandidate: 'no leader',
  candidate: 'no leader',
};

function describeRole({ id, is_learner, status }: Member): string {
  if (id === leader.value?.id) return 'leader';
  if (is_learner) return 'learner';
  return status ? ROLES[status.role] : 'no response';
}

function MemberCard(member: Member) {
  const { id, name = hexId(id), status, phase = 'running', client_urls = [] } = member;
  const { serves, summary, findings = [] } = verdict.value;
  const role = describeRole(member);
  const isDown =
    !status && [summary, ...findings].some((finding) => finding.member_ids?.includes(id));
  // Offer to transfer the leadership only if the member that serves this page is the leader,
  // because other members refuse that request.
  const canLead =
    status && !member.is_learner && role !== 'leader' && leader.value === serving.value;
  return (
    <article class={`card ${isDown ? 'down' : ''}`} aria-label={name}>
      <header>
        <h3>{member.name ?? '(not started yet)'}</h3>
        <span class={`tag ${role === 'leader' ? 'accent' : isDown ? 'bad' : ''}`}>{role}</span>
        {phase !== 'running' && <span class="tag">{phase}</span>}
        {status && member.is_unhealthy && <span class="tag bad">unhealthy</span>}
      </header>
      {status ? (
        <MemberFacts {...status} zone={member.zone} />
      ) : (
        <p class="muted">It is not running, or the member that serves this page cannot reach it.</p>
      )}
      <p class="muted address" title={`ID ${hexId(id)}`}>
        {client_urls.map((url) => (
          <span key={url}>
            {id === serving.value?.id ? url : <a href={`${url}/console/`}>{url}</a>}{' '}
          </span>
        ))}
      </p>
      {serves && (
        <div class="toolbar">
          {canLead && (
            <DialogButton
              label="Make leader"
              title={`Make ${name} the leader`}
              command={
                `raftkv --endpoints ${shellWord(leader.value?.client_urls?.[0] ?? 'LEADER')} ` +
                `move-leader ${hexId(id)}`
              }
              onSubmit={() => call('maintenance/transfer-leadership', { targetID: id })}
            >
              <p>Writes pause briefly during the leadership transfer.</p>
            </DialogButton>
          )}
          <DialogButton
            label="Remove"
            title={`Remove ${name}`}
            command={`raftkv member remove ${hexId(id)}`}
            isDangerous
            onSubmit={() => call('cluster/member/remove', { ID: id })}
          >
            <p>
              The member leaves the cluster permanently. It cannot join again with its data
              directory.
            </p>
          </DialogButton>
        </div>
      )}
    </article>
  );
}

/**
 * A member that lags by at most this many entries is shown as up to date. Members respond at
 * slightly different times, and a busy cluster always has entries in flight.
 */
const IN_PROGRESS = 100;

function describeLag({ applied_index }: Status): string {
  if (!leader.value?.status) return 'unknown';
  const lag = Number(leader.value.status.commit_index ?? 0) - Number(applied_index ?? 0);
  return lag <= IN_PROGRESS ? 'up to date' : number(lag);
}

function MemberFacts({ zone, ...status }: Status & { readonly zone: string | undefined }) {
  const freeBytes = Number(status.free_disk_bytes ?? 0);
  return (
    <dl class="facts">
      <Fact name="Data" title="Size of the keys and their history, compared with the quota">
        {size(Number(status.db_size_in_use_bytes ?? 0))}
        {status.quota_bytes && <span class="muted"> of {size(Number(status.quota_bytes))}</span>}
      </Fact>
      <Fact name="Behind" title="Log entries that this member has not applied yet">
        {describeLag(status)}
      </Fact>
      <Fact name="Term" title="The Raft term, which increases with each election">
        {status.term ?? 0}
      </Fact>
      {zone && <Fact name="Zone">{zone}</Fact>}
      <Fact name="Uptime">{duration(Number(status.uptime_seconds ?? 0))}</Fact>
      <Fact name="Version">{status.version}</Fact>
      {freeBytes >= 0 && <Fact name="Free disk">{size(freeBytes)}</Fact>}
    </dl>
  );
}

function Charts() {
  const { value: samples = [] } = useFollowed(followSamples, []);
  const times = samples.map(({ unixSeconds }) => unixSeconds);
  const series = (field: 'perSecond' | 'meanMs') => [
    { label: 'reads', color: '--accent', values: samples.map(({ reads }) => reads[field]) },
    { label: 'writes', color: '--second', values: samples.map(({ writes }) => writes[field]) },
  ];
  return (
    <section aria-label="Requests" class="charts">
      <Chart title="Requests to this member" unit="/s" times={times} series={series('perSecond')} />
      <Chart title="Mean latency" unit="ms" times={times} series={series('meanMs')} />
    </section>
  );
}

const backupProgress = signal('');

/** Closing the dialog cancels the download. */
async function downloadBackup(): Promise<void> {
  const closed = new AbortController();
  const unsubscribe = openDialog.subscribe((dialog) => dialog ?? closed.abort());
  const chunks = stream<{ readonly blob: string }>('maintenance/snapshot', {}, closed.signal);
  const parts: Blob[] = [];
  let bytes = 0;
  try {
    for await (const { blob } of chunks) {
      const part = new Blob([toUint8Array(atob(blob))]);
      parts.push(part);
      bytes += part.size;
      backupProgress.value = `${size(bytes)} received …`;
    }
  } finally {
    unsubscribe();
    backupProgress.value = '';
  }
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob(parts));
  link.download = `raftkv-${new Date().toISOString().slice(0, 16).replace(':', '')}.db`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
