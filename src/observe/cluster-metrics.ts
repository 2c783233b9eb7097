/**
 * Metrics about the cluster as this node sees it: who is up and why, gossip, hints, comparisons of replicas, deletions, and the
 * rates of background work. Most of these numbers are counted elsewhere, and only read when someone scrapes.
 */

import type { CounterFamily, CounterReading, CounterSeries, GaugeReading } from './instruments.ts';
import { MetricSet } from './metric-set.ts';

/** These metrics, under the names that docs/reference/metrics.md lists. */
export class ClusterMetrics extends MetricSet {
  /** Suspicion of each peer's silence. */
  readonly phi: GaugeReading = this.gauge(
    'kindred_node_phi',
    "How suspicious a peer's silence is; from 5 suspect, from 8 failed.",
    'peer',
  );
  readonly heartbeatAgeSeconds: GaugeReading = this.gauge(
    'kindred_heartbeat_age_seconds',
    'Since a peer was last heard.',
    'peer',
  );
  private readonly stateChangesTotal: CounterFamily = this.counter(
    'kindred_node_state_changes_total',
    'How often a peer was found in another state than before.',
    'peer',
    'to',
  );
  /** What became of the probes that others were asked for. */
  readonly probes: CounterReading = this.reading(
    'kindred_probes_total',
    'Probes of silent peers through others, by result.',
    'result',
  );

  readonly localHealth: GaugeReading = this.gauge(
    'kindred_local_health',
    'How badly this node itself hears: 0 to 7.',
  );

  readonly gossipRounds: CounterReading = this.reading(
    'kindred_gossip_rounds_total',
    'Rounds of gossip that this node began.',
  );
  readonly gossipExchanges: CounterReading = this.reading(
    'kindred_gossip_exchanges_total',
    'Exchanges of gossip begun, by result.',
    'result',
  );
  readonly gossipBytes: CounterReading = this.reading(
    'kindred_gossip_bytes_total',
    'Bytes of gossip, by direction.',
    'direction',
  );
  readonly gossipIgnored: CounterReading = this.reading(
    'kindred_gossip_ignored_total',
    'What gossip ignored, by reason.',
    'reason',
  );

  readonly mapNumber: GaugeReading = this.gauge(
    'kindred_cluster_map',
    'Number of the cluster map that this node serves by.',
  );
  readonly changeStep: GaugeReading = this.gauge(
    'kindred_change_step',
    'Change of owners under way: 0 none, 1 copy, 2 both, 3 tidy.',
  );
  readonly changePartitionsLeft: GaugeReading = this.gauge(
    'kindred_change_partitions_left',
    'Partitions that this node has yet to copy.',
  );
  readonly changeRecords: CounterReading = this.reading(
    'kindred_change_records_total',
    'Records that this node has copied in changes of owners.',
  );
  readonly changeBytes: CounterReading = this.reading('kindred_change_bytes_total', 'And their bytes.');

  readonly hintsKept: CounterReading = this.reading(
    'kindred_hints_kept_total',
    'Hints kept for an absent replica.',
    'target',
  );
  readonly hintsOldestSeconds: GaugeReading = this.gauge(
    'kindred_hints_oldest_seconds',
    'Age of the oldest hint for a replica.',
    'target',
  );

  private readonly comparisonsTotal: CounterFamily = this.counter(
    'kindred_comparisons_total',
    'Comparisons with a peer that this node began, by outcome.',
    'peer',
    'outcome',
  );
  private readonly comparisonRepairedKeysTotal: CounterFamily = this.counter(
    'kindred_comparison_repaired_keys_total',
    'Keys repaired because a comparison found them different.',
    'peer',
  );
  private readonly comparisonBytesTotal: CounterFamily = this.counter(
    'kindred_comparison_bytes_total',
    'Bytes exchanged in comparisons that this node began.',
    'peer',
  );
  readonly comparisonAgeSeconds: GaugeReading = this.gauge(
    'kindred_comparison_age_seconds',
    'Since all that is shared with a peer was last found or made equal.',
    'peer',
  );
  readonly treePartitions: GaugeReading = this.gauge(
    'kindred_tree_partitions',
    'Partitions of this node by the state of their tree.',
    'state',
  );
  readonly treeRebuilds: CounterReading = this.reading(
    'kindred_tree_rebuilds_total',
    'Trees of partitions that were read from the disk.',
  );
  readonly treeRebuiltKeys: CounterReading = this.reading(
    'kindred_tree_rebuilt_keys_total',
    'Keys that were read for that.',
  );
  readonly treesRepaired: CounterReading = this.reading(
    'kindred_trees_repaired_total',
    'Trees that differed from what was read: they were put right.',
  );

  readonly tombstones: GaugeReading = this.gauge(
    'kindred_tombstones',
    'Records of deleted and expiring keys, at the last look at them all, by state.',
    'state',
  );
  readonly tombstonesCollected: CounterReading = this.reading(
    'kindred_tombstones_collected_total',
    'Tombstones that were removed for good.',
  );
  readonly tombstoneOldestSeconds: GaugeReading = this.gauge(
    'kindred_tombstone_oldest_seconds',
    'How long the oldest tombstone has been here, in running time of the store.',
  );

  readonly backgroundShare: GaugeReading = this.gauge(
    'kindred_background_share',
    'What each class of background work may use of its full rate.',
    'class',
  );
  readonly backgroundWaiting: GaugeReading = this.gauge(
    'kindred_background_waiting',
    'Work that waits for its turn, by class.',
    'class',
  );
  readonly backgroundKeys: CounterReading = this.reading(
    'kindred_background_keys_total',
    'Keys granted to background work, by class.',
    'class',
  );
  readonly backgroundBytes: CounterReading = this.reading(
    'kindred_background_bytes_total',
    'Bytes granted to background work, by class.',
    'class',
  );
  readonly backgroundLoad: GaugeReading = this.gauge(
    'kindred_background_load',
    'How busy the node is: 0 idle, 1 as busy as it can be.',
  );
  readonly eventLoopDelaySeconds: GaugeReading = this.gauge(
    'kindred_event_loop_delay_seconds',
    'How late the event loop was when last measured.',
  );

  /** The series of changes of this peer to this state. */
  stateChanges(peer: string, to: string): CounterSeries {
    return this.stateChangesTotal.with(peer, to);
  }

  /** Counts one comparison with a peer, however it ended. */
  compared(peer: string, outcome: string, keysRepaired: number, bytesExchanged: number): void {
    this.comparisonsTotal.with(peer, outcome).add();
    this.comparisonRepairedKeysTotal.with(peer).add(keysRepaired);
    this.comparisonBytesTotal.with(peer).add(bytesExchanged);
  }
}
