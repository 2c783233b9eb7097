# Alerts for Prometheus. The scrape job is called "kindred"; `promtool test rules alerts.test.yaml` tests them.
groups:
  - name: kindred
    rules:
      - alert: KindredUnavailable
        expr: max by (job) (kindred_ready) == 0 or max by (job) (up{job="kindred"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No node of {{ $labels.job }} can serve all keys.
          description: >-
            Some keys lack a quorum of replicas, or no node answers. `kindred status` and /readyz of any node say which nodes are
            missing. Bring one of them back; do not restart the others.

      - alert: KindredNodeDown
        expr: max by (job, peer) (kindred_node_state) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: No other node reaches {{ $labels.peer }} of {{ $labels.job }}.
          description: >-
            Its keys have one copy less to rely on. Look at its log for the exit code, and start it again. After exit code 2 mend the
            configuration first, and after 3 the disk. If it runs, its log says why the nodes refuse each other.

      - alert: KindredNodesDisagree
        expr: >-
          max by (job, peer) (kindred_node_state) == 2
          and min by (job, peer) (kindred_node_state) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Only some nodes of {{ $labels.job }} reach {{ $labels.peer }}.
          description: >-
            The network between them is broken in part. The lower table of `kindred status` shows between which nodes. Mend the network,
            and do not restart nodes for it.

      - alert: KindredNodeRestarts
        expr: changes(process_start_time_seconds[1h]) > 2 and on (job, instance) kindred_ready
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times within an hour."
          description: >-
            Look for the last `fatal` line before each start in its log, and at whether the kernel killed it for want of memory. Each
            crash makes the clocks of keys a little longer.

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
            The label `reason` of kindred_requests_total names the cause, and docs/reference/errors.md explains it. With NOT_ENOUGH_REPLICAS bring
            nodes back; with QUORUM_TIMEOUT look for a slow disk, machine or network.

      - alert: KindredOverloaded
        expr: sum by (job, instance) (rate(kindred_shed_total{reason="NODE_OVERLOADED"}[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses requests, because it has more than it can do."
          description: >-
            If its CPU is busy, spread the clients over all nodes, or send less. If it is not, the disk is slow: see
            kindred_wal_fsync_seconds.

      - alert: KindredDiskFillsUp
        expr: kindred_disk_free_bytes / kindred_disk_size_bytes < 0.2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} are free."
          description: >-
            Make the disk larger, or delete data: the store needs the rest to compact its files, and a node whose disk is full stops. The
            others are about as full.

      - alert: KindredDiskAlmostFull
        expr: kindred_disk_free_bytes / kindred_disk_size_bytes < 0.1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} are free."
          description: >-
            The node stops when a write does not fit. Make the disk larger now.

      - alert: KindredDamagedRecords
        expr: increase(kindred_damaged_records_total[1h]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has read damaged records from its disk."
          description: >-
            They are repaired from the other replicas. If there are more than a few, replace the disk: stop the node, and start it with an
            empty one.

      - alert: KindredHintsFillUp
        # 80 % of the default of hints.bytes_max. Change it if you have set that.
        expr: sum by (job, instance) (kindred_hints_bytes) > 0.8 * 1073741824
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} can keep few further hints for nodes that are down."
          description: >-
            Bring the nodes back for which it keeps them (label `target`), or raise hints.bytes_max if the disk allows. Beyond it hints
            are dropped, and writes at ANY and with sloppy hand-off are refused.

      - alert: KindredBucketFillsUp
        expr: kindred_bucket_stored_bytes > 0.9 * kindred_bucket_stored_bytes_max
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The bucket {{ $labels.bucket }} has almost reached its quota."
          description: >-
            When it is full, writes that make a key larger are refused. Delete keys, or raise the quota with
            `kindred access quota {{ $labels.bucket }} --stored-bytes`.

      - alert: KindredNotCompared
        expr: kindred_comparison_age_seconds > 600 and on (job, instance, peer) kindred_node_state == 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not been level with {{ $labels.peer }} for {{ $value | humanizeDuration }}."
          description: >-
            Look for `comparing with` in the logs of both. A node that reads its trees again says `not-ready`. After a long absence or on a
            new disk, this is usual until the node is filled; `kindred repair --watch` shows how far it is.

      - alert: KindredTombstonesOverdue
        expr: kindred_tombstones{state="overdue"} > 0
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot forget {{ $value }} deletions."
          description: >-
            They wait for a replica that has been away for long, and take disk space. Bring it back, or replace it by an empty node with
            the same id.

      - alert: KindredClocksDiffer
        expr: abs(kindred_clock_skew_seconds) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The clocks of {{ $labels.instance }} and {{ $labels.peer }} are {{ $value | humanizeDuration }} apart."
          description: >-
            Find the node that all others differ from, and set its clock by NTP, slowly if it is ahead. In buckets with last-write-wins
            its writes win or lose wrongly.

      - alert: KindredCertificateExpires
        expr: kindred_certificate_days_left < 7
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanize }} days."
          description: >-
            Then neither clients nor other nodes accept it ({{ $labels.certificate }}). Make a new one with `kindred certs` and put it in
            place of the old; the node takes it without a restart. Where a program renews certificates of a few days, ask for less here.

      - alert: KindredJwtKeysMissing
        expr: kindred_jwt_keys == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no keys to verify JWTs with."
          description: >-
            The node cannot serve clients that send a JWT. Its log and `kindred status` show why it cannot use access.jwt.keys.

      - alert: KindredJwtKeysStale
        expr: kindred_jwt_keys_age_seconds > 900 and kindred_jwt_keys > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not loaded the identity provider's keys for {{ $value | humanizeDuration }}."
          description: >-
            The node still accepts keys that the provider may have revoked, and cannot verify tokens signed with new keys. Its log shows
            the reason. Avoid restarting nodes until the provider is reachable, because they keep the keys only in memory.
