/** The replica side of an ordered scan: lists the local keys of many partitions in byte order, page by page. */

import { ScratchWriter } from '../core/binary.ts';
import type { ClusterTime } from '../core/causality/cluster-time.ts';
import type { PartitionId } from '../core/identity.ts';
import { orderOf, type RecordRange } from '../core/layout/key-range.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { isDependentRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { isStatusKey } from '../core/linearizable/status-key.ts';
import type { PartitionState, PartitionStates } from '../core/partition-state.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { yieldToEventLoop } from '../env/async.ts';
import type { Env } from '../env/env.ts';
import { hash64 } from '../env/xxhash.ts';
import type { RecordCache } from '../replica/record-cache.ts';
import type { UnfinishedEntries } from '../replica/unfinished-entries.ts';
import { type IndexEntry, indexEntryOf } from '../storage/core/index-entry.ts';
import { EngineError } from '../storage/engine.ts';
import type { IndexedKey, KeyIndex } from '../storage/stores/key-index.ts';
import type { RecordStore, StoredRead } from '../storage/stores/record-store.ts';
import { CallerQueues, type ReadAmount } from './caller-queues.ts';
import { type FolderRule, folderOf, isEmptyRange, isInFolder, rangeAfterFolder } from './core/folders.ts';
import { hasPartition, type KeyRow, type PartitionBits, partitionsIn, writeRow } from './core/key-rows.ts';
import { mayBeYounger } from './core/live-record.ts';
import { fractionBetween } from './core/merged-rows.ts';
import { isLiveRead, type PageCost, PageExpiredError, pageBytesMax } from './partition-pages.ts';
import { unindexedKeys } from './unindexed-keys.ts';

export interface KeysRequest {
  readonly ownerClass: OwnerClass;
  readonly range: RecordRange;
  readonly partitions: PartitionBits;
  /** The partitions for which this node is the nearest replica. It sends their records, and the caller pays for reading them. */
  readonly nearest: PartitionBits;
  /** With `digests` or `records`, the proof of a row is the digest of its record. */
  readonly content: 'keys' | 'digests' | 'records';
  readonly withDeleted: boolean;
  /** If set, the page skips the rest of a folder after the first key that may be live. */
  readonly folders?: FolderRule | undefined;
  readonly rowsMax: number;
  readonly readMax: ReadAmount;
  /** See `ScanMeter`. */
  readonly caller: string | undefined;
  /** True for the first page of a call, which doesn't queue behind the caller's long scans. */
  readonly isFirst: boolean;
}

export interface KeysPage {
  /** See key-rows.ts. */
  readonly rows: Uint8Array;
  /** The last key that the replica has examined, or `undefined` at the end of the range. */
  readonly through: Uint8Array | undefined;
  readonly cost: PageCost;
  /** The partitions that are not complete. */
  readonly states: ReadonlyMap<PartitionId, PartitionState>;
}

export interface KeyPagesDependencies {
  readonly env: Pick<Env, 'clock' | 'timers' | 'rarePath'>;
  readonly clusterTime: Pick<ClusterTime, 'nowMicros'>;
  readonly partitions: number;
  readonly index: Pick<KeyIndex, 'isComplete' | 'blocks'>;
  readonly records: Pick<RecordStore, 'read' | 'keysWithin' | 'areReadsSlow' | 'prefetch'>;
  readonly cache: Pick<RecordCache, 'peek' | 'change'>;
  readonly unfinished: Pick<UnfinishedEntries, 'beforePage'>;
  readonly throttle: Throttle;
  readonly storeState: Pick<PartitionStates, 'of' | 'worstOf'>;
}

/** For throttling, this many index entries count as one record. */
const entriesPerRecord = 8;
/** A seek costs about as much as reading this many entries. */
const entriesPerSeek = 16;
/** Other work can run after this many reads from the disk, which is also the number of concurrent prefetches. */
const readsPerTick = 64;

export class KeyPages {
  readonly #deps: KeyPagesDependencies;
  readonly #queues: CallerQueues;

  constructor(dependencies: KeyPagesDependencies) {
    this.#deps = dependencies;
    this.#queues = new CallerQueues(dependencies.throttle);
  }

