/**
 * Reads one partition from as many replicas as the consistency level requires.
 *
 * The nearest replica lists its records, and the rest return their Merkle roots. If all roots match, that one list is enough.
 * Otherwise every replica lists its records with digests, and keys that differ are read like a normal Get. An export merges
 * the listed records instead, because a Get may ask other replicas.
 */

import { mapKeyOf } from '../core/bytes.ts';
import type { AcceptorGroups } from '../core/cluster-map/acceptor-groups.ts';
import type { ResponseGroup } from '../core/consistency-level.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import {
  firstOfGroups,
  isWithinKeyGroup,
  lastOfThrough,
  orderOf,
  type RecordRange,
  rangeThrough,
} from '../core/layout/key-range.ts';
import { isStatusKey } from '../core/linearizable/status-key.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { sleep } from '../env/async.ts';
import { digestName64 } from '../env/xxhash.ts';
import type { ReadAmount } from './caller-queues.ts';
import { joinPages } from './core/joined-pages.ts';
import type { PageClient, PageCost, PagedRecord, PageRequest, PartitionPage } from './partition-pages.ts';
import {
  attemptsMax,
  newerMap,
  pauseMs,
  ReplicaChoice,
  type ReplicaChoiceDependencies,
  ReplicaFailures,
  type ReplicaMerge,
  type Replicas,
  type ScannedOwners,
} from './replica-choice.ts';

/** Limits a scan's reads to its caller's quota, and is told what they cost. */
export interface PageMeter {
  readonly caller: string;
  readonly readMax: ReadAmount;
  readonly pagesPerStep: number;
  pageRead(cost: PageCost): void;
}

export interface PartitionScanDependencies extends ReplicaChoiceDependencies {
  readonly clientOf: (node: NodeId) => PageClient;
  readonly throttle: Throttle;
}

/** The replicas that a scan of a linearizable bucket must read, instead of any majority. */
export interface ScanWitnesses {
  /** Returns the witnesses among a partition's voting stores, all of which must respond, or `undefined` if any majority will do. */
  quorumsOf(groups: AcceptorGroups): readonly ResponseGroup[] | undefined;
  drop(node: NodeId, problem: string): void;
}

export interface ScannedContent<Read> {
  /** Throws OperationError if the bucket no longer exists. */
  readonly ownersOf: (partition: PartitionId) => ScannedOwners;
  readonly records: boolean;
  readonly withDeleted: boolean;
  /**
   * Reads a key on which the replicas disagree, at the scan's consistency level. If the result is `undefined`, the scan skips the
   * key. An error ends the scan.
   */
  readonly read: (recordKey: Uint8Array) => Promise<Read | undefined>;
  /** Returns the size of the next page. */
  readonly recordsMax: () => number;
  /** True to return only one key from each key group. */
  readonly groups?: boolean | undefined;
  /** Called for each page that has status records. */
  readonly onStatusRecords?: () => void;
  readonly witnesses?: ScanWitnesses | undefined;
  readonly replicas?: ReplicaMerge | undefined;
  readonly meter?: PageMeter | undefined;
}

export type FoundKey<Read> =
  /** All queried replicas hold this record, or it is the merge of theirs. `record` is set only if it was requested. */
  | {
      readonly kind: 'held';
      readonly recordKey: Uint8Array;
      readonly record: Uint8Array | undefined;
      /** Set if the row is a folder. `recordKey` is then a live key in it. */
      readonly folder?: Uint8Array | undefined;
    }
  | { readonly kind: 'read'; readonly recordKey: Uint8Array; readonly read: Read };

/** Returns the record key that names a row, and after which a scan resumes. */
export function rowKeyOf(found: FoundKey<unknown>): Uint8Array {
  return (found.kind === 'held' && found.folder) || found.recordKey;
}

export interface ScannedPart<Read> {
  /** The keys, in scan order. */
  readonly found: readonly FoundKey<Read>[];
  /** The last record key that this part covers, or `undefined` if it reaches the end of the range. */
  readonly through: Uint8Array | undefined;
  /** The approximate size in memory. */
  readonly bytes: number;
}

/** The approximate memory overhead of a key, excluding its bytes and its record. */
const keyBytes = 200;
/** The maximum number of concurrent key reads. */
export const readsMax = 32;
/** For throttling, reading one key from several replicas counts as listing this many records. */
export const recordsPerRead = 20;

