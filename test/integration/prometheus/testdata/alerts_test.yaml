# The tests of the alerts in contrib/prom, for `promtool test rules`. No alert fires in the first test. One
# alert fires in each of the others.
rule_files: [../../../../contrib/prom/alerts.yaml]
evaluation_interval: 30s
tests:
  - name: healthy cluster
    interval: 30s
    input_series:
      - {series: 'shoal_decisions_total{job="shoal", instance="1", replica="a", rule="api", path="local", outcome="allowed"}', values: '0+1000x40'}
      - {series: 'shoal_decisions_total{job="shoal", instance="1", replica="a", rule="api", path="policy", outcome="allowed"}', values: '0+1x40'}
      - {series: 'shoal_peer_reachable{job="shoal", instance="1", replica="a", peer="b"}', values: '1x40'}
      - {series: 'shoal_uptime_seconds{job="shoal", instance="1", replica="a"}', values: '0+30x40'}
      - {series: 'shoal_table_hash{job="shoal", instance="1", replica="a"}', values: '7x40'}
      - {series: 'shoal_table_hash{job="shoal", instance="2", replica="b"}', values: '7x40'}
      - {series: 'shoal_ready{job="shoal", instance="1", replica="a"}', values: '1x40'}
      - {series: 'shoal_partitions{job="shoal", instance="1", replica="a", state="owned"}', values: '341x40'}
      - {series: 'shoal_partitions{job="shoal", instance="1", replica="a", state="sending"}', values: '0x40'}
      - {series: 'shoal_partitions_forced_total{job="shoal", instance="1", replica="a"}', values: '3x40'}
      - {series: 'shoal_partitions_merged_total{job="shoal", instance="1", replica="a"}', values: '3x40'}
      - {series: 'shoal_tokens_forgiven_total{job="shoal", instance="1", replica="a"}', values: '3x40'}
      - {series: 'shoal_copy_lag_seconds{job="shoal", instance="1", replica="a"}', values: '0.1x40'}
      - {series: 'shoal_forwarding_seconds_bucket{job="shoal", instance="1", replica="a", le="0.001"}', values: '0+99x40'}
      - {series: 'shoal_forwarding_seconds_bucket{job="shoal", instance="1", replica="a", le="+Inf"}', values: '0+99x40'}
      - {series: 'shoal_queue_full_total{job="shoal", instance="1", replica="a"}', values: '5x40'}
      - {series: 'shoal_gossip_health{job="shoal", instance="1", replica="a"}', values: '1x40'}
      - {series: 'shoal_buckets_shared_decisions_total{job="shoal", instance="1", replica="a", store="keys"}', values: '5x40'}
      - {series: 'shoal_panics_total{job="shoal", instance="1", replica="a"}', values: '1x40'}
      - {series: 'shoal_certificate_expiry_seconds{job="shoal", instance="1", replica="a"}', values: '1000000000x40'}
      - {series: 'shoal_snapshots_errors_total{job="shoal", instance="1", replica="a"}', values: '5x40'}
      - {series: 'shoal_snapshots_unsaved_seconds{job="shoal", instance="1", replica="a"}', values: '6x40'}
      - {series: 'shoal_members{job="shoal", instance="1", replica="a"}', values: '2x40'}
      - {series: 'shoal_members{job="shoal", instance="2", replica="b"}', values: '2x40'}
      - {series: 'shoal_members{job="single", instance="1", replica="a"}', values: '1x40'}
      - {series: 'shoal_partitions_lost_total{job="shoal", instance="1", replica="a"}', values: '3x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: []}
  - name: a tenth of the decisions is degraded
    interval: 30s
    input_series:
      - {series: 'shoal_decisions_total{job="shoal", instance="1", replica="a", path="local"}', values: '0+900x40'}
      - {series: 'shoal_decisions_total{job="shoal", instance="1", replica="a", path="standby"}', values: '0+100x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalDegraded", severity="page"}', value: 1}]}
  - name: an unreachable member
    interval: 30s
    input_series:
      - {series: 'shoal_peer_reachable{job="shoal", instance="1", replica="a", peer="b"}', values: '0x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalMemberUnreachable", severity="ticket"}', value: 1}]}
  - name: a lost member
    interval: 30s
    input_series:
      - {series: 'shoal_members_lost{job="shoal", instance="1", replica="a"}', values: '1x40'}
      - {series: 'shoal_link_missing{job="shoal", instance="1", replica="a", link="10.0.0.1:7946 10.0.0.2:7946"}', values: '1x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalMemberLost", severity="ticket"}', value: 1}]}
  - name: a split
    interval: 30s
    input_series:
      - {series: 'shoal_link_missing{job="shoal", instance="1", replica="a", link="10.0.0.1:7946 10.0.0.2:7946"}', values: '1x40'}
      - {series: 'shoal_link_missing{job="shoal", instance="2", replica="b", link="10.0.0.1:7946 10.0.0.2:7946"}', values: '1x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalSplit", severity="page"}', value: 1}]}
  - name: a split without the label replica
    interval: 30s
    input_series:
      - {series: 'shoal_link_missing{job="shoal", instance="1", link="10.0.0.1:7946 10.0.0.2:7946"}', values: '1x40'}
      - {series: 'shoal_link_missing{job="shoal", instance="2", link="10.0.0.1:7946 10.0.0.2:7946"}', values: '1x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalSplit", severity="page"}', value: 1}]}
  - name: a split with the same label replica everywhere
    interval: 30s
    input_series:
      - {series: 'shoal_link_missing{job="shoal", instance="1", replica="a", link="10.0.0.1:7946 10.0.0.2:7946"}', values: '1x40'}
      - {series: 'shoal_link_missing{job="shoal", instance="2", replica="a", link="10.0.0.1:7946 10.0.0.2:7946"}', values: '1x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalSplit", severity="page"}', value: 1}]}
  - name: a split behind one scrape target
    interval: 30s
    input_series:
      - {series: 'shoal_link_missing{job="shoal", instance="1", replica="a", link="10.0.0.1:7946 10.0.0.2:7946"}', values: '1x40'}
      - {series: 'shoal_link_missing{job="shoal", instance="1", replica="b", link="10.0.0.1:7946 10.0.0.2:7946"}', values: '1x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalSplit", severity="page"}', value: 1}]}
  - name: a plan stays off
    interval: 30s
    input_series:
      - {series: 'shoal_decisions_total{job="shoal", instance="1", replica="a", rule="api@gold", path="off"}', values: '0+1x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalRuleOff", severity="page"}', value: 1}]}
  - name: the rules don't load
    interval: 30s
    input_series:
      - {series: 'shoal_rules_failing{job="shoal", instance="1", replica="a"}', values: '1x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalRulesFailing", severity="page"}', value: 1}]}
  - name: two views
    interval: 30s
    input_series:
      - {series: 'shoal_members_disagreeing{job="shoal", instance="1", replica="a"}', values: '1x40'}
      - {series: 'shoal_members{job="shoal", instance="1", replica="a"}', values: '3x40'}
      - {series: 'shoal_table_hash{job="shoal", instance="1", replica="a"}', values: '7x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalViewsDiffer", severity="ticket"}', value: 1}]}
  - name: not ready
    interval: 30s
    input_series:
      - {series: 'shoal_ready{job="shoal", instance="1", replica="a"}', values: '0x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalNotReady", severity="page"}', value: 1}]}
  - name: partitions don't move
    interval: 30s
    input_series:
      - {series: 'shoal_partitions{job="shoal", instance="1", replica="a", state="uncertain"}', values: '9x40'}
      - {series: 'shoal_table_hash{job="shoal", instance="1", replica="a"}', values: '7x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalPartitionsStuck", severity="ticket"}', value: 1}]}
  - name: partitions of a silent member
    interval: 30s
    input_series:
      - {series: 'shoal_partitions_forced_total{job="shoal", instance="1", replica="a"}', values: '0x30 9x10'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalForcedTakeOver", severity="ticket"}', value: 1}]}
  - name: two owners
    interval: 30s
    input_series:
      - {series: 'shoal_partitions_merged_total{job="shoal", instance="1", replica="a"}', values: '0x30 9x10'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalPartitionsMerged", severity="ticket"}', value: 1}]}
  - name: tokens are not charged
    interval: 30s
    input_series:
      - {series: 'shoal_tokens_forgiven_total{job="shoal", instance="1", replica="a"}', values: '0x30 9x10'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalTokensForgiven", severity="ticket"}', value: 1}]}
  - name: a certificate that expires in a day
    interval: 30s
    input_series:
      - {series: 'shoal_certificate_expiry_seconds{job="shoal", instance="1", replica="a"}', values: '86400x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalCertificateExpires", severity="ticket"}', value: 1}]}
  - name: counts are lost
    interval: 30s
    input_series:
      - {series: 'shoal_partitions_lost_total{job="shoal", instance="1", replica="a"}', values: '0x35 400x5'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalPartitionsLost", severity="page"}', value: 1}]}
  - name: unreadable items before the first scrape
    interval: 30s
    input_series:
      - {series: 'shoal_items_unreadable_total{job="shoal", instance="1", replica="a"}', values: '_x35 9x5'}
      - {series: 'shoal_uptime_seconds{job="shoal", instance="1", replica="a"}', values: '_x35 20+30x5'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalItemsUnreadable", severity="page"}', value: 1}]}
  - name: each start finds the same unusable snapshots
    interval: 30s
    input_series:
      - {series: 'shoal_snapshots_unusable_total{job="shoal", instance="1", replica="a"}', values: '16x40'}
      - {series: 'shoal_uptime_seconds{job="shoal", instance="1", replica="a"}', values: '20+30x34 20+30x5'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalSnapshotsUnusable", severity="page"}', value: 1}]}
  - name: a replica counts alone
    interval: 30s
    input_series:
      - {series: 'shoal_members{job="shoal", instance="1", replica="a"}', values: '2x40'}
      - {series: 'shoal_members{job="shoal", instance="2", replica="b"}', values: '2x40'}
      - {series: 'shoal_members{job="shoal", instance="3", replica="c"}', values: '1x40'}
      - {series: 'shoal_join_failing{job="shoal", instance="3", replica="c"}', values: '1x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalCountsAlone", severity="page"}', value: 1}]}
  - name: snapshots can't be saved
    interval: 30s
    input_series:
      - {series: 'shoal_snapshots_unsaved_seconds{job="shoal", instance="1", replica="a"}', values: '0+30x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalSnapshotsUnsaved", severity="page"}', value: 1}]}
  - name: the storage has errors
    interval: 30s
    input_series:
      - {series: 'shoal_snapshots_errors_total{job="shoal", instance="1", replica="a"}', values: '0+1x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalSnapshotErrors", severity="ticket"}', value: 1}]}
  - name: old copies
    interval: 30s
    input_series:
      - {series: 'shoal_copy_lag_seconds{job="shoal", instance="1", replica="a"}', values: '9x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalCopyLag", severity="ticket"}', value: 1}]}
  - name: slow forwarding
    interval: 30s
    input_series:
      - {series: 'shoal_forwarding_seconds_bucket{job="shoal", instance="1", replica="a", le="0.1"}', values: '0+50x40'}
      - {series: 'shoal_forwarding_seconds_bucket{job="shoal", instance="1", replica="a", le="0.25"}', values: '0+100x40'}
      - {series: 'shoal_forwarding_seconds_bucket{job="shoal", instance="1", replica="a", le="+Inf"}', values: '0+100x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalSlowForwarding", severity="ticket"}', value: 1}]}
  - name: full queue
    interval: 30s
    input_series:
      - {series: 'shoal_queue_full_total{job="shoal", instance="1", replica="a"}', values: '0+30x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalQueueFull", severity="page"}', value: 1}]}
  - name: slow gossip
    interval: 30s
    input_series:
      - {series: 'shoal_gossip_health{job="shoal", instance="1", replica="a"}', values: '4x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalGossipUnhealthy", severity="ticket"}', value: 1}]}
  - name: full memory
    interval: 30s
    input_series:
      - {series: 'shoal_buckets_shared_decisions_total{job="shoal", instance="1", replica="a", store="keys"}', values: '0+30x40'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalMemoryFull", severity="ticket"}', value: 1}]}
  - name: panic
    interval: 30s
    input_series:
      - {series: 'shoal_panics_total{job="shoal", instance="1", replica="a"}', values: '0x30 1x10'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})', exp_samples: [{labels: '{alertname="ShoalPanics", severity="ticket"}', value: 1}]}
