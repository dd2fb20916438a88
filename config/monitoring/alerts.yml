# Alert rules for Prometheus. They expect the members in a job with the name raftkv.
groups:
  - name: raftkv
    rules:
      - alert: RaftkvNoLeader
        expr: etcd_server_has_leader{job="raftkv"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has no leader'
          runbook: docs/how-to/runbooks.md#there-is-no-leader

      - alert: RaftkvMemberDown
        expr: up{job="raftkv"} == 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          runbook: docs/reference/alerts.md#raftkvmemberdown

      - alert: RaftkvNoFailureTolerance
        expr: |-
          raftkv_failure_tolerance{job="raftkv"} <= 0
          and count without (Local, Remote) (etcd_network_known_peers{job="raftkv"}) > 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'the cluster that {{ $labels.instance }} leads stops if one more voter fails'
          runbook: docs/reference/alerts.md#raftkvnofailuretolerance

      - alert: RaftkvSecondCluster
        expr: raftkv_second_cluster{job="raftkv"} == 1
        labels: { severity: critical }
        annotations:
          summary: 'discovery shows a second cluster to {{ $labels.instance }}'
          runbook: docs/how-to/self-managed.md#a-second-cluster

      # Covers every finding that has no rule of its own.
      - alert: RaftkvFinding
        expr: |-
          raftkv_finding{
            job="raftkv", severity!="ok", code!~"CERTIFICATE_.*",
            code!~"NO_LEADER|NO_MAJORITY|SECOND_CLUSTER|NOSPACE|CORRUPT|DIVERGED|RESTORED",
            code!~"DISK_LOW|MEMORY_LOW|SHEDDING_LOAD|BACKUPS_FAIL|WAITING|VOTERS_DISCONNECTED"
          } or (
            raftkv_finding{job="raftkv",code="VOTERS_DISCONNECTED"}
            unless on (job, namespace) up{job="raftkv"} == 0
          )
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} reports {{ $labels.code }}; run raftkv status'
          runbook: docs/reference/alerts.md#raftkvfinding

      - alert: RaftkvMetricsMissing
        expr: absent(up{job="raftkv"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Prometheus has no target with job="raftkv", so no other rule can fire'
          runbook: docs/reference/alerts.md#raftkvmetricsmissing

      - alert: RaftkvLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job="raftkv"}[15m]) > 5
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has seen frequent leader changes'
          runbook: docs/how-to/runbooks.md#the-leader-changes-often

      - alert: RaftkvProposalsFail
        expr: rate(etcd_server_proposals_failed_total{job="raftkv"}[15m]) > 0.05
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'writes fail on {{ $labels.instance }}'
          runbook: docs/reference/alerts.md#raftkvproposalsfail

      - alert: RaftkvSheddingLoad
        expr: rate(raftkv_requests_shed_total{job="raftkv"}[2m]) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is overloaded, and refuses requests; raftkv_shed_caller says whose'
          runbook: docs/reference/alerts.md#raftkvsheddingload

      - alert: RaftkvCallsFail
        expr: |-
          sum without (grpc_code, grpc_method, grpc_service, grpc_type) (
            rate(grpc_server_handled_total{job="raftkv",grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])
          ) / sum without (grpc_code, grpc_method, grpc_service, grpc_type) (
            rate(grpc_server_handled_total{job="raftkv"}[5m])
          ) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | humanizePercentage }} of the calls to {{ $labels.instance }} fail'
          runbook: docs/reference/alerts.md#raftkvcallsfail

      - alert: RaftkvNoSpaceAlarm
        expr: |-
          max by (job, namespace, server_id) (
            etcd_debugging_server_alarms{job="raftkv",alarm_type="NOSPACE"}
          ) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'member {{ $labels.server_id }} has the alarm NOSPACE; the cluster rejects puts'
          runbook: docs/how-to/runbooks.md#writes-fail-for-lack-of-space

      - alert: RaftkvCorruptAlarm
        expr: |-
          max by (job, namespace, server_id) (
            etcd_debugging_server_alarms{job="raftkv",alarm_type="CORRUPT"}
          ) > 0
        labels: { severity: critical }
        annotations:
          summary: 'member {{ $labels.server_id }} has the alarm CORRUPT; the cluster rejects writes'
          runbook: docs/how-to/runbooks.md#members-that-differ

      - alert: RaftkvDivergedAlarm
        expr: |-
          max by (job, namespace, server_id) (
            etcd_debugging_server_alarms{job="raftkv",alarm_type="DIVERGED"}
          ) > 0
        labels: { severity: critical }
        annotations:
          summary: 'the cluster has lost writes that member {{ $labels.server_id }} had acknowledged'
          runbook: docs/how-to/runbooks.md#logs-that-have-diverged

      - alert: RaftkvDataDamaged
        expr: raftkv_data_damaged{job="raftkv"} == 1
        labels: { severity: critical }
        annotations:
          summary: 'the key space of {{ $labels.instance }} is damaged'
          runbook: docs/how-to/runbooks.md#damaged-data

      - alert: RaftkvQuotaAlmostFull
        expr: |-
          etcd_mvcc_db_total_size_in_use_in_bytes{job="raftkv"}
          / etcd_server_quota_backend_bytes{job="raftkv"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota'
          runbook: docs/how-to/runbooks.md#writes-fail-for-lack-of-space

      - alert: RaftkvMemoryAlmostFull
        expr: |-
          raftkv_key_memory_bytes{job="raftkv"}
          / raftkv_key_memory_limit_bytes{job="raftkv"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the keys of {{ $labels.instance }} use {{ $value | humanizePercentage }} of their memory'
          runbook: docs/how-to/runbooks.md#writes-fail-for-lack-of-space

      - alert: RaftkvDiskLow
        expr: raftkv_disk_low{job="raftkv"} == 1
        labels: { severity: critical }
        annotations:
          summary: 'the disk of {{ $labels.instance }} is almost full; the member will stop'
          runbook: docs/how-to/runbooks.md#disk-full

      - alert: RaftkvRestored
        expr: max by (job, namespace) (raftkv_automatic_restore_timestamp_seconds{job="raftkv"}) > 0
        labels: { severity: critical }
        annotations:
          summary: 'the cluster has returned from a backup; all changes after that backup are lost'
          runbook: docs/reference/alerts.md#raftkvrestored

      - alert: RaftkvBackupOld
        expr: |-
          time() - max by (job, namespace, cluster_id) (raftkv_backup_latest_timestamp_seconds{job="raftkv"})
          > 1.5 * max by (job, namespace, cluster_id) (raftkv_backup_interval_seconds{job="raftkv"})
        for: 30m
        labels: { severity: critical }
        annotations:
          summary: 'cluster {{ $labels.cluster_id }} has no recent backup'
          runbook: docs/how-to/runbooks.md#backups-fail

      - alert: RaftkvBackupsFail
        expr: increase(raftkv_backups_failed_total{job="raftkv"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'backups fail on {{ $labels.instance }}'
          runbook: docs/how-to/runbooks.md#backups-fail

      - alert: RaftkvCertificateExpiresSoon
        expr: raftkv_certificate_expiry_timestamp_seconds{job="raftkv"} - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.subject }} in {{ $labels.file }} of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}'
          runbook: docs/reference/alerts.md#raftkvcertificateexpiressoon

      - alert: RaftkvCertificateExpires
        expr: raftkv_certificate_expiry_timestamp_seconds{job="raftkv"} - time() < 3 * 86400
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.subject }} in {{ $labels.file }} of {{ $labels.instance }} ends within three days, or has ended'
          runbook: docs/reference/alerts.md#raftkvcertificateexpires

      - alert: RaftkvSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="raftkv"}[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'fsync is slow on {{ $labels.instance }}'
          runbook: docs/reference/alerts.md#raftkvslowdisk

      - alert: RaftkvSlowPeer
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="raftkv"}[5m])) > 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'slow round trips from {{ $labels.instance }} to member {{ $labels.To }}'
          runbook: docs/reference/alerts.md#raftkvslowpeer

      - alert: RaftkvFollowerBehind
        expr: raftkv_follower_lag_entries{job="raftkv"} > 5000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'member {{ $labels.To }} lags behind the leader'
          runbook: docs/reference/alerts.md#raftkvfollowerbehind

      - alert: RaftkvEventLoopLate
        expr: avg_over_time(nodejs_eventloop_lag_p99_seconds{job="raftkv"}[5m]) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'the event loop of {{ $labels.instance }} is late; heartbeats may be missed'
          runbook: docs/reference/alerts.md#raftkveventlooplate

      - alert: RaftkvSlowWatchers
        expr: etcd_debugging_mvcc_slow_watcher_total{job="raftkv"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'clients of {{ $labels.instance }} do not read their watch events'
          runbook: docs/reference/alerts.md#raftkvslowwatchers

      - alert: RaftkvFileDescriptors
        expr: process_open_fds{job="raftkv"} / process_max_fds{job="raftkv"} > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors'
          runbook: docs/reference/alerts.md#raftkvfiledescriptors
