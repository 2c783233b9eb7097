/**
 * Samples the size of each bucket when an operator asks for it, so that writes don't have to maintain a count. A node reads only the
 * partitions for which it is the first replica. The samples of all nodes therefore never overlap, and they cover a small bucket in full.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { PartitionId } from '../core/identity.ts';
import { recordKeysOf } from '../core/layout/record-key.ts';
import { isStatusKey } from '../core/linearizable/status-key.ts';
import type { PartitionStates } from '../core/partition-state.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { type BackgroundService, TaskGroup } from '../env/background-service.ts';
import type { BucketSample, BucketUsage } from '../gen/kindred/v1/diagnostic.ts';
import { logFailure } from '../storage/log-failure.ts';
import type { RecordStore, StoredEntry } from '../storage/stores/record-store.ts';
import { isLiveRead } from './partition-pages.ts';

interface BucketSamplerDependencies extends Pick<NodeContext, 'env' | 'clusterTime' | 'log' | 'layout'> {
  readonly records: Pick<RecordStore, 'blocksWithin'>;
  readonly throttle: Throttle;
  readonly storeState: Pick<PartitionStates, 'worstOf'>;
}

const reuseMs = 10_000;
/** A count ends if no client has asked for it for this long. A hidden browser tab may poll only once a minute. */
const abandonedMs = 75_000;
/** Each record costs at least this many bytes, so that the two limits below also bound the number of records. */
const recordCostMin = 1024;
/** A sample ends with the partition in which it reaches this cost, provided that it has `filledPartitionsMin`. */
const costTarget = 2 * 2 ** 20;
/** A sample ends at this cost, even within a partition. */
const costMax = 64 * 2 ** 20;
/** A key group lies in one partition, so a single partition with records says little about the others. */
const filledPartitionsMin = 8;
/** Even an empty partition costs a seek. All buckets share this limit. */
const seeksMax = 65_536;

export class BucketSampler implements BackgroundService {
  readonly #deps: BucketSamplerDependencies;
  readonly #tasks: TaskGroup;
  #usage: BucketUsage = { isCounting: false, samples: [] };
  #staleAtMs = Number.NEGATIVE_INFINITY;
  #askedAtMs = 0;
  /** A later cluster map may have deleted a bucket, or moved its partitions. */
  #sampledVersion = 0;

  constructor(dependencies: BucketSamplerDependencies) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(dependencies.env.timers, logFailure(dependencies.log, 'sampling buckets'));
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Returns the samples that have been taken so far. Starts over if they are stale. */
  read(): BucketUsage {
    this.#askedAtMs = this.#deps.env.clock.monotonicMs();
    const isStale = this.#askedAtMs >= this.#staleAtMs || this.#sampledVersion !== this.#deps.layout.version;
    if (!this.#usage.isCounting && isStale) void this.#tasks.run((signal) => this.#sampleAll(signal));
    return this.#usage;
  }

  async #sampleAll(signal: AbortSignal): Promise<void> {
    const { env, layout, throttle, storeState } = this.#deps;
    const samples: BucketSample[] = [];
    this.#usage = { isCounting: true, samples };
    this.#sampledVersion = layout.version;
    let isAbandoned = false;
    try {
      for (const bucket of [...layout.classes.keys()]) {
        isAbandoned = env.clock.monotonicMs() - this.#askedAtMs > abandonedMs;
        if (isAbandoned) break;
        const ownerClass = layout.classes.get(bucket);
        if (signal.aborted || ownerClass === undefined) continue;
        const placement = layout.placementFor(ownerClass);
        const partitions = placement
          .ownedPartitions(layout.self.id)
          .filter((partition) => placement.replicas(partition)[0] === layout.self.id)
          .slice(0, Math.ceil(seeksMax / layout.classes.size));
        if (storeState.worstOf(ownerClass, partitions) === 'empty') continue;
        samples.push(await this.#sample(bucket, partitions));
        await throttle.take(partitions.length, 0);
      }
    } finally {
      this.#usage = { isCounting: false, samples };
      if (!isAbandoned) this.#staleAtMs = env.clock.monotonicMs() + reuseMs;
    }
  }

  async #sample(bucket: string, partitions: readonly PartitionId[]): Promise<BucketSample> {
    const { layout, records, throttle } = this.#deps;
    const tally = new Tally(this.#deps.clusterTime.nowMicros());
    const sampleOf = (covered: number): BucketSample => ({
      bucket,
      fraction: covered / layout.partitions,
      keys: tally.keys,
      bytes: tally.bytes,
      isTruncated: false,
    });
    let complete = sampleOf(0);
    let current = -1;
    let filled = 0;
    for await (const blocks of records.blocksWithin(partitions, recordKeysOf(bucket), partitions.length)) {
      for (const { at, entries } of blocks) {
        if (at !== current) {
          complete = sampleOf(at);
          if (tally.cost >= costTarget && filled >= filledPartitionsMin) return complete;
          current = at;
          filled++;
        }
        await throttle.take(entries.length, tally.add(entries));
        if (tally.cost < costMax) continue;
        // Leave out the unfinished partition, unless it holds most of what was found.
        return 2 * complete.keys > tally.keys ? complete : { ...sampleOf(at), isTruncated: true };
      }
      if (this.#tasks.signal.aborted) return complete;
    }
    return sampleOf(partitions.length);
  }
}

class Tally {
  keys = 0;
  bytes = 0;
  /** Unlike `keys` and `bytes`, the cost includes deleted, expired and corrupt records. */
  cost = 0;
  readonly #nowMicros: number;

  constructor(nowMicros: number) {
    this.#nowMicros = nowMicros;
  }

  /** Returns the number of bytes that were read. */
  add(entries: readonly StoredEntry[]): number {
    let readBytes = 0;
    for (const [recordKey, read] of entries) {
      const bytes = recordKey.length + (read.kind === 'found' ? read.record.length : 0);
      readBytes += bytes;
      this.cost += Math.max(recordCostMin, bytes);
      if (isStatusKey(recordKey) || isLiveRead(read, this.#nowMicros) !== true) continue;
      this.keys++;
      this.bytes += bytes;
    }
    return readBytes;
  }
}
