import type { ConnectionBudget } from '../admission/connection-budget.js';
import type { MemoryBudget } from '../admission/memory-budget.js';
import type { LoginCounts } from '../api/auth/passwords.js';
import { CODE_NAMES } from '../api/errors.js';
import type { ClientRequests } from '../api/interceptors/client-versions.js';
import type { ScheduledBackups } from '../backup/schedule.js';
import { AlarmType } from '../kv/alarms.js';
import type { Histogram, OutcomeHistograms } from '../lib/histogram.js';
import { formatId } from '../lib/ids.js';
import { ETCD_VERSION, lowestVersion, VERSION, withoutPatch } from '../lib/version.js';
import type { Member } from '../member/member.js';
import { currentHealth } from '../member/status/health-check.js';
import { ALARM_NAMES } from '../member/status/own-findings.js';
import type { CallMeter, CallMeters } from '../rpc/call-meters.js';
import type { DiskMeters } from '../storage/leveldb/level-disk.js';
import type { PeerMeter, PeerMeters } from '../transport/peer-meters.js';
import {
  counter,
  type Family,
  gauge,
  histogram,
  type Labels,
  type Metrics,
  type Series,
  toFamilies,
} from './samples.js';

/** The backups that a member writes to `--backup-dir`. */
type Backups = Pick<ScheduledBackups, 'counts' | 'plan'>;

interface Certificate {
  readonly file: string;
  readonly subject: string;
  readonly serial: string;
  /** In milliseconds since 1970. */
  readonly expiresAt: number;
}

/** The sources of the metric values. They are read at each request for /metrics. */
export interface MetricsSources {
  readonly member: Member;
  readonly disk: DiskMeters;
  /** Null without `--backup-dir`. */
  readonly backups: Backups | null;
  readonly certificates: () => Promise<readonly Certificate[]>;
  readonly peers: PeerMeters;
  readonly calls: CallMeters;
  readonly clientRequests: ClientRequests;
  readonly logins: LoginCounts;
  /** Connections to the client port. */
  readonly connections: ConnectionBudget;
  readonly budget: MemoryBudget;
  /** How many requests to /health have succeeded and how many have failed. */
  readonly health: { readonly successes: number; readonly failures: number };
}

/**
 * The metrics of one member, without the process metrics. A metric that also exists in etcd has the
 * same name as in etcd, so that dashboards and alerts written for etcd work.
 */
export async function memberMetrics(sources: MetricsSources): Promise<Family[]> {
  const { member, disk, peers, calls, backups } = sources;
  // Start a health check, but do not wait for it. If concurrent scrapes waited for the same check,
  // they would all resume when it ends, and together block the event loop. The next scrape shows
  // the result of the check.
  if (member.isLeader) void member.reporter.recentHealth();
  return toFamilies({
    ...versionMetrics(member),
    ...consensusMetrics(member),
    ...requestMetrics(member),
    ...keySpaceMetrics(member),
    ...diskMetrics(member, disk),
    ...findingMetrics(member),
    ...peerMetrics(member, peers),
    ...callMetrics(calls),
    ...clientMetrics(sources),
    ...(backups && backupMetrics(member, backups)),
    // This must come last, because it contains an `await`. If raftkv_client_memory_bytes were read
    // after an `await`, it would include the memory of this request.
    ...certificateMetrics(await sources.certificates()),
  });
}

/** A metric that has its information in its labels. */
function info(help: string, labels: Labels) {
  return gauge(help, [[labels, 1]]);
}

/**
 * Returns null if the value is an infinite limit or has not been measured yet. A metric with a null
 * value is omitted.
 */
function ifFinite(value: number): number | null {
  return Number.isFinite(value) ? value : null;
}

function versionMetrics({ memberId, kv }: Member): Metrics {
  return {
    etcd_server_id: info('The id of this member, in hexadecimal.', {
      server_id: formatId(memberId),
    }),
    etcd_server_version: info('The etcd release that this member is compatible with.', {
      server_version: ETCD_VERSION,
    }),
    etcd_cluster_version: info('The etcd release that all members are compatible with.', {
      cluster_version: withoutPatch(ETCD_VERSION),
    }),
    raftkv_build_info: info('The versions of raftkv and Node.js.', {
      version: VERSION,
      node: process.version,
    }),
    raftkv_command_version: gauge(
      'The version of the Raft log command format that all members support.',
      kv().commandVersion,
    ),
  };
}