  /**
   * Returns `undefined` if a partition is in the state `empty`. Rejects with EngineError, or with PageExpiredError if the request is
   * still queued at `deadlineMs` (monotonic).
   */
  async read(
    request: KeysRequest,
    deadlineMs: number = Number.POSITIVE_INFINITY,
  ): Promise<KeysPage | undefined> {
    const { env, unfinished, storeState } = this.#deps;
    const { ownerClass, range } = request;
    const partitions = partitionsIn(request.partitions, this.#deps.partitions);
    // Check before the read, because the rebuild may end during it.
    const states = new Map<PartitionId, PartitionState>();
    for (const partition of storeState.worstOf(ownerClass, partitions) === 'complete' ? [] : partitions) {
      const state = storeState.of(ownerClass, partition);
      if (state === 'empty') return undefined;
      if (state !== 'complete') states.set(partition, state);
    }
    const waiting = unfinished.beforePage({ ownerClass, partitions, range });
    if (waiting !== undefined && !(await waiting))
      throw new PageExpiredError('a transaction in this range is waiting for its leader');
    const queue = `${bucketNameOf(range.from)} ${request.isFirst} ${request.caller ?? ''}`;
    const { page, through } = await this.#queues.run(queue, async () => {
      if (env.clock.monotonicMs() >= deadlineMs)
        throw new PageExpiredError('the deadline passed while the page request was queued');
      const page = new PageInProgress(this.#deps, request);
      // This fault injection is safe because both ways list the same keys.
      const isIndexed = this.#deps.index.isComplete && !env.rarePath('scan-without-index');
      const isAll = await (isIndexed
        ? this.#fromIndex(page, request)
        : this.#fromRecords(page, request, partitions));
      return { page, through: isAll ? undefined : page.through, read: page.load };
    });
    return { rows: page.rows.written, through, cost: page.cost, states };
  }

  /** Returns true if the page reaches the end of the range. */
  async #fromIndex(page: PageInProgress, { range, rowsMax, folders }: KeysRequest): Promise<boolean> {
    // Read one extra entry to detect whether there are more.
    let expected = folders === undefined ? rowsMax + 1 : entriesPerSeek;
    for (let rest = range; !isEmptyRange(rest); ) {
      const rowsBefore = page.rowCount;
      let listed: Uint8Array | undefined;
      for await (const keys of this.#deps.index.blocks(rest, expected)) {
        if (!(await page.addAll(keys))) return false;
        listed = page.listedFolder;
        if (listed !== undefined) break;
      }
      if (listed === undefined) break;
      rest = rangeAfterFolder(rest, listed);
      page.countSeek();
      // If the folders are small, stepping over their keys is cheaper than seeking.
      expected = entriesPerSeek * Math.max(1, page.rowCount - rowsBefore);
    }
    return true;
  }

  async #fromRecords(
    page: PageInProgress,
    { range, readMax }: KeysRequest,
    partitions: readonly PartitionId[],
  ): Promise<boolean> {
    const keys = await unindexedKeys(this.#deps.records, partitions, range, readMax.records);
    return (await page.addAll(keys)) && keys.length < readMax.records;
  }

  /** Returns a function that estimates a scan's progress from the first and last local keys of its range. */
  async progressIn(range: RecordRange): Promise<(recordKey: Uint8Array) => number> {
    const { index } = this.#deps;
    const firstOf = async (reverse: boolean): Promise<Uint8Array | undefined> => {
      try {
        if (index.isComplete)
          for await (const [first] of index.blocks({ ...range, reverse }, 1)) return first?.recordKey;
      } catch (error) {
        // Other replicas can serve the scan, so it continues without an estimate.
        if (!(error instanceof EngineError)) throw error;
      }
      return undefined;
    };
    const isReverse = range.reverse === true;
    const [first, last] = await Promise.all([firstOf(isReverse), firstOf(!isReverse)]);
    return (recordKey) => (first && last ? fractionBetween(first, last, recordKey, orderOf(range)) : 0);
  }
}

class PageInProgress {
  readonly rows = new ScratchWriter();
  readonly cost = { records: 0, bytes: 0, dead: 0 };
  rowCount = 0;
  /** The last key that was examined. */
  through: Uint8Array | undefined;
  /** The folder of that key, if it already has a row that may be live. */
  listedFolder: Uint8Array | undefined;
  readonly #deps: KeyPagesDependencies;
  readonly #request: KeysRequest;
  readonly #nowMicros: number;
  readonly #rowsMax: number;
  #rowBytes = 0;
  #entries = 0;
  #lookups = 0;
  #diskReads = 0;
  #readBytes = 0;

  constructor(dependencies: KeyPagesDependencies, request: KeysRequest) {
    this.#deps = dependencies;
    this.#request = request;
    this.#nowMicros = dependencies.clusterTime.nowMicros();
    // Fault injection point. This is safe because the scan continues after the last key.
    this.#rowsMax = dependencies.env.rarePath('scan-page-of-one') ? 1 : request.rowsMax;
  }

