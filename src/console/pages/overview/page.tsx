import { mayAdminister, mayBackUp } from '../../data/access.js';
import { call } from '../../data/api.js';
import {
  colorFor,
  type Finding,
  leader,
  liveCluster,
  members,
  nameOf,
  serving,
  titleFor,
  verdict,
} from '../../data/cluster.js';
import { count, duration } from '../../data/format.js';
import { liveTraffic } from '../../data/metrics.js';
import { DialogButton } from '../../parts/dialog.js';
import { Loading, StaleNotice } from '../../parts/freshness.js';
import { useLive } from '../../parts/hooks.js';
import { BackupButton } from './backup.js';
import { Chart } from './chart.js';
import { ConsoleLink, MemberCard, StaleMemberCard } from './members.js';

export function OverviewPage() {
  const reading = useLive(liveCluster.value);
  if (!reading.value) return <Loading {...reading} />;
  const isStale = reading.problem !== undefined;
  const Card = isStale ? StaleMemberCard : MemberCard;
  const learners = members.value.filter(({ is_learner }) => is_learner).length;
  return (
    <div class="page">
      <StaleNotice {...reading} />
      {isStale ? <UnknownState /> : <State />}
      <section aria-label="Members">
        <header class="toolbar">
          <h2>Members</h2>
          <span class="muted">
            {count(members.value.length - learners, 'voter')}
            {learners > 0 && `, ${count(learners, 'learner')}`}
          </span>
          <span class="space" />
          {mayBackUp() && !isStale && <BackupButton />}
        </header>
        <div class="members">
          {members.value.map((member) => (
            <Card key={member.id} {...member} />
          ))}
        </div>
        {!isStale && <WhereToMakeLeader />}
      </section>
      <Charts />
      {!isStale && <LeaderChanges />}
    </div>
  );
}

function State() {
  const { summary, findings = [] } = verdict.value;
  return (
    <section class={`state ${colorFor(summary)}`} aria-label="State of the cluster">
      <h1>{titleFor(summary)}</h1>
      <p>{summary.message}</p>
      <Remedy {...summary} />
      {findings.map((finding) => (
        <Notice key={finding.message} {...finding} />
      ))}
    </section>
  );
}

function UnknownState() {
  return (
    <section class="state warning" aria-label="State of the cluster">
      <h1>State unknown</h1>
      <p>
        This page gets all its data from one member. The cluster may still be working, so try the
        console of another member.
      </p>
    </section>
  );
}

function WhereToMakeLeader() {
  const current = leader.value;
  if (!current || current === serving.value || !mayAdminister()) return null;
  const [url = ''] = current.client_urls ?? [];
  return (
    <p class="muted">
      “Make leader” is in the console of the leader, {nameOf(current.id)}: <ConsoleLink url={url} />
    </p>
  );
}

function LeaderChanges() {
  return (
    <section aria-label="Leader changes">
      <h2>Leader changes</h2>
      <ol class="plain">
        {serving.value?.status?.leader_changes?.map(({ leader_id, term, seconds_ago = 0 }) => (
          <li key={term}>
            <strong>{nameOf(leader_id)}</strong>{' '}
            <span class="muted">
              in term {term}, {duration(Number(seconds_ago))} ago
            </span>
          </li>
        ))}
      </ol>
    </section>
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
      {subject === 'alarms' && verdict.value.serves && mayAdminister() && (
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

function Charts() {
  const { value, problem } = useLive(liveTraffic);
  const samples = value?.samples ?? [];
  const times = samples.map(({ unixSeconds }) => unixSeconds);
  const chartOf = (field: 'perSecond' | 'meanMs') => ({
    times,
    isStale: !!problem,
    series: [
      { label: 'reads', color: '--accent', values: samples.map(({ reads }) => reads[field]) },
      { label: 'writes', color: '--second', values: samples.map(({ writes }) => writes[field]) },
    ],
  });
  return (
    <section aria-label="Requests" class="charts">
      <Chart title="Requests to this member" unit="/s" {...chartOf('perSecond')} />
      <Chart title="Mean latency" unit="ms" {...chartOf('meanMs')} />
    </section>
  );
}
