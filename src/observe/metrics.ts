/**
 * What a node counts, under the names that `docs/reference/metrics.md` lists. One registry per node, so that several
 * nodes in one process do not mix. Counting on the hot path is an addition: take a series once and keep it.
 */

import { collectDefaultMetrics, Registry } from 'prom-client';
import { ClusterMetrics } from './cluster-metrics.ts';
import {
  type CounterFamily,
  type CounterReading,
  type CounterSeries,
  Family,
  type GaugeReading,
  type HistogramFamily,
  type HistogramSeries,
} from './instruments.ts';
import { LinearizableMetrics } from './linearizable-metrics.ts';
import { MetricSet } from './metric-set.ts';

/** The requests of one method, bucket and level. */
interface RequestSeries {
  /** Counts one answer. `code` is the name of the gRPC code (`OK`), `reason` that of the ErrorDetail (`` when OK). */
  done(code: string, reason: string, seconds: number): void;
}

const LATENCY_SECONDS = [
  0.000_25, 0.000_5, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1, 2, 5, 10,
];
/** What is written in one turn of the event loop. It takes about a millisecond. */
const charactersPerTurn = 64 * 1024;
const SIBLING_COUNTS = [0, 1, 2, 3, 5, 10, 25, 50, 100];
const VALUE_BYTES = [0, 64, 256, 1024, 4096, 16_384, 65_536, 262_144, 1_048_576];

/** All metrics of one node. */
export class Metrics extends MetricSet {
  /** How the cluster holds together, as this node sees it. */
  readonly cluster: ClusterMetrics = new ClusterMetrics(this.registry);
  /** What becomes of linearizable keys. */
  readonly linearizable: LinearizableMetrics = new LinearizableMetrics(this.registry);

