/**
 * Scans a range in byte order. It asks enough nodes for a quorum of every partition, merges their sorted pages, and reads the keys on
 * which they disagree like a normal Get. See docs/internals/scans.md.
 */

import { successorOf } from '../core/bytes.ts';
import { endOfRange, orderOf, prefixEnd, type RecordRange, rangeAfter } from '../core/layout/key-range.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { yieldToEventLoop } from '../env/async.ts';
import {
  folderOf,
  isEmptyRange,
  isFolder,
  isInFolder,
  overlapOf,
  rangeAfterFolder,
  rangeAfterRow,
} from './core/folders.ts';
import type { KeyRow, RowQueue } from './core/key-rows.ts';
import { completeThrough, takeKey, verdictOf } from './core/merged-rows.ts';
import { type FedScan, KeyFeeds, type KeyFeedsDependencies } from './key-feeds.ts';
import { type FoundKey, readsMax, recordsPerRead, rowKeyOf, type ScannedContent } from './partition-scan.ts';

export interface OrderedScanDependencies extends KeyFeedsDependencies {
  readonly throttle: Throttle;
}

export interface OrderedScanOptions<Read> extends FedScan, Pick<ScannedContent<Read>, 'read'> {
  readonly range: RecordRange;
  /** If set, the scan skips the keys outside these ranges. They must not overlap. */
  readonly within?: readonly RecordRange[] | undefined;
  /** The key or folder after which the scan resumes. */
  readonly after: Uint8Array | undefined;
}

/** A possibly empty batch of keys and folders, in order. */
export interface OrderedKeys<Read> {
  readonly found: readonly FoundKey<Read>[];
  /** Where to resume after this batch, unless it is the last one. */
  readonly after: Uint8Array | undefined;
  readonly isLast: boolean;
}

/** A key or folder on which the replicas disagree. */
interface Doubt {
  /** Its place in the batch. */
  readonly at: number;
  readonly recordKey: Uint8Array;
  readonly folder: Uint8Array | undefined;
}

/** With more keys than this in a batch that only their records can decide, comparing the records is cheaper than reading the keys. */
const unprovenMax = 8;
/** Other work can run between batches, including the requests for the next pages. */
const batchKeysMax = 512;

/** Rejects with OperationError, or with an error from `read`. The batches that were already yielded remain valid. */
export async function* scanInOrder<Read>(
  dependencies: OrderedScanDependencies,
  options: OrderedScanOptions<Read>,
): AsyncGenerator<OrderedKeys<Read>, void, undefined> {
  const { range, within = [range], folders } = options;
  const order = orderOf(range);
  const side = range.reverse === true ? 'to' : 'from';
  const parts = within.map((part) => overlapOf(range, part)).sort((a, b) => order(a[side], b[side]));
  let { after } = options;
  for (const [at, part] of parts.entries()) {
    const scan = new OrderedScan(dependencies, options, rangeAfterRow(folders, part, after));
    while (!scan.isDone) {
      const found = await scan.next();
      after = scan.after ?? after;
      const isLast = scan.isDone && at === parts.length - 1;
      yield { found, after, isLast };
      if (isLast) return;
      if (found.length === batchKeysMax) await yieldToEventLoop(dependencies.env.timers);
    }
  }
  yield { found: [], after, isLast: true };
}

class OrderedScan<Read> {
  /** The last row or examined key. A dead key that has the name of its folder doesn't count, because it would stand for that folder. */
  after: Uint8Array | undefined;
  readonly #deps: OrderedScanDependencies;
  readonly #options: OrderedScanOptions<Read>;
  readonly #feeds: KeyFeeds;
  readonly #range: RecordRange;
  #rest: RecordRange;
  /** The number of keys that were read one by one. */
  #reads = 0;

  constructor(dependencies: OrderedScanDependencies, options: OrderedScanOptions<Read>, range: RecordRange) {
    this.#deps = dependencies;
    this.#options = options;
    this.#feeds = new KeyFeeds(dependencies, options);
    this.#range = range;
    this.#rest = range;
  }

