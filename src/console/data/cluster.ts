import { computed, signal } from '@preact/signals';
import { ApiError, call, messageOf, needsLogin, UnreachableError } from './api.js';

/** See `DescribedMember` in proto/status.proto. */
export type Member = Readonly<ReturnType<typeof memberOf>>;

/** See `Finding` in proto/status.proto. */
export interface Finding {
  readonly code: string;
  readonly severity: string;
  readonly subject: string;
  readonly member_ids?: readonly string[];
  readonly message: string;
  readonly remedy?: string;
}

interface Verdict {
  readonly serves?: boolean;
  readonly summary: Finding;
  readonly findings?: readonly Finding[];
}

export interface Cluster {
  readonly members: readonly Member[];
  /**
   * Absent if the member no longer responds, or if a load balancer chose a member that runs 0.3.0.
   */
  readonly verdict?: Verdict | undefined;
  /** The member that serves this page. */
  readonly servingId: string;
}

/** The latest known state; null before the first response. */
export const cluster = signal<Cluster | null>(null);
/** Why the last attempt to read the state failed, or null if it succeeded. */
export const clusterError = signal<string | null>(null);

const REFRESH_MS = 2_000;
/** A member that needs longer than this counts as unreachable. */
const TIMEOUT_MS = 8_000;

/** The status of the member that serves this page. */
export const ownStatus = computed(
  () => cluster.value?.members.find(({ id }) => id === cluster.value?.servingId)?.status ?? null,
);

/** The leader of the member that serves this page. */
export const leader = computed(
  () => cluster.value?.members.find(({ id }) => id === ownStatus.value?.leaderId) ?? null,
);

export const findings = computed(() => cluster.value?.verdict?.findings ?? []);

/** Whether the cluster can commit. Otherwise it can change nothing. */
export const serves = computed(() => cluster.value?.verdict?.serves === true);

/** The class for the color of a finding. */
export function colorFor({ severity }: Finding): string {
  return { ok: 'good', warning: 'warning', error: 'warning' }[severity] ?? 'bad';
}

/** The code in words, such as `No majority`. */
export function titleFor({ code }: Finding): string {
  return code.charAt(0) + code.slice(1).toLowerCase().replaceAll('_', ' ');
}

const UNKNOWN: Finding = {
  code: 'UNKNOWN',
  severity: 'warning',
  subject: 'cluster',
  message: 'the member does not report the health of the cluster',
  remedy: 'run `raftkv status`',
};

export const summary = computed(() => cluster.value && (cluster.value.verdict?.summary ?? UNKNOWN));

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

type RawMember = Raw & { readonly client_urls?: readonly string[]; readonly status?: RawStatus };
type RawStatus = Raw & { readonly leader_changes?: readonly Raw[] };

function statusOf(raw: RawStatus) {
  const numberIn = (field: string) => Number(raw[field] ?? 0);
  return {
    version: raw['version'] ?? '',
    role: raw['role'] as 'leader' | 'follower' | 'candidate' | 'preCandidate',
    leaderId: raw['leader_id'],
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
    leaderChanges: (raw.leader_changes ?? []).map(
      ({ leader_id = '0', term = '0', seconds_ago = '0' }) => ({
        leaderId: leader_id,
        term: Number(term),
        secondsAgo: Number(seconds_ago),
      }),
    ),
  };
}

function memberOf(raw: RawMember) {
  return {
    /** Decimal, as the JSON API has it. */
    id: raw['id'] ?? '0',
    name: raw['name'] ?? '',
    clientUrls: raw.client_urls ?? [],
    isLearner: Boolean(raw['is_learner']),
    /** Empty unless the cluster is self-managed. */
    phase: raw['phase'] ?? '',
    isUnhealthy: Boolean(raw['is_unhealthy']),
    zone: raw['zone'] ?? '',
    /** Null: the member does not respond. */
    status: raw.status ? statusOf(raw.status) : null,
  };
}

export async function refreshCluster(): Promise<void> {
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  try {
    const described = await call<{
      responding_member_id: string;
      members?: readonly RawMember[];
      verdict?: Verdict;
    }>('raftkv/members', {}, timeout);
    cluster.value = {
      servingId: described.responding_member_id,
      members: (described.members ?? []).map(memberOf).sort((a, b) => (a.name < b.name ? -1 : 1)),
      verdict: described.verdict,
    };
    clusterError.value = null;
  } catch (error) {
    clusterError.value = messageOf(timeout.aborted ? new UnreachableError() : error);
    // The serving member is unreachable, so everything that it reported is out of date.
    const known = cluster.value;
    if (known && !(error instanceof ApiError)) cluster.value = withoutServing(known);
  }
}

function withoutServing({ members, servingId }: Cluster): Cluster {
  return {
    servingId,
    members: members.map((one) => (one.id === servingId ? { ...one, status: null } : one)),
  };
}

/** Polls the cluster state while the page is visible. */
export async function keepClusterFresh(): Promise<never> {
  for (;;) {
    if (document.visibilityState === 'visible' && !needsLogin.value) await refreshCluster();
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
  }
}
