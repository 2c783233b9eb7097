# Alerts for Prometheus. The scrape jobs are called "kindred" and "kindred-backup". `promtool test rules alerts.test.yaml` tests them.
# An alert fires once for a machine, however many of its shards are affected. Its `peer` label also names a machine.
groups:
  - name: kindred
    rules:
      # The machine of each peer. In a cluster without shards, that is the peer itself.
      - record: job_peer:kindred_peer_machine:info
        expr: >-
          topk by (job, peer) (1, group by (job, peer, peer_machine) (kindred_peer_info))
          or on (job, peer) label_replace(group by (job, peer) (kindred_node_state), "peer_machine", "$1", "peer", "(.+)")

      - alert: KindredUnavailable
        expr: max by (job) (kindred_ready) == 0 or max by (job) (up{job="kindred"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No node of {{ $labels.job }} can serve all keys.
          description: >-
            Some keys lack a quorum of replicas, or no node responds. `kindred status` and /readyz?strict show which nodes are missing.
            Bring one of them back, and don't restart the others.

      - alert: KindredNodeDown
        expr: >-
          label_replace(max without (shard, peer) (
            (max by (job, peer) (kindred_node_state) == 0)
            * on (job, peer) group_left (peer_machine) job_peer:kindred_peer_machine:info
          ), "peer", "$1", "peer_machine", "(.+)")
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: No other node can reach {{ $labels.peer }} of {{ $labels.job }}, or one of its shards.
          description: >-
            Each of the node's keys has one replica fewer. Check its log and exit code, fix the cause, and restart it. If it is running,
            its log says why the other nodes reject it. If only some shards are down, restart their machine.
            See docs/operating/troubleshooting.md.

      - alert: KindredNodesDisagree
        expr: >-
          label_replace(max without (shard, peer) (
            (max by (job, peer) (kindred_node_state) == 2 and min by (job, peer) (kindred_node_state) == 0)
            * on (job, peer) group_left (peer_machine) job_peer:kindred_peer_machine:info
          ), "peer", "$1", "peer_machine", "(.+)")
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Only some nodes of {{ $labels.job }} can reach {{ $labels.peer }}.
          description: >-
            The network between some nodes is broken. The second table of `kindred status` shows which ones. Fix the network, and don't
            restart the nodes.

      - alert: KindredNodeRestarts
        expr: max without (shard) (changes(process_start_time_seconds[1h])) > 2 and on (job, instance) kindred_ready
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times within an hour."
          description: >-
            Look for the last `fatal` line before each start in the node's log, and check whether the kernel killed it for lack of
            memory. Each crash makes the vector clocks of keys slightly longer.

      - alert: KindredRequestsFail
        expr: >-
          sum by (job) (rate(kindred_requests_total{code=~"UNAVAILABLE|DEADLINE_EXCEEDED|ABORTED|INTERNAL"}[5m]))
          / sum by (job) (rate(kindred_requests_total[5m])) > 0.01
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail."
          description: >-
            The `reason` label of kindred_requests_total names the cause. For NOT_ENOUGH_REPLICAS, bring the missing nodes back. For
            QUORUM_TIMEOUT, look for a slow disk, machine or network. See docs/operating/troubleshooting.md.

      - alert: KindredOverloaded
        expr: sum by (job, instance) (rate(kindred_shed_total{reason="NODE_OVERLOADED"}[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is overloaded and rejects requests."
          description: >-
            If the node's CPU is busy, spread the clients over all nodes or send fewer requests. Otherwise, check
            kindred_wal_fsync_seconds for a slow disk.

      - alert: KindredDiskFillsUp
        expr: min without (shard) (kindred_disk_free_bytes / kindred_disk_size_bytes) < 0.2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            Only {{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free
            {{- with printf "kindred_disk_free_bytes{job=%q, instance=%q, shard!=''} / kindred_disk_size_bytes < 0.2"
            $labels.job $labels.instance | query | sortByLabel "shard" }} (shards:{{ range . }} {{ .Labels.shard }}{{ end }}){{ end }}.
          description: >-
            Enlarge the disk or delete data. The store needs free space for compaction, and a full node rejects new data. The other
            nodes are probably almost as full.

      - alert: KindredDiskAlmostFull
        expr: min without (shard) (kindred_disk_free_bytes / kindred_disk_size_bytes) < 0.1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            Only {{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free
            {{- with printf "kindred_disk_free_bytes{job=%q, instance=%q, shard!=''} / kindred_disk_size_bytes < 0.1"
            $labels.job $labels.instance | query | sortByLabel "shard" }} (shards:{{ range . }} {{ .Labels.shard }}{{ end }}){{ end }}.
          description: >-
            The node rejects new data once only storage.reserve_bytes is free. Enlarge the disk now.

      - alert: KindredDiskRejectsData
        expr: max without (shard) (kindred_disk_low) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} rejects new data because its disk is almost full
            {{- with printf "kindred_disk_low{job=%q, instance=%q, shard!=''} > 0"
            $labels.job $labels.instance | query | sortByLabel "shard" }} (shards:{{ range . }} {{ .Labels.shard }}{{ end }}){{ end }}.
          description: >-
            Enlarge the disk, delete keys or a bucket, or add a node. The node recovers automatically once it has space.

      - alert: KindredDamagedRecords
        expr: sum without (shard) (increase(kindred_damaged_records_total[1h])) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} has read corrupt records from its disk
            {{- with printf "increase(kindred_damaged_records_total{job=%q, instance=%q, shard!=''}[1h]) > 0"
            $labels.job $labels.instance | query | sortByLabel "shard" }} (shards:{{ range . }} {{ .Labels.shard }}{{ end }}){{ end }}.
          description: >-
            Kindred repairs the records from the other replicas. If there are more than a few, replace the disk as described in
            docs/operating/disaster-recovery.md.

      - alert: KindredHintsFillUp
        # 80% of the default hints.bytes_max, which a machine's shards divide equally. If you change that setting, replace 1073741824
        # with its value times the number of shards.
        expr: >-
          max by (job, instance) (sum by (job, instance, shard) (kindred_hints_bytes))
          * count by (job, instance) (kindred_ready) > 0.8 * 1073741824
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is running out of space for hints."
          description: >-
            Bring back the nodes in the `target` label of kindred_hints_bytes, or raise hints.bytes_max if the disk has room. At the
            limit, the node drops hints and rejects writes that use ANY or sloppy handoff.

      - alert: KindredBucketFillsUp
        expr: max without (shard) (kindred_bucket_stored_bytes > 0.9 * kindred_bucket_stored_bytes_max)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The bucket {{ $labels.bucket }} has almost reached its quota."
          description: >-
            When it is full, writes that make a key larger are refused. Delete keys, or raise the quota with
            `kindred access quota {{ $labels.bucket }} --stored-bytes`.

      - alert: KindredNotCompared
        expr: >-
          label_replace(max without (shard, peer) (
            (kindred_comparison_age_seconds > 600 and on (job, instance, shard, peer) kindred_node_state == 2)
            * on (job, peer) group_left (peer_machine) job_peer:kindred_peer_machine:info
          ), "peer", "$1", "peer_machine", "(.+)")
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not synced with {{ $labels.peer }} for {{ $value | humanizeDuration }}."
          description: >-
            This is normal while a node rebuilds an empty disk or catches up after a long absence. `kindred repair --watch` shows the
            progress. Otherwise, search both nodes' logs for `anti-entropy with`. See docs/operating/monitoring.md.

      - alert: KindredRegionLags
        expr: max by (job, instance, from) (kindred_region_lag_seconds) > 60
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} may be more than a minute behind the region {{ $labels.from }}."
          description: >-
            A failover to this node's region could lose writes, and tombstones accumulate. `kindred status` shows which nodes are
            unreachable. If all are up, check the bandwidth between the regions. See docs/operating/monitoring.md.

      - alert: KindredTombstonesOverdue
        expr: sum without (shard) (kindred_tombstones{state="overdue"}) > 0
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot garbage-collect {{ $value }} tombstones."
          description: >-
            The tombstones use disk space until a replica that has been down for a long time receives them. Restart that node, with an
            empty disk if necessary, or replace it.

      - alert: KindredDiskSlow
        expr: max without (shard) (kindred_disk_slow) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} is slow or hung
            {{- with printf "kindred_disk_slow{job=%q, instance=%q, shard!=''} == 1"
            $labels.job $labels.instance | query | sortByLabel "shard" }} (shards:{{ range . }} {{ .Labels.shard }}{{ end }}){{ end }}.
          description: >-
            Requests use the other replicas, so a second slow or failed node would affect clients. Check the disk's health and I/O limits,
            and replace it if it doesn't recover.

      - alert: KindredNodeSlow
        expr: >-
          label_replace(max without (shard, peer) (
            (max by (job, peer) (kindred_peer_slow) == 1)
            * on (job, peer) group_left (peer_machine) job_peer:kindred_peer_machine:info
          ), "peer", "$1", "peer_machine", "(.+)")
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} is slow to respond."
          description: >-
            Requests use the other replicas. Check whether the node is short of CPU or memory, and whether its network drops packets.

      - alert: KindredClocksDiffer
        expr: >-
          label_replace(max without (shard, peer) (
            (abs(kindred_clock_skew_seconds) > 1)
            * on (job, peer) group_left (peer_machine) job_peer:kindred_peer_machine:info
          ), "peer", "$1", "peer_machine", "(.+)")
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The clocks of {{ $labels.instance }} and {{ $labels.peer }} are {{ $value | humanizeDuration }} apart."
          description: >-
            Find the node that differs from all others, and correct its clock with NTP. If the clock is ahead, adjust it gradually. Until
            then, the wrong write can win in last-write-wins buckets, if writes overlap or use a level below QUORUM.

      - alert: KindredBucketHasOneReplica
        expr: max by (job, subject) (kindred_warning{kind="single-replica"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The linearizable bucket {{ $labels.subject }} of {{ $labels.job }} has only one replica."
          description: >-
            One lost disk loses some of its keys. Move them to a new bucket with more replicas. See docs/reference/monitoring.md.

      - alert: KindredCertificateExpires
        expr: min without (shard) (kindred_certificate_remaining_seconds) / 86400 < 7
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanize }} days."
          description: >-
            After the {{ $labels.certificate }} certificate expires, clients and other nodes reject this node. Issue a new one with
            `kindred certs` and replace the files. The node loads them without a restart. Lower this threshold if you use short-lived
            certificates.

      - alert: KindredJwtKeysMissing
        expr: min without (shard) (kindred_jwt_keys) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no keys to verify JWTs with."
          description: >-
            The node cannot serve clients that send a JWT. Its log and `kindred status` show why it cannot use access.jwt.keys.

      - alert: KindredJwtKeysStale
        expr: max without (shard) (kindred_jwt_keys_age_seconds > 900 and kindred_jwt_keys > 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not loaded the identity provider's keys for {{ $value | humanizeDuration }}."
          description: >-
            The node still accepts keys that the provider may have revoked, and cannot verify tokens signed with new keys. Its log shows
            the reason. Avoid restarting nodes until the provider is reachable, because they keep the keys only in memory.

      # The threshold leaves half an interval for the `for` clause, so that the alert fires within three intervals. The metric counts as
      # missing only if a scheduler is a scrape target, or has run in the last week. Each scheduler is compared on its own, because a
      # job may have the schedulers of several clusters.
      - alert: KindredBackupOld
        expr: >-
          max by (job) (
            time() - kindred_backup_last_success_timestamp_seconds > 2.5 * kindred_backup_interval_seconds
            or (kindred_backup_interval_seconds unless kindred_backup_last_success_timestamp_seconds)
          )
          or (
            max by (job) (up{job="kindred-backup"} or max_over_time(kindred_backup_interval_seconds[7d]))
            unless max by (job) (kindred_backup_last_success_timestamp_seconds)
          )
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has not reported a recent backup."
          description: >-
            The backup scheduler has stopped, cannot reach its repository, or has no recent backup of its cluster that is complete and
            intact. After a disaster, the new cluster needs `--take-over`. The scheduler's log shows the reason, and
            `kindred restore --repo REPOSITORY --list` shows the newest backup. See docs/operating/backup.md.

      - alert: KindredBackupCheckFails
        expr: max by (job) (kindred_backup_check_failed) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} could not read back its backups."
          description: >-
            Some backups may be impossible to restore. The scheduler's log names the missing, corrupt or unreadable objects. Verify the
            newest backup with `kindred restore --repo REPOSITORY --check`.

      # A scheduler retries at least once per interval. Failures that stop within three hours never fire this alert.
      - alert: KindredBackupFails
        expr: max by (job) (increase(kindred_backup_failures_total[3h])) > 0
        for: 360m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has had errors for hours."
          description: >-
            Backups, checks or pruning keep failing, even if some backups succeed. A repository that cannot be pruned will fill up. The
            scheduler's log shows the reason.