export class PartitionScan<Read> {
  readonly #deps: PartitionScanDependencies;
  readonly #content: ScannedContent<Read>;
  readonly #partition: PartitionId;
  readonly #failures = new ReplicaFailures();
  readonly #choice: ReplicaChoice;
  /** True once the Merkle roots have differed. Later parts skip the comparison, because the roots probably still differ. */
  #differs = false;

  constructor(deps: PartitionScanDependencies, content: ScannedContent<Read>, partition: PartitionId) {
    this.#deps = deps;
    this.#content = content;
    this.#partition = partition;
    this.#choice = new ReplicaChoice(deps, this.#failures, content.replicas);
  }

  /** Returns the first part of a range. Rejects with OperationError, or with an error from `read`. */
  async next(range: RecordRange): Promise<ScannedPart<Read>> {
    for (let attempt = 1; ; attempt++) {
      const owners = this.#content.ownersOf(this.#partition);
      if (this.#choice.groupsOf(owners).length === 0 && this.#content.replicas?.allowsIncomplete === true)
        return { found: [], through: undefined, bytes: 0 };
      const replicas = this.#choice.choose(owners);
      const part = await this.#read(owners, replicas, range);
      if (typeof part !== 'string')
        return this.#content.groups === true ? { ...part, ...firstOfGroups(part.found, part.through) } : part;
      if (attempt === attemptsMax) throw this.#choice.failure(owners);
      if (part === 'other-map') await newerMap(this.#deps, owners.mapVersion);
      else if (this.#needsPause(replicas)) await sleep(this.#deps.env.timers, pauseMs * attempt);
    }
  }

  /** A new replica is tried immediately. One that has failed gets time to recover, because it may be overloaded or still connecting. */
  #needsPause(asked: Replicas): boolean {
    if (this.#content.replicas?.allowsIncomplete === true) return true;
    const next = this.#choice.choose(this.#content.ownersOf(this.#partition));
    return next.every((replica) => asked.includes(replica) || this.#failures.has(replica));
  }

  async #read(
    owners: ScannedOwners,
    replicas: Replicas,
    range: RecordRange,
  ): Promise<ScannedPart<Read> | 'failed' | 'other-map'> {
    const content = this.#content.records ? 'records' : 'keys';
    const { withDeleted } = this.#content;
    let listed = range;
    if (!this.#differs) {
      const pages = await this.#ask(owners, replicas, (at) =>
        at === 0 ? { range, content, withDeleted } : { range: undefined, content, withDeleted },
      );
      if (typeof pages === 'string') return pages;
      const [first, ...others] = pages;
      const isEqual = first.hash !== undefined && others.every(({ hash }) => hash === first.hash);
      if ((isEqual && !hasCorruptRecord(first)) || others.length === 0)
        return await this.#settle(range, first, []);
      this.#differs = true;
      // Don't list keys beyond the end of the first replica's page.
      if (first.through !== undefined) listed = rangeThrough(range, first.through);
    }
    const pages = await this.#ask(owners, replicas, (at) => ({
      range: listed,
      content:
        (at === 0 && this.#content.records) || this.#content.replicas !== undefined ? 'records' : 'digests',
      // One replica may have a value where another has a tombstone.
      withDeleted: true,
    }));
    if (typeof pages === 'string') return pages;
    const [first, ...others] = pages.map((page) => ({ ...page, records: page.records.map(withDigest) }));
    const part = await this.#settle(range, first as PartitionPage, others);
    const isAll = part.through !== undefined || listed === range;
    return isAll ? part : { ...part, through: lastOfThrough(listed) };
  }

