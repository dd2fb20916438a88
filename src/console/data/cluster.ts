import { computed, signal } from '@preact/signals';
import { describeRestore, summarizeBackups } from '../../lib/backup-summary.js';
import { toleranceOf, votersAmong } from '../../lib/voters.js';
import { ApiError, call, messageOf, needsLogin, UnreachableError } from './api.js';

export interface Member {
  /** Decimal, as the JSON API has it. */
  readonly id: string;
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
  /** Empty unless the cluster is self-managed. See `DescribedMember` in proto/status.proto. */
  readonly phase: string;
  readonly voteChange: string;
  readonly isUnhealthy: boolean;
  readonly zone: string;
  /** Null: the member does not respond. */
  readonly status: ReturnType<typeof statusOf> | null;
}

export interface Alarm {
  readonly memberId: string;
  readonly type: string;
}

export interface Cluster {
  readonly members: readonly Member[];
  readonly alarms: readonly Alarm[];
  /** The member that serves this page. */
  readonly servingId: string;
}

/** The latest known state; null before the first response. */
export const cluster = signal<Cluster | null>(null);
/** Why the state could not be read last time; null: it was. */
export const clusterError = signal<string | null>(null);

const REFRESH_MS = 2_000;
/** A member that needs longer than this counts as unreachable. */
const TIMEOUT_MS = 8_000;

export const leader = computed(() => {
  const members = cluster.value?.members ?? [];
  const leads = members.filter(({ status }) => status?.role === 'leader');
  // After a partition, the previous leader may not know yet that it was replaced.
  return leads.sort((a, b) => (b.status?.term ?? 0) - (a.status?.term ?? 0))[0] ?? null;
});

/** The status of the member that serves this page. */
export const ownStatus = computed(
  () => cluster.value?.members.find(({ id }) => id === cluster.value?.servingId)?.status ?? null,
);

/** What the alarm RESTORED says, as the member that serves this page knows it. Empty: no alarm. */
export const automaticRestore = computed(() => {
  const serving = cluster.value?.members.find(({ id }) => id === cluster.value?.servingId);
  return serving?.status?.automaticRestore ?? '';
});

/** The alarms that do not stop writes. The list of all alarms omits them. */
export const dataLossAlarms = computed((): Alarm[] => [
  ...(automaticRestore.value ? [{ type: 'RESTORED', memberId: '0' }] : []),
  ...(ownStatus.value?.divergedIds ?? []).map((memberId) => ({ type: 'DIVERGED', memberId })),
]);

/** Null if no member has `--backup-dir`. */
export const backups = computed(() =>
  summarizeBackups(
    (cluster.value?.members ?? []).flatMap(({ name, status }) =>
      status?.backups ? { ...status.backups, name } : [],
    ),
  ),
);

const responds = ({ status }: Member) => status !== null;
const isHealthy = (member: Member) => responds(member) && !member.isUnhealthy;
const voterSets = computed(() => votersAmong(cluster.value?.members ?? []));

/** Whether a majority of the voters responds. Without one, the cluster can change nothing. */
export const hasMajority = computed(() => toleranceOf(voterSets.value, responds) >= 0);

export type Health = 'good' | 'warning' | 'bad';

/** Whether the cluster survives another failure, in words. */
export const resilience = computed<{
  readonly health: Health;
  readonly title: string;
  readonly text: string;
} | null>(() => {
  const known = cluster.value;
  if (!known) return null;
  const voters = known.members.filter(({ isLearner }) => !isLearner);
  const responding = voters.filter(responds).length;
  const lacking = -toleranceOf(voterSets.value, responds);
  if (lacking > 0) {
    return {
      health: 'bad',
      title: 'No majority',
      text:
        `${responding} of ${voters.length} members respond, ` +
        `and ${responding + lacking} are needed. ` +
        `Writes fail until ${lacking === 1 ? 'another member is' : `${lacking} more are`} back. ` +
        'If their data are lost, see "When the majority is lost for good" in the runbooks.',
    };
  }
  if (leader.value === null) {
    return {
      health: 'bad',
      title: 'No leader',
      text: 'The members are electing a leader. Writes wait until then.',
    };
  }
  const spare = toleranceOf(voterSets.value, isHealthy);
  if (spare < 0) {
    return {
      health: 'bad',
      title: 'Cannot commit',
      text:
        'No majority of the voters stores entries, so writes fail. ' +
        'See "A member does not store entries" in the runbooks.',
    };
  }
  if (known.alarms.length > 0) {
    return { health: 'bad', title: 'Alarm', text: 'The cluster rejects writes.' };
  }
  if (dataLossAlarms.value.length > 0) {
    const title = automaticRestore.value ? 'Restored' : 'Diverged';
    return { health: 'warning', title, text: 'The cluster works, but has lost data.' };
  }
  if (voters.length === 1) {
    return {
      health: 'good',
      title: 'Working',
      text:
        'This cluster has one member. If its disk is lost, the data are lost: add two members, ' +
        'or keep backups.',
    };
  }
  const down = voters.length - voters.filter(isHealthy).length;
  const fault = down === voters.length - responding ? 'respond' : 'store entries';
  const missing =
    down === 0
      ? ''
      : `${count(down, 'member')} of ${voters.length} ${down === 1 ? 'does' : 'do'} not ${fault}. `;
  if (spare === 0) {
    return {
      health: 'warning',
      title: down === 0 ? 'Working' : 'Degraded',
      text: `${missing}If another member fails, writes stop.`,
    };
  }
  return {
    health: down === 0 ? 'good' : 'warning',
    title: down === 0 ? 'Healthy' : 'Degraded',
    text:
      `${missing}The cluster survives the failure of ` +
      `${spare === 1 ? 'one more member' : `${spare} more members`}.`,
  };
});

