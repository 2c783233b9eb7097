/**
 * A node's metrics. Their help texts become `docs/reference/metrics.md`. Each node has its own registry, so that several nodes can
 * share a process. On hot paths, look up a series once and keep it.
 */

import { collectDefaultMetrics, Registry } from 'prom-client';
import { ClientOperations } from './client-operations.ts';
import { ClusterMetrics } from './cluster-metrics.ts';
import { type CounterSeries, Family, type HistogramSeries, MetricSet } from './instruments.ts';
import { LinearizableMetrics } from './linearizable-metrics.ts';
import { WanMetrics } from './wan-metrics.ts';

/** The series that a successful request updates, for one combination of method, bucket and level. */
interface RequestSeries {
  readonly seconds: HistogramSeries;
  readonly succeeded: CounterSeries;
}

const latencyBoundsSeconds = [
  0.000_25, 0.000_5, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1, 2, 5, 10,
];
/** How much text to render per event-loop iteration. Rendering this much takes about a millisecond. */
const charactersPerTurn = 64 * 1024;
const siblingBounds = [0, 1, 2, 3, 5, 10, 25, 50, 100];
const valueBoundsBytes = [0, 64, 256, 1024, 4096, 16_384, 65_536, 262_144, 1_048_576];

export class Metrics extends MetricSet {
  readonly cluster = new ClusterMetrics(this.registry);
  readonly linearizable = new LinearizableMetrics(this.registry);
  readonly wan = new WanMetrics(this.registry);
  readonly clientOperations = new ClientOperations(latencyBoundsSeconds);

