/** Lists the records of a partition on this node's disk, page by page. This is how a home answers a scan. */

import { MalformedError } from '../core/binary.ts';
import type { ReplicaFailureReason } from '../core/coordinator/failure.ts';
import type { PartitionId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import type { Hash64 } from '../core/layout/token.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import type { ListedPage, ListedRecord } from '../core/scan/joined-pages.ts';
import type { RecordRange } from '../core/scan/key-range.ts';
import { isLiveRecord } from '../core/scan/live-record.ts';
import { Semaphore } from '../env/async.ts';
import type { Env } from '../env/env.ts';
import { digestName64 } from '../env/xxhash.ts';
import type { StoredBlock, StoredEntry, StoredRead } from '../storage/stores/record-store.ts';

/** What to list of a partition. */
export interface PageRequest {
  readonly ownerClass: OwnerClass;
  readonly partition: PartitionId;
  /** `undefined`: only the hash is needed. */
  readonly range: RecordRange | undefined;
  /** What to return for each record besides its key. */
  readonly content: 'keys' | 'digests' | 'records';
  /** Whether to list records that no longer have a value. */
  readonly withDeleted: boolean;
  readonly recordsMax: number;
}

/** The same of several partitions, in ascending order: at least one. */
export interface PagesRequest extends Omit<PageRequest, 'partition'> {
  readonly partitions: readonly PartitionId[];
}

/** One record of a page. `digest` is empty where it was not asked for. */
export interface PagedRecord extends ListedRecord {
  /** `undefined`: the record was not requested, or is damaged. */
  readonly record: Uint8Array | undefined;
}

export interface PartitionPage extends ListedPage<PagedRecord> {
  /**
   * The hash of everything that the node held of the partition when the listing began. Homes with equal hashes hold the same.
   * `undefined`: not known, because a change was on its way to the disk, or the tree is being built.
   */
  readonly hash: string | undefined;
}

export type PageResponse = { readonly kind: 'page'; readonly page: PartitionPage } | FailedPage;

export interface FailedPage {
  readonly kind: 'failed';
  readonly reason: ReplicaFailureReason;
  /** The replica runs release 0.1.0, which has no scans. */
  readonly isUnsupported?: boolean;
}

/** A home of a partition. `placedBy`: the number of the cluster map that makes it one. */
export interface PageClient {
  read(request: PageRequest, placedBy: number): Promise<PageResponse>;
}

/** Pages of the first partitions that were requested: at least one. */
export type PagesResponse = { readonly kind: 'pages'; readonly pages: readonly PartitionPage[] } | FailedPage;

/** A home of several partitions. */
export interface PagesClient {
  read(request: PagesRequest, placedBy: number): Promise<PagesResponse>;
}

export interface PartitionPagesDependencies {
  readonly env: Pick<Env, 'clock' | 'rarePath'>;
  /** See `RecordStore.blocksWithin`. Shows the state at the first `next()`. Rejects with EngineError. */
  readonly blocks: (
    partitions: readonly PartitionId[],
    range: RecordRange,
    expected: number,
  ) => AsyncIterable<readonly StoredBlock[]>;
  /** The present hash of the partition's tree. `undefined`: the tree does not match exactly what is on the disk. */
  readonly hashOf: (ownerClass: OwnerClass, partition: PartitionId) => string | undefined;
  readonly throttle: Throttle;
}

/** The most records in all pages of one request. */
export const pageRecordsMax = 1_024;
/** The pages end with the record that reaches this size. */
export const pageBytesMax: number = 256 * 1024;
/**
 * The pages also end after this many records were read, including deletions that are left out and values that were not requested.
 */
const readRecordsMax = 4_096;
const readBytesMax = 4 * 2 ** 20;
/** The requests that may be read, or wait for tokens, at the same time. More would only delay clients and fill the memory. */
const readsMax = 4;

/** The hash of a partition's Merkle tree. Returns `undefined` while the tree may not match the disk. */
export function storedTreeHash(
  replica: { changesIn(partition: PartitionId): Iterable<unknown> },
  trees: PartitionTrees,
  ownerClass: OwnerClass,
  partition: PartitionId,
): string | undefined {
  // The trees count changes before they are on the disk.
  for (const _ of replica.changesIn(partition)) return undefined;
  const hash = trees.treesOf(partition)?.[trees.replications.indexOf(ownerClass)]?.hash;
  return hash && `${hash.high}.${hash.low}`;
}

interface PartitionTrees {
  readonly replications: readonly number[];
  treesOf(partition: PartitionId): readonly { readonly hash: ReturnType<Hash64> }[] | undefined;
}

/** Nobody waits for the page any more. */
export class PageExpiredError extends Error {
  override readonly name = 'PageExpiredError';
}

export class PartitionPages {
  readonly #deps: PartitionPagesDependencies;
  readonly #reads = new Semaphore(readsMax);

  constructor(dependencies: PartitionPagesDependencies) {
    this.#deps = dependencies;
  }

  /**
   * Returns a page for each partition, in their order, until there is no room for more, but at least for the first. `deadlineMs`:
   * monotonic. Rejects with EngineError, and with PageExpiredError if the request's turn comes after the deadline.
   */
  async read(
    request: PagesRequest,
    deadlineMs: number = Number.POSITIVE_INFINITY,
  ): Promise<readonly PartitionPage[]> {
    const { range } = request;
    if (range === undefined)
      return this.#hashes(request).map((hash) => ({ records: [], through: undefined, hash }));
    return await this.#reads.run(async () => {
      if (this.#deps.env.clock.monotonicMs() >= deadlineMs) throw new PageExpiredError('nobody waits for it');
      const { pages, readRecords, readBytes } = await this.#list(request, range);
      await this.#deps.throttle.take(readRecords, readBytes);
      return pages;
    });
  }

  #hashes({ ownerClass, partitions }: PagesRequest): readonly (string | undefined)[] {
    const { env, hashOf } = this.#deps;
    // Rare path, safe: without a hash, the records themselves are compared.
    return partitions.map((partition) =>
      env.rarePath('scan-without-hash') ? undefined : hashOf(ownerClass, partition),
    );
  }

  async #list(request: PagesRequest, range: RecordRange): Promise<PagesInProgress> {
    const { env, blocks } = this.#deps;
    const { partitions } = request;
    // Rare path, safe: the scan continues after the last record.
    const recordsMax = env.rarePath('scan-page-of-one') ? 1 : Math.min(pageRecordsMax, request.recordsMax);
    // One extra record shows that there are more.
    const walk = blocks(partitions, range, recordsMax + 1)[Symbol.asyncIterator]();
    // The first call fixes the moment that the walk shows. The hashes must be of the same moment, so nothing may come in between.
    let next = walk.next();
    const hashes = this.#hashes(request);
    const listed = new PagesInProgress({ ...request, recordsMax }, hashes, env.clock.wallMicros());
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