const ROLES = ['follower', 'preCandidate', 'candidate', 'leader'] as const;

function consensusMetrics({ status, consensus, meters }: Member): Metrics {
  const { role, leaderId, isLearner, term, commitIndex, lastApplied } = status();
  const { leaderChanges, lateHeartbeats, sentSnapshots } = consensus.counts;
  const followers = [...consensus.followers];
  return {
    etcd_server_has_leader: gauge('Whether a leader is known.', leaderId !== null),
    etcd_server_is_leader: gauge('Whether this member is the leader.', role === 'leader'),
    etcd_server_is_learner: gauge('Whether this member is a learner.', isLearner),
    etcd_server_leader_changes_seen_total: counter('Leader changes.', leaderChanges),
    etcd_server_heartbeat_send_failures_total: counter('Heartbeats sent late.', lateHeartbeats),
    etcd_server_proposals_committed_total: gauge('The commit index.', commitIndex),
    etcd_server_proposals_applied_total: gauge('The index of the last applied entry.', lastApplied),
    etcd_network_snapshot_send_success: counter(
      'Snapshots sent to members that lagged too far behind.',
      sentSnapshots.succeeded,
    ),
    etcd_network_snapshot_send_failures: counter(
      'Snapshots that could not be sent.',
      sentSnapshots.failed,
    ),
    raftkv_raft_state: gauge(
      'The Raft role of this member: 1 for its current role, and 0 for the others.',
      ROLES.map((state) => [{ state }, role === state]),
    ),
    raftkv_raft_term: gauge('The current Raft term.', term),
    raftkv_failure_tolerance: gauge(
      'How many more voter failures the cluster can tolerate. Negative if writes have stopped. ' +
        'Only the leader reports this metric.',
      currentHealth(consensus)?.tolerance ?? null,
    ),
    raftkv_automatic_member_changes_total: counter(
      'Membership changes that a self-managed cluster has made automatically.',
      Object.entries(meters.automaticChanges).map(([kind, count]) => [{ kind }, count]),
    ),
    raftkv_follower_lag_entries: gauge(
      'Log entries that a follower has not acknowledged to this leader.',
      followers.map(([id, { matchIndex }]) => [
        { To: formatId(id) },
        consensus.log.lastIndex - matchIndex,
      ]),
    ),
    raftkv_follower_healthy: gauge(
      'Whether a follower stores log entries fast enough. Only the leader reports this metric.',
      followers.map(([id]) => [{ To: formatId(id) }, consensus.memberHealth(id).isHealthy]),
    ),
  };
}

function requestMetrics({ admission, meters }: Member): Metrics {
  const { proposals, applies, readIndexes, requests } = meters;
  const { shedCaller } = admission;
  return {
    etcd_server_proposals_pending: gauge(
      'Writes that are waiting to be committed or applied.',
      proposals.pendingCount,
    ),
    etcd_server_proposals_failed_total: counter(
      'Writes that failed or timed out.',
      proposals.failedCount,
    ),
    etcd_server_slow_apply_total: counter(
      'Commands that took longer to apply than --warning-apply-duration.',
      applies.count,
    ),
    raftkv_requests_shed_total: counter(
      'Requests that were refused because they could not finish in time.',
      admission.refusedCount,
    ),
    raftkv_shed_caller: gauge(
      'The address of the client whose request was last refused because of overload. ' +
        'Reported for 30 s after the refusal.',
      shedCaller ? [[{ host: shedCaller.host }, 1]] : [],
    ),
    etcd_server_slow_read_indexes_total: counter(
      'Read index requests that took more than 500 ms.',
      readIndexes.slow,
    ),
    etcd_server_read_indexes_failed_total: counter(
      'Linearizable reads that failed to get a read index.',
      readIndexes.failed,
    ),
    etcd_server_request_duration_seconds: histogram(
      'Duration of requests. ' +
        'A request counts as failed if it is not executed or its outcome is unknown.',
      byOutcome(requests, (type) => ({ type })),
    ),
    etcd_server_apply_duration_seconds: histogram(
      'Time to apply a committed command and to notify the affected watches.',
      byOutcome(applies.durations, (op) => ({ op, version: 'v3' })),
    ),
  };
}

