/** Scans a range partition by partition, in key order. Read-ahead avoids a round trip for each of the many small partitions. */

import type { Strength } from '../core/consistency-level.ts';
import { type PartitionId, partitionId } from '../core/identity.ts';
import { fractionDone, type RecordRange, rangeAfter } from '../core/layout/key-range.ts';
import type { FolderRule } from './core/folders.ts';
import type { ScanPosition } from './core/resume-token.ts';
import { pageRecordsMax } from './partition-pages.ts';
import {
  type FoundKey,
  PartitionScan,
  type PartitionScanDependencies,
  type ScannedContent,
  type ScannedPart,
} from './partition-scan.ts';

export interface RangeScanOptions<Read> extends Omit<ScannedContent<Read>, 'recordsMax'> {
  readonly range: RecordRange;
  /** Set if the whole range is in one partition. */
  readonly partition?: PartitionId | undefined;
  readonly from: ScanPosition;
  /** The number of keys that the caller wants, which sets the first page size. The scan may yield more. */
  readonly limit?: number | undefined;
}

/** A possibly empty batch of keys, in order. */
export interface FoundKeys<Read> {
  /** Set if the scan reads partition by partition. */
  readonly partition: PartitionId | undefined;
  readonly found: readonly FoundKey<Read>[];
  /** The position after these keys, or `undefined` at the end of the scan. */
  readonly next: ScanPosition | undefined;
  /** An estimate of how much of the range precedes `next`, from 0 to 1. */
  readonly fraction: number;
}

export interface BucketScanOptions<Read> extends Omit<RangeScanOptions<Read>, 'ownersOf'> {
  /** Reads partition by partition, which is faster for all records of a bucket. `witnesses` and `replicas` require it. */
  readonly byPartition?: boolean | undefined;
  /** Returns one row for each folder instead of its keys. */
  readonly folders?: FolderRule | undefined;
  /** With `folders`, skips the keys outside these ranges, which must not overlap. */
  readonly within?: readonly RecordRange[] | undefined;
}

/**
 * Scans a range in byte order, except with `byPartition`, and until the cluster is upgraded. Rejects with OperationError, or with an
 * error from `read`. The batches that were already yielded remain valid, and any node can resume the scan from their `next`.
 */
export type ScanBucket = <Read>(
  bucket: string,
  strength: Strength,
  options: BucketScanOptions<Read>,
) => AsyncGenerator<FoundKeys<Read>, void, undefined>;

export const scanStart: ScanPosition = { partition: undefined, after: undefined };

/** The initial and maximum number of partitions that are read concurrently. */
const aheadMin = 2;
const aheadMax = 512;
/** Limits the memory of concurrent scans. Once a node has this many pending reads, each scan reads only `aheadMin` partitions ahead. */
const pendingMax = 2_048;

/** The page size for listing key groups. It is big enough to span many small groups, but limits wasted reads in a large group. */
const groupRecordsMax = 128;

/**
 * The factor by which the page size grows each time a partition needs another page. The first page is no
 * larger than the scan's limit. That may not be enough, because replicas that differ also list tombstones
 * and expired keys.
 */
const pageGrowth = 8;

/** The limit on buffered read-ahead, which stays in memory even if the client stops reading. A single part may exceed the limit. */
const aheadBytesMax = 2 ** 20;

/** The read-ahead of one partition. */
class Reading<Read> {
  readonly partition: PartitionId;
  readonly scan: PartitionScan<Read>;
  readonly #range: RecordRange;
  readonly #held: HeldBytes;
  readonly #first: Promise<ScannedPart<Read> | undefined>;
  #bytes = 0;
  #isItsTurn = false;

  constructor(scan: PartitionScan<Read>, partition: PartitionId, range: RecordRange, held: HeldBytes) {
    this.scan = scan;
    this.partition = partition;
    this.#range = range;
    this.#held = held;
    this.#first = this.#readAhead();
    // Errors are handled when the scan reaches this partition.
    this.#first.catch(() => undefined);
  }

  /** Calls `done` once the read-ahead has succeeded or failed. */
  onRead(done: () => void): void {
    this.#first.then(done, done);
  }