/** Pages of one partition after the other, and how much was read for them. */
class PagesInProgress {
  readonly pages: PartitionPage[] = [];
  readRecords = 0;
  readBytes = 0;
  /** The records of the present partition. */
  #records: PagedRecord[] = [];
  /** The last key that was read. */
  #through: Uint8Array | undefined;
  #listedRecords = 0;
  #listedBytes = 0;
  readonly #request: Pick<PageRequest, 'content' | 'withDeleted' | 'recordsMax'>;
  readonly #hashes: readonly (string | undefined)[];
  readonly #nowMicros: number;

  constructor(
    request: Pick<PageRequest, 'content' | 'withDeleted' | 'recordsMax'>,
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

  /** The partitions before this index are finished. */
  endBefore(at: number): void {
    while (this.pages.length < at) this.#end(undefined);
  }

  #end(through: Uint8Array | undefined): void {
    const hash = this.#hashes[this.pages.length];
    this.pages.push({ records: this.#records, through, hash });
    this.#records = [];
    this.#through = undefined;
  }

  get #isFull(): boolean {
    return (
      this.#listedRecords >= this.#request.recordsMax ||
      this.#listedBytes >= pageBytesMax ||
      this.readRecords >= readRecordsMax ||
      this.readBytes >= readBytesMax
    );
  }

  #add([key, read]: StoredEntry): void {
    this.#through = key;
    this.readRecords++;
    this.readBytes += key.length + (read.kind === 'found' ? read.record.length : 0);
    const isLive = this.#isLive(read);
    const { content, withDeleted } = this.#request;
    if (isLive === undefined) this.#list({ key, digest: undefined, isLive: false, record: undefined });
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

  /** `undefined`: the record is damaged. That includes bytes that pass their checksum but cannot be decoded. */
  #isLive(read: StoredRead): boolean | undefined {
    if (read.kind !== 'found') return read.kind === 'absent' ? false : undefined;
    try {
      return isLiveRecord(read.record, this.#nowMicros);
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      return undefined;
    }
  }
}
