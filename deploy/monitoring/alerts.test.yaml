# promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster raises nothing, not even while a node restarts
    interval: 1m
    input_series:
      - { series: 'up{job="kindred", instance="a"}', values: '1x200' }
      - { series: 'up{job="kindred", instance="b"}', values: '1x30 0x3 1x200' }
      - { series: 'kindred_ready{job="kindred", instance="a"}', values: '1x200' }
      - { series: 'kindred_ready{job="kindred", instance="b"}', values: '1x30 _x3 0 1x200' }
      - { series: 'kindred_node_state{job="kindred", instance="a", peer="b"}', values: '2x30 0x3 2x200' }
      - { series: 'process_start_time_seconds{job="kindred", instance="b"}', values: '0x30 _x3 1980x200' }
      - { series: 'process_start_time_seconds{job="other", instance="c"}', values: '0+60x200' }
      - { series: 'kindred_comparison_age_seconds{job="kindred", instance="a", peer="b"}', values: '5x200' }
      - { series: 'kindred_clock_skew_seconds{job="kindred", instance="a", peer="b"}', values: '0.01x200' }
      - { series: 'kindred_disk_free_bytes{job="kindred", instance="a"}', values: '60x200' }
      - { series: 'kindred_disk_size_bytes{job="kindred", instance="a"}', values: '100x200' }
      - { series: 'kindred_hints_bytes{job="kindred", instance="a", target="b"}', values: '0x30 9000000x3 0x200' }
      - { series: 'kindred_damaged_records_total{job="kindred", instance="a"}', values: '1x200' }
      - { series: 'kindred_tombstones{job="kindred", instance="a", state="overdue"}', values: '0x200' }
      - { series: 'kindred_tombstones{job="kindred", instance="a", state="indexed"}', values: '7x200' }
      - { series: 'kindred_requests_total{job="kindred", instance="a", code="OK"}', values: '0+6000x200' }
      # Missing buckets and conflicts are not cluster failures.
      - { series: 'kindred_requests_total{job="kindred", instance="a", code="FAILED_PRECONDITION"}', values: '0+600x200' }
      - { series: 'kindred_requests_total{job="kindred", instance="a", code="UNAVAILABLE"}', values: '0+1x200' }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[4h])', eval_time: 4h, exp_samples: [] }

  - name: no node serves all keys, or none answers
    interval: 1m
    input_series:
      - { series: 'kindred_ready{job="shop", instance="a"}', values: '0x10' }
      - { series: 'kindred_ready{job="shop", instance="b"}', values: '0x10' }
      - { series: 'up{job="kindred", instance="a"}', values: '0x10' }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="KindredUnavailable", job="shop"}', value: 1 }
          - { labels: '{alertname="KindredUnavailable", job="kindred"}', value: 1 }

  - name: one node is down, and another is cut off from some
    interval: 1m
    input_series:
      - { series: 'kindred_node_state{job="kindred", instance="a", peer="d"}', values: '0x10' }
      - { series: 'kindred_node_state{job="kindred", instance="b", peer="d"}', values: '0x10' }
      - { series: 'kindred_node_state{job="kindred", instance="a", peer="c"}', values: '0x10' }
      - { series: 'kindred_node_state{job="kindred", instance="b", peer="c"}', values: '2x10' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: [] }
      - expr: count by (alertname, peer) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="KindredNodeDown", peer="d"}', value: 1 }
          - { labels: '{alertname="KindredNodesDisagree", peer="c"}', value: 1 }

  - name: a node in trouble
    interval: 1m
    input_series:
      - { series: 'kindred_ready{job="kindred", instance="a"}', values: '1x30' }
      - { series: 'process_start_time_seconds{job="kindred", instance="a"}', values: '0x5 300x5 600x5 900x30' }
      - { series: 'kindred_requests_total{job="kindred", instance="a", code="OK"}', values: '0+900x30' }
      - { series: 'kindred_requests_total{job="kindred", instance="a", code="ABORTED"}', values: '0+100x30' }
      - { series: 'kindred_shed_total{job="kindred", instance="a", reason="NODE_OVERLOADED"}', values: '0+10x30' }
      - { series: 'kindred_disk_free_bytes{job="kindred", instance="a"}', values: '5x30' }
      - { series: 'kindred_disk_free_bytes{job="kindred", instance="b"}', values: '15x30' }
      - { series: 'kindred_disk_low{job="kindred", instance="a"}', values: '1x30' }
      - { series: 'kindred_disk_low{job="kindred", instance="b"}', values: '0x30' }
      - { series: 'kindred_disk_size_bytes{job="kindred", instance="a"}', values: '100x30' }
      - { series: 'kindred_disk_size_bytes{job="kindred", instance="b"}', values: '100x30' }
      - { series: 'kindred_damaged_records_total{job="kindred", instance="a"}', values: '0x10 3x30' }
      - { series: 'kindred_hints_bytes{job="kindred", instance="a", target="b"}', values: '500000000x30' }
      - { series: 'kindred_hints_bytes{job="kindred", instance="a", target="c"}', values: '500000000x30' }
      - { series: 'kindred_bucket_stored_bytes{job="kindred", instance="a", bucket="carts"}', values: '95x30' }
      - { series: 'kindred_bucket_stored_bytes_max{job="kindred", instance="a", bucket="carts"}', values: '100x30' }
      - { series: 'kindred_bucket_stored_bytes{job="kindred", instance="b", bucket="carts"}', values: '85x30' }
      - { series: 'kindred_bucket_stored_bytes_max{job="kindred", instance="b", bucket="carts"}', values: '100x30' }
      - { series: 'kindred_node_state{job="kindred", instance="a", peer="b"}', values: '2x30' }
      - { series: 'kindred_comparison_age_seconds{job="kindred", instance="a", peer="b"}', values: '0+60x30' }
      - { series: 'kindred_clock_skew_seconds{job="kindred", instance="a", peer="b"}', values: '-3x30' }
      - { series: 'kindred_disk_slow{job="kindred", instance="a"}', values: '1x30' }
      - { series: 'kindred_disk_slow{job="kindred", instance="b"}', values: '0x30' }
      - { series: 'kindred_peer_slow{job="kindred", instance="a", peer="b"}', values: '1x30' }
      - { series: 'kindred_certificate_remaining_seconds{job="kindred", instance="a", certificate="node"}', values: '518400x30' }
      - { series: 'kindred_certificate_remaining_seconds{job="kindred", instance="a", certificate="authority"}', values: '691200x30' }
      - { series: 'kindred_jwt_keys{job="kindred", instance="a"}', values: '0x30' }
      - { series: 'kindred_jwt_keys{job="kindred", instance="b"}', values: '2x30' }
      - { series: 'kindred_jwt_keys_age_seconds{job="kindred", instance="a"}', values: '1000x30' }
      - { series: 'kindred_jwt_keys_age_seconds{job="kindred", instance="b"}', values: '1000x30' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="KindredNodeRestarts", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredRequestsFail"}', value: 1 }
          - { labels: '{alertname="KindredOverloaded", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredDiskFillsUp", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredDiskFillsUp", instance="b"}', value: 1 }
          - { labels: '{alertname="KindredDiskAlmostFull", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredDiskRejectsData", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredDamagedRecords", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredHintsFillUp", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredBucketFillsUp", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredNotCompared", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredDiskSlow", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredNodeSlow"}', value: 1 }
          - { labels: '{alertname="KindredClocksDiffer", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredCertificateExpires", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredJwtKeysMissing", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredJwtKeysStale", instance="b"}', value: 1 }
    alert_rule_test:
      - alertname: KindredDiskAlmostFull
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: kindred, instance: a, severity: critical }
            exp_annotations:
              summary: Only 5% of the disk of a is free.
              description: The node rejects new data once only storage.reserve_bytes is free. Enlarge the disk now.

  - name: a machine whose shards are all in trouble raises each alert once
    interval: 1m
    input_series:
      - { series: 'kindred_ready{job="kindred", instance="a", shard="a-0"}', values: '1x30' }
      - { series: 'kindred_ready{job="kindred", instance="a", shard="a-1"}', values: '1x30' }
      - { series: 'process_start_time_seconds{job="kindred", instance="a", shard="a-0"}', values: '0x5 300x5 600x5 900x30' }
      - { series: 'process_start_time_seconds{job="kindred", instance="a", shard="a-1"}', values: '0x5 300x5 600x5 900x30' }
      - { series: 'kindred_shed_total{job="kindred", instance="a", shard="a-0", reason="NODE_OVERLOADED"}', values: '0+10x30' }
      - { series: 'kindred_shed_total{job="kindred", instance="a", shard="a-1", reason="NODE_OVERLOADED"}', values: '0+10x30' }
      - { series: 'kindred_disk_free_bytes{job="kindred", instance="a", shard="a-0"}', values: '15x30' }
      - { series: 'kindred_disk_free_bytes{job="kindred", instance="a", shard="a-1"}', values: '5x30' }
      - { series: 'kindred_disk_size_bytes{job="kindred", instance="a", shard="a-0"}', values: '100x30' }
      - { series: 'kindred_disk_size_bytes{job="kindred", instance="a", shard="a-1"}', values: '100x30' }
      - { series: 'kindred_disk_low{job="kindred", instance="a", shard="a-0"}', values: '1x30' }
      - { series: 'kindred_disk_low{job="kindred", instance="a", shard="a-1"}', values: '1x30' }
      - { series: 'kindred_disk_slow{job="kindred", instance="a", shard="a-0"}', values: '1x30' }
      - { series: 'kindred_disk_slow{job="kindred", instance="a", shard="a-1"}', values: '1x30' }
      - { series: 'kindred_damaged_records_total{job="kindred", instance="a", shard="a-0"}', values: '0x10 3x30' }
      - { series: 'kindred_damaged_records_total{job="kindred", instance="a", shard="a-1"}', values: '0x10 3x30' }
      - { series: 'kindred_hints_bytes{job="kindred", instance="a", shard="a-0", target="b-0"}', values: '450000000x30' }
      - { series: 'kindred_hints_bytes{job="kindred", instance="a", shard="a-1", target="b-0"}', values: '1x30' }
      - { series: 'kindred_bucket_stored_bytes{job="kindred", instance="a", shard="a-0", bucket="carts"}', values: '95x30' }
      - { series: 'kindred_bucket_stored_bytes{job="kindred", instance="a", shard="a-1", bucket="carts"}', values: '95x30' }
      - { series: 'kindred_bucket_stored_bytes_max{job="kindred", instance="a", shard="a-0", bucket="carts"}', values: '100x30' }
      - { series: 'kindred_bucket_stored_bytes_max{job="kindred", instance="a", shard="a-1", bucket="carts"}', values: '100x30' }
      - { series: 'kindred_peer_info{job="kindred", instance="a", shard="a-0", peer="b-0", peer_machine="b", shares_data="true"}', values: '1x30' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-0", peer="b-0"}', values: '2x30' }
      - { series: 'kindred_comparison_age_seconds{job="kindred", instance="a", shard="a-0", peer="b-0"}', values: '0+60x30' }
      - { series: 'kindred_clock_skew_seconds{job="kindred", instance="a", shard="a-0", peer="b-0"}', values: '-3x30' }
      - { series: 'kindred_peer_slow{job="kindred", instance="a", shard="a-0", peer="b-0"}', values: '1x30' }
      - { series: 'kindred_peer_info{job="kindred", instance="a", shard="a-1", peer="b-1", peer_machine="b", shares_data="true"}', values: '1x30' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-1", peer="b-1"}', values: '2x30' }
      - { series: 'kindred_comparison_age_seconds{job="kindred", instance="a", shard="a-1", peer="b-1"}', values: '0+60x30' }
      - { series: 'kindred_clock_skew_seconds{job="kindred", instance="a", shard="a-1", peer="b-1"}', values: '-3x30' }
      - { series: 'kindred_peer_slow{job="kindred", instance="a", shard="a-1", peer="b-1"}', values: '1x30' }
      - { series: 'kindred_region_lag_seconds{job="kindred", instance="a", shard="a-0", from="eu"}', values: '70x30' }
      - { series: 'kindred_region_lag_seconds{job="kindred", instance="a", shard="a-1", from="eu"}', values: '70x30' }
      - { series: 'kindred_certificate_remaining_seconds{job="kindred", instance="a", shard="a-0", certificate="node"}', values: '518400x30' }
      - { series: 'kindred_certificate_remaining_seconds{job="kindred", instance="a", shard="a-1", certificate="node"}', values: '518400x30' }
      - { series: 'kindred_jwt_keys{job="kindred", instance="a", shard="a-0"}', values: '0x30' }
      - { series: 'kindred_jwt_keys{job="kindred", instance="a", shard="a-1"}', values: '0x30' }
      - { series: 'kindred_jwt_keys{job="kindred", instance="b", shard="b-0"}', values: '2x30' }
      - { series: 'kindred_jwt_keys{job="kindred", instance="b", shard="b-1"}', values: '2x30' }
      - { series: 'kindred_jwt_keys_age_seconds{job="kindred", instance="b", shard="b-0"}', values: '1000x30' }
      - { series: 'kindred_jwt_keys_age_seconds{job="kindred", instance="b", shard="b-1"}', values: '1000x30' }
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="KindredNodeRestarts", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredOverloaded", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredDiskFillsUp", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredDiskAlmostFull", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredDiskRejectsData", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredDiskSlow", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredDamagedRecords", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredHintsFillUp", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredBucketFillsUp", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredRegionLags", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredCertificateExpires", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredJwtKeysMissing", instance="a"}', value: 1 }
          - { labels: '{alertname="KindredJwtKeysStale", instance="b"}', value: 1 }
          - { labels: '{alertname="KindredNotCompared", instance="a", peer="b"}', value: 1 }
          - { labels: '{alertname="KindredClocksDiffer", instance="a", peer="b"}', value: 1 }
          - { labels: '{alertname="KindredNodeSlow", peer="b"}', value: 1 }
    alert_rule_test:
      - alertname: KindredDiskAlmostFull
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: kindred, instance: a, severity: critical }
            exp_annotations:
              summary: 'Only 5% of the disk of a is free (shards: a-1).'
              description: The node rejects new data once only storage.reserve_bytes is free. Enlarge the disk now.
      - alertname: KindredDiskRejectsData
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: kindred, instance: a, severity: critical }
            exp_annotations:
              summary: 'a rejects new data because its disk is almost full (shards: a-0 a-1).'
              description: Enlarge the disk, delete keys or a bucket, or add a node. The node recovers automatically once it has space.

  - name: a machine, a single shard and a node with a name like a shard's are down, and another machine is cut off from some
    interval: 1m
    input_series:
      - { series: 'kindred_peer_info{job="kindred", instance="a", shard="a-0", peer="b-0", peer_machine="b", shares_data="true"}', values: '1x10' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-0", peer="b-0"}', values: '0x10' }
      - { series: 'kindred_peer_info{job="kindred", instance="a", shard="a-0", peer="b-1", peer_machine="b", shares_data="true"}', values: '1x10' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-0", peer="b-1"}', values: '0x10' }
      - { series: 'kindred_peer_info{job="kindred", instance="a", shard="a-0", peer="c-0", peer_machine="c", shares_data="true"}', values: '1x10' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-0", peer="c-0"}', values: '2x10' }
      - { series: 'kindred_peer_info{job="kindred", instance="a", shard="a-0", peer="c-1", peer_machine="c", shares_data="true"}', values: '1x10' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-0", peer="c-1"}', values: '0x10' }
      - { series: 'kindred_peer_info{job="kindred", instance="a", shard="a-0", peer="d-0", peer_machine="d", shares_data="true"}', values: '1x10' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-0", peer="d-0"}', values: '0x10' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-1", peer="d-0"}', values: '2x10' }
      - { series: 'kindred_peer_info{job="kindred", instance="a", shard="a-0", peer="d-1", peer_machine="d", shares_data="true"}', values: '1x10' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-0", peer="d-1"}', values: '2x10' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-1", peer="d-1"}', values: '0x10' }
      - { series: 'kindred_peer_info{job="kindred", instance="a", shard="a-0", peer="shop-1", peer_machine="shop-1", shares_data="true"}', values: '1x10' }
      - { series: 'kindred_node_state{job="kindred", instance="a", shard="a-0", peer="shop-1"}', values: '0x10' }
    promql_expr_test:
      - expr: count by (alertname, peer) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="KindredNodeDown", peer="b"}', value: 1 }
          - { labels: '{alertname="KindredNodeDown", peer="c"}', value: 1 }
          - { labels: '{alertname="KindredNodeDown", peer="shop-1"}', value: 1 }
          - { labels: '{alertname="KindredNodesDisagree", peer="d"}', value: 1 }

  - name: deletions wait for days
    interval: 4m
    input_series:
      - { series: 'kindred_tombstones{job="kindred", instance="a", state="overdue"}', values: '4x400' }
      - { series: 'kindred_tombstones{job="kindred", instance="b", shard="b-0", state="overdue"}', values: '4x400' }
      - { series: 'kindred_tombstones{job="kindred", instance="b", shard="b-1", state="overdue"}', values: '4x400' }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 23h, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 24h
        exp_samples:
          - { labels: '{alertname="KindredTombstonesOverdue"}', value: 2 }

  - name: a region is cut off, while a node that restarts soon proves its lag again
    interval: 1m
    input_series:
      - { series: 'kindred_region_lag_seconds{job="kindred", instance="u1", from="eu"}', values: '12x4 70+60x10' }
      - { series: 'kindred_region_lag_seconds{job="kindred", instance="u1", from="us"}', values: '12x15' }
      - { series: 'kindred_region_lag_seconds{job="kindred", instance="u2", from="eu"}', values: '12x4 Inf Inf Inf Inf' }
      - { series: 'kindred_region_lag_seconds{job="kindred", instance="u3", from="ap"}', values: '12x2 Inf 12x12' }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[5m])', eval_time: 5m, exp_samples: [] }
      - expr: count by (alertname, instance, from) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="KindredRegionLags", instance="u1", from="eu"}', value: 1 }
          - { labels: '{alertname="KindredRegionLags", instance="u2", from="eu"}', value: 1 }

  - name: hourly backups succeed, although one is missed and the scheduler restarts
    interval: 1m
    input_series:
      - { series: 'up{job="kindred-backup", instance="s"}', values: '1x30 0x2 1x200' }
      - { series: 'kindred_backup_interval_seconds{job="kindred-backup", instance="s"}', values: '3600x30 stale _x2 3600x200' }
      - { series: 'kindred_backup_last_success_timestamp_seconds{job="kindred-backup", instance="s"}', values: '0x30 stale _x2 0x90 7200x60 10800x60' }
      - { series: 'kindred_backup_check_failed{job="kindred-backup", instance="s"}', values: '0x230' }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[230m])', eval_time: 230m, exp_samples: [] }

  - name: hourly backups fail for three hours
    interval: 1m
    input_series:
      - { series: 'up{job="kindred-backup", instance="s"}', values: '1x200' }
      - { series: 'kindred_backup_interval_seconds{job="kindred-backup", instance="s"}', values: '3600x200' }
      - { series: 'kindred_backup_last_success_timestamp_seconds{job="kindred-backup", instance="s"}', values: '0x200' }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[150m])', eval_time: 150m, exp_samples: [] }
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - { labels: '{alertname="KindredBackupOld", job="kindred-backup"}', value: 1 }

  - name: healthy schedulers don't hide one that has no backup, or one that can't read its repository
    interval: 1m
    input_series:
      - { series: 'kindred_backup_interval_seconds{job="a", instance="shop"}', values: '60x20' }
      - { series: 'kindred_backup_last_success_timestamp_seconds{job="a", instance="shop"}', values: '0+60x20' }
      - { series: 'kindred_backup_interval_seconds{job="a", instance="billing"}', values: '60x20' }
      - { series: 'kindred_backup_last_success_timestamp_seconds{job="a", instance="billing"}', values: '0x20' }
      - { series: 'kindred_backup_interval_seconds{job="b", instance="shop"}', values: '60x20' }
      - { series: 'kindred_backup_last_success_timestamp_seconds{job="b", instance="shop"}', values: '0+60x20' }
      - { series: 'kindred_backup_interval_seconds{job="b", instance="billing"}', values: '60x20' }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="KindredBackupOld", job="a"}', value: 1 }
          - { labels: '{alertname="KindredBackupOld", job="b"}', value: 1 }

  - name: pruning fails after every backup, while another scheduler fails for only an hour
    interval: 1m
    input_series:
      - { series: 'kindred_backup_failures_total{job="a", instance="s"}', values: '0x59 1x59 2x59 3x59 4x59 5x59 6x59 7x60' }
      - { series: 'kindred_backup_failures_total{job="b", instance="s"}', values: '0+1x60 60x420' }
    promql_expr_test:
      - expr: count by (alertname, job) (count_over_time(ALERTS{alertstate="firing"}[8h]))
        eval_time: 8h
        exp_samples:
          - { labels: '{alertname="KindredBackupFails", job="a"}', value: 1 }

  - name: the scheduler has never started
    interval: 1m
    input_series:
      - { series: 'up{job="kindred-backup", instance="s"}', values: '0x20' }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[4m])', eval_time: 4m, exp_samples: [] }
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="KindredBackupOld", job="kindred-backup"}', value: 1 }

  - name: a cluster has grown from one machine with shards
    interval: 1m
    input_series:
      - { series: 'kindred_warning{job="kindred", instance="a", shard="0", kind="single-replica", subject="locks"}', values: '1x20' }
      - { series: 'kindred_warning{job="kindred", instance="b", kind="single-replica", subject="locks"}', values: '1x20' }
    promql_expr_test:
      - expr: count by (alertname, subject) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="KindredBucketHasOneReplica", subject="locks"}', value: 1 }

  - name: the scheduler disappears from a job with another name
    interval: 1m
    input_series:
      - { series: 'kindred_backup_interval_seconds{job="shop", instance="s"}', values: '3600x10 stale' }
      - { series: 'kindred_backup_last_success_timestamp_seconds{job="shop", instance="s"}', values: '0x10 stale' }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[15m])', eval_time: 15m, exp_samples: [] }
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - { labels: '{alertname="KindredBackupOld", job="shop"}', value: 1 }
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 6h
        exp_samples:
          - { labels: '{alertname="KindredBackupOld", job="shop"}', value: 1 }

  - name: the scheduler finds a corrupt backup
    interval: 1m
    input_series:
      - { series: 'kindred_backup_check_failed{job="kindred-backup", instance="s"}', values: '0x5 1x10' }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[5m])', eval_time: 5m, exp_samples: [] }
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="KindredBackupCheckFails", job="kindred-backup"}', value: 1 }
