/** The replica side of a scan: lists a partition's local records, page by page. */

import { MalformedError } from '../core/binary.ts';
import type { ClusterTime } from '../core/causality/cluster-time.ts';
import type { ReplicaFailureReason } from '../core/failure.ts';
import type { PartitionId } from '../core/identity.ts';
import { isWithinKeyGroup, type RecordRange } from '../core/layout/key-range.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { isDependentRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { isStatusKey } from '../core/linearizable/status-key.ts';
import type { TreeHash } from '../core/merkle-tree.ts';
import {
  type PartitionState,
  type PartitionStates,
  type StatedResponse,
  withState,
} from '../core/partition-state.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import type { Env } from '../env/env.ts';
import { digestName64 } from '../env/xxhash.ts';
import type { ReplicaTrees } from '../repair/anti-entropy/replica-trees.ts';
import type { StoredBlock, StoredEntry, StoredRead } from '../storage/stores/record-store.ts';
import { CallerQueues, type ReadAmount } from './caller-queues.ts';
import type { ListedPage, ListedRecord } from './core/joined-pages.ts';
import { isLiveRecord, mayBeYounger } from './core/live-record.ts';

export interface PageRequest {
  readonly ownerClass: OwnerClass;
  readonly partition: PartitionId;
  /** Undefined if only the hash is needed. */
  readonly range: RecordRange | undefined;
  /** What to return for each record besides its key. */
  readonly content: 'keys' | 'digests' | 'records';
  readonly withDeleted: boolean;
  /** True to list locked and attached keys like any other record, although only their leader knows their state. */
  readonly withDependent?: boolean | undefined;
  readonly recordsMax: number;
  /** See `ScanMeter`. */
  readonly caller?: string | undefined;
  /** Default: `pageReadMax`. */
  readonly readMax?: ReadAmount | undefined;
}

/** A request for one or more partitions, in ascending order. */
export interface PagesRequest extends Omit<PageRequest, 'partition'> {
  readonly partitions: readonly PartitionId[];
  /** Without a range, asks for one page per this many partitions. See `ScanPartition.partitions_per_hash`. */
  readonly partitionsPerHash?: number | undefined;
}

/** One record of a page. `digest` is empty unless it was requested. */
export interface PagedRecord extends ListedRecord {
  /** Undefined if the record was not requested or is corrupt. */
  readonly record: Uint8Array | undefined;
}

export interface PartitionPage extends ListedPage<PagedRecord>, StatedResponse {
  /**
   * The partition's Merkle root when the listing started. Replicas with equal hashes hold the same data. Undefined if a write was
   * still queued for the disk, or if the tree is being built.
   */
  readonly hash: string | undefined;
  /** True if the replica has read a status record of transactions, which a page doesn't list. */
  readonly hasStatusRecords?: boolean | undefined;
  /** Undefined if the replica has read nothing. */
  readonly cost?: PageCost | undefined;
}

/** What a replica has read for a page. `dead` counts the records of deleted and expired keys. */
export interface PageCost extends ReadAmount {
  readonly dead: number;
}

export type PageResponse = { readonly kind: 'page'; readonly page: PartitionPage } | FailedPage;

export interface FailedPage {
  readonly kind: 'failed';
  readonly reason: ReplicaFailureReason;
}

/** Reads pages from a replica. `mapVersion` is the version of the cluster map that the caller used to choose the replica. */
export interface PageClient {
  read(request: PageRequest, mapVersion: number): Promise<PageResponse>;
}

/** One page per requested partition, in order. A successful response may omit trailing partitions, but has at least one page. */
export type PagesResponse = { readonly kind: 'pages'; readonly pages: readonly PartitionPage[] } | FailedPage;

export interface PagesClient {
  read(request: PagesRequest, mapVersion: number): Promise<PagesResponse>;
}

/** Returns the partition's Merkle root, or `undefined` if the tree may not match the disk. */
export type RootOf = (partition: PartitionId) => TreeHash | undefined;

export interface PartitionPagesDependencies {
  readonly env: Pick<Env, 'clock' | 'rarePath'>;
  readonly clusterTime: ClusterTime;
  /**
   * See `RecordStore.blocksWithin`. Reads a snapshot taken at the first `next()`. Rejects with EngineError. `isCompared` is true if the
   * page will be compared with another replica's.
   */
  readonly blocks: (
    partitions: readonly PartitionId[],
    range: RecordRange,
    expected: number,
    isCompared: boolean,
  ) => AsyncIterable<readonly StoredBlock[]>;
  /** See `UnfinishedEntries.beforePage`. */
  readonly awaitJournal: (request: PagesRequest) => Promise<boolean> | undefined;
  /** The result is valid only until the next write. */
  readonly rootsOf: (ownerClass: OwnerClass) => RootOf;
  readonly throttle: Throttle;
  readonly storeState: Pick<PartitionStates, 'of' | 'worstOf'>;
}