function byOutcome(
  histograms: OutcomeHistograms,
  label: (name: string) => Labels,
): Series<Histogram>[] {
  return [...histograms.all()].map(({ name, hasSucceeded, histogram }) => [
    { ...label(name), success: String(hasSucceeded) },
    histogram,
  ]);
}

function keySpaceMetrics({ kv, meters, maintenance }: Member): Metrics {
  const { counts, leases, liveKeys, revision, compactRevision } = kv();
  const { compactions, watches } = meters;
  const { usedBytes, maxBytes } = maintenance.memory;
  return {
    etcd_mvcc_put_total: counter('Puts applied by this member.', counts.puts),
    etcd_mvcc_delete_total: counter('Deletions applied by this member.', counts.deletes),
    etcd_mvcc_range_total: counter('Range requests executed by this member.', counts.ranges),
    etcd_mvcc_txn_total: counter('Transactions executed by this member.', counts.txns),
    etcd_debugging_mvcc_total_put_size_in_bytes: gauge(
      'Total size of the keys and values of all puts.',
      counts.putBytes,
    ),
    etcd_debugging_mvcc_keys_total: gauge('Number of keys.', liveKeys),
    etcd_debugging_mvcc_current_revision: gauge('The revision of the store.', revision),
    etcd_debugging_mvcc_compact_revision: gauge(
      'The revision of the last compaction, or -1 if there was none.',
      compactRevision,
    ),
    etcd_debugging_mvcc_db_compaction_keys_total: counter(
      'Old versions of keys that compactions have removed.',
      counts.compacted,
    ),
    etcd_debugging_mvcc_db_compaction_total_duration_milliseconds: histogram(
      'Time taken to remove compacted revisions.',
      compactions.total,
    ),
    etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds: histogram(
      'Duration of each step of a compaction, during which requests wait.',
      compactions.steps,
    ),
    // These two series exist only because Zabbix reports an error if they are missing.
    etcd_debugging_mvcc_pending_events_total: gauge('Always 0, because events are not queued.', 0),
    etcd_debugging_store_expires_total: counter('Always 0, because there is no v2 store.', 0),
    etcd_debugging_mvcc_watcher_total: gauge('Open watches.', watches.size),
    etcd_debugging_mvcc_slow_watcher_total: gauge(
      'Watches whose clients do not read their events.',
      watches.slowCount,
    ),
    etcd_debugging_mvcc_events_total: counter('Events sent to watches.', watches.sentEvents),
    raftkv_lease_active: gauge('Active leases.', leases.size),
    etcd_debugging_lease_granted_total: counter('Leases granted.', leases.granted),
    etcd_debugging_lease_revoked_total: counter('Leases revoked or expired.', leases.removed),
    etcd_debugging_lease_renewed_total: counter(
      'Lease renewals that this member handled as the leader.',
      meters.leases.renewed,
    ),
    etcd_debugging_server_lease_expired_total: counter(
      'Leases that expired while this member was the leader.',
      meters.leases.expired,
    ),
    raftkv_key_memory_bytes: gauge('Memory used by keys and leases.', usedBytes),
    raftkv_key_memory_limit_bytes: gauge(
      'The memory limit for keys and leases.',
      ifFinite(maxBytes),
    ),
  };
}

function diskMetrics(
  { status, maintenance, isDamaged }: Member,
  { raft, kv, raftBytes }: DiskMeters,
): Metrics {
  const { dbSizeBytes, dbSizeInUseBytes } = status();
  const { defragmentations, disk, quotaBytes } = maintenance;
  return {
    etcd_mvcc_db_total_size_in_bytes: gauge('Size of the key space on disk.', dbSizeBytes),
    etcd_mvcc_db_total_size_in_use_in_bytes: gauge(
      'Size of the key space on disk, without the space that can be reclaimed.',
      dbSizeInUseBytes,
    ),
    etcd_server_quota_backend_bytes: gauge('Quota for the key space on disk.', quotaBytes),
    etcd_disk_wal_fsync_duration_seconds: histogram(
      'Latency of synced writes to the Raft log.',
      raft,
    ),
    etcd_disk_wal_write_bytes_total: gauge('Bytes written to the Raft log.', raftBytes),
    etcd_disk_backend_commit_duration_seconds: histogram(
      'Latency of synced writes to the key space.',
      kv,
    ),
    etcd_disk_backend_defrag_duration_seconds: histogram(
      'Duration of defragmentations.',
      defragmentations,
    ),
    raftkv_disk_free_bytes: gauge(
      'Free space on the file system of the data directory.',
      ifFinite(disk.freeBytes),
    ),
    raftkv_disk_low: gauge('Whether the disk has too little free space.', disk.isLow),
    raftkv_data_damaged: gauge(
      'Whether the member is waiting for a snapshot to replace damaged data.',
      isDamaged,
    ),
  };
}