  /** What the throttle charges for the page. */
  get load(): ReadAmount {
    const records = Math.max(this.#lookups, Math.floor(this.#entries / entriesPerRecord));
    return { records, bytes: this.#readBytes };
  }

  countSeek(): void {
    this.#entries += entriesPerSeek;
  }

  /** Returns false if the page has become full before the last key. */
  async addAll(keys: readonly IndexedKey[]): Promise<boolean> {
    const { env, records } = this.#deps;
    for (let at = 0; at < keys.length; at++) {
      const key = keys[at] as IndexedKey;
      if (this.listedFolder !== undefined && isInFolder(this.listedFolder, key.recordKey)) continue;
      if (this.#isFull) return false;
      this.#add(key);
      if (this.#diskReads < readsPerTick) continue;
      this.#diskReads = 0;
      const ahead = records.areReadsSlow ? keys.slice(at + 1, at + 1 + readsPerTick) : [];
      await Promise.all(ahead.map(({ recordKey, entry }) => records.prefetch(entry.partition, recordKey)));
      await yieldToEventLoop(env.timers);
    }
    return true;
  }

  get #isFull(): boolean {
    const { readMax } = this.#request;
    return (
      this.rowCount >= this.#rowsMax ||
      this.#rowBytes >= pageBytesMax ||
      this.#entries >= readMax.records ||
      this.#readBytes >= readMax.bytes
    );
  }

  #add(key: IndexedKey): void {
    const { partitions, nearest, folders, content } = this.#request;
    const { recordKey, entry } = key;
    this.through = recordKey;
    this.listedFolder = undefined;
    this.#entries++;
    if (!hasPartition(partitions, entry.partition) || isStatusKey(recordKey)) return;
    const folder = folderOf(folders, recordKey);
    const bytesBefore = this.#readBytes;
    const row = this.#rowOf(key, folder !== undefined && content === 'records' ? 'keys' : content);
    const isDead = row === undefined || row.state === 'dead';
    if (hasPartition(nearest, entry.partition)) {
      this.cost.records++;
      this.cost.bytes += recordKey.length + this.#readBytes - bytesBefore;
      if (isDead) this.cost.dead++;
    }
    if (row === undefined) return;
    writeRow(this.rows, row);
    this.rowCount++;
    this.#rowBytes += recordKey.length + (row.record?.length ?? 0);
    if (!isDead) this.listedFolder = folder;
  }

  #rowOf({ recordKey, entry }: IndexedKey, content: KeysRequest['content']): KeyRow | undefined {
    const { partition } = entry;
    if (this.#isOmitted(entry)) return undefined;
    if (content === 'keys' && entry.kind !== 'other') return this.#entryRow(recordKey, partition, entry);
    const read = this.#lookUp(partition, recordKey);
    const isLive = isLiveRead(read, this.#nowMicros);
    const unknown = { recordKey, partition, state: 'unknown', proof: 0, record: undefined } as const;
    if (read.kind !== 'found' || isLive === undefined) return unknown;
    const { record } = read;
    if (entry.kind === 'other') {
      // Without an index, every entry is `other`. The row must still match that of a replica that has an index.
      const actual = indexEntryOf(record);
      if (this.#isOmitted(actual)) return undefined;
      if (content === 'keys' && actual.kind !== 'other') return this.#entryRow(recordKey, partition, actual);
    }
    // Only the leader knows the state of a locked, attached or overdue key.
    if (isLive ? isDependentRecord(record) : mayBeYounger(record)) return unknown;
    const { high, low } = hash64(record);
    const { nearest, withDeleted } = this.#request;
    const isSent = content === 'records' && (isLive || withDeleted) && hasPartition(nearest, partition);
    const state = isLive ? 'live' : 'dead';
    return {
      recordKey,
      partition,
      state,
      proof: high * 2 ** 21 + (low >>> 11),
      record: isSent ? record : undefined,
    };
  }

  /** A dead key needs no row, because any row from another replica makes the scan read the key. Linearizable keys must be compared. */
  #isOmitted(entry: IndexEntry): boolean {
    return (
      !this.#request.withDeleted && entry.stamp === 0 && (entry.kind === 'dead' || this.#hasExpired(entry))
    );
  }

  #hasExpired({ expiresAt }: IndexEntry): boolean {
    return expiresAt > 0 && expiresAt <= this.#nowMicros;
  }

  #entryRow(recordKey: Uint8Array, partition: PartitionId, entry: IndexEntry): KeyRow {
    const { kind, stamp } = entry;
    const expired = stamp === 0 ? 'dead' : 'unknown';
    const state = kind === 'dead' ? 'dead' : this.#hasExpired(entry) ? expired : 'live';
    return { recordKey, partition, state, proof: stamp, record: undefined };
  }

  /** A scan doesn't add to the cache, because it would evict the records that clients use. */
  #lookUp(partition: PartitionId, recordKey: Uint8Array): StoredRead {
    const { cache, records } = this.#deps;
    // While a change is pending, the cached record may be older than the stored one.
    const cached = cache.change(recordKey) === undefined ? cache.peek(recordKey) : undefined;
    const read =
      cached === undefined
        ? records.read(partition, recordKey)
        : ({ kind: 'found', record: cached } as const);
    this.#lookups++;
    if (cached === undefined) this.#diskReads++;
    if (read.kind === 'found') this.#readBytes += read.record.length;
    return read;
  }
}