/** The maximum number of records across all pages of one request. */
export const pageRecordsMax = 1_024;
/** A response ends once it reaches this size. Its last record may take it over the limit. */
export const pageBytesMax: number = 256 * 1024;
/** A response also ends once this much has been read from the disk, including tombstones that were skipped. */
export const pageReadMax: ReadAmount = { records: 4_096, bytes: 4 * 2 ** 20 };

/** Finds the partitions with pending writes once, because a request may ask for thousands of roots. */
export function storedRoots(
  replica: { pendingPartitions(): readonly PartitionId[] },
  unfinished: readonly PartitionId[],
  trees: ReplicaTrees,
  ownerClass: OwnerClass,
): RootOf {
  // The trees include writes that are still queued for the disk, so the hash is unusable while any write is pending.
  const pending = new Set([...unfinished, ...replica.pendingPartitions()]);
  const rootOf = trees.rootsOf(ownerClass);
  return pending.size === 0
    ? rootOf
    : (partition) => (pending.has(partition) ? undefined : rootOf(partition));
}

/** The request waited too long in the queue, or for a journal entry. */
export class PageExpiredError extends Error {
  override readonly name = 'PageExpiredError';
}

export class PartitionPages {
  readonly #deps: PartitionPagesDependencies;
  readonly #queues: CallerQueues;

  constructor(dependencies: PartitionPagesDependencies) {
    this.#deps = dependencies;
    this.#queues = new CallerQueues(dependencies.throttle);
  }

  /** Returns true if a partition is in the state `empty`. Callers must not read it. */
  rejects({ ownerClass, partitions }: PagesRequest): boolean {
    return partitions.some((partition) => this.#deps.storeState.of(ownerClass, partition) === 'empty');
  }

  /**
   * Returns one page per partition, in order, until the response is full. The first partition always gets a page. Rejects with
   * EngineError, or with PageExpiredError if the request is still queued at `deadlineMs` (monotonic).
   */
  async read(
    request: PagesRequest,
    deadlineMs: number = Number.POSITIVE_INFINITY,
  ): Promise<readonly PartitionPage[]> {
    const { range, partitionsPerHash = 0 } = request;
    if (range === undefined && partitionsPerHash > 0) return this.#groupPages(request, partitionsPerHash);
    // Check before the read, because the rebuild may end during it.
    const states = request.partitions.map((each) => this.#deps.storeState.of(request.ownerClass, each));
    const pages = await this.#read(request, deadlineMs);
    return pages.map((page, at) => withState(page, states[at] as PartitionState));
  }

  async #read(request: PagesRequest, deadlineMs: number): Promise<readonly PartitionPage[]> {
    const { range } = request;
    if (range === undefined)
      return this.#hashes(request).map((hash) => ({ records: [], through: undefined, hash }));
    const waiting = this.#deps.awaitJournal(request);
    // A rescue from the surviving disks must continue, because there may be no majority to finish an entry.
    if (waiting !== undefined && !(await waiting) && request.withDependent !== true)
      throw new PageExpiredError('a transaction in this range is waiting for its leader');
    // One program may serve several tenants, or read small groups while it exports their bucket.
    const queue = `${bucketNameOf(range.from)} ${isWithinKeyGroup(range)} ${request.caller ?? ''}`;
    const { pages } = await this.#queues.run(queue, async () => {
      if (this.#deps.env.clock.monotonicMs() >= deadlineMs)
        throw new PageExpiredError('the deadline passed while the page request was queued');
      return await this.#list(request, range);
    });
    return pages;
  }

  #hashes({ ownerClass, partitions }: PagesRequest): readonly (string | undefined)[] {
    const { env, rootsOf } = this.#deps;
    const rootOf = rootsOf(ownerClass);
    return partitions.map((partition) => {
      // Fault injection point. This is safe because the scan compares the records if there is no hash.
      const root = env.rarePath('scan-without-hash') ? undefined : rootOf(partition);
      return root && `${root.high}.${root.low}`;
    });
  }

  /** A group has a hash only if all of its partitions do. It is reliable only if all of them are. */
  #groupPages({ ownerClass, partitions }: PagesRequest, size: number): readonly PartitionPage[] {
    const { rootsOf, storeState } = this.#deps;
    const rootOf = rootsOf(ownerClass);
    const roots = new DataView(new ArrayBuffer(8 * Math.min(size, partitions.length)));
    const groups: PartitionPage[] = [];
    for (let from = 0; from < partitions.length; from += size) {
      const group = partitions.slice(from, from + size);
      let at = 0;
      for (; at < group.length; at++) {
        const root = rootOf(group[at] as PartitionId);
        if (root === undefined) break;
        roots.setUint32(8 * at, root.high);
        roots.setUint32(8 * at + 4, root.low);
      }
      const hash =
        at === group.length
          ? `/${digestName64(new Uint8Array(roots.buffer, 0, 8 * group.length))}`
          : undefined;
      const state = storeState.worstOf(ownerClass, group);
      groups.push(withState({ records: [], through: undefined, hash }, state));
    }
    return groups;
  }

  async #list(request: PagesRequest, range: RecordRange): Promise<PagesInProgress> {
    const { env, blocks } = this.#deps;
    const { partitions, readMax = pageReadMax } = request;
    // Fault injection point. This is safe because the scan continues after the last record.
    const recordsMax = env.rarePath('scan-page-of-one') ? 1 : Math.min(pageRecordsMax, request.recordsMax);
    // Read one extra record to detect whether there are more.
    const expected = Math.min(recordsMax, readMax.records) + 1;
    const walk = blocks(partitions, range, expected, request.content === 'digests')[Symbol.asyncIterator]();
    // The first `next()` takes the snapshot. The hashes must match it, so nothing may run between these two lines.
    let next = walk.next();
    const hashes = this.#hashes(request);
    const listed = new PagesInProgress(
      { ...request, recordsMax },
      hashes,
      this.#deps.clusterTime.nowMicros(),
    );
    try {
      for (;;) {
        const { done, value } = await next;
        if (done === true) {
          listed.endBefore(partitions.length);
          return listed;
        }
        for (const block of value) if (!listed.add(block)) return listed;
        next = walk.next();
      }
    } finally {
      await walk.return?.();
    }
  }
}