  private readonly requestsTotal: CounterFamily = this.counter(
    'kindred_requests_total',
    'Requests answered, by method, bucket, level, gRPC code and error reason.',
    'method',
    'bucket',
    'level',
    'code',
    'reason',
  );
  private readonly requestSeconds: HistogramFamily = this.histogram(
    'kindred_request_seconds',
    'Time from the arrival of a request to its answer.',
    LATENCY_SECONDS,
    'method',
    'bucket',
    'level',
  );
  /** Versions in the answer of a read. 0: absent, 1: agreed, more: siblings. */
  readonly siblingsPerRead: HistogramSeries = this.histogram(
    'kindred_siblings_per_read',
    'Versions in the answer of a read.',
    SIBLING_COUNTS,
  ).with();
  /** Size of values as written by clients. */
  readonly valueBytes: HistogramSeries = this.histogram(
    'kindred_value_bytes',
    'Size of values written.',
    VALUE_BYTES,
  ).with();
  /** Records sent to replicas that a read found behind. */
  readonly readRepairs: CounterSeries = this.counter(
    'kindred_read_repairs_total',
    'Records sent to replicas behind a read.',
  ).with();
  /** Reads that asked one replica more because an answer was slow. */
  readonly hedgedReads: CounterSeries = this.counter(
    'kindred_hedged_reads_total',
    'Reads that asked one replica more because an answer was slow.',
  ).with();
  /** Reads that were answered together with others of their key. */
  readonly sharedReads: CounterSeries = this.counter(
    'kindred_shared_reads_total',
    'Reads that were answered together with others of their key.',
  ).with();
  readonly hottestKeyShare: GaugeReading = this.gauge(
    'kindred_hottest_key_share',
    'Part of the operations of the last ten seconds that were reads or writes of one key: 0 to 1, by a sample.',
  );
  /** Writes that ended without a certain outcome. */
  readonly writeOutcomeUnknown: CounterSeries = this.counter(
    'kindred_write_outcome_unknown_total',
    'Writes that ended without a certain outcome.',
  ).with();
  /** Writes whose request id was seen before: nothing new was applied. */
  readonly replayedWrites: CounterSeries = this.counter(
    'kindred_replayed_writes_total',
    'Writes whose request id was seen before: nothing new was applied.',
  ).with();
  /** Stored records that failed their checksum. Each is also logged. */
  readonly damagedRecords: CounterSeries = this.counter(
    'kindred_damaged_records_total',
    'Stored records that failed their checksum.',
  ).with();
  /** Time of one group commit that waited for the disk. */
  readonly walFsyncSeconds: HistogramSeries = this.histogram(
    'kindred_wal_fsync_seconds',
    'Time of one commit that waited for the disk.',
    LATENCY_SECONDS,
  ).with();
  /** Watches that were told that changes may be missing. */
  readonly watchGaps: CounterSeries = this.counter(
    'kindred_watch_gaps_total',
    'Watches that were told that changes may be missing.',
  ).with();
  private readonly shedTotal: CounterFamily = this.counter(
    'kindred_shed_total',
    'Requests refused to protect the node, by reason.',
    'reason',
  );
  private readonly manySiblingsTotal: CounterFamily = this.counter(
    'kindred_many_siblings_total',
    'Reads and writes of keys with as many siblings as their bucket warns of.',
    'bucket',
  );
  private readonly hintsReplayedTotal: CounterFamily = this.counter(
    'kindred_hints_replayed_total',
    'Hints that a replica has confirmed.',
    'target',
  );
  /** Hints that a replica has confirmed. */
  readonly hintsReplayed: (target: string) => CounterSeries = (target) =>
    this.hintsReplayedTotal.with(target);
  private readonly hintsDroppedTotal: CounterFamily = this.counter(
    'kindred_hints_dropped_total',
    'Hints that were dropped: what they stood for is left to anti-entropy.',
    'target',
    'reason',
  );
  /** Hints that were dropped, and why: what they stood for is left to anti-entropy. */
  readonly hintsDropped: (target: string, reason: string) => CounterSeries = (target, reason) =>
    this.hintsDroppedTotal.with(target, reason);
  /** Own records that were read: from memory, from the disk. */
  readonly recordReads: CounterReading = this.reading(
    'kindred_record_reads_total',
    'Records read, by where they were found.',
    'from',
  );
  readonly recordCacheBytes: GaugeReading = this.gauge(
    'kindred_record_cache_bytes',
    'Memory of the record cache, about.',
  );
  /** Hints waiting, per absent replica. */
  readonly hintsPending: GaugeReading = this.gauge(
    'kindred_hints_pending',
    'Hints waiting for an absent replica.',
    'target',
  );
  readonly hintsBytes: GaugeReading = this.gauge(
    'kindred_hints_bytes',
    'Bytes of hints waiting for an absent replica.',
    'target',
  );
  /** Per peer: 2 up, 1 suspect, 0 failed. */
  readonly nodeState: GaugeReading = this.gauge(
    'kindred_node_state',
    'State of a peer: 2 up, 1 suspect, 0 failed.',
    'peer',
  );
  /** Per peer: its clock minus ours. */
  readonly clockSkewSeconds: GaugeReading = this.gauge(
    'kindred_clock_skew_seconds',
    "A peer's clock minus ours.",
    'peer',
  );
  /** Requests being worked on, per queue. */
  readonly queueDepth: GaugeReading = this.gauge(
    'kindred_queue_depth',
    'Requests being worked on or waiting, by queue.',
    'queue',
  );
  /** Log lines that could not be written. */
  readonly logLinesLost: CounterReading = this.reading(
    'kindred_log_lines_lost_total',
    'Log lines that could not be written.',
  );
  /** 1 when every member is up and this node's storage works, else 0. */
  readonly clusterHealthy: GaugeReading = this.gauge(
    'kindred_cluster_healthy',
    '1 when every member is up and the storage works.',
  );
  /** 1 when this node can serve, else 0: what /readyz answers. */
  readonly ready: GaugeReading = this.gauge('kindred_ready', '1 when the node can serve, as /readyz says.');
  /** Room on the file system of the data directory. */
  readonly diskFreeBytes: GaugeReading = this.gauge(
    'kindred_disk_free_bytes',
    'Free space on the disk of the data directory.',
  );
  readonly diskSizeBytes: GaugeReading = this.gauge(
    'kindred_disk_size_bytes',
    'Size of the disk of the data directory.',
  );

  readonly certificateDaysLeft: GaugeReading = this.gauge(
    'kindred_certificate_days_left',
    'Days until a certificate in the chain of this node expires: node, intermediate or authority.',
    'certificate',
  );
  readonly jwtKeys: GaugeReading = this.gauge(
    'kindred_jwt_keys',
    'Keys of the identity provider that this node can verify tokens with.',
  );
  readonly jwtKeysAgeSeconds: GaugeReading = this.gauge(
    'kindred_jwt_keys_age_seconds',
    "Time since this node last loaded the identity provider's keys, or since it started if it never has.",
  );
  /** Connections that were not let in, by port and reason. */
  readonly connectionsRefused: CounterFamily = this.counter(
    'kindred_connections_refused_total',
    'Connections that were not let in, by port and reason.',
    'port',
    'reason',
  );

