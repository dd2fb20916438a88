// Made-up histories for `promtool test rules`, which evaluates the shipped rules over hours.
import { RULE_FILE } from './server.js';

export interface History {
  readonly title: string;
  /** By selector, without `job`: one value per minute, in promtool's notation. */
  readonly series: Readonly<Record<string, string>>;
  /** By minute: all alerts that fire then. */
  readonly firing: Readonly<Record<number, readonly string[]>>;
}

const DAY = 86_400;
const HOURS_6 = 21_600;
const backups = (member: string, cluster: string, latest: string) => {
  const labels = `{instance="${member}",cluster_id="${cluster}"}`;
  return {
    [`raftkv_backup_latest_timestamp_seconds${labels}`]: latest,
    [`raftkv_backup_interval_seconds${labels}`]: `${HOURS_6}x1500`,
  };
};
const CERTIFICATE = 'raftkv_certificate_expiry_timestamp_seconds{file="ca.crt",subject="CN=ca"}';
const peer = (id: number) => ({ [`etcd_network_known_peers{Local="1",Remote="${id}"}`]: '1x30' });

export const HISTORIES: readonly History[] = [
  {
    title: 'backups move from member to member and then stop, while another cluster has some',
    series: {
      ...backups('n1', 'a', '1x1500'),
      ...backups('n2', 'a', `0x359 ${HOURS_6}x1140`),
      ...backups('n3', 'a', `0x719 ${2 * HOURS_6}x780`),
      ...backups('m1', 'b', '1+60x1500'),
    },
    firing: { 600: [], 1000: [], 1285: [], 1295: ['RaftkvBackupOld'] },
  },
  {
    title: 'the cluster is restored from a backup, and an operator acknowledges it',
    series: { 'raftkv_automatic_restore_timestamp_seconds{}': '0x10 600x20 0x20' },
    firing: { 5: [], 15: ['RaftkvRestored'], 40: [] },
  },
  {
    title: 'a member refuses one burst of requests, and later is overloaded',
    series: { 'raftkv_requests_shed_total{}': '0 50x19 100+50x20' },
    firing: { 3: [], 15: [], 30: ['RaftkvSheddingLoad'] },
  },
  {
    title: 'one backup fails, and an hour later all do',
    series: { 'raftkv_backups_failed_total{}': '0 1x60 2+1x30' },
    firing: { 5: [], 12: [], 75: ['RaftkvBackupsFail'] },
  },
  {
    title: 'an authority has two weeks left, and is replaced by one that has three days left',
    series: { [CERTIFICATE]: `${14 * DAY + 3600}x89 ${3 * DAY + 9000}x90` },
    firing: {
      60: [],
      75: ['RaftkvCertificateExpiresSoon'],
      150: ['RaftkvCertificateExpiresSoon'],
      165: ['RaftkvCertificateExpires', 'RaftkvCertificateExpiresSoon'],
    },
  },
  {
    title: 'a cluster of one member survives no failure, as its operator knows',
    series: { 'raftkv_failure_tolerance{}': '0x30', ...peer(1) },
    firing: { 30: [] },
  },
  {
    title: 'a voter restarts, and later fails',
    series: { 'raftkv_failure_tolerance{}': '1 0 0 1x7 0x19', ...peer(1), ...peer(2), ...peer(3) },
    firing: { 2: [], 14: [], 17: ['RaftkvNoFailureTolerance'] },
  },
  {
    title: 'a rolling restart stops the leader each time',
    series: { 'etcd_server_leader_changes_seen_total{}': '1x20 2 3 0 1 2x20' },
    firing: { 25: [], 30: [] },
  },
  {
    title: 'a leader discovers split brain, and later finds damaged data',
    series: { 'raftkv_second_cluster{}': '0 1 0 0', 'raftkv_data_damaged{}': '0 0 1 0' },
    firing: { 1: ['RaftkvSecondCluster'], 2: ['RaftkvDataDamaged'], 3: [] },
  },
  {
    title: 'a client does not close its connections',
    series: { 'process_open_fds{}': '700x9 900x20', 'process_max_fds{}': '1000x30' },
    firing: { 15: [], 25: ['RaftkvFileDescriptors'] },
  },
  {
    title: 'a voter is down and returns, but stays cut off; later --join lacks a member',
    series: {
      'up{}': '0x20 1x60',
      'raftkv_finding{code="BACKUPS_WORK",severity="ok"}': '1x80',
      'raftkv_finding{code="VOTERS_DISCONNECTED",severity="error"}': '1x40 stale',
      'raftkv_finding{code="UNDISCOVERED",severity="warning"}': '_x50 1x30',
    },
    firing: { 15: ['RaftkvMemberDown'], 35: ['RaftkvFinding'], 55: [], 65: ['RaftkvFinding'] },
  },
  {
    title: 'all targets disappear',
    series: { 'up{}': '1x5 stale' },
    firing: { 15: [], 17: ['RaftkvMetricsMissing'] },
  },
];

/** The content of a file for `promtool test rules`. */
export function promtoolFile({ series, firing }: History): object {
  return {
    rule_files: [RULE_FILE],
    tests: [
      {
        interval: '1m',
        input_series: Object.entries({ 'up{}': '1x1500', ...series }).map(([selector, values]) => ({
          series: selector.replace('{', '{job="raftkv",'),
          values,
        })),
        promql_expr_test: Object.entries(firing).map(([minute, names]) => ({
          expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
          eval_time: `${minute}m`,
          exp_samples: names.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
        })),
      },
    ],
  };
}
