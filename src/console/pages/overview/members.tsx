import { shellWord } from '../../../lib/shell.js';
import { mayAdminister } from '../../data/access.js';
import { call } from '../../data/api.js';
import {
  leader,
  liveCluster,
  type Member,
  members,
  nameOf,
  serving,
  type Status,
  verdict,
} from '../../data/cluster.js';
import { duration, hexId, number, size } from '../../data/format.js';
import { DialogButton } from '../../parts/dialog.js';
import { Fact } from '../../parts/elements.js';
import { Age } from '../../parts/freshness.js';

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
  if (!status) return 'no response';
  return status.role === 'leader' && !leader.value ? 'leader' : ROLES[status.role];
}

export function MemberCard(member: Member) {
  const name = nameOf(member.id);
  const { id, status, phase = 'running' } = member;
  const { serves, summary, findings = [] } = verdict.value;
  const role = describeRole(member);
  const isDown =
    !status && [summary, ...findings].some((finding) => finding.member_ids?.includes(id));
  // Offer to transfer the leadership only if the member that serves this page is the leader,
  // because other members refuse that request.
  const canLead =
    status && !member.is_learner && role !== 'leader' && leader.value === serving.value;
  const isOnlyVoter = members.value.every((other) => other.id === id || other.is_learner);
  return (
    <article class={`card ${isDown ? 'down' : ''}`} aria-label={name}>
      <header>
        <h3>{member.name ? name : '(not started yet)'}</h3>
        <span class={`tag ${role === 'leader' ? 'accent' : isDown ? 'bad' : ''}`}>{role}</span>
        {phase !== 'running' && <span class="tag">{phase}</span>}
        {status && member.is_unhealthy && <span class="tag bad">unhealthy</span>}
      </header>
      {status ? (
        <MemberFacts {...status} zone={member.zone} />
      ) : (
        <p class="muted">It is not running, or the member that serves this page cannot reach it.</p>
      )}
      <Addresses {...member} />
      {serves && mayAdminister() && !isOnlyVoter && (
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

/** Takes the place of `MemberCard` while the member that serves this page does not report. */
export function StaleMemberCard(member: Member) {
  const name = nameOf(member.id);
  return (
    <article class="card" aria-label={name}>
      <header>
        <h3>{name}</h3>
        <span class="tag">unknown</span>
      </header>
      <p class="muted">
        Last report, <Age since={liveCluster.value.reading.value.confirmedAt} /> ago:{' '}
        {describeRole(member)}
      </p>
      <Addresses {...member} />
    </article>
  );
}

function Addresses({ id, client_urls = [] }: Member) {
  return (
    <p class="muted address" title={`ID ${hexId(id)}`}>
      {client_urls.map((url) => (
        <span key={url}>{id === serving.value?.id ? url : <ConsoleLink url={url} />} </span>
      ))}
    </p>
  );
}

/** Links to the console of another member, unless a browser cannot open the member's URL. */
export function ConsoleLink({ url }: { readonly url: string }) {
  return /^https?:/.test(url) ? <a href={`${url}/console/`}>{url}</a> : url;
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
        {size(status.db_size_in_use_bytes)}
        {status.quota_bytes && <span class="muted"> of {size(status.quota_bytes)}</span>}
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