function findingMetrics({ reporter, maintenance }: Member): Metrics {
  const severities = new Map(reporter.findings().map(({ code, severity }) => [code, severity]));
  const alarms = [...maintenance.alarms(), ...maintenance.alarms(AlarmType.diverged)];
  return {
    etcd_debugging_server_alarms: gauge(
      'The active alarms of all members.',
      alarms.map(({ memberId, type }) => [
        { alarm_type: ALARM_NAMES[type], server_id: formatId(memberId) },
        1,
      ]),
    ),
    raftkv_finding: gauge(
      'The findings of this member about the health of the cluster.',
      [...severities].map(([code, severity]) => [{ code, severity }, 1]),
    ),
    raftkv_second_cluster: gauge(
      'Whether this leader has discovered another cluster (a split brain).',
      severities.has('SECOND_CLUSTER'),
    ),
    raftkv_automatic_restore_timestamp_seconds: gauge(
      'The time of the automatic restore, or 0 if the RESTORED alarm is not active.',
      (maintenance.automaticRestore?.timeMs ?? 0) / 1000,
    ),
  };
}

/** The network between members. As in etcd, labels name members by their ids. */
function peerMetrics({ memberId, members }: Member, peers: PeerMeters): Metrics {
  const all = [...peers.all()];
  const each = <Field extends keyof PeerMeter>(label: 'To' | 'From', field: Field) =>
    all.map(([id, meter]): Series<PeerMeter[Field]> => [{ [label]: formatId(id) }, meter[field]]);
  const link = (id: bigint) => ({ Local: formatId(memberId), Remote: formatId(id) });
  const version = lowestVersion([VERSION, ...all.flatMap(([, meter]) => meter.version ?? [])]);
  return {
    etcd_network_known_peers: gauge(
      'The members of the cluster.',
      members().map(({ id }) => [link(id), 1]),
    ),
    etcd_network_active_peers: gauge(
      'Whether a peer answers.',
      all.map(([id, { isActive }]) => [link(id), isActive]),
    ),
    etcd_network_disconnected_peers_total: counter(
      'How often a peer stopped answering.',
      all.map(([id, { disconnections }]) => [link(id), disconnections]),
    ),
    etcd_network_peer_sent_bytes_total: counter('Bytes sent to peers.', each('To', 'sentBytes')),
    etcd_network_peer_received_bytes_total: counter(
      'Bytes received from peers.',
      each('From', 'receivedBytes'),
    ),
    etcd_network_peer_sent_failures_total: counter(
      'Messages that were sent to peers and got no response.',
      each('To', 'sentFailures'),
    ),
    etcd_network_peer_received_failures_total: counter(
      'Messages that were received from peers and rejected.',
      each('From', 'receivedFailures'),
    ),
    etcd_network_peer_round_trip_time_seconds: histogram(
      'Round trip times of heartbeats from this leader to its followers.',
      each('To', 'roundTrip'),
    ),
    raftkv_cluster_version: info('The lowest raftkv version among the members.', { version }),
  };
}

