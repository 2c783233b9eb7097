/**
 * Metrics for failure detection, gossip, hints, anti-entropy, tombstones and background work. Most are read from other components
 * at scrape time.
 */

import { MetricSet } from './instruments.ts';

/** The help texts of these metrics become docs/reference/metrics.md. */
export class ClusterMetrics extends MetricSet {
  readonly peerInfo = this.gauge(
    'kindred_peer_info',
    "Always 1, and present only in a cluster with shards. `peer_machine` is the ID of the peer's machine, and `shares_data` is `true` " +
      'if the peer and this node replicate a common partition.',
    'peer',
    'peer_machine',
    'shares_data',
  );
  readonly warning = this.gauge(
    'kindred_warning',
    'Always 1, and present only while the node reports a warning. `subject` is the bucket that the warning concerns.',
    'kind',
    'subject',
  );
  readonly phi = this.gauge(
    'kindred_node_phi',
    'Suspicion level of a peer. By default, a peer becomes suspect at 5 and failed at 8.',
    'peer',
  );
  readonly heartbeatAgeSeconds = this.gauge(
    'kindred_heartbeat_age_seconds',
    'Time since the last heartbeat from a peer.',
    'peer',
  );
  readonly stateChanges = this.countBy(
    'kindred_node_state_changes_total',
    'State changes of a peer. Many changes in an hour indicate an unstable network or machine.',
    'peer',
    'to',
  );
  readonly probes = this.reading(
    'kindred_probes_total',
    'Indirect probes of silent peers. `result` is `reached`, `unreached`, or `unanswered` if the probing node did not respond.',
    'result',
  );

  readonly localHealth = this.gauge(
    'kindred_local_health',
    "Local health score, from 0 (healthy) to 7. Higher values lengthen this node's failure detection timeouts.",
  );

  readonly gossipRounds = this.reading(
    'kindred_gossip_rounds_total',
    'Gossip rounds that this node started.',
  );
  readonly gossipExchanges = this.reading(
    'kindred_gossip_exchanges_total',
    'Gossip exchanges that this node started. `result` is `answered` or `failed`.',
    'result',
  );
  readonly gossipBytes = this.reading(
    'kindred_gossip_bytes_total',
    'Gossip traffic. `direction` is `sent` or `received`.',
    'direction',
  );
  readonly gossipIgnored = this.reading(
    'kindred_gossip_ignored_total',
    'Gossip that this node ignored. Values of `reason` include `unknown-member`, `future-generation` and `refused-greeting` (a ' +
      'handshake from another cluster).',
    'reason',
  );

  readonly mapVersion = this.gauge(
    'kindred_cluster_map',
    'Version of the cluster map that this node uses. If nodes report different versions for more than a few seconds, one of them ' +
      'is not receiving updates.',
  );
  readonly changeStep = this.gauge(
    'kindred_change_step',
    'Phase of the current membership change: 0 is none, 1 is copy, 2 is joint and 3 is cleanup. If it stays at 2 or 3 for several minutes,' +
      ' run `kindred cluster status` to see which members the change is waiting for.',
  );
  readonly changePartitionsLeft = this.gauge(
    'kindred_change_partitions_left',
    'Partitions that this node still has to copy in the current membership change.',
  );
  readonly changeRecords = this.reading(
    'kindred_change_records_total',
    'Records that this node copied during membership changes.',
  );
  readonly changeBytes = this.reading(
    'kindred_change_bytes_total',
    'Bytes that this node copied during membership changes.',
  );

  readonly hintsKept = this.reading(
    'kindred_hints_kept_total',
    'Hints that this node stored for an unavailable replica.',
    'target',
  );
  readonly hintsOldestSeconds = this.gauge(
    'kindred_hints_oldest_seconds',
    'Age of the oldest hint that is waiting for a replica.',
    'target',
  );