/** For example `3 voters, 1 learner`. */
export function composition(members: readonly Member[]): string {
  const learners = members.filter(({ isLearner }) => isLearner).length;
  const voters = count(members.length - learners, 'voter');
  return learners === 0 ? voters : `${voters}, ${count(learners, 'learner')}`;
}

export function count(number: number, noun: string): string {
  return `${number.toLocaleString('en')} ${noun}${number === 1 ? '' : 's'}`;
}

export function nameOf(id: string): string {
  const member = cluster.value?.members.find((one) => one.id === id);
  return member?.name || hexId(id);
}

/** IDs as the commands and the logs show them. */
export function hexId(id: string): string {
  return BigInt.asUintN(64, BigInt(id)).toString(16);
}

/** Numbers are strings in the JSON of protobuf, and fields that are zero or empty are missing. */
type Raw = Readonly<Partial<Record<string, string>>>;

interface RawMember {
  readonly id?: string;
  readonly name?: string;
  readonly client_urls?: readonly string[];
  readonly is_learner?: boolean;
  readonly phase?: string;
  readonly vote_change?: string;
  readonly is_unhealthy?: boolean;
  readonly zone?: string;
  readonly status?: RawStatus;
}

type RawStatus = Raw & {
  readonly leader_changes?: readonly Raw[];
  readonly backups?: Raw;
  readonly automatic_restore?: Raw;
  readonly diverged_ids?: readonly string[];
};

function statusOf(raw: RawStatus) {
  const numberIn = (field: string) => Number(raw[field] ?? 0);
  return {
    version: raw['version'] ?? '',
    role: raw['role'] as 'leader' | 'follower' | 'candidate' | 'preCandidate',
    term: numberIn('term'),
    commitIndex: numberIn('commit_index'),
    appliedIndex: numberIn('applied_index'),
    inUseBytes: numberIn('db_size_in_use_bytes'),
    /** 0: no quota. */
    quotaBytes: numberIn('quota_bytes'),
    /** -1: unknown. */
    freeDiskBytes: numberIn('free_disk_bytes'),
    uptimeSeconds: numberIn('uptime_seconds'),
    keys: numberIn('keys'),
    compactRevision: numberIn('compact_revision'),
    secondClusterUrl: raw['second_cluster_url'] ?? '',
    divergedIds: raw.diverged_ids ?? [],
    automaticRestore:
      raw.automatic_restore &&
      describeRestore({
        timeMs: Number(raw.automatic_restore['time_ms'] ?? 0),
        backup: raw.automatic_restore['backup'] ?? '',
        keys: Number(raw.automatic_restore['keys'] ?? 0),
      }),
    backups: raw.backups && {
      ageSeconds: Number(raw.backups['age_seconds'] ?? 0),
      error: raw.backups['error'] ?? '',
      errorAgeSeconds: Number(raw.backups['error_age_seconds'] ?? 0),
      isFailing: Boolean(raw.backups['is_failing']),
      warning: raw.backups['warning'] ?? '',
      isEncrypted: Boolean(raw.backups['is_encrypted']),
    },
    leaderChanges: (raw.leader_changes ?? []).map(
      ({ leader_id = '0', term = '0', seconds_ago = '0' }) => ({
        leaderId: leader_id,
        term: Number(term),
        secondsAgo: Number(seconds_ago),
      }),
    ),
  };
}

function memberOf(raw: RawMember): Member {
  return {
    id: raw.id ?? '0',
    name: raw.name ?? '',
    clientUrls: raw.client_urls ?? [],
    isLearner: raw.is_learner === true,
    phase: raw.phase ?? '',
    voteChange: raw.vote_change ?? '',
    isUnhealthy: raw.is_unhealthy === true,
    zone: raw.zone ?? '',
    status: raw.status ? statusOf(raw.status) : null,
  };
}

export async function refreshCluster(): Promise<void> {
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  try {
    const [described, alarms] = await Promise.all([
      call<{ responding_member_id: string; members?: readonly RawMember[] }>(
        'raftkv/members',
        {},
        timeout,
      ),
      call<{ alarms?: readonly { memberID?: string; alarm?: string }[] }>(
        'maintenance/alarm',
        { action: 'GET' },
        timeout,
      ),
    ]);
    cluster.value = {
      servingId: described.responding_member_id,
      members: (described.members ?? []).map(memberOf).sort((a, b) => (a.name < b.name ? -1 : 1)),
      alarms: (alarms.alarms ?? []).map(({ memberID = '0', alarm = 'NONE' }) => ({
        memberId: memberID,
        type: alarm,
      })),
    };
    clusterError.value = null;
  } catch (error) {
    clusterError.value = messageOf(timeout.aborted ? new UnreachableError() : error);
    // Nothing that this member says is current.
    if (!(error instanceof ApiError)) {
      cluster.value = cluster.value && { ...cluster.value, members: withoutServing(cluster.value) };
    }
  }
}

function withoutServing({ members, servingId }: Cluster): readonly Member[] {
  return members.map((member) => (member.id === servingId ? { ...member, status: null } : member));
}

/** Reads the state again and again while the page is visible. */
export async function keepClusterFresh(): Promise<never> {
  for (;;) {
    if (document.visibilityState === 'visible' && !needsLogin.value) await refreshCluster();
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
  }
}