  async #ask(
    owners: ScannedOwners,
    replicas: Replicas,
    what: (at: number) => Pick<PageRequest, 'range' | 'content' | 'withDeleted'>,
  ): Promise<readonly [PartitionPage, ...PartitionPage[]] | 'failed' | 'other-map'> {
    const { ownerClass, mapVersion } = owners;
    const recordsMax = this.#content.recordsMax();
    const withDependent = this.#content.replicas?.allowsIncomplete === true || undefined;
    const { caller, readMax } = this.#content.meter ?? {};
    const responses = await Promise.all(
      replicas.map((replica, at) =>
        this.#deps.clientOf(replica).read(
          {
            ownerClass,
            partition: this.#partition,
            recordsMax,
            withDependent,
            caller,
            readMax,
            ...what(at),
          },
          mapVersion,
        ),
      ),
    );
    const pages: PartitionPage[] = [];
    for (const [at, response] of responses.entries()) {
      const replica = replicas[at] as NodeId;
      if (response.kind === 'failed') {
        const isRepeated = this.#failures.has(replica) && response.reason !== 'wrong-layout';
        if (isRepeated) this.#content.witnesses?.drop(replica, 'failed to list its keys');
        this.#failures.add(replica, response.reason);
      } else if (hasCorruptRecord(response.page) && !this.#failures.has(replica)) {
        // Prefer another replica. If no other replica is available, a later attempt accepts this replica's
        // page.
        this.#failures.reasons.set(replica, 'record-corrupt');
      } else pages.push(response.page);
    }
    if (responses.some((response) => response.kind === 'failed' && response.reason === 'wrong-layout'))
      return 'other-map';
    if (pages.length < replicas.length) return 'failed';
    if (this.#content.replicas?.allowsIncomplete !== true) {
      for (const [at, { state }] of pages.entries())
        this.#choice.noteState(owners, replicas[at] as NodeId, state);
      if (!this.#choice.isMetBy(owners, replicas)) return 'failed';
    }
    return pages as [PartitionPage, ...PartitionPage[]];
  }

  /** Merges the replicas' pages. If the replicas disagree about a key, merges their records or reads that key individually. */
  async #settle(
    range: RecordRange,
    first: PartitionPage,
    others: readonly PartitionPage[],
  ): Promise<ScannedPart<Read>> {
    const { withDeleted, read, onStatusRecords, replicas, meter } = this.#content;
    // As with a get, the caller pays for one replica.
    meter?.pageRead([first, ...others].map(costOf).reduce((a, b) => (b.bytes > a.bytes ? b : a)));
    if ([first, ...others].some((page) => page.hasStatusRecords === true)) onStatusRecords?.();
    const { records, through } = joinPages(first, others, orderOf(range));
    const found: (FoundKey<Read> | undefined)[] = [];
    const differing: { readonly at: number; readonly recordKey: Uint8Array }[] = [];
    let listed: ReadonlyMap<string, readonly PagedRecord[]> | undefined;
    for (const joined of records) {
      // A replica lists a status record only if the record is corrupt.
      if (joined.kind === 'differ' && isStatusKey(joined.key)) continue;
      if (joined.kind === 'equal') {
        const { key: recordKey, record, isLive } = joined.record;
        if (isLive || withDeleted) found.push({ kind: 'held', recordKey, record });
      } else if (joined.mayBeLive || withDeleted) {
        if (replicas !== undefined) {
          listed ??= Map.groupBy(
            [first, ...others].flatMap((page) => page.records),
            ({ key }) => mapKeyOf(key),
          );
          const versions = listed.get(mapKeyOf(joined.key)) ?? [];
          const intact = versions.flatMap(({ record }) => (record === undefined ? [] : [record]));
          // A corrupt record may have been the newest one, so it takes a read to replace it.
          if (intact.length === versions.length || replicas.allowsIncomplete) {
            const record = intact.length > 0 ? replicas.merge(intact) : undefined;
            if (record !== undefined) found.push({ kind: 'held', recordKey: joined.key, record });
            if (record !== undefined || intact.length === 0) continue;
          }
        }
        differing.push({ at: found.length, recordKey: joined.key });
        found.push(undefined);
      }
    }
    for (let from = 0; from < differing.length; from += readsMax) {
      const keys = differing.slice(from, from + readsMax);
      // A read of a small group must not wait for the throttle because a few of its keys are being written.
      if (differing.length > readsMax || !isWithinKeyGroup(range))
        await this.#deps.throttle.take(keys.length * recordsPerRead, 0);
      await Promise.all(
        keys.map(async ({ at, recordKey }) => {
          const value = await read(recordKey);
          if (value !== undefined) found[at] = { kind: 'read', recordKey, read: value };
        }),
      );
    }
    return { found: found.filter((key) => key !== undefined), through, bytes: bytesOf(first) };
  }
}

/**
 * Returns true if the page has a corrupt record. If the corruption is in the key, the real key is missing
 * from the page, even though the replica's Merkle root may include it.
 */
function hasCorruptRecord({ records }: PartitionPage): boolean {
  return records.some(({ digest, isLive }) => digest === undefined && !isLive);
}

function bytesOf({ records }: PartitionPage): number {
  return records.reduce((sum, { key, record }) => sum + keyBytes + key.length + (record?.length ?? 0), 0);
}

function costOf({ cost }: PartitionPage): PageCost {
  return cost ?? { records: 0, bytes: 0, dead: 0 };
}

/** Computes the digest, which a replica omits when it sends the full record. */
function withDigest(listed: PagedRecord): PagedRecord {
  return listed.record === undefined ? listed : { ...listed, digest: digestName64(listed.record) };
}
