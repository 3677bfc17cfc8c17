# promtool test rules alerts.test.yaml
# Each test has a time at which its alert is quiet, and one at which it fires for the faulty series and not for
# the healthy one.
rule_files:
  - alerts.yaml
evaluation_interval: 1m
tests:
  - name: only the backup and the jobs of other programs are left
    interval: 1m
    input_series:
      - series: up{job="cairn", instance="a"}
        values: 1x14 stale
      - series: up{job="cairn-backup", instance="a"}
        values: 1x60
      - series: up{job="node", instance="a"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 14m, alertname: CairnNotScraped, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 30m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnNotScraped", alertstate="firing"})
        exp_samples:
          - { labels: '{severity="warning"}', value: 1 }

  - name: a cluster is down beside a healthy one with the same job name, and a backup that is down
    interval: 1m
    input_series:
      - series: up{job="cairn", instance="a", namespace="one"}
        values: 1x9 0x50
      - series: up{job="cairn", instance="b", namespace="one"}
        values: 1x9 0x50
      - series: up{job="cairn", instance="c", namespace="two"}
        values: 0x60
      - series: up{job="cairn", instance="d", namespace="two"}
        values: 1x60
      - series: up{job="cairn-backup", instance="a"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 10m, alertname: CairnClusterDown, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 12m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnClusterDown", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", namespace="one", severity="critical"}', value: 1 }

  - name: all targets of a cluster vanish, while its backup and another cluster stay
    interval: 1m
    input_series:
      - series: up{job="cairn", instance="a", namespace="one"}
        values: 1x9 stale
      - series: up{job="cairn-backup", instance="b", namespace="one"}
        values: 1x60
      - series: up{job="cairn", instance="c", namespace="two"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 11m, alertname: CairnClusterGone, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 14m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnClusterGone", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", namespace="one", severity="critical"}', value: 1 }

  - name: one member crashes again and again, and another is upgraded
    interval: 1m
    input_series:
      - series: process_start_time_seconds{job="cairn", instance="a"}
        values: 1x9 2 stale _ 3 stale _ 4 stale _ 5
      - series: process_start_time_seconds{job="cairn", instance="b"}
        values: 1x9 2x20
    alert_rule_test:
      - { eval_time: 14m, alertname: CairnMemberRestarting, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 18m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnMemberRestarting", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: one member stays down, and another only restarts
    interval: 1m
    input_series:
      - series: up{job="cairn", instance="a"}
        values: 1x9 0x50
      - series: up{job="cairn", instance="b"}
        values: 1x9 1 1 1 0 0 1x40
      - series: up{job="cairn-backup", instance="a"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 12m, alertname: CairnMemberDown, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 14m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnMemberDown", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: a target vanishes, while another cluster has removed a member
    interval: 1m
    input_series:
      - series: etcd_network_known_peers{job="cairn", instance="a", Remote="1"}
        values: 1x60
      - series: etcd_network_known_peers{job="cairn", instance="a", Remote="2"}
        values: 1x60
      - series: up{job="cairn", instance="a"}
        values: 1x60
      - series: up{job="cairn", instance="b"}
        values: 1x9 stale
      - series: etcd_network_known_peers{job="etcd", instance="c", Remote="3"}
        values: 1x60
      - series: etcd_network_known_peers{job="etcd", instance="c", Remote="4"}
        values: 0x60
      - series: up{job="etcd", instance="c"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 12m, alertname: CairnMemberMissing, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 30m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnMemberMissing", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", severity="warning"}', value: 1 }

  - name: a member has no leader, and neither has a replica
    interval: 1m
    input_series:
      - series: etcd_server_has_leader{job="cairn", instance="a"}
        values: 1x9 0x50
      - series: etcd_server_has_leader{job="cairn", instance="b"}
        values: 0x60
      - series: cairn_journal_info{job="cairn", instance="b", durability="standby"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 10m, alertname: CairnNoLeader, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 12m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnNoLeader", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="critical"}', value: 1 }

  - name: one peer is cut off, and another was removed
    interval: 1m
    input_series:
      - series: etcd_network_active_peers{job="cairn", instance="a", Remote="2"}
        values: 1x9 0x50
      - series: etcd_network_known_peers{job="cairn", instance="a", Remote="2"}
        values: 1x60
      - series: etcd_network_active_peers{job="cairn", instance="a", Remote="3"}
        values: 0x60
      - series: etcd_network_known_peers{job="cairn", instance="a", Remote="3"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 12m, alertname: CairnPeerUnreachable, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 16m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnPeerUnreachable", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", Remote="2", severity="warning"}', value: 1 }

  - name: one cluster elects every minute, and another is restarted once
    interval: 1m
    input_series:
      - series: etcd_server_leader_changes_seen_total{job="cairn", instance="a"}
        values: 1x9 2+1x50
      - series: etcd_server_leader_changes_seen_total{job="etcd", instance="b"}
        values: 1x15 2 3 4x40
    alert_rule_test:
      - { eval_time: 10m, alertname: CairnLeaderFlapping, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 25m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnLeaderFlapping", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", severity="warning"}', value: 1 }

  - name: one learner stays, and another is promoted
    interval: 1m
    input_series:
      - series: etcd_server_is_learner{job="cairn", instance="a"}
        values: 1x70
      - series: etcd_server_is_learner{job="cairn", instance="b"}
        values: 1x30 0x40
    alert_rule_test:
      - { eval_time: 30m, alertname: CairnLearnerLeft, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 65m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnLearnerLeft", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: two members report one alarm, and a replica another
    interval: 1m
    input_series:
      - series: etcd_debugging_server_alarms{job="etcd", instance="c", alarm_type="CORRUPT", server_id="3"}
        values: 1x60
      - series: cairn_journal_info{job="etcd", instance="c"}
        values: 1x60
      - series: etcd_debugging_server_alarms{job="cairn", instance="a", alarm_type="CORRUPT", server_id="1"}
        values: 0x9 1x50
      - series: etcd_debugging_server_alarms{job="cairn", instance="b", alarm_type="CORRUPT", server_id="1"}
        values: 0x9 1x50
      - series: etcd_debugging_server_alarms{job="cairn", instance="a", alarm_type="NOSPACE", server_id="2"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnDataCorrupt, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 10m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnDataCorrupt", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", server_id="1", severity="critical"}', value: 1 }

  # The clock of a test starts at 0, so earlier times are negative.
  - name: one member repairs a file, and another did so more than a day ago
    interval: 1m
    input_series:
      - series: cairn_last_repair_timestamp_seconds{job="cairn", instance="a"}
        values: -999999x9 600x50
      - series: cairn_last_repair_timestamp_seconds{job="cairn", instance="b"}
        values: -86400x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnDataRepaired, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 10m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnDataRepaired", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: damage stays on one member, is repaired on another, and has cost values on a third
    interval: 1m
    input_series:
      - series: cairn_damaged_files{job="cairn", instance="a"}
        values: 1x60
      - series: cairn_lost_values{job="cairn", instance="a"}
        values: 0x60
      - series: cairn_damaged_files{job="cairn", instance="b"}
        values: 1x5 0x55
      - series: cairn_damaged_files{job="cairn", instance="c"}
        values: 1x60
      - series: cairn_lost_values{job="cairn", instance="c"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnDamageNotRepaired, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 11m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnDamageNotRepaired", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: one member loses values
    interval: 1m
    input_series:
      - series: cairn_lost_values{job="cairn", instance="a"}
        values: 0x9 1x50
      - series: cairn_lost_values{job="cairn", instance="b"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnValuesLost, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 10m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnValuesLost", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="critical"}', value: 1 }

  - name: scrubbers that have stopped, never finished, work, are off, and have just started
    interval: 1m
    input_series:
      - series: cairn_scrub_last_finished_timestamp_seconds{job="cairn", instance="a"}
        values: 60x90
      - series: cairn_scrub_interval_seconds{job="cairn", instance="a"}
        values: 600x90
      - series: cairn_scrub_last_finished_timestamp_seconds{job="cairn", instance="b"}
        values: 0x90
      - series: cairn_scrub_interval_seconds{job="cairn", instance="b"}
        values: 600x90
      - series: process_start_time_seconds{job="cairn", instance="b"}
        values: 60x90
      - series: cairn_scrub_last_finished_timestamp_seconds{job="cairn", instance="c"}
        values: 0+60x90
      - series: cairn_scrub_interval_seconds{job="cairn", instance="c"}
        values: 600x90
      - series: process_start_time_seconds{job="cairn", instance="c"}
        values: 0x90
      - series: cairn_scrub_last_finished_timestamp_seconds{job="cairn", instance="d"}
        values: 0x90
      - series: cairn_scrub_interval_seconds{job="cairn", instance="d"}
        values: 0x90
      - series: process_start_time_seconds{job="cairn", instance="d"}
        values: 0x90
      - series: cairn_scrub_last_finished_timestamp_seconds{job="cairn", instance="e"}
        values: 0x90
      - series: cairn_scrub_interval_seconds{job="cairn", instance="e"}
        values: 600x90
      - series: process_start_time_seconds{job="cairn", instance="e"}
        values: 0x74 4500x15
    alert_rule_test:
      - { eval_time: 74m, alertname: CairnScrubOverdue, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 85m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnScrubOverdue", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }
          - { labels: '{job="cairn", instance="b", severity="warning"}', value: 1 }

  - name: one member drops audit lines, and another did long ago
    interval: 1m
    input_series:
      - series: cairn_audit_dropped_lines_total{job="cairn", instance="a"}
        values: 0x20 7x10
      - series: cairn_audit_dropped_lines_total{job="cairn", instance="b"}
        values: 7x30
    alert_rule_test:
      - { eval_time: 19m, alertname: CairnAuditLinesDropped, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 25m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnAuditLinesDropped", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: the alarm stays in one cluster, and has cleared in another
    interval: 1m
    input_series:
      - series: etcd_debugging_server_alarms{job="cairn", instance="a", alarm_type="NOSPACE"}
        values: 0x9 1x50
      - series: etcd_debugging_server_alarms{job="etcd", instance="b", alarm_type="NOSPACE"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnNoSpace, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 12m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnNoSpace", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", severity="critical"}', value: 1 }

  - name: one cluster fills up, and another has no quota
    interval: 1m
    input_series:
      - series: etcd_mvcc_db_total_size_in_bytes{job="cairn", instance="a"}
        values: 79x9 81x50
      - series: etcd_server_quota_backend_bytes{job="cairn", instance="a"}
        values: 100x60
      - series: etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="b"}
        values: 500x60
      - series: etcd_server_quota_backend_bytes{job="etcd", instance="b"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 15m, alertname: CairnQuotaNearlyUsed, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 21m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnQuotaNearlyUsed", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", severity="warning"}', value: 1 }

  - name: a prefix fills its own quota, and a large one rests
    interval: 1m
    input_series:
      - series: cairn_prefix_fill_ratio{job="cairn", instance="a", prefix="/registry/events/"}
        values: 0.75x60
      - series: cairn_prefix_quota_used_bytes{job="cairn", instance="a", prefix="/tenant/"}
        values: 79x9 81x50
      - series: cairn_prefix_quota_bytes{job="cairn", instance="a", prefix="/tenant/"}
        values: 100x60
    alert_rule_test:
      - { eval_time: 14m, alertname: CairnPrefixFillsQuota, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 16m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnPrefixFillsQuota", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", prefix="/tenant/", severity="warning"}', value: 1 }

  - name: a small prefix grows beside a large one, until the database is nearly full
    interval: 1m
    input_series:
      - series: cairn_prefix_fill_ratio{job="cairn", instance="a", prefix="/registry/secrets/"}
        values: 0.55x60
      - series: cairn_prefix_growth_ratio{job="cairn", instance="a", prefix="/registry/configmaps/"}
        values: 0.1x60
      - series: etcd_mvcc_db_total_size_in_bytes{job="cairn", instance="a"}
        values: 69x9 71x50
      - series: etcd_server_quota_backend_bytes{job="cairn", instance="a"}
        values: 100x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnPrefixGrows, exp_alerts: [] }
      - { eval_time: 20m, alertname: CairnPrefixFillsQuota, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 20m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnPrefixGrows", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", prefix="/registry/configmaps/", severity="warning"}', value: 1 }

  - name: a member fills its memory quota
    interval: 1m
    input_series:
      - series: cairn_memory_quota_used_ratio{job="cairn", instance="a"}
        values: 0.79x9 0.81x50
    alert_rule_test:
      - { eval_time: 15m, alertname: CairnQuotaNearlyUsed, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 21m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnQuotaNearlyUsed", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", severity="warning"}', value: 1 }

  - name: a member is out of memory, while the others have room
    interval: 1m
    input_series:
      - series: cairn_memory_quota_used_ratio{job="cairn", instance="a"}
        values: 0.5x9 1.5x50
      - series: cairn_memory_needed_bytes{job="cairn", instance="a"}
        values: 0x9 300000000x50
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnOutOfMemory, exp_alerts: [] }
      - { eval_time: 30m, alertname: CairnQuotaNearlyUsed, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 12m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnOutOfMemory", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="critical"}', value: 1 }

  - name: one volume falls below a tenth of free space
    interval: 1m
    input_series:
      - series: cairn_volume_free_bytes{job="cairn", instance="a", directory="data"}
        values: 50x9 9x50
      - series: cairn_volume_size_bytes{job="cairn", instance="a", directory="data"}
        values: 100x60
      - series: cairn_volume_free_bytes{job="cairn", instance="b", directory="data"}
        values: 11x60
      - series: cairn_volume_size_bytes{job="cairn", instance="b", directory="data"}
        values: 100x60
    alert_rule_test:
      - { eval_time: 15m, alertname: CairnDiskNearlyFull, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 21m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnDiskNearlyFull", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", directory="data", severity="warning"}', value: 1 }

  - name: two certificates reach their last 21 days, and one of them is renewed
    interval: 1m
    input_series:
      - series: cairn_certificate_expiration_timestamp_seconds{job="cairn", instance="a", kind="certificate", path="m.crt"}
        values: 1815000x60
      - series: cairn_certificate_expiration_timestamp_seconds{job="cairn", instance="b", kind="certificate", path="m.crt"}
        values: 1815000x24 31536000x35
      - series: cairn_certificate_expiration_timestamp_seconds{job="cairn", instance="a", kind="ca", path="ca.crt"}
        values: 1728000x60
    alert_rule_test:
      - { eval_time: 15m, alertname: CairnCertificateExpiring, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 30m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnCertificateExpiring", alertstate="firing"})
        exp_samples:
          - {
              labels: '{job="cairn", instance="a", kind="certificate", path="m.crt", severity="warning"}',
              value: 1,
            }

  - name: a CA reaches its last 90 days, beside a certificate with 60
    interval: 1m
    input_series:
      - series: cairn_certificate_expiration_timestamp_seconds{job="cairn", instance="a", kind="ca", path="ca.crt"}
        values: 7776600x60
      - series: cairn_certificate_expiration_timestamp_seconds{job="cairn", instance="b", kind="ca", path="ca.crt"}
        values: 77760000x60
      - series: cairn_certificate_expiration_timestamp_seconds{job="cairn", instance="a", kind="certificate", path="m.crt"}
        values: 5184000x60
    alert_rule_test:
      - { eval_time: 15m, alertname: CairnCaExpiring, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 30m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnCaExpiring", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", kind="ca", path="ca.crt", severity="warning"}', value: 1 }

  - name: a CA reaches its last 3 days
    interval: 1m
    input_series:
      - series: cairn_certificate_expiration_timestamp_seconds{job="cairn", instance="a", kind="ca", path="ca.crt"}
        values: 259800x60
      - series: cairn_certificate_expiration_timestamp_seconds{job="cairn", instance="b", kind="certificate", path="m.crt"}
        values: 345600x60
    alert_rule_test:
      - { eval_time: 15m, alertname: CairnCertificateExpiryImminent, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 30m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnCertificateExpiryImminent", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", kind="ca", path="ca.crt", severity="critical"}', value: 1 }

  - name: one disk fills up
    interval: 1m
    input_series:
      - series: cairn_device_full{job="cairn", instance="a"}
        values: 0x9 1x50
      - series: cairn_device_full{job="cairn", instance="b"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnDiskFull, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 12m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnDiskFull", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="critical"}', value: 1 }

  - name: one disk hangs, and another pauses once
    interval: 1m
    input_series:
      - series: cairn_disk_stalled_seconds{job="cairn", instance="a"}
        values: 0x9 5+60x50
      - series: cairn_disk_stalled_seconds{job="cairn", instance="b"}
        values: 0x11 2 0x40
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnDiskStalled, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 12m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnDiskStalled", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="critical"}', value: 1 }

  - name: one member keeps lagging, one restarts, and one is only degraded
    interval: 1m
    input_series:
      - series: cairn_member_condition{job="cairn", instance="a", name="lagging"}
        values: 0x9 1x50
      - series: cairn_member_condition{job="cairn", instance="b", name="starting"}
        values: 0x7 1 1 0x40
      - series: cairn_member_condition{job="cairn", instance="c", name="degraded"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnMemberUnhealthy, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 16m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnMemberUnhealthy", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", name="lagging", severity="critical"}', value: 1 }

  - name: a member starts on a copy, and the operator ends the notice
    interval: 1m
    input_series:
      - series: cairn_member_condition{job="cairn", instance="a", name="restored"}
        values: 0x9 1x20 0x20
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnWritesDropped, exp_alerts: [] }
      - { eval_time: 20m, alertname: CairnMemberUnhealthy, exp_alerts: [] }
      - { eval_time: 40m, alertname: CairnWritesDropped, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 20m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnWritesDropped", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", name="restored", severity="warning"}', value: 1 }

  - name: one member stays degraded, and another recovers within a minute
    interval: 1m
    input_series:
      - series: cairn_member_degraded{job="cairn", instance="a", resource="disk"}
        values: 0x9 1x50
      - series: cairn_member_degraded{job="cairn", instance="b", resource="cpu"}
        values: 0x4 1 0x6 1 0x40
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnMemberDegraded, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 13m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnMemberDegraded", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", resource="disk", severity="warning"}', value: 1 }

  - name: one disk is slow
    interval: 1m
    input_series:
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="cairn", instance="a", le="0.008"}
        values: 0x60
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="cairn", instance="a", le="0.256"}
        values: 0+100x60
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="cairn", instance="a", le="+Inf"}
        values: 0+100x60
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="cairn", instance="b", le="0.008"}
        values: 0+100x60
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="cairn", instance="b", le="0.256"}
        values: 0+100x60
      - series: etcd_disk_wal_fsync_duration_seconds_bucket{job="cairn", instance="b", le="+Inf"}
        values: 0+100x60
    alert_rule_test:
      - { eval_time: 5m, alertname: CairnDiskSlow, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 15m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnDiskSlow", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: the links of one member are slow
    interval: 1m
    input_series:
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="cairn", instance="a", le="0.0128"}
        values: 0x60
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="cairn", instance="a", le="0.4096"}
        values: 0+100x60
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="cairn", instance="a", le="+Inf"}
        values: 0+100x60
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="cairn", instance="b", le="0.0128"}
        values: 0+100x60
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="cairn", instance="b", le="0.4096"}
        values: 0+100x60
      - series: etcd_network_peer_round_trip_time_seconds_bucket{job="cairn", instance="b", le="+Inf"}
        values: 0+100x60
    alert_rule_test:
      - { eval_time: 5m, alertname: CairnNetworkSlow, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 15m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnNetworkSlow", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: one member is starved
    interval: 1m
    input_series:
      - series: cairn_event_loop_delay_p99_seconds{job="cairn", instance="a"}
        values: 0.3x60
      - series: cairn_event_loop_delay_p99_seconds{job="cairn", instance="b"}
        values: 0.01x60
    alert_rule_test:
      - { eval_time: 5m, alertname: CairnProcessorStarved, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 15m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnProcessorStarved", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: writes fail all the time at one member, and once at another
    interval: 1m
    input_series:
      - series: etcd_server_proposals_failed_total{job="cairn", instance="a"}
        values: 0+60x60
      - series: etcd_server_proposals_failed_total{job="cairn", instance="b"}
        values: 0x9 500x50
    alert_rule_test:
      - { eval_time: 5m, alertname: CairnWritesFailing, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 15m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnWritesFailing", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: a small cluster fails beside a busy one whose watches end
    interval: 1m
    input_series:
      - series: grpc_server_handled_total{job="cairn", instance="a", grpc_type="unary", grpc_code="OK"}
        values: 0+90x60
      - series: grpc_server_handled_total{job="cairn", instance="a", grpc_type="unary", grpc_code="Unavailable"}
        values: 0+10x60
      - series: grpc_server_handled_total{job="etcd", instance="b", grpc_type="unary", grpc_code="OK"}
        values: 0+9000x60
      - series: grpc_server_handled_total{job="etcd", instance="b", grpc_type="unary", grpc_code="Unavailable"}
        values: 0x60
      - series: grpc_server_handled_total{job="etcd", instance="b", grpc_type="bidi_stream", grpc_code="Unavailable"}
        values: 0+9000x60
    alert_rule_test:
      - { eval_time: 5m, alertname: CairnRequestsFailing, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 15m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnRequestsFailing", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", severity="warning"}', value: 1 }

  - name: one member sheds load, and another refuses large messages
    interval: 1m
    input_series:
      - series: cairn_limit_exceeded_total{job="cairn", instance="a", limit="waiting-requests"}
        values: 0x9 5+5x50
      - series: cairn_limit_exceeded_total{job="cairn", instance="b", limit="message-size"}
        values: 0+5x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnOverloaded, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 20m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnOverloaded", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: watchers stay behind at one member, and catch up at another
    interval: 1m
    input_series:
      - series: etcd_debugging_mvcc_slow_watcher_total{job="cairn", instance="a"}
        values: 3x60
      - series: etcd_debugging_mvcc_slow_watcher_total{job="cairn", instance="b"}
        values: 50x9 0x50
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnWatchersSlow, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 16m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnWatchersSlow", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: one member nears its limit
    interval: 1m
    input_series:
      - series: os_fd_used{job="cairn", instance="a"}
        values: 100x9 900x50
      - series: os_fd_used{job="cairn", instance="b"}
        values: 100x60
      - series: os_fd_limit{job="cairn", instance="a"}
        values: 1024x60
      - series: os_fd_limit{job="cairn", instance="b"}
        values: 1024x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnFilesNearlyUsed, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 16m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnFilesNearlyUsed", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: one member has a new exception, and another an old one
    interval: 1m
    input_series:
      - series: cairn_connection_exceptions_total{job="cairn", instance="a"}
        values: 0x9 1x50
      - series: cairn_connection_exceptions_total{job="cairn", instance="b"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnConnectionException, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 11m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnConnectionException", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="info"}', value: 1 }

  - name: a member is restarted on a Node that lacks one internal
    interval: 1m
    input_series:
      - series: cairn_node_internal_missing{job="cairn", instance="a", feature="certificate-screening"}
        values: 0x9 1x10
      - series: cairn_node_internal_missing{job="cairn", instance="a", feature="tls-errors"}
        values: 0x20
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnProtectionOff, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 11m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnProtectionOff", alertstate="firing"})
        exp_samples:
          - {
              labels: '{job="cairn", instance="a", feature="certificate-screening", severity="warning"}',
              value: 1,
            }

  - name: the backup of one cluster vanishes, and that of another does not count for it
    interval: 1m
    input_series:
      - series: cairn_device_full{job="cairn", instance="a"}
        values: 0x60
      - series: up{job="cairn-backup", instance="a"}
        values: 1x9 stale
      - series: cairn_device_full{job="etcd", instance="b"}
        values: 0x60
      - series: up{job="etcd-backup", instance="a"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 35m, alertname: CairnBackupMissing, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 45m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnBackupMissing", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", severity="warning"}', value: 1 }

  - name: one backup stops
    interval: 1m
    input_series:
      - series: up{job="cairn-backup", instance="a"}
        values: 1x9 0x50
      - series: up{job="etcd-backup", instance="a"}
        values: 1x60
      - series: up{job="cairn", instance="a"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 12m, alertname: CairnBackupDown, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 16m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnBackupDown", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn-backup", instance="a", severity="critical"}', value: 1 }

  - name: one backup falls behind, and another flushes every five minutes
    interval: 1m
    input_series:
      - series: cairn_backup_recovery_point_age_seconds{job="cairn-backup", instance="a"}
        values: 1x9 100+60x50
      - series: cairn_backup_recovery_point_age_seconds{job="etcd-backup", instance="a"}
        values: 290x60
      - series: cairn_backup_flush_interval_seconds{job="cairn-backup", instance="a"}
        values: 2x60
      - series: cairn_backup_flush_interval_seconds{job="etcd-backup", instance="a"}
        values: 300x60
    alert_rule_test:
      - { eval_time: 15m, alertname: CairnBackupBehind, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 21m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnBackupBehind", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn-backup", instance="a", severity="critical"}', value: 1 }

  - name: test restores stop in one backup, and are rare in another
    interval: 1m
    input_series:
      - series: cairn_backup_last_verified_timestamp_seconds{job="cairn-backup", instance="a"}
        values: 0x70
      - series: cairn_backup_last_verified_timestamp_seconds{job="etcd-backup", instance="a"}
        values: 0x70
      - series: cairn_backup_verify_interval_seconds{job="cairn-backup", instance="a"}
        values: 600x70
      - series: cairn_backup_verify_interval_seconds{job="etcd-backup", instance="a"}
        values: 86400x70
    alert_rule_test:
      - { eval_time: 55m, alertname: CairnBackupNotVerified, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 65m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnBackupNotVerified", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn-backup", instance="a", severity="warning"}', value: 1 }

  - name: the store fails
    interval: 1m
    input_series:
      - series: cairn_backup_alarm{job="cairn-backup", instance="a", part="store"}
        values: 0x9 1x50
      - series: cairn_backup_alarm{job="etcd-backup", instance="a", part="store"}
        values: 0x60
      - series: cairn_backup_alarm{job="cairn-backup", instance="a", part="accident"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 12m, alertname: CairnBackupFailing, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 16m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnBackupFailing", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn-backup", instance="a", part="store", severity="warning"}', value: 1 }

  - name: a point is pinned
    interval: 1m
    input_series:
      - series: cairn_backup_alarm{job="cairn-backup", instance="a", part="accident"}
        values: 0x9 1x50
      - series: cairn_backup_alarm{job="etcd-backup", instance="a", part="accident"}
        values: 0x60
      - series: cairn_backup_alarm{job="cairn-backup", instance="a", part="store"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnBackupSawAccident, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 10m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnBackupSawAccident", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn-backup", instance="a", part="accident", severity="critical"}', value: 1 }

  - name: one backup begins a timeline, and another only restarts
    interval: 1m
    input_series:
      - series: cairn_backup_timeline{job="cairn-backup", instance="a"}
        values: 1x9 2x50
      - series: cairn_backup_timeline{job="etcd-backup", instance="a"}
        values: 0 3x5 0 3x50
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnBackupNewTimeline, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 11m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnBackupNewTimeline", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn-backup", severity="info"}', value: 1 }

  - name: one replica loses the database
    interval: 1m
    input_series:
      - series: cairn_journal_available{job="cairn", instance="a"}
        values: 1x9 0x50
      - series: cairn_journal_available{job="cairn", instance="b"}
        values: 1x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnJournalUnavailable, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 11m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnJournalUnavailable", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="critical"}', value: 1 }

  - name: one replica stops
    interval: 1m
    input_series:
      - series: cairn_journal_stopped{job="cairn", instance="a"}
        values: 0x9 1x50
      - series: cairn_journal_stopped{job="cairn", instance="b"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnJournalStopped, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 10m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnJournalStopped", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="critical"}', value: 1 }

  - name: one replica repairs the database
    interval: 1m
    input_series:
      - series: cairn_journal_restored_entries_total{job="cairn", instance="a"}
        values: 0x9 7x80
      - series: cairn_journal_restored_entries_total{job="cairn", instance="b"}
        values: 0x90
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnJournalRepaired, exp_alerts: [] }
      - { eval_time: 75m, alertname: CairnJournalRepaired, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 11m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnJournalRepaired", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: one replica is cut off, and another has no database
    interval: 1m
    input_series:
      - series: cairn_journal_leader_reachable{job="cairn", instance="a"}
        values: 1x9 0x50
      - series: cairn_journal_leader_reachable{job="cairn", instance="b"}
        values: 0x60
      - series: cairn_journal_available{job="cairn", instance="a"}
        values: 1x60
      - series: cairn_journal_available{job="cairn", instance="b"}
        values: 0x60
    alert_rule_test:
      - { eval_time: 9m, alertname: CairnJournalCutOff, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 12m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnJournalCutOff", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: one replica stays behind, and another catches up
    interval: 1m
    input_series:
      - series: cairn_journal_lag_rows{job="cairn", instance="a"}
        values: 5000x60
      - series: cairn_journal_lag_rows{job="cairn", instance="b"}
        values: 5000x3 0x50
    alert_rule_test:
      - { eval_time: 3m, alertname: CairnJournalLagging, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 6m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnJournalLagging", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: the commits of one replica are slow
    interval: 1m
    input_series:
      - series: cairn_journal_append_duration_seconds_bucket{job="cairn", instance="a", le="0.008"}
        values: 0x60
      - series: cairn_journal_append_duration_seconds_bucket{job="cairn", instance="a", le="0.256"}
        values: 0+100x60
      - series: cairn_journal_append_duration_seconds_bucket{job="cairn", instance="a", le="+Inf"}
        values: 0+100x60
      - series: cairn_journal_append_duration_seconds_bucket{job="cairn", instance="b", le="0.008"}
        values: 0+100x60
      - series: cairn_journal_append_duration_seconds_bucket{job="cairn", instance="b", le="0.256"}
        values: 0+100x60
      - series: cairn_journal_append_duration_seconds_bucket{job="cairn", instance="b", le="+Inf"}
        values: 0+100x60
    alert_rule_test:
      - { eval_time: 5m, alertname: CairnJournalSlow, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 15m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnJournalSlow", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }

  - name: a large log belongs to little data in one cluster, and to much in another
    interval: 1m
    input_series:
      - series: cairn_journal_table_bytes{job="cairn", instance="a", table="log"}
        values: 1e9x9 3e9x50
      - series: etcd_mvcc_db_total_size_in_bytes{job="cairn", instance="a"}
        values: 1e6x60
      - series: cairn_journal_table_bytes{job="etcd", instance="b", table="log"}
        values: 3e9x60
      - series: etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="b"}
        values: 1e9x60
    alert_rule_test:
      - { eval_time: 35m, alertname: CairnJournalLogGrowing, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 41m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnJournalLogGrowing", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", severity="warning"}', value: 1 }

  - name: snapshots fail all the time at one replica, and once at another
    interval: 1m
    input_series:
      - series: cairn_journal_snapshot_failures_total{job="cairn", instance="a"}
        values: 0+1x60
      - series: cairn_journal_snapshot_failures_total{job="cairn", instance="b"}
        values: 0x29 1x30
    alert_rule_test:
      - { eval_time: 20m, alertname: CairnJournalSnapshotsFailing, exp_alerts: [] }
    promql_expr_test:
      - eval_time: 35m
        expr: sum without (alertname, alertstate) (ALERTS{alertname="CairnJournalSnapshotsFailing", alertstate="firing"})
        exp_samples:
          - { labels: '{job="cairn", instance="a", severity="warning"}', value: 1 }
