import type { Registry } from 'prom-client';
import type { ConnectionBudget } from '../admission/connection-budget.js';
import type { MemoryBudget } from '../admission/memory-budget.js';
import type { LoginCounts } from '../api/auth/passwords.js';
import { CODE_NAMES } from '../api/errors.js';
import type { MetricsPage } from '../api/http/routes.js';
import type { ClientRequests } from '../api/interceptors/interceptors.js';
import type { ScheduledBackups } from '../backup/schedule.js';
import type { Histogram, OutcomeHistograms } from '../lib/histogram.js';
import { formatId } from '../lib/ids.js';
import { ETCD_VERSION, lowestVersion, VERSION, withoutPatch } from '../lib/version.js';
import type { MemberApi, MemberStatus } from '../member/api.js';
import { withCode } from '../member/status/findings.js';
import type { MemberMeters } from '../member/status/meters.js';
import { ALARM_NAMES } from '../member/status/own-findings.js';
import type { CallMeter, CallMeters } from '../rpc/call-meters.js';
import type { DiskMeters } from '../storage/leveldb/level-disk.js';
import type { PeerMeter, PeerMeters } from '../transport/peer-meters.js';
import { type Labels, MetricsText, type Series } from './text.js';

/** The backups that a member writes to `--backup-dir`. */
type Backups = Pick<ScheduledBackups, 'counts' | 'plan'>;

interface Certificate {
  readonly file: string;
  readonly subject: string;
  readonly serial: string;
  /** In milliseconds since 1970. */
  readonly expiresAt: number;
}

/** Where the values come from. They are read at each request for /metrics. */
export interface MetricsSources {
  readonly member: Pick<MemberApi, 'status' | 'recentHealth'> & { meters(): MemberMeters };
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
  /** Results of /health. */
  readonly health: { readonly successes: number; readonly failures: number };
}

/**
 * The interval at which the delay of the event loop is measured. The library's default, 10 ms,
 * would double the CPU time of an idle member.
 */
const LAG_TIMER_MS = 200;

/**
 * The metrics of one member. They have etcd's names where etcd has them, so that dashboards and
 * alerts for etcd work.
 */
export function metricsPage(sources: MetricsSources): MetricsPage {
  let registry: Promise<Registry> | undefined;
  return {
    contentType: 'text/plain; version=0.0.4; charset=utf-8',
    async text() {
      // This comes before any wait, so that the memory of clients does not include this request.
      const ofMember = await memberMetrics(sources);
      const ofProcess = await (registry ??= collectProcessMetrics());
      const text = withoutLagTimer(await ofProcess.metrics());
      return ofMember + text + descriptorMetrics(text);
    },
  };
}

/** Called at the first scrape, because prom-client takes several megabytes of memory. */
async function collectProcessMetrics(): Promise<Registry> {
  const { collectDefaultMetrics, Registry } = await import('prom-client');
  const register = new Registry();
  collectDefaultMetrics({ register, eventLoopMonitoringPrecision: LAG_TIMER_MS });
  return register;
}