/** Builds the pages for consecutive partitions, and counts the records and bytes that were read from disk. */
class PagesInProgress {
  readonly pages: PartitionPage[] = [];
  readonly read = { records: 0, bytes: 0 };
  /** The cost of the current partition. */
  #cost: { records: number; bytes: number; dead: number } | undefined;
  /** The records of the current partition. */
  #records: PagedRecord[] = [];
  /** The last key that was read. */
  #through: Uint8Array | undefined;
  #hasStatusRecords: true | undefined;
  #listedRecords = 0;
  #listedBytes = 0;
  readonly #request: Omit<PagesRequest, 'partitions'>;
  readonly #hashes: readonly (string | undefined)[];
  readonly #nowMicros: number;

  constructor(
    request: Omit<PagesRequest, 'partitions'>,
    hashes: readonly (string | undefined)[],
    nowMicros: number,
  ) {
    this.#request = request;
    this.#hashes = hashes;
    this.#nowMicros = nowMicros;
  }

  /** Returns whether there is room for more. */
  add({ at, entries }: StoredBlock): boolean {
    this.endBefore(at);
    for (const entry of entries) {
      if (this.#isFull) {
        if (this.#through !== undefined) this.#end(this.#through);
        return false;
      }
      this.#add(entry);
    }
    return true;
  }

  /** Completes the page of every partition whose index is less than `at`. */
  endBefore(at: number): void {
    while (this.pages.length < at) this.#end(undefined);
  }

  #end(through: Uint8Array | undefined): void {
    const hash = this.#hashes[this.pages.length];
    this.pages.push({
      records: this.#records,
      through,
      hash,
      hasStatusRecords: this.#hasStatusRecords,
      cost: this.#cost,
    });
    this.#cost = undefined;
    this.#records = [];
    this.#hasStatusRecords = undefined;
    this.#through = undefined;
  }

  get #isFull(): boolean {
    const { readMax = pageReadMax } = this.#request;
    return (
      this.#listedRecords >= this.#request.recordsMax ||
      this.#listedBytes >= pageBytesMax ||
      this.read.records >= readMax.records ||
      this.read.bytes >= readMax.bytes
    );
  }

  #add([key, read]: StoredEntry): void {
    this.#through = key;
    const bytes = key.length + (read.kind === 'found' ? read.record.length : 0);
    this.read.records++;
    this.read.bytes += bytes;
    this.#cost ??= { records: 0, bytes: 0, dead: 0 };
    this.#cost.records++;
    this.#cost.bytes += bytes;
    if (read.kind !== 'absent' && isStatusKey(key)) {
      this.#hasStatusRecords = true;
      if (read.kind === 'found') return;
    }
    const isLive = isLiveRead(read, this.#nowMicros);
    if (isLive === false) this.#cost.dead++;
    const { content, withDeleted, withDependent } = this.#request;
    if (isLive === undefined) this.#list({ key, digest: undefined, isLive: false, record: undefined });
    // Only the leader knows the state of a locked, attached or overdue key. Omitting the digest makes the scan read the key.
    else if (
      read.kind === 'found' &&
      (isLive ? isDependentRecord(read.record) : mayBeYounger(read.record)) &&
      withDependent !== true
    )
      this.#list({ key, digest: undefined, isLive: true, record: undefined });
    else if (read.kind === 'found' && (isLive || withDeleted)) {
      const record = content === 'records' ? read.record : undefined;
      this.#list({ key, digest: content === 'digests' ? digestName64(read.record) : '', isLive, record });
    }
  }

  #list(record: PagedRecord): void {
    this.#records.push(record);
    this.#listedRecords++;
    this.#listedBytes += record.key.length + (record.record?.length ?? 0);
  }
}

/** Returns `undefined` for a corrupt record, including one that passes its checksum but can't be decoded. */
export function isLiveRead(read: StoredRead, nowMicros: number): boolean | undefined {
  if (read.kind !== 'found') return read.kind === 'absent' ? false : undefined;
  try {
    return isLiveRecord(read.record, nowMicros);
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    return undefined;
  }
}