  /** What callers may not do, by identity. `outcome`: `refused`, or `reported` while permissions are not enforced. */
  readonly accessRefused: CounterFamily = this.counter(
    'kindred_access_refused_total',
    'What callers may not do, by identity and outcome: refused, or reported and done.',
    'identity',
    'outcome',
  );

  /** Where permissions are set up. */
  readonly identityOperations: CounterFamily = this.counter(
    'kindred_identity_operations_total',
    'Operations on keys, by who asked for them.',
    'identity',
  );
  readonly identityBytes: CounterFamily = this.counter(
    'kindred_identity_bytes_total',
    'Bytes of keys and values read and written, by who asked for them.',
    'identity',
  );

  readonly bucketStoredBytes: GaugeReading = this.gauge(
    'kindred_bucket_stored_bytes',
    'About how many bytes a bucket with a quota for them holds, each key counted once.',
    'bucket',
  );
  readonly bucketStoredBytesMax: GaugeReading = this.gauge(
    'kindred_bucket_stored_bytes_max',
    'The quota for them.',
    'bucket',
  );

  /** By method, bucket and level: to look a series up by its labels for each request costs more than the counting. */
  private readonly requestSeries: Map<string, Map<string, Map<string, RequestSeries>>> = new Map();

  /** With `processMetrics` also memory, CPU, garbage collection and event-loop delay of this process; once per process. */
  constructor(options: { readonly processMetrics: boolean }) {
    super(new Registry());
    if (options.processMetrics) collectDefaultMetrics({ register: this.registry });
  }

  /**
   * Counts a request that has ended. `bucket` and `level` are empty when the request failed before they were known. `code` is the
   * name of the gRPC code (`OK`), and `reason` that of the ErrorDetail, empty when there is none.
   */
  requestEnded(
    method: string,
    bucket: string,
    level: string,
    code: string,
    reason: string,
    seconds: number,
  ): void {
    this.requests(method, bucket, level).done(code, reason, seconds);
  }

  /**
   * Counts a request that the client port refused before it became an operation. It has no time to answer, which would hide how long
   * the others take.
   */
  requestRefused(method: string, code: string, reason: string): void {
    this.requestsTotal.with(method, '', '', code, reason).add();
    // Without a reason it was not refused to protect the node.
    if (reason !== '') this.shedTotal.with(reason).add();
  }

  /** Bounded, because methods, configured buckets and levels are all few. */
  private requests(method: string, bucket: string, level: string): RequestSeries {
    let buckets = this.requestSeries.get(method);
    if (buckets === undefined) {
      buckets = new Map();
      this.requestSeries.set(method, buckets);
    }
    let levels = buckets.get(bucket);
    if (levels === undefined) {
      levels = new Map();
      buckets.set(bucket, levels);
    }
    let series = levels.get(level);
    if (series === undefined) {
      series = this.newRequestSeries(method, bucket, level);
      levels.set(level, series);
    }
    return series;
  }

  private newRequestSeries(method: string, bucket: string, level: string): RequestSeries {
    const seconds = this.requestSeconds.with(method, bucket, level);
    const ok = this.requestsTotal.with(method, bucket, level, 'OK', '');
    const total = this.requestsTotal;
    return {
      done(code, reason, took) {
        seconds.observe(took);
        if (code === 'OK') ok.add();
        else total.with(method, bucket, level, code, reason).add();
      },
    };
  }

  /** The series of reads and writes that met many siblings in this bucket. */
  manySiblings(bucket: string): CounterSeries {
    return this.manySiblingsTotal.with(bucket);
  }

  /**
   * All of it in the text format of Prometheus. `pause` is awaited again and again, and lets others have their turn: with many buckets the
   * text has megabytes.
   */
  async text(pause?: () => Promise<void>): Promise<string> {
    const metrics: string[] = [];
    let unpaused = 0;
    for (const metric of this.registry.getMetricsAsArray() as readonly unknown[]) {
      if (!(metric instanceof Family)) {
        metrics.push(await this.registry.getSingleMetricAsString((metric as { readonly name: string }).name));
        continue;
      }
      let lines = `# HELP ${metric.name} ${metric.help}\n# TYPE ${metric.name} ${metric.type}`;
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
export const METRICS_CONTENT_TYPE: string = Registry.PROMETHEUS_CONTENT_TYPE;