  readonly #requestsTotal = this.counter(
    'kindred_requests_total',
    'Completed requests. `code` is the gRPC status code. `reason` comes from the error detail and is empty on success.',
    'method',
    'bucket',
    'level',
    'code',
    'reason',
  );
  readonly #requestSeconds = this.histogram(
    'kindred_request_seconds',
    'Time from the arrival of a request to its response.',
    latencyBoundsSeconds,
    'method',
    'bucket',
    'level',
  );
  readonly siblingsPerRead: HistogramSeries = this.histogram(
    'kindred_siblings_per_read',
    'Number of versions that each read returned. 0 means that the key is absent, and more than 1 means that it has siblings.',
    siblingBounds,
  ).with();
  readonly valueBytes: HistogramSeries = this.histogram(
    'kindred_value_bytes',
    'Size of the values that clients write.',
    valueBoundsBytes,
  ).with();
  readonly readRepairs = this.count(
    'kindred_read_repairs_total',
    'Reads, including background reads, that started a repair of at least one replica.',
  );
  readonly hedgedReads = this.count(
    'kindred_hedged_reads_total',
    'Reads that contacted an additional replica because a response was slow.',
  );
  readonly sharedReads = this.count(
    'kindred_shared_reads_total',
    'Reads that were coalesced with other reads of the same key.',
  );
  readonly hottestKeyShare = this.gauge(
    'kindred_hottest_key_share',
    'Estimated fraction of the operations in the last ten seconds that targeted the busiest key, from 0 to 1, based on a sample.',
  );
  readonly writeOutcomeUnknown = this.count(
    'kindred_write_outcome_unknown_total',
    'Writes that ended with an unknown outcome.',
  );
  readonly replayedWrites = this.count(
    'kindred_replayed_writes_total',
    'Retried writes that were recognized by their request ID and not applied again.',
  );
  readonly lateWrites = this.count(
    'kindred_late_writes_total',
    'Write attempts that were rejected because they missed their start deadline or waited through a pause of this node.',
  );
  readonly slowDiskWrites = this.count(
    'kindred_slow_disk_writes_total',
    "Writes that were handed off to another replica or acknowledged without this node's disk, because that disk was slow.",
  );
  readonly corruptRecords = this.count(
    'kindred_damaged_records_total',
    'Corrupt records, detected by a checksum mismatch. If the value is above 0, check the disk.',
  );
  readonly walFsyncSeconds: HistogramSeries = this.histogram(
    'kindred_wal_fsync_seconds',
    'Duration of a commit that waited for an fsync.',
    latencyBoundsSeconds,
  ).with();
  readonly watchGaps = this.count(
    'kindred_watch_gaps_total',
    'Gaps reported to watches. A gap means that the watch may have missed changes.',
  );
  readonly watches = this.gauge('kindred_watches', 'Open watches that this node serves.');
  readonly stalledWatches = this.count(
    'kindred_watch_stalls_total',
    'Watches that the node disconnected because their clients had stopped reading while other watches needed the memory.',
  );
  readonly #shedTotal = this.counter(
    'kindred_shed_total',
    'Requests that the node rejected to protect itself from overload.',
    'reason',
  );
  readonly manySiblings = this.countBy(
    'kindred_many_siblings_total',
    'Reads and writes of keys that have at least `siblings_warn` siblings. With `log.keys`, the node periodically logs one of these keys.',
    'bucket',
  );
  readonly hintsReplayed = this.countBy(
    'kindred_hints_replayed_total',
    'Replayed hints that the target replica acknowledged.',
    'target',
  );
  readonly hintsDropped = this.countBy(
    'kindred_hints_dropped_total',
    'Dropped hints. Anti-entropy repairs the affected keys instead. `reason` is `full` (`hints.bytes_max` was reached), ' +
      '`too-old` (`hints.age_ms_max` elapsed), `too-many-waiting` (the disk is too slow), `outdated` (the target has since collected ' +
      'tombstones), `no-bucket` (the bucket was deleted) or `no-copies` (the bucket has no copies in this region).',
    'target',
    'reason',
  );
  readonly recordReads = this.reading(
    'kindred_record_reads_total',
    'Local record reads. `from` is `memory` for the record cache and the digest table, or `disk` for the storage engine and the page cache.',
    'from',
  );
  readonly recordCacheMisses = this.reading(
    'kindred_record_cache_misses_total',
    'Local reads of records that exist but were not in the record cache. Reads of absent keys are excluded, because a larger cache ' +
      "wouldn't avoid them.",
  );
  readonly memoryBudgetBytes = this.gauge(
    'kindred_memory_budget_bytes',
    'The memory that the node aims to stay within. See `memory.budget_bytes`.',
  );
  readonly recordCacheBytes = this.gauge(
    'kindred_record_cache_bytes',
    'Approximate size of the record cache, which `storage.record_cache_bytes` limits.',
  );
  readonly recordCacheLimitBytes = this.gauge(
    'kindred_record_cache_limit_bytes',
    'The current limit of the record cache. It is below `storage.record_cache_bytes` while the node needs the memory for something else.',
  );
  readonly digestTableBytes = this.gauge(
    'kindred_digest_table_bytes',
    'The memory used by the digest table. It is 0 until the records outgrow the record cache.',
  );
  readonly tableIndexBytes = this.gauge(
    'kindred_table_index_bytes',
    "The memory used by the indexes and filters of RocksDB's tables. It counts toward `memory.budget_bytes`.",
  );
  readonly hintsPending = this.gauge(
    'kindred_hints_pending',
    'Hints that are waiting for an unavailable replica.',
    'target',
  );
  readonly hintsBytes = this.gauge(
    'kindred_hints_bytes',
    'Size of the hints that are waiting for an unavailable replica.',
    'target',
  );
  readonly nodeState = this.gauge(
    'kindred_node_state',
    'State of a peer as this node sees it: 2 is up, 1 is suspect and 0 is failed.',
    'peer',
  );
  readonly clockSkewSeconds = this.gauge(
    'kindred_clock_skew_seconds',
    "The peer's wall clock minus this node's wall clock. The series is absent while the peer is failed.",
    'peer',
  );
  readonly diskPendingSeconds = this.gauge(
    'kindred_disk_pending_seconds',
    'Age of the oldest write that is waiting for the disk. It keeps growing if the disk hangs.',
  );
  readonly peerStalledSeconds = this.gauge(
    'kindred_peer_stalled_seconds',
    'How long a connected peer in this region has left a probe unanswered.',
    'peer',
  );
  readonly diskSlow = this.gauge(
    'kindred_disk_slow',
    "1 if this node's disk has been slow for five seconds, and 0 otherwise.",
  );
  readonly peerSlow = this.gauge(
    'kindred_peer_slow',
    '1 if the peer has been responding late for five seconds, and 0 otherwise.',
    'peer',
  );
  readonly queueDepth = this.gauge(
    'kindred_queue_depth',
    'Requests that are in flight or waiting. `queue` is `client`, `peer` or `repair`.',
    'queue',
  );
  readonly logLinesLost = this.reading(
    'kindred_log_lines_lost_total',
    'Log lines that could not be written.',
  );
  readonly clusterHealthy = this.gauge(
    'kindred_cluster_healthy',
    "1 if every member is up and this node's storage works, otherwise 0.",
  );
  readonly ready = this.gauge(
    'kindred_ready',
    '1 if the node is ready to serve all keys, otherwise 0. The value matches `/readyz?strict`.',
  );
  readonly diskFreeBytes = this.gauge(
    'kindred_disk_free_bytes',
    'Free space on the file system that contains the data directory.',
  );
  readonly diskLow = this.gauge(
    'kindred_disk_low',
    '1 if less than `storage.reserve_bytes` is free, so the node rejects new data from clients. 2 if it also rejects data from other nodes. Otherwise 0.',
  );
  readonly diskSizeBytes = this.gauge(
    'kindred_disk_size_bytes',
    'Total size of the file system that contains the data directory.',
  );

  readonly certificateRemainingSeconds = this.gauge(
    'kindred_certificate_remaining_seconds',
    "Time until a certificate in this node's chain expires. `certificate` is `node`, `intermediate` (from `tls.certificate`) or " +
      '`authority` (from `tls.ca`).',
    'certificate',
  );
  readonly jwtKeys = this.gauge(
    'kindred_jwt_keys',
    'Number of identity provider keys that this node has loaded to verify tokens. The metric is present only if `access.jwt` is set.',
  );
  readonly jwtKeysAgeSeconds = this.gauge(
    'kindred_jwt_keys_age_seconds',
    "Time since this node last loaded the identity provider's keys, or since startup if it has never loaded them. Normally below 300.",
  );
  readonly connectionsRejected = this.counter(
    'kindred_connections_refused_total',
    'Rejected connections. Values of `reason` include `plain-text`, `no-certificate`, `untrusted`, `expired`, `handshake`, ' +
      '`too-slow` and `too-many`.',
    'port',
    'reason',
  );

  readonly accessRejected = this.counter(
    'kindred_access_refused_total',
    'Requests for which the caller lacked permission. `outcome` is `refused` if the node rejected the request, or `reported` if the node' +
      ' only logged it.',
    'identity',
    'outcome',
  );

  readonly identityOperations = this.counter(
    'kindred_identity_operations_total',
    'Key operations performed by each identity. Operations are counted only if access control is set up.',
    'identity',
  );
  readonly identityBytes = this.counter(
    'kindred_identity_bytes_total',
    'Bytes of keys and values that each identity read and wrote.',
    'identity',
  );

  readonly bucketStoredBytes = this.gauge(
    'kindred_bucket_stored_bytes',
    'Approximate size of a bucket that has a storage quota. Each key counts once, regardless of the replication factor.',
    'bucket',
  );
  readonly bucketStoredBytesMax = this.gauge(
    'kindred_bucket_stored_bytes_max',
    'Storage quota of a bucket.',
    'bucket',
  );

  /** Caches series by method, bucket and level, because looking up a series by its labels costs more than updating it. */
  readonly #requestSeries = new Map<string, Map<string, Map<string, RequestSeries>>>();

  /** `processMetrics` adds memory, CPU, garbage collection and event-loop metrics. Enable it at most once per process. */
  constructor(options: { readonly processMetrics: boolean }) {
    super(new Registry());
    if (options.processMetrics) collectDefaultMetrics({ register: this.registry });
  }

  /**
   * Records a completed request. `bucket` and `level` are empty if it failed before they were known. `code` is the name of the gRPC
   * status code, and `reason` comes from the ErrorDetail, if there is one.
   */
  requestEnded(
    method: string,
    bucket: string,
    level: string,
    code: string,
    reason: string,
    seconds: number,
  ): void {
    const series = this.#seriesOf(method, bucket, level);
    series.seconds.observe(seconds);
    if (code === 'OK') series.succeeded.add();
    else this.#requestsTotal.with(method, bucket, level, code, reason).add();
  }

  /**
   * Records a request that the client port rejected before executing it. Its latency is omitted, because it would skew the
   * histogram.
   */
  requestRejected(method: string, code: string, reason: string): void {
    this.#requestsTotal.with(method, '', '', code, reason).add();
    this.clientOperations.ended(method, code, reason);
    // Only load shedding sets a reason.
    if (reason !== '') this.#shedTotal.with(reason).add();
  }

  /** Removes the series of deleted buckets. */
  keepBuckets(buckets: Pick<ReadonlySet<string>, 'has'>): void {
    for (const metric of this.registry.getMetricsAsArray() as readonly unknown[])
      if (metric instanceof Family) metric.keepBuckets(buckets);
    // This also lets the buckets that were counted as `other` take the room that has become free.
    this.#requestSeries.clear();
  }

  #seriesOf(method: string, bucket: string, level: string): RequestSeries {
    let buckets = this.#requestSeries.get(method);
    if (buckets === undefined) {
      buckets = new Map();
      this.#requestSeries.set(method, buckets);
    }
    let levels = buckets.get(bucket);
    if (levels === undefined) {
      levels = new Map();
      buckets.set(bucket, levels);
    }
    let series = levels.get(level);
    if (series === undefined) {
      series = {
        seconds: this.#requestSeconds.with(method, bucket, level),
        succeeded: this.#requestsTotal.with(method, bucket, level, 'OK', ''),
      };
      levels.set(level, series);
    }
    return series;
  }

  /**
   * Renders the Prometheus text format. With many buckets, the text runs to megabytes, so this method periodically awaits `pause`
   * to yield to the event loop.
   */
  async text(pause?: () => Promise<void>): Promise<string> {
    const metrics: string[] = [];
    let unpaused = 0;
    for (const metric of this.registry.getMetricsAsArray() as readonly unknown[]) {
      if (!(metric instanceof Family)) {
        metrics.push(await this.registry.getSingleMetricAsString((metric as { readonly name: string }).name));
        continue;
      }
      let lines = '';
      for (const series of metric.texts()) {
        lines += series;
        unpaused += series.length;
        if (unpaused < charactersPerTurn) continue;
        unpaused = 0;
        await pause?.();
      }
      metrics.push(lines);
    }
    return `${metrics.join('\n\n')}\n`;
  }
}

/** The Content-Type of {@link Metrics.text}. */
export const metricsContentType = Registry.PROMETHEUS_CONTENT_TYPE;