  readonly #exchangesTotal = this.counter(
    'kindred_comparisons_total',
    'Anti-entropy exchanges that this node started. `outcome` is `equal` (the replicas ended in sync), `looked` (differences may ' +
      'remain), `not-ready` (Merkle trees are being built), `failed` or `stopped`.',
    'peer',
    'outcome',
  );
  readonly #exchangeRepairedKeysTotal = this.counter(
    'kindred_comparison_repaired_keys_total',
    'Keys that anti-entropy repaired. The count stops growing once writes stop and the replicas are in sync.',
    'peer',
  );
  readonly #exchangeBytesTotal = this.counter(
    'kindred_comparison_bytes_total',
    'Bytes transferred in the anti-entropy exchanges that this node started.',
    'peer',
  );
  readonly exchangeAgeSeconds = this.gauge(
    'kindred_comparison_age_seconds',
    'Time since anti-entropy last confirmed that all partitions shared with a peer were in sync.',
    'peer',
  );
  readonly regionLagSeconds = this.gauge(
    'kindred_region_lag_seconds',
    'Upper bound on the replication lag. This node holds everything that a majority of the replicas in the region `from` held this ' +
      'long ago. The value is normally below twice `anti_entropy.interval_ms`, and is `+Inf` until anti-entropy has proven a bound.',
    'from',
  );
  readonly treePartitions = this.gauge(
    'kindred_tree_partitions',
    'Partitions by the state of their Merkle tree. `owned` counts all partitions on this node. Of those, `unbuilt` trees have not ' +
      'been built since startup, `waiting` trees are queued for a rebuild, and `stored` trees are saved on disk.',
    'state',
  );
  readonly treeRebuilds = this.reading(
    'kindred_tree_rebuilds_total',
    'Merkle trees that were rebuilt from the data on disk.',
  );
  readonly treeRebuiltKeys = this.reading(
    'kindred_tree_rebuilt_keys_total',
    'Keys that were read to rebuild Merkle trees.',
  );
  readonly treesRepaired = this.reading(
    'kindred_trees_repaired_total',
    'Merkle trees that did not match the data on disk and were corrected. If the value is above 0, report a bug.',
  );

  readonly tombstones = this.gauge(
    'kindred_tombstones',
    'Records of deleted and expiring keys, as of the last scan of each partition. `indexed` counts all of them. Of those, `collectable` records can' +
      ' be removed, and `overdue` records have been waiting for anti-entropy with another replica for twice `tombstones.grace_ms`.',
    'state',
  );
  readonly tombstonesCollected = this.reading(
    'kindred_tombstones_collected_total',
    'Tombstones that garbage collection removed.',
  );
  readonly tombstoneOldestSeconds = this.gauge(
    'kindred_tombstone_oldest_seconds',
    'Age of the oldest tombstone, counting only the time that the node was running.',
  );
  readonly scannedRecords = this.counter(
    'kindred_scanned_records_total',
    'Records that were read for the scans, exports and range deletions that this node coordinated. `state` is `live`, or `dead` for a ' +
      'deleted or expired key. If most are dead, `kindred top` shows the key group.',
    'bucket',
    'state',
  );

  readonly backgroundShare = this.gauge(
    'kindred_background_share',
    'Fraction of the full rate limit that background work can currently use. `class` is `urgent` (hints and repairs), `comparison` ' +
      '(anti-entropy), `scan` or `rebuild`.',
    'class',
  );
  readonly backgroundWaiting = this.gauge(
    'kindred_background_waiting',
    'Background tasks that are waiting for the rate limiter.',
    'class',
  );
  readonly backgroundKeys = this.reading(
    'kindred_background_keys_total',
    'Keys that the rate limiter allowed background work to process.',
    'class',
  );
  readonly backgroundBytes = this.reading(
    'kindred_background_bytes_total',
    'Bytes that the rate limiter allowed background work to process.',
    'class',
  );
  readonly backgroundLoad = this.gauge(
    'kindred_background_load',
    'Load of the node, from 0 (idle) to 1 (saturated).',
  );
  readonly eventLoopDelaySeconds = this.gauge(
    'kindred_event_loop_delay_seconds',
    'Event loop delay at the last measurement.',
  );

  /** Records an anti-entropy exchange, whatever its outcome. */
  compared(peer: string, outcome: string, keysRepaired: number, bytesExchanged: number): void {
    this.#exchangesTotal.with(peer, outcome).add();
    this.#exchangeRepairedKeysTotal.with(peer).add(keysRepaired);
    this.#exchangeBytesTotal.with(peer).add(bytesExchanged);
  }
}