  /** Returns the first part. Call it when the scan reaches this partition. */
  async first(): Promise<ScannedPart<Read>> {
    this.#isItsTurn = true;
    this.#held.bytes -= this.#bytes;
    return (await this.#first) ?? (await this.scan.next(this.#range));
  }

  /** Resolves with `undefined` if the part doesn't fit in the buffer and must be read again. */
  async #readAhead(): Promise<ScannedPart<Read> | undefined> {
    const part = await this.scan.next(this.#range);
    if (this.#isItsTurn) return part;
    const { bytes } = this.#held;
    if (bytes > 0 && bytes + part.bytes > aheadBytesMax) return undefined;
    this.#bytes = part.bytes;
    this.#held.bytes += part.bytes;
    return part;
  }
}

/** The total size of the buffered parts. */
interface HeldBytes {
  bytes: number;
}

/** The number of partitions that all scans of a node are reading ahead. */
export interface PendingReads {
  count: number;
}

/**
 * Scans a range. Rejects with OperationError, or with an error from `read`. After a failure, the batches already yielded remain
 * valid, and any node can resume the scan from the `next` position of the last batch.
 */
export async function* scanRange<Read>(
  dependencies: PartitionScanDependencies,
  options: RangeScanOptions<Read>,
  partitions: number,
  pending: PendingReads = { count: 0 },
): AsyncGenerator<FoundKeys<Read>, void, undefined> {
  const { range, partition: only, limit = pageRecordsMax } = options;
  const last = only ?? partitionId(partitions - 1);
  const { partition: resumed = partitionId(0), after } = options.from;
  const from =
    only === undefined || resumed >= only
      ? { partition: resumed, after }
      : { partition: only, after: undefined };
  let recordsMax = Math.min(options.groups === true ? groupRecordsMax : pageRecordsMax, limit);
  const content = { ...options, recordsMax: () => recordsMax };
  const ahead: Reading<Read>[] = [];
  const held: HeldBytes = { bytes: 0 };
  /** The number and total size of the first batches read from each partition. Used to estimate how far to read ahead. */
  const seen = { parts: 0, bytes: 0 };
  let width = aheadMin;
  let following: number = from.partition;
  const begin = (): void => {
    const partition = partitionId(following++);
    const scan = new PartitionScan(dependencies, content, partition);
    const isFirst = partition === from.partition && from.after !== undefined;
    const rest = isFirst ? rangeAfter(range, from.after as Uint8Array) : range;
    const reading = new Reading(scan, partition, rest, held);
    ahead.push(reading);
    pending.count++;
    reading.onRead(() => pending.count--);
  };
  const hasRoom = (): boolean =>
    ahead.length < width && (ahead.length < aheadMin || pending.count < pendingMax);
  for (;;) {
    // Start reads in batches, so that several requests or responses can share one socket write.
    if (ahead.length <= width >> 1) while (hasRoom() && following <= last) begin();
    const reading = ahead.shift();
    // The scan resumed at the very end of the range.
    if (reading === undefined) return yield { partition: last, found: [], next: undefined, fraction: 1 };
    const { partition, scan } = reading;
    let part = await reading.first();
    seen.parts++;
    seen.bytes += part.bytes;
    while (part.through !== undefined) {
      const fraction = fractionDone(range, partition, partitions);
      yield { partition, found: part.found, next: { partition, after: part.through }, fraction };
      const skipsGroups = options.groups === true && part.found.length > 0;
      recordsMax = Math.min(skipsGroups ? groupRecordsMax : pageRecordsMax, recordsMax * pageGrowth);
      part = await scan.next(rangeAfter(range, part.through));
    }
    // Read ahead only enough partitions to fill half of the buffer. Partitions are similar in size, so the results nearly always
    // fit.
    const fitting = Math.floor((aheadBytesMax / 2) * (seen.parts / Math.max(1, seen.bytes)));
    const widthMax = Math.min(aheadMax, fitting, options.meter?.pagesPerStep ?? aheadMax);
    width = Math.max(aheadMin, Math.min(widthMax, width * 2));
    const isLast = partition === last;
    const next = isLast ? undefined : { partition: partitionId(partition + 1), after: undefined };
    const fraction = next === undefined ? 1 : fractionDone(range, next.partition, partitions);
    yield { partition, found: part.found, next, fraction };
    if (isLast) return;
  }
}