/** The metrics of gRPC calls, with the same names as in Go's gRPC servers. */
function callMetrics(calls: CallMeters): Metrics {
  const all = [...calls.all()];
  const label = ({ kind, service, method }: CallMeter) => ({
    grpc_method: method,
    grpc_service: service,
    grpc_type: kind,
  });
  const each = (field: 'started' | 'received' | 'sent') =>
    all.map((meter): Series<number> => [label(meter), meter[field]]);
  const sum = (field: 'receivedBytes' | 'sentBytes') =>
    all.reduce((total, meter) => total + meter[field], 0);
  // Include the status codes that have not occurred yet, as etcd does. Prometheus's rate() needs an
  // earlier sample to see an increase, so it would miss the first calls of a series that did not
  // start at 0.
  const handled = all.flatMap((meter) =>
    CODE_NAMES.map((name, code): Series<number> => [
      { grpc_code: name, ...label(meter) },
      meter.handled[code] ?? 0,
    ]),
  );
  const timed = all.flatMap((meter): Series<Histogram>[] =>
    meter.handling ? [[label(meter), meter.handling]] : [],
  );
  const watch = calls.of('/etcdserverpb.Watch/Watch', true);
  const ended = watch.handled.reduce((total, count) => total + count, 0);
  return {
    grpc_server_started_total: counter('Calls started.', each('started')),
    grpc_server_msg_received_total: counter('Messages received.', each('received')),
    grpc_server_msg_sent_total: counter('Messages sent.', each('sent')),
    grpc_server_handled_total: counter('Calls completed, by status.', handled),
    grpc_server_handling_seconds: histogram('Duration of calls.', calls.isTimed ? timed : null),
    etcd_network_client_grpc_received_bytes_total: counter(
      'Bytes received from gRPC clients.',
      sum('receivedBytes'),
    ),
    etcd_network_client_grpc_sent_bytes_total: counter(
      'Bytes sent to gRPC clients.',
      sum('sentBytes'),
    ),
    etcd_debugging_mvcc_watch_stream_total: gauge('Open watch streams.', watch.started - ended),
  };
}

function clientMetrics({
  clientRequests,
  connections,
  budget,
  health,
  logins,
}: MetricsSources): Metrics {
  const requests = [...clientRequests].flatMap(([client_api_version, counts]) =>
    (['stream', 'unary'] as const).map((type): Series<number> => [
      { client_api_version, type },
      counts[type],
    ]),
  );
  const { open, refused, limit } = connections;
  return {
    etcd_server_client_requests_total: counter('Calls, by client API version.', requests),
    etcd_server_health_success: counter('Successful requests for /health.', health.successes),
    etcd_server_health_failures: counter('Failed requests for /health.', health.failures),
    raftkv_failed_logins_total: counter(
      'Logins with a wrong password or an unknown user.',
      logins.failed,
    ),
    raftkv_client_connections: gauge('Open connections to the client port.', open),
    raftkv_client_connections_limit: gauge('The limit on client connections.', ifFinite(limit)),
    raftkv_client_connections_refused_total: counter(
      'Client connections that were refused because of the limit.',
      refused,
    ),
    raftkv_client_memory_bytes: gauge('Memory that is held for clients.', budget.bytes),
    raftkv_client_memory_limit_bytes: gauge('The memory budget for clients.', budget.limitBytes),
    raftkv_client_evictions_total: counter(
      'Clients that were evicted to keep memory use within the budget.',
      budget.evictions,
    ),
  };
}

function certificateMetrics(certificates: readonly Certificate[]): Metrics {
  return {
    raftkv_certificate_expiry_timestamp_seconds: gauge(
      'The expiry time of each certificate of this member and of each trusted CA certificate.',
      certificates.map(({ file, subject, serial, expiresAt }) => [
        { file, serial, subject },
        expiresAt / 1000,
      ]),
    ),
  };
}

function backupMetrics({ clusterId }: Member, { counts, plan }: Backups): Metrics {
  const { completed, failed, latestTime, latestBytes } = counts;
  // With this label, a query finds the latest backup of a cluster, whichever member has written it.
  const cluster = { cluster_id: formatId(clusterId) };
  return {
    raftkv_backups_completed_total: counter('Backups that this member has written.', completed),
    raftkv_backups_failed_total: counter('Backups that failed.', failed),
    raftkv_backup_interval_seconds: gauge('Time between two backups.', [
      [cluster, plan.intervalMs / 1000],
    ]),
    raftkv_backup_latest_timestamp_seconds: gauge(
      'Start time of the latest backup that this member knows of, or 0 if there is none.',
      [[cluster, (latestTime ?? 0) / 1000]],
    ),
    raftkv_backup_latest_bytes: gauge(
      'Size of the latest backup.',
      completed > 0 ? latestBytes : null,
    ),
  };
}
