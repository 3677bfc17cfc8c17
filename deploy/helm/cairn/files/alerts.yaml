# Prometheus alerts for Cairn's members, its backup and replicas on PostgreSQL (docs/monitoring.md).
#
# Scrape each cluster in a separate job whose name contains "cairn" or "etcd", and its backup in a job of the
# same name with "-backup" appended. No rule mixes series that differ in job, namespace or cluster.
# Each runbook_url is a path in Cairn's documents: put the address of your copy before it.
groups:
  - name: cairn-members
    rules:
      - alert: CairnNotScraped
        expr: absent(up{job=~".*(cairn|etcd).*", job!~".*-backup"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Prometheus is not scraping any Cairn member.
          description: >-
            No other alert about members can fire. Check that the members exist, and that the name of their job contains
            "cairn" or "etcd".
          runbook_url: docs/monitoring.md#scraping

      - alert: CairnClusterDown
        expr: max by (cluster, namespace, job) (up{job=~".*(cairn|etcd).*", job!~".*-backup"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: All members of {{ $labels.job }} are down.
          description: >-
            The cluster is not serving clients, or Prometheus cannot reach it. Run cairn doctor on a member's host.
          runbook_url: docs/runbook.md#quorum-not-serving

      # Pods that are deleted or cannot be scheduled are not scrape targets, so they never report as down.
      - alert: CairnClusterGone
        expr: |
          (
            count by (cluster, namespace, job) (up{job=~".*(cairn|etcd).*", job!~".*-backup"})
            or 0 * count by (cluster, namespace, job) (
              last_over_time(up{job=~".*(cairn|etcd).*", job!~".*-backup"}[1h])
            )
          ) == 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: All members of {{ $labels.job }} have disappeared from the scrape targets.
          description: >-
            Check that their pods or hosts exist. If the cluster was removed on purpose, this alert resolves after an
            hour.
          runbook_url: docs/runbook.md#quorum-not-serving

      # A crash-looping member may never be down long enough for CairnMemberDown.
      - alert: CairnMemberRestarting
        expr: changes(process_start_time_seconds{job=~".*(cairn|etcd).*", job!~".*-backup"}[30m]) > 2
        labels:
          severity: warning
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} is restarting repeatedly.
          description: Read the last line that it logged before a restart, and check whether it was OOM-killed.
          runbook_url: docs/runbook.md#member-cannot-start

      - alert: CairnMemberDown
        expr: up{job=~".*(cairn|etcd).*", job!~".*-backup"} == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} is down.
          description: >-
            One more failure may cause quorum loss. Read the last line of the member's log, or run cairn doctor on its
            host.
          runbook_url: docs/runbook.md#member-cannot-start

      # A pod that cannot be scheduled is not a scrape target, so it never reports as down.
      - alert: CairnMemberMissing
        expr: |
          max by (cluster, namespace, job) (
            sum by (cluster, namespace, job, instance) (etcd_network_known_peers{job=~".*(cairn|etcd).*"})
          )
          - count by (cluster, namespace, job) (up{job=~".*(cairn|etcd).*"})
          > 0
        # A replica on PostgreSQL that was scaled away stays in the list for ten minutes.
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.job }} has more members than Prometheus has targets.
          description: >-
            A member was added and never started, its pod does not run, or it is not scraped. Compare etcdctl member
            list with the targets.
          runbook_url: docs/runbook.md#member-unstarted

      # Replicas on PostgreSQL have no quorum, and the procedures for quorum loss would harm them.
      - alert: CairnNoLeader
        expr: |
          (
            etcd_server_has_leader{job=~".*(cairn|etcd).*"}
            unless ignoring (durability) cairn_journal_info{job=~".*(cairn|etcd).*"}
          ) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} has no leader.
          description: >-
            It rejects writes and linearizable reads. If this alert fires for all members, the cluster has lost its
            quorum. Run cairn doctor.
          runbook_url: docs/runbook.md#quorum-lost

      - alert: CairnPeerUnreachable
        expr: |
          (
            etcd_network_active_peers{job=~".*(cairn|etcd).*"}
            and etcd_network_known_peers{job=~".*(cairn|etcd).*"} == 1
            unless ignoring (Local, Remote, durability) cairn_journal_info{job=~".*(cairn|etcd).*"}
          ) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The member {{ $labels.instance }} of {{ $labels.job }} has no connection to member {{ $labels.Remote }}.
          description: >-
            That member is down, or a network or certificate problem prevents the connection. Run cairn doctor.
          runbook_url: docs/runbook.md#net-link-down

      # A rolling restart of three members changes the leader up to three times.
      - alert: CairnLeaderFlapping
        expr: |
          max by (cluster, namespace, job) (
            increase(etcd_server_leader_changes_seen_total{job=~".*(cairn|etcd).*"}[15m])
          ) > 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The leader of {{ $labels.job }} changes frequently.
          description: >-
            Requests fail at each change. The usual causes are a slow disk, CPU starvation and an unreliable network.
          runbook_url: docs/runbook.md#leader-flapping

      - alert: CairnLearnerLeft
        expr: etcd_server_is_learner{job=~".*(cairn|etcd).*"} == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} has been a learner for an hour.
          description: A learner does not vote, so it adds no fault tolerance. Promote it or remove it.
          runbook_url: docs/runbook.md#learner-left

      # Replicas on PostgreSQL have CairnJournalStopped instead.
      - alert: CairnDataCorrupt
        expr: |
          max by (cluster, namespace, job, server_id) (
            etcd_debugging_server_alarms{job=~".*(cairn|etcd).*", alarm_type="CORRUPT"}
            unless ignoring (alarm_type, server_id, durability) cairn_journal_info{job=~".*(cairn|etcd).*"}
          ) == 1
        labels:
          severity: critical
        annotations:
          summary: Member {{ $labels.server_id }} of {{ $labels.job }} has a CORRUPT alarm.
          description: The cluster rejects writes. Keep every data directory, and run cairn doctor.
          runbook_url: docs/runbook.md#data-corrupt-alarm

      - alert: CairnDataRepaired
        expr: time() - cairn_last_repair_timestamp_seconds{job=~".*(cairn|etcd).*"} < 86400
        labels:
          severity: warning
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} has repaired damaged data.
          description: >-
            Its disk or memory may be failing, and it stops if it needs too many repairs. Check dmesg and smartctl on
            its node. This alert ends 24 hours after the last repair.
          runbook_url: docs/runbook.md#data-repaired

      - alert: CairnDamageNotRepaired
        expr: |
          (
            cairn_damaged_files{job=~".*(cairn|etcd).*"}
            unless cairn_lost_values{job=~".*(cairn|etcd).*"} > 0
          ) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} has had damaged files for 10 minutes.
          description: A repair needs the other members and free disk space. Run cairn doctor.
          runbook_url: docs/runbook.md#data-damaged

      - alert: CairnValuesLost
        expr: cairn_lost_values{job=~".*(cairn|etcd).*"} > 0
        labels:
          severity: critical
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} has damaged values without a sound copy.
          description: >-
            Snapshots fail, and so do reads of the keys that its log names. Start all members. If none has a sound
            copy, run cairn restore-keys --lost-values.
          runbook_url: docs/corrupt-data.md#restore-lost-values

      # A pass may take a whole interval. The timestamp is 0 until the first pass of a process has finished.
      - alert: CairnScrubOverdue
        expr: |
          time() - (
            cairn_scrub_last_finished_timestamp_seconds{job=~".*(cairn|etcd).*"} > 0
            or process_start_time_seconds{job=~".*(cairn|etcd).*"}
          ) - 2 * (cairn_scrub_interval_seconds{job=~".*(cairn|etcd).*"} > 0) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} has not verified its files in time.
          description: >-
            Damage may stay unnoticed until no sound copy is left. Look for "failed to scrub" in its log, and check
            that its disk can read all data within --scrub-interval.
          runbook_url: docs/corrupt-data.md#damaged-files

      - alert: CairnAuditLinesDropped
        expr: increase(cairn_audit_dropped_lines_total{job=~".*(cairn|etcd).*"}[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} has dropped lines of its audit log.
          description: >-
            The disk of --audit-log-path is full or too slow, so some requests are not recorded. Free space there, or
            omit busy clients in the audit policy.
          runbook_url: docs/audit.md#what-can-be-missing

      - alert: CairnNoSpace
        expr: |
          max by (cluster, namespace, job) (
            etcd_debugging_server_alarms{job=~".*(cairn|etcd).*", alarm_type="NOSPACE"}
          ) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.job }} has a NOSPACE alarm.
          description: >-
            The quota is exhausted or a disk is full, and new keys may be rejected. Delete keys and compact, raise the
            quota, or free disk space.
          runbook_url: docs/runbook.md#db-nospace

      # A member without a quota reports 0.
      - alert: CairnQuotaNearlyUsed
        expr: |
          max by (cluster, namespace, job) (
            etcd_mvcc_db_total_size_in_bytes{job=~".*(cairn|etcd).*"}
            / (etcd_server_quota_backend_bytes{job=~".*(cairn|etcd).*"} > 0)
          ) > 0.8
          or max by (cluster, namespace, job) (
            cairn_memory_quota_used_ratio{job=~".*(cairn|etcd).*"}
            unless cairn_memory_needed_bytes{job=~".*(cairn|etcd).*"} > 0
          ) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.job }} uses {{ $value | humanizePercentage }} of its quota.
          description: >-
            At the quota, new keys may be rejected. Find what fills the database, check that it is compacted, or raise
            --quota-backend-bytes. If cairn_memory_quota_used_ratio is what is high, raise the memory limit.
          runbook_url: docs/runbook.md#db-who

      - alert: CairnPrefixFillsQuota
        expr: |
          max by (cluster, namespace, job, prefix) (
            cairn_prefix_quota_used_bytes{job=~".*(cairn|etcd).*"} / cairn_prefix_quota_bytes{job=~".*(cairn|etcd).*"}
          ) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The prefix {{ $labels.prefix }} takes {{ $value | humanizePercentage }} of a quota of {{ $labels.job }}.
          description: >-
            It is near its quota in --prefix-quota-bytes, beyond which its writes are rejected. Delete keys and compact,
            or raise that quota.
          runbook_url: docs/space.md#set-a-quota-for-a-prefix

      # The largest prefix may be at rest, so only growth names the cause.
      - alert: CairnPrefixGrows
        expr: |
          max by (cluster, namespace, job, prefix) (cairn_prefix_growth_ratio{job=~".*(cairn|etcd).*"}) > 0.03
          and on (cluster, namespace, job) (
            etcd_mvcc_db_total_size_in_bytes{job=~".*(cairn|etcd).*"}
            / (etcd_server_quota_backend_bytes{job=~".*(cairn|etcd).*"} > 0) > 0.7
            or cairn_memory_quota_used_ratio{job=~".*(cairn|etcd).*"} > 0.7
          )
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            The prefix {{ $labels.prefix }} has grown by {{ $value | humanizePercentage }} of the quota of {{ $labels.job }}.
          description: >-
            Over 70 % of the quota are used. Stop the client that writes this prefix, and compact. If it updates one key
            in a loop, `cairn doctor` names that key.
          runbook_url: docs/space.md#find-what-fills-the-database

      - alert: CairnOutOfMemory
        expr: cairn_memory_needed_bytes{job=~".*(cairn|etcd).*"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} of {{ $labels.job }} is out of memory, and needs a limit of
            {{ $value | humanize1024 }}B.
          description: >-
            The member serves no clients, while the others continue. Restart it with that memory limit, or delete keys
            and compact through the others.
          runbook_url: docs/runbook.md#mem-out

      - alert: CairnDiskNearlyFull
        expr: |
          cairn_volume_free_bytes{job=~".*(cairn|etcd).*"}
          / cairn_volume_size_bytes{job=~".*(cairn|etcd).*"} < 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            The {{ $labels.directory }} volume of {{ $labels.instance }} of {{ $labels.job }} has
            {{ $value | humanizePercentage }} free.
          description: When the volume is full, the member cannot write. Free space or enlarge the volume.
          runbook_url: docs/runbook.md#disk-full

      - alert: CairnDiskFull
        expr: cairn_device_full{job=~".*(cairn|etcd).*"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The disk of {{ $labels.instance }} of {{ $labels.job }} is full.
          description: >-
            The member cannot write until there is free space, and then resumes automatically. Free space or enlarge the
            volume.
          runbook_url: docs/runbook.md#disk-full

      - alert: CairnDiskStalled
        expr: cairn_disk_stalled_seconds{job=~".*(cairn|etcd).*"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A disk write on {{ $labels.instance }} of {{ $labels.job }} is stalled.
          description: The member cannot acknowledge writes. Check the device and the kernel log.
          runbook_url: docs/runbook.md#disk-fsync-stall

      # The conditions that are left out have their own alerts.
      - alert: CairnMemberUnhealthy
        expr: cairn_member_condition{job=~".*(cairn|etcd).*", name!~"degraded|diskFull|diskStalled|outOfMemory|restored"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} is in the condition {{ $labels.name }}.
          description: The member runs, but cannot complete writes. Restart no other member, and run cairn doctor.
          runbook_url: docs/runbook.md#member-degraded

      - alert: CairnWritesDropped
        expr: cairn_member_condition{job=~".*(cairn|etcd).*", name="restored"} == 1
        labels:
          severity: warning
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} has started without some acknowledged writes.
          description: Its data directory is a copy, or its disk has lost writes. Run cairn doctor.
          runbook_url: docs/runbook.md#data-writes-dropped

      - alert: CairnMemberDegraded
        expr: cairn_member_degraded{job=~".*(cairn|etcd).*"} > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            The member {{ $labels.instance }} of {{ $labels.job }} is much slower than the others
            ({{ $labels.resource }}).
          description: >-
            The cluster has lost its margin: if another member stops, every write waits for this one. Repair it before you
            restart another.
          runbook_url: docs/runbook.md#member-degraded

      - alert: CairnDiskSlow
        expr: |
          histogram_quantile(0.99, sum by (cluster, namespace, job, instance, le) (
            rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*(cairn|etcd).*"}[5m])
          )) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            The 99th percentile of fsync latency on {{ $labels.instance }} of {{ $labels.job }} is
            {{ $value | humanizeDuration }}.
          description: Writes are slow, and the leader may change. The latency should be below 10 ms.
          runbook_url: docs/runbook.md#disk-fsync-slow

      - alert: CairnNetworkSlow
        expr: |
          histogram_quantile(0.99, sum by (cluster, namespace, job, instance, le) (
            rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*(cairn|etcd).*"}[5m])
          )) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            Round trips from {{ $labels.instance }} of {{ $labels.job }} to its peers take
            {{ $value | humanizeDuration }}.
          description: Every write waits for a round trip. Check the network, and the CPU usage of both members.
          runbook_url: docs/runbook.md#net-rtt

      - alert: CairnProcessorStarved
        expr: cairn_event_loop_delay_p99_seconds{job=~".*(cairn|etcd).*"} > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} is starved of CPU.
          description: All its requests are slow. Remove its CPU limit, or move other work away from its host.
          runbook_url: docs/runbook.md#cpu-starved

      - alert: CairnWritesFailing
        expr: rate(etcd_server_proposals_failed_total{job=~".*(cairn|etcd).*"}[5m]) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Writes through {{ $labels.instance }} of {{ $labels.job }} are failing.
          description: Proposals time out, or are lost in leader changes. Run cairn doctor.
          runbook_url: docs/runbook.md#load-proposals-failed

      # Streams are excluded, because a watch ends with an error whenever its client disconnects.
      - alert: CairnRequestsFailing
        expr: |
          sum by (cluster, namespace, job) (
            rate(grpc_server_handled_total{job=~".*(cairn|etcd).*", grpc_type="unary",
              grpc_code=~"Unknown|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])
          )
          / sum by (cluster, namespace, job) (
            rate(grpc_server_handled_total{job=~".*(cairn|etcd).*", grpc_type="unary"}[5m])
          )
          > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the requests to {{ $labels.job }} are failing.
          description: These are server errors, not client errors. Run cairn doctor.
          runbook_url: docs/runbook.md#load-grpc-errors

      - alert: CairnOverloaded
        expr: |
          sum by (cluster, namespace, job, instance) (
            rate(cairn_limit_exceeded_total{job=~".*(cairn|etcd).*", limit=~"waiting-requests|pending-writes|pending-reads"}[2m])
          ) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The member {{ $labels.instance }} of {{ $labels.job }} rejects requests because it is overloaded.
          description: The labels of cairn_requests_shed_total name the client that causes it, and the log also names the prefix.
          runbook_url: docs/runbook.md#load-shedding

      - alert: CairnWatchersSlow
        expr: etcd_debugging_mvcc_slow_watcher_total{job=~".*(cairn|etcd).*"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Watchers of {{ $labels.instance }} of {{ $labels.job }} are falling behind.
          description: Their clients act on stale data. Find the client that does not read its watch streams.
          runbook_url: docs/runbook.md#watch-slow

      - alert: CairnFilesNearlyUsed
        expr: os_fd_used{job=~".*(cairn|etcd).*"} / os_fd_limit{job=~".*(cairn|etcd).*"} > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The member {{ $labels.instance }} of {{ $labels.job }} uses {{ $value | humanizePercentage }} of its file
            descriptors.
          description: >-
            At the limit, the member cannot accept connections. Raise the limit, or find the client that opens too many.
          runbook_url: docs/runbook.md#fd-limit

      # cert-manager renews a certificate of 90 days when 30 are left.
      - alert: CairnCertificateExpiring
        expr: (cairn_certificate_expiration_timestamp_seconds{job=~".*(cairn|etcd).*", kind="certificate"} - time()) / 86400 < 21
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.path }} on {{ $labels.instance }} of {{ $labels.job }} expires in less than 21 days.
          description: >-
            Run cairn cert renew on the member's host. If the file is already new, the member's log says why it was not
            loaded.
          runbook_url: docs/certificates.md#renew

      - alert: CairnCaExpiring
        expr: (cairn_certificate_expiration_timestamp_seconds{job=~".*(cairn|etcd).*", kind="ca"} - time()) / 86400 < 90
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            A CA in {{ $labels.path }} on {{ $labels.instance }} of {{ $labels.job }} expires in less than 90 days.
          description: >-
            Replace the CA with cairn cert rotate-ca, or remove it from the file if it is no longer in use.
          runbook_url: docs/certificates.md#rotate-a-ca

      - alert: CairnCertificateExpiryImminent
        expr: (cairn_certificate_expiration_timestamp_seconds{job=~".*(cairn|etcd).*"} - time()) / 86400 < 3
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.path }} on {{ $labels.instance }} of {{ $labels.job }} has expired, or will within 3 days.
          description: >-
            New connections will fail. Run cairn cert list on the member's host, then renew the certificate or replace
            the CA.
          runbook_url: docs/certificates.md#renew

      - alert: CairnConnectionException
        expr: increase(cairn_connection_exceptions_total{job=~".*(cairn|etcd).*"}[1h]) > 0
        labels:
          severity: info
        annotations:
          summary: A bug closed a connection of {{ $labels.instance }} of {{ $labels.job }}.
          description: The member keeps running. Please report the log line with the stack trace.
          runbook_url: docs/monitoring.md#metrics

      - alert: CairnProtectionOff
        expr: cairn_node_internal_missing{job=~".*(cairn|etcd).*"} > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} runs without {{ $labels.feature }}."
          description: >-
            This protection needs an internal API that the member's Node version does not have. Run the executable or
            the image.
          runbook_url: docs/runbook.md#ver-node-internals

  - name: cairn-backup
    rules:
      # Remove this alert if you back up in another way.
      - alert: CairnBackupMissing
        expr: |
          count by (cluster, namespace, job) (cairn_device_full{job=~".*(cairn|etcd).*"})
          unless on (cluster, namespace, job)
          label_replace(up{job=~".*(cairn|etcd).*", job=~".*-backup"}, "job", "$1", "job", "(.*)-backup")
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.job }} has no backup that Prometheus scrapes.
          description: Run cairn backup with --listen-metrics, and scrape it in the job {{ $labels.job }}-backup.
          runbook_url: docs/runbook.md#backup-none

      - alert: CairnBackupDown
        expr: up{job=~".*(cairn|etcd).*", job=~".*-backup"} == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The backup {{ $labels.job }} is down.
          description: New writes are not backed up. Read the last line of its output.
          runbook_url: docs/runbook.md#backup-old

      # The age is infinite until the first full snapshot is stored.
      - alert: CairnBackupBehind
        expr: |
          cairn_backup_recovery_point_age_seconds{job=~".*(cairn|etcd).*"}
          - cairn_backup_flush_interval_seconds{job=~".*(cairn|etcd).*"}
          > 60
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: The backup {{ $labels.job }} is behind its cluster.
          description: A restore would lose the newest writes. The backup's /health endpoint reports the reason.
          runbook_url: docs/runbook.md#backup-old

      - alert: CairnBackupNotVerified
        expr: |
          (time() - cairn_backup_last_verified_timestamp_seconds{job=~".*(cairn|etcd).*"})
          / cairn_backup_verify_interval_seconds{job=~".*(cairn|etcd).*"}
          > 3
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: No test restore of {{ $labels.job }} has passed for three intervals.
          description: The backup may not be restorable, and old files are not deleted. Run cairn backup verify.
          runbook_url: docs/runbook.md#backup-broken

      - alert: CairnBackupFailing
        expr: cairn_backup_alarm{job=~".*(cairn|etcd).*", part!="accident"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The backup {{ $labels.job }} has the alarm "{{ $labels.part }}".
          description: The backup keeps retrying. Its /health endpoint and the ALARM lines of its output say what to do.
          runbook_url: docs/backup.md#when-something-goes-wrong

      - alert: CairnBackupSawAccident
        expr: cairn_backup_alarm{job=~".*(cairn|etcd).*", part="accident"} == 1
        labels:
          severity: critical
        annotations:
          summary: The backup {{ $labels.job }} has detected data loss in its cluster.
          description: >-
            The revision decreased, or most keys disappeared. cairn backup status prints the flags that restore the last
            good point.
          runbook_url: docs/backup.md#accidents-and-pins

      # The timeline is 0 while the backup starts.
      - alert: CairnBackupNewTimeline
        expr: |
          max by (cluster, namespace, job) (cairn_backup_timeline{job=~".*(cairn|etcd).*"})
          - min by (cluster, namespace, job) (
            min_over_time((cairn_backup_timeline{job=~".*(cairn|etcd).*"} > 0)[1h:10s])
          )
          > 0
        labels:
          severity: info
        annotations:
          summary: The backup {{ $labels.job }} has started a new timeline.
          description: >-
            That is expected after a restore. Otherwise some revisions cannot be restored, and the backup's output gives
            the reason.
          runbook_url: docs/backup.md#when-something-goes-wrong

  - name: cairn-journal
    rules:
      - alert: CairnJournalUnavailable
        expr: cairn_journal_available{job=~".*(cairn|etcd).*"} == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: The replica {{ $labels.instance }} of {{ $labels.job }} cannot use its database.
          description: >-
            Writes and linearizable reads time out. Do not restart the replica. cairn_journal_failing and cairn doctor
            name the reason.
          runbook_url: docs/runbook.md#replicas-on-postgresql

      - alert: CairnJournalStopped
        expr: cairn_journal_stopped{job=~".*(cairn|etcd).*"} == 1
        labels:
          severity: critical
        annotations:
          summary: The database of {{ $labels.job }} has lost acknowledged writes.
          description: >-
            No running replica could repair it, so the cluster has stopped. Keep every data directory, because it may
            be the newest copy, and run cairn journal status.
          runbook_url: docs/runbook.md#journal-lost-rows

      # Rows without entries are heartbeats, and no loss.
      - alert: CairnJournalRepaired
        expr: increase(cairn_journal_restored_entries_total{job=~".*(cairn|etcd).*"}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: The database of {{ $labels.job }} lost writes, and {{ $labels.instance }} appended them again.
          description: >-
            Nothing is lost, but a standby that lagged was promoted. Check its lag, and how the failover chooses it.
          runbook_url: docs/runbook.md#journal-repaired

      - alert: CairnJournalCutOff
        expr: |
          (
            cairn_journal_leader_reachable{job=~".*(cairn|etcd).*"}
            and cairn_journal_available{job=~".*(cairn|etcd).*"} == 1
          ) == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The replica {{ $labels.instance }} of {{ $labels.job }} reaches the database, but not the leader.
          description: Its writes and linearizable reads time out. Repair the network between the replicas.
          runbook_url: docs/runbook.md#journal-cut-off

      - alert: CairnJournalLagging
        expr: cairn_journal_lag_rows{job=~".*(cairn|etcd).*"} > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The replica {{ $labels.instance }} of {{ $labels.job }} is {{ $value | humanize }} rows behind.
          description: Its watches and serializable reads are delayed. Check its disk and CPU usage.
          runbook_url: docs/runbook.md#journal-lagging

      - alert: CairnJournalSlow
        expr: |
          histogram_quantile(0.5, sum by (cluster, namespace, job, instance, le) (
            rate(cairn_journal_append_duration_seconds_bucket{job=~".*(cairn|etcd).*"}[5m])
          )) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Commits of {{ $labels.job }} take {{ $value | humanizeDuration }}.
          description: >-
            Every write and linearizable read waits for a commit. Check the database, its standby and the network.
          runbook_url: docs/runbook.md#journal-slow

      # The log has more than 2 GiB, and more than six times the data.
      - alert: CairnJournalLogGrowing
        expr: |
          max by (cluster, namespace, job) (cairn_journal_table_bytes{job=~".*(cairn|etcd).*", table="log"})
          / clamp_min(
            6 * max by (cluster, namespace, job) (etcd_mvcc_db_total_size_in_bytes{job=~".*(cairn|etcd).*"}),
            2 * 1024 ^ 3
          )
          > 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: The log of {{ $labels.job }} in the database keeps growing.
          description: >-
            The log is not being trimmed, or a long-running transaction blocks vacuum. Run cairn journal status.
          runbook_url: docs/runbook.md#journal-not-trimmed

      - alert: CairnJournalSnapshotsFailing
        expr: increase(cairn_journal_snapshot_failures_total{job=~".*(cairn|etcd).*"}[15m]) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: The replica {{ $labels.instance }} of {{ $labels.job }} cannot save snapshots or trim the log.
          description: >-
            The log in the database grows, and new replicas start slowly. The replica's own log contains the error.
          runbook_url: docs/runbook.md#journal-not-trimmed
