import { computed } from '@preact/signals';
import { call } from './api.js';
import { showName } from './bytes.js';
import { hexId } from './format.js';
import { Live } from './live.js';
import { perSession } from './session.js';

/*
 * The following types describe the JSON form of the messages in proto/status.proto. In that form,
 * 64-bit numbers are decimal strings, and fields that are zero or empty are omitted.
 */

/** The JSON form of the message `DescribedMember`. */
export interface Member {
  readonly id: string;
  readonly name?: string;
  readonly client_urls?: readonly string[];
  readonly is_learner?: boolean;
  /** Missing unless the cluster is self-managed. */
  readonly phase?: string;
  readonly is_unhealthy?: boolean;
  readonly zone?: string;
  /** Missing if the member does not respond. */
  readonly status?: Status | undefined;
}

export interface Status {
  readonly version: string;
  readonly role: 'leader' | 'follower' | 'candidate' | 'preCandidate';
  readonly leader_id?: string;
  readonly term?: string;
  readonly commit_index?: string;
  readonly applied_index?: string;
  readonly db_size_in_use_bytes?: string;
  readonly quota_bytes?: string;
  /** -1 if it is unknown. */
  readonly free_disk_bytes?: string;
  readonly uptime_seconds?: string;
  readonly keys?: string;
  readonly compact_revision?: string;
  readonly leader_changes?: readonly {
    readonly leader_id: string;
    readonly term: string;
    readonly seconds_ago?: string;
  }[];
}

export interface Finding {
  readonly code: string;
  readonly severity: string;
  readonly subject: string;
  readonly member_ids?: readonly string[];
  readonly message: string;
  readonly remedy?: string;
}

interface Verdict {
  /** Whether the cluster can commit writes. If it cannot, the user cannot change anything. */
  readonly serves?: boolean;
  readonly summary: Finding;
  readonly findings?: readonly Finding[];
}

interface MembersResponse {
  /** The member that serves this page. */
  readonly responding_member_id: string;
  readonly members?: readonly Member[];
  /** The overall assessment of the cluster's health. */
  readonly verdict: Verdict;
}

const REFRESH_MS = 2_000;

/** The members and their status. The header of the console keeps it current for all pages. */
export const liveCluster = perSession(
  () => new Live((signal) => call<MembersResponse>('raftkv/members', {}, signal), REFRESH_MS),
);

const cluster = computed(() => liveCluster.value.reading.value.value);

export const members = computed(() =>
  (cluster.value?.members ?? []).toSorted((a, b) => ((a.name ?? '') < (b.name ?? '') ? -1 : 1)),
);

function findMember(id: string | undefined): Member | undefined {
  return members.value.find((member) => member.id === id);
}

export function nameOf(id: string): string {
  return showName(findMember(id)?.name ?? hexId(id));
}

/** `serving` is the member that serves this page. `leader` is the leader that `serving` reports. */
export const serving = computed(() => findMember(cluster.value?.responding_member_id));
export const leader = computed(() => findMember(serving.value?.status?.leader_id));

/** Read it only after `liveCluster` has a value. */
export const verdict = computed(() => cluster.value!.verdict);

/** Returns the CSS class that gives a finding its color. */
export function colorFor({ severity }: Finding): string {
  return { ok: 'good', warning: 'warning', error: 'warning' }[severity] ?? 'bad';
}

/** Turns the code of a finding into a title, such as `No majority`. */
export function titleFor({ code }: Finding): string {
  return code.charAt(0) + code.slice(1).toLowerCase().replaceAll('_', ' ');
}
