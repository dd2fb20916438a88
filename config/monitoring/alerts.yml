# Alert rules for the metrics of raftkv. Most metrics have etcd's names, so existing rules for etcd also work.
groups:
  - name: raftkv
    rules:
      - alert: RaftkvNoLeader
        expr: etcd_server_has_leader{job="raftkv"} == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: '{{ $labels.instance }} has no leader' }
      - alert: RaftkvMemberDown
        expr: up{job="raftkv"} == 0
        for: 3m
        labels: { severity: critical }
        annotations: { summary: '{{ $labels.instance }} does not answer' }
      - alert: RaftkvLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job="raftkv"}[15m]) >= 4
        labels: { severity: warning }
        annotations: { summary: 'frequent leader changes; check for a slow disk or a busy CPU' }
      - alert: RaftkvProposalsFail
        expr: rate(etcd_server_proposals_failed_total{job="raftkv"}[15m]) > 0.05
        for: 15m
        labels: { severity: warning }
        annotations: { summary: 'proposals fail on {{ $labels.instance }}' }
      - alert: RaftkvSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="raftkv"}[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations: { summary: 'fsync is slow on {{ $labels.instance }}' }
      - alert: RaftkvDiskLow
        expr: raftkv_disk_low{job="raftkv"} == 1
        labels: { severity: critical }
        annotations:
          { summary: 'the disk of {{ $labels.instance }} is almost full; the member will stop' }
      - alert: RaftkvSlowPeer
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="raftkv"}[5m])) > 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          { summary: 'slow round trips from {{ $labels.instance }} to member {{ $labels.To }}' }
      - alert: RaftkvFollowerBehind
        expr: raftkv_follower_lag_entries{job="raftkv"} > 5000
        for: 5m
        labels: { severity: warning }
        annotations: { summary: 'member {{ $labels.To }} lags behind the leader' }
      - alert: RaftkvEventLoopLate
        expr: nodejs_eventloop_lag_p99_seconds{job="raftkv"} > 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          { summary: 'the event loop of {{ $labels.instance }} is late; heartbeats may be missed' }
      - alert: RaftkvSlowWatchers
        expr: etcd_debugging_mvcc_slow_watcher_total{job="raftkv"} > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: 'clients of {{ $labels.instance }} do not read their watch events' }
      - alert: RaftkvCallsFail
        expr: >-
          sum by (instance) (rate(grpc_server_handled_total{job="raftkv",grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum by (instance) (rate(grpc_server_handled_total{job="raftkv"}[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations: { summary: 'more than 5 % of the calls to {{ $labels.instance }} fail' }
      - alert: RaftkvFileDescriptors
        expr: process_open_fds{job="raftkv"} / process_max_fds{job="raftkv"} > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          { summary: '{{ $labels.instance }} uses more than 80 % of its file descriptors' }