  get isDone(): boolean {
    return isEmptyRange(this.#rest);
  }

  async next(): Promise<readonly FoundKey<Read>[]> {
    const { folders, withDeleted } = this.#options;
    const queues = await this.#feeds.fill(this.#rest);
    const order = orderOf(this.#range);
    let through = completeThrough(queues, order);
    const found: (FoundKey<Read> | undefined)[] = [];
    const doubts: Doubt[] = [];
    let unproven = 0;
    let listed: Uint8Array | undefined;
    for (
      let rows = takeKey(queues, order, through);
      rows.length > 0;
      rows = takeKey(queues, order, through)
    ) {
      const { recordKey, partition, state } = rows[0] as KeyRow;
      if (listed !== undefined && isInFolder(listed, recordKey)) continue;
      const verdict = verdictOf(rows, this.#feeds.replicasOf(partition));
      // A tombstone that only one replica of a linearizable key still has is being collected.
      const isCollected = rows.length === 1 && state === 'dead' && this.#feeds.isLinearizable;
      if (!withDeleted && (verdict === 'dead' || isCollected)) continue;
      if (verdict === 'unproven' && ++unproven > unprovenMax && this.#feeds.compareRecords()) return [];
      const folder = folderOf(folders, recordKey);
      listed = folder;
      if (found.length === batchKeysMax - 1) through = recordKey;
      if (verdict === 'live' || verdict === 'dead') {
        found.push({ kind: 'held', recordKey, record: recordIn(rows), folder });
        continue;
      }
      doubts.push({ at: found.length, recordKey, folder });
      found.push(undefined);
      // The values of these keys are held until the batch is complete, so their number must be limited.
      if (doubts.length === readsMax) through = recordKey;
    }
    const endsInFolder = through !== undefined && listed !== undefined && isInFolder(listed, through);
    if (endsInFolder) this.#skipFolder(queues, listed as Uint8Array);
    else this.#rest = rangeAfter(this.#rest, through ?? endOfRange(this.#rest));
    const keys = doubts.length === 0 ? (found as FoundKey<Read>[]) : await this.#resolveAll(found, doubts);
    const last = keys.at(-1);
    if (through !== undefined && !endsInFolder && !isFolder(folders, through)) this.after = through;
    else if (last !== undefined) this.after = rowKeyOf(last);
    return keys;
  }

  #skipFolder(queues: readonly RowQueue[], folder: Uint8Array): void {
    this.#rest = rangeAfterFolder(this.#rest, folder);
    for (const queue of queues)
      while (queue.head !== undefined && isInFolder(folder, queue.head.recordKey)) queue.advance();
  }

  async #resolveAll(
    found: (FoundKey<Read> | undefined)[],
    doubts: readonly Doubt[],
  ): Promise<FoundKey<Read>[]> {
    // A small listing must not wait for the throttle because a few of its keys are being written.
    if (this.#reads >= readsMax) await this.#deps.throttle.take(doubts.length * recordsPerRead, 0);
    this.#reads += doubts.length;
    await Promise.all(
      doubts.map(async (doubt) => {
        found[doubt.at] = await this.#resolve(doubt);
      }),
    );
    return found.filter((key) => key !== undefined);
  }

  async #resolve({ recordKey, folder }: Doubt): Promise<FoundKey<Read> | undefined> {
    if (folder === undefined) {
      const read = await this.#options.read(recordKey);
      return read === undefined ? undefined : { kind: 'read', recordKey, read };
    }
    // The replicas have skipped the rest of the folder, so look for a live key with a scan that doesn't.
    const keys =
      this.#range.reverse === true
        ? { from: folder, to: successorOf(recordKey) }
        : { from: recordKey, to: prefixEnd(folder) };
    const options = { ...this.#options, folders: undefined, records: false, limit: 1 };
    const scan = new OrderedScan(this.#deps, options, overlapOf(this.#range, keys));
    while (!scan.isDone) {
      const [first] = await scan.next();
      if (first !== undefined) return { kind: 'held', recordKey: first.recordKey, record: undefined, folder };
    }
    return undefined;
  }
}

function recordIn(rows: readonly KeyRow[]): Uint8Array | undefined {
  for (const { record } of rows) if (record !== undefined) return record;
  return undefined;
}