/** etcd reports its file descriptors under a second pair of names. */
function descriptorMetrics(ofProcess: string): string {
  return (ofProcess.match(/^(# \w+ )?process_(open|max)_fds .*\n/gm) ?? [])
    .join('')
    .replaceAll('process_open_fds', 'os_fd_used')
    .replaceAll('process_max_fds', 'os_fd_limit');
}

/** Node.js records the time between two runs of the timer, which includes its interval. */
function withoutLagTimer(text: string): string {
  return text.replace(/(?<=^nodejs_eventloop_lag_(?:min|max|mean|p\d+)_seconds )\S+/gm, (seconds) =>
    String(Math.max(0, Number(seconds) - LAG_TIMER_MS / 1000)),
  );
}

/** The member's metrics, without the process metrics. */
export async function memberMetrics(sources: MetricsSources): Promise<string> {
  const { member, disk, peers, calls, backups } = sources;
  const [status, meters] = [member.status(), member.meters()];
  // Do not wait for the health check, because all waiting requests would resume in one turn. The
  // next request shows its result.
  if (status.role === 'leader') void member.recentHealth();
  const out = new MetricsText();
  addVersions(out, status);
  addConsensus(out, status, meters);
  addKeySpace(out, status, meters);
  addDisk(out, disk, meters);
  addLimits(out, meters);
  addFindings(out, meters);
  addPeers(out, peers, status.memberId, meters.members);
  addCalls(out, calls);
  addClients(out, sources);
  out.gauge(
    'raftkv_automatic_restore_timestamp_seconds',
    'When the cluster has returned from a backup, during the alarm RESTORED; otherwise 0.',
    (meters.automaticRestore?.timeMs ?? 0) / 1000,
  );
  if (backups) addBackups(out, backups, status.clusterId);
  // Last, because after an `await` the memory for clients would include this request.
  addCertificates(out, await sources.certificates());
  return out.text;
}

function addVersions(out: MetricsText, { memberId }: MemberStatus): void {
  const info = (name: string, help: string, labels: Labels) => out.gauge(name, help, [[labels, 1]]);
  info('etcd_server_id', 'The id of this member, in hexadecimal.', {
    server_id: formatId(memberId),
  });
  info('etcd_server_version', 'The etcd release whose behaviour this member has.', {
    server_version: ETCD_VERSION,
  });
  info('etcd_cluster_version', 'The lowest etcd release whose behaviour a member has.', {
    cluster_version: withoutPatch(ETCD_VERSION),
  });
  info('raftkv_build_info', 'The versions of raftkv and Node.js.', {
    version: VERSION,
    node: process.version,
  });
}

const ROLES = ['follower', 'preCandidate', 'candidate', 'leader'] as const;

function addConsensus(out: MetricsText, status: MemberStatus, meters: MemberMeters): void {
  const { role, leaderId, term, commitIndex, lastApplied } = status;
  out.gauge('etcd_server_has_leader', 'Whether a leader is known.', leaderId !== null);
  out.gauge('etcd_server_is_leader', 'Whether this member is the leader.', role === 'leader');
  out.gauge('etcd_server_is_learner', 'Whether this member is a learner.', meters.isLearner);
  out.counter('etcd_server_leader_changes_seen_total', 'Leader changes.', meters.leaderChanges);
  out.counter(
    'etcd_server_heartbeat_send_failures_total',
    'Heartbeats sent late.',
    meters.lateHeartbeats,
  );
  out.gauge('etcd_server_proposals_committed_total', 'The commit index.', commitIndex);
  out.gauge(
    'etcd_server_proposals_applied_total',
    'The index of the last applied entry.',
    lastApplied,
  );
  out.gauge(
    'etcd_server_proposals_pending',
    'Writes not committed or applied yet.',
    meters.pendingProposals,
  );
  out.counter(
    'etcd_server_proposals_failed_total',
    'Writes that failed or timed out.',
    meters.failedProposals,
  );
  out.counter(
    'etcd_server_slow_apply_total',
    'Slow commands, see --warning-apply-duration.',
    meters.slowApplies,
  );
  const { shedCaller } = meters;
  out.counter(
    'raftkv_requests_shed_total',
    'Requests that were refused because they could not finish in time.',
    meters.shedRequests,
  );
  out.gauge(
    'raftkv_shed_caller',
    'The address of the latest such request, for 30 s.',
    shedCaller ? [[{ host: shedCaller.host }, 1]] : [],
  );
  const { slow, failed } = meters.readIndexes;
  out.counter(
    'etcd_server_slow_read_indexes_total',
    'Read indexes that took more than 500 ms.',
    slow,
  );
  out.counter(
    'etcd_server_read_indexes_failed_total',
    'Linearizable reads without a read index.',
    failed,
  );
  const { sentSnapshots: sent } = meters;
  out.counter(
    'etcd_network_snapshot_send_success',
    'Snapshots sent to members that lagged too far.',
    sent.succeeded,
  );
  out.counter(
    'etcd_network_snapshot_send_failures',
    'Snapshots that could not be sent.',
    sent.failed,
  );
  out.histogram(
    'etcd_server_request_duration_seconds',
    'Duration of requests. One has failed if it was not executed, or if that is unknown.',
    outcomes(meters.durations, (type) => ({ type })),
  );
  out.histogram(
    'etcd_server_apply_duration_seconds',
    'Duration of the execution of committed commands, with the notification of watches.',
    outcomes(meters.applies, (op) => ({ op, version: 'v3' })),
  );
  const states = ROLES.map((state): Series<boolean> => [{ state }, role === state]);
  out.gauge('raftkv_raft_state', 'The Raft role of this member: 1 for the current one.', states);
  out.gauge('raftkv_raft_term', 'The current Raft term.', term);
  if (meters.failureTolerance !== null) {
    out.gauge(
      'raftkv_failure_tolerance',
      'How many more voters may fail before writes stop. Negative: they have stopped. ' +
        'Only the leader reports it.',
      meters.failureTolerance,
    );
  }
  out.counter(
    'raftkv_automatic_member_changes_total',
    'Changes of its members that a self-managed cluster has made by itself.',
    Object.entries(meters.automaticChanges).map(([kind, count]) => [{ kind }, count]),
  );
  out.gauge(
    'raftkv_follower_lag_entries',
    'Log entries that a follower has not acknowledged to this leader.',
    meters.followers.map(({ id, lag }) => [{ To: formatId(id) }, lag]),
  );
  out.gauge(
    'raftkv_follower_healthy',
    'Whether a follower stores entries in time. Only the leader reports it.',
    meters.followers.map(({ id, isHealthy }) => [{ To: formatId(id) }, isHealthy]),
  );
  out.gauge(
    'raftkv_command_version',
    'The commands that all members understand.',
    meters.commandVersion,
  );
}

function outcomes(
  histograms: OutcomeHistograms,
  labelsOf: (name: string) => Labels,
): Series<Histogram>[] {
  return [...histograms.all()].map(({ name, hasSucceeded, histogram }) => [
    { ...labelsOf(name), success: String(hasSucceeded) },
    histogram,
  ]);
}

function addKeySpace(out: MetricsText, status: MemberStatus, meters: MemberMeters): void {
  const { kv, leases, watches } = meters;
  out.counter('etcd_mvcc_put_total', 'Puts applied by this member.', kv.puts);
  out.counter('etcd_mvcc_delete_total', 'Deletions applied by this member.', kv.deletes);
  out.counter('etcd_mvcc_range_total', 'Ranges executed by this member.', kv.ranges);
  out.counter('etcd_mvcc_txn_total', 'Transactions executed by this member.', kv.txns);
  out.gauge(
    'etcd_debugging_mvcc_total_put_size_in_bytes',
    'Size of keys and values put.',
    kv.putBytes,
  );
  out.gauge(
    'etcd_mvcc_db_total_size_in_bytes',
    'Size of the key space on disk.',
    status.dbSizeBytes,
  );
  out.gauge(
    'etcd_mvcc_db_total_size_in_use_in_bytes',
    'The same without free space.',
    status.dbSizeInUseBytes,
  );
  out.gauge('etcd_debugging_mvcc_keys_total', 'Number of keys.', meters.keys);
  out.gauge('etcd_debugging_mvcc_current_revision', 'The revision of the store.', status.revision);
  out.gauge(
    'etcd_debugging_mvcc_compact_revision',
    'The last compaction; -1: none.',
    meters.compactRevision,
  );
  out.counter(
    'etcd_debugging_mvcc_db_compaction_keys_total',
    'Compacted changes that were removed.',
    kv.compacted,
  );
  out.histogram(
    'etcd_debugging_mvcc_db_compaction_total_duration_milliseconds',
    'Duration of removing compacted revisions.',
    meters.maintenance.compactions,
  );
  out.histogram(
    'etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds',
    'Duration of each step of a compaction, during which requests wait.',
    meters.maintenance.compactionSteps,
  );
  // Zabbix reports an error for each of these two series that is missing.
  out.gauge('etcd_debugging_mvcc_pending_events_total', 'Always 0: events are not queued.', 0);
  out.counter('etcd_debugging_store_expires_total', 'Always 0: there is no v2 store.', 0);
  out.gauge('etcd_debugging_mvcc_watcher_total', 'Open watches.', watches.open);
  out.gauge(
    'etcd_debugging_mvcc_slow_watcher_total',
    'Watches whose clients do not read.',
    watches.slow,
  );
  out.counter('etcd_debugging_mvcc_events_total', 'Events sent to watches.', watches.sentEvents);
  out.gauge('raftkv_lease_active', 'Active leases.', leases.active);
  out.counter('etcd_debugging_lease_granted_total', 'Leases granted.', leases.granted);
  out.counter(
    'etcd_debugging_lease_revoked_total',
    'Leases that were revoked or expired.',
    leases.removed,
  );
  out.counter(
    'etcd_debugging_lease_renewed_total',
    'Renewals handled as the leader.',
    leases.renewed,
  );
  out.counter(
    'etcd_debugging_server_lease_expired_total',
    'Leases expired while leading.',
    leases.expired,
  );
}

function addDisk(
  out: MetricsText,
  { raft, kv, raftBytes }: DiskMeters,
  { disk, maintenance, isDamaged }: MemberMeters,
): void {
  out.histogram(
    'etcd_disk_wal_fsync_duration_seconds',
    'Latency of synced writes to the Raft log.',
    raft,
  );
  out.gauge('etcd_disk_wal_write_bytes_total', 'Bytes written to the Raft log.', raftBytes);
  out.histogram(
    'etcd_disk_backend_commit_duration_seconds',
    'Latency of synced writes to the key space.',
    kv,
  );
  out.histogram(
    'etcd_disk_backend_defrag_duration_seconds',
    'Duration of defragmentations.',
    maintenance.defragmentations,
  );
  if (Number.isFinite(disk.freeBytes)) {
    out.gauge(
      'raftkv_disk_free_bytes',
      'Free space on the file system of the data directory.',
      disk.freeBytes,
    );
  }
  out.gauge(
    'raftkv_data_damaged',
    'Whether the member waits for a snapshot to replace damaged data.',
    isDamaged,
  );
}

/** The limits of the key space, and the alarms of members. */
function addLimits(out: MetricsText, { quotaBytes, memory, alarms }: MemberMeters): void {
  if (quotaBytes !== null) {
    out.gauge('etcd_server_quota_backend_bytes', 'Quota for the key space on disk.', quotaBytes);
  }
  out.gauge('raftkv_key_memory_bytes', 'Memory that keys and leases need.', memory.usedBytes);
  if (Number.isFinite(memory.maxBytes)) {
    out.gauge('raftkv_key_memory_limit_bytes', 'The limit for it.', memory.maxBytes);
  }
  out.gauge(
    'etcd_debugging_server_alarms',
    'The active alarms of all members.',
    alarms.map(({ memberId, type }) => [
      {
        alarm_type: ALARM_NAMES[type],
        server_id: formatId(memberId),
      },
      1,
    ]),
  );
}

function addFindings(out: MetricsText, { findings }: MemberMeters): void {
  const severities = new Map(findings.map(({ code, severity }) => [code, severity]));
  out.gauge(
    'raftkv_finding',
    'What this member finds about the health of the cluster without asking others.',
    [...severities].map(([code, severity]) => [{ code, severity }, 1]),
  );
  out.gauge(
    'raftkv_second_cluster',
    'Whether discovery shows another cluster to this leader.',
    withCode(findings, 'SECOND_CLUSTER') !== undefined,
  );
  out.gauge(
    'raftkv_disk_low',
    'Whether there is too little free space.',
    withCode(findings, 'DISK_LOW') !== undefined,
  );
}

/** The network between members. As in etcd, labels name members by their ids. */
function addPeers(
  out: MetricsText,
  peers: PeerMeters,
  memberId: bigint,
  members: readonly bigint[],
): void {
  const all = [...peers.all()];
  const each = <T>(label: 'To' | 'From', read: (meter: PeerMeter) => T) =>
    all.map(([id, meter]): Series<T> => [{ [label]: formatId(id) }, read(meter)]);
  const Local = formatId(memberId);
  const remote = <T>(id: bigint, value: T): Series<T> => [{ Local, Remote: formatId(id) }, value];

  out.gauge(
    'etcd_network_known_peers',
    'The members of the cluster.',
    members.map((id) => remote(id, 1)),
  );
  out.gauge(
    'etcd_network_active_peers',
    'Whether a peer answers.',
    all.map(([id, { isActive }]) => remote(id, isActive)),
  );
  out.counter(
    'etcd_network_disconnected_peers_total',
    'How often a peer stopped answering.',
    all.map(([id, { disconnections }]) => remote(id, disconnections)),
  );
  out.counter(
    'etcd_network_peer_sent_bytes_total',
    'Bytes sent to peers.',
    each('To', (meter) => meter.sentBytes),
  );
  out.counter(
    'etcd_network_peer_received_bytes_total',
    'Bytes received from peers.',
    each('From', (meter) => meter.receivedBytes),
  );
  out.counter(
    'etcd_network_peer_sent_failures_total',
    'Messages to peers that were not answered.',
    each('To', (meter) => meter.sentFailures),
  );
  out.counter(
    'etcd_network_peer_received_failures_total',
    'Messages from peers that were rejected.',
    each('From', (meter) => meter.receivedFailures),
  );
  out.histogram(
    'etcd_network_peer_round_trip_time_seconds',
    'Round trip times of heartbeats from this leader to its followers.',
    each('To', (meter) => meter.roundTrip),
  );
  const version = lowestVersion([VERSION, ...all.flatMap(([, meter]) => meter.version ?? [])]);
  out.gauge('raftkv_cluster_version', 'The lowest raftkv version among the members.', [
    [{ version }, 1],
  ]);
}

/** The metrics of Go's gRPC servers. */
function addCalls(out: MetricsText, calls: CallMeters): void {
  const all = [...calls.all()].map((meter): Series<CallMeter> => {
    const { kind, service, method } = meter;
    return [{ grpc_method: method, grpc_service: service, grpc_type: kind }, meter];
  });
  const each = (read: (meter: CallMeter) => number) =>
    all.map(([labels, meter]): Series<number> => [labels, read(meter)]);
  out.counter(
    'grpc_server_started_total',
    'Calls begun.',
    each((meter) => meter.started),
  );
  out.counter(
    'grpc_server_msg_received_total',
    'Messages received.',
    each((meter) => meter.received),
  );
  out.counter(
    'grpc_server_msg_sent_total',
    'Messages sent.',
    each((meter) => meter.sent),
  );
  // Includes codes that have not occurred, as etcd does, because rate() misses the first calls of a
  // new series.
  const handled = all.flatMap(([labels, meter]) =>
    CODE_NAMES.map((name, code): Series<number> => [
      { grpc_code: name, ...labels },
      meter.handled[code] ?? 0,
    ]),
  );
  out.counter('grpc_server_handled_total', 'Calls completed, by status.', handled);
  const sum = (read: (meter: CallMeter) => number) =>
    all.reduce((total, [, meter]) => total + read(meter), 0);
  out.counter(
    'etcd_network_client_grpc_received_bytes_total',
    'Bytes received from gRPC clients.',
    sum((meter) => meter.receivedBytes),
  );
  out.counter(
    'etcd_network_client_grpc_sent_bytes_total',
    'Bytes sent to gRPC clients.',
    sum((meter) => meter.sentBytes),
  );
  const watch = calls.of('/etcdserverpb.Watch/Watch', true);
  const ended = watch.handled.reduce((total, count) => total + count, 0);
  out.gauge('etcd_debugging_mvcc_watch_stream_total', 'Watch streams.', watch.started - ended);
  const timed = all.flatMap(([labels, { handling }]): Series<Histogram>[] =>
    handling ? [[labels, handling]] : [],
  );
  if (calls.isTimed) out.histogram('grpc_server_handling_seconds', 'Duration of calls.', timed);
}

function addClients(
  out: MetricsText,
  { clientRequests, connections, budget, health, logins }: MetricsSources,
): void {
  const requests = [...clientRequests].flatMap(([client_api_version, counts]) =>
    (['stream', 'unary'] as const).map((type): Series<number> => [
      { client_api_version, type },
      counts[type],
    ]),
  );
  out.counter('etcd_server_client_requests_total', 'Calls by API version of the client.', requests);
  out.counter('etcd_server_health_success', 'Successful requests for /health.', health.successes);
  out.counter('etcd_server_health_failures', 'Failed requests for /health.', health.failures);
  out.counter(
    'raftkv_failed_logins_total',
    'Logins with a wrong password or an unknown user.',
    logins.failed,
  );
  const { open, refused, limit } = connections;
  out.gauge('raftkv_client_connections', 'Open connections to the client port.', open);
  if (Number.isFinite(limit)) {
    out.gauge('raftkv_client_connections_limit', 'The limit for them.', limit);
  }
  out.counter(
    'raftkv_client_connections_refused_total',
    'Connections refused because of the limit.',
    refused,
  );
  out.gauge('raftkv_client_memory_bytes', 'Memory that is held for clients.', budget.bytes);
  out.gauge('raftkv_client_memory_limit_bytes', 'The limit for it.', budget.limitBytes);
  out.counter(
    'raftkv_client_evictions_total',
    'Times that a client was evicted to stay within the memory budget.',
    budget.evictions,
  );
}

function addCertificates(out: MetricsText, certificates: readonly Certificate[]): void {
  out.gauge(
    'raftkv_certificate_expiry_timestamp_seconds',
    'End of each certificate of this member, and of each authority that it trusts.',
    certificates.map(({ file, subject, serial, expiresAt }) => [
      { file, serial, subject },
      expiresAt / 1000,
    ]),
  );
}

function addBackups(out: MetricsText, { counts, plan }: Backups, clusterId: bigint): void {
  const { completed, failed, latestTime, latestBytes } = counts;
  // With this label, a query finds the latest backup of a cluster, whichever member has written it.
  const ofCluster = (value: number): Series<number>[] => [
    [{ cluster_id: formatId(clusterId) }, value],
  ];
  out.counter('raftkv_backups_completed_total', 'Backups that this member has written.', completed);
  out.counter('raftkv_backups_failed_total', 'Backups that failed.', failed);
  out.gauge(
    'raftkv_backup_interval_seconds',
    'Time between two backups.',
    ofCluster(plan.intervalMs / 1000),
  );
  out.gauge(
    'raftkv_backup_latest_timestamp_seconds',
    'Start of the latest backup that this member knows; 0: none.',
    ofCluster((latestTime ?? 0) / 1000),
  );
  if (completed > 0) {
    out.gauge('raftkv_backup_latest_bytes', 'Size of the latest backup.', latestBytes);
  }
}
