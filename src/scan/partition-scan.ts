/**
 * Reads one partition from as many of its homes as a level asks for.
 *
 * The nearest home lists its records, and the others return the hashes of their trees for the partition. If all hashes are equal,
 * the list stands for all homes. Otherwise every home lists its records with their digests, and keys that differ are read like
 * any Get.
 */

import { mostResponses, nearestReplicas, type ResponseGroup } from '../core/coordinator/consistency-level.ts';
import { OperationError, type ReplicaFailure, tooFewUp, unmetLevel } from '../core/coordinator/failure.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { joinPages } from '../core/scan/joined-pages.ts';
import {
  firstOfGroups,
  lastOfThrough,
  orderOf,
  type RecordRange,
  rangeThrough,
} from '../core/scan/key-range.ts';
import { sleep } from '../env/async.ts';
import type { Env } from '../env/env.ts';
import { digestName64 } from '../env/xxhash.ts';
import type { ClusterLayout } from '../layout/cluster-layout.ts';
import type { PageClient, PagedRecord, PageRequest, PartitionPage } from './partition-pages.ts';

/** Who owns a partition, and how many owners have to answer. */
export interface ScannedOwners {
  readonly ownerClass: OwnerClass;
  readonly groups: readonly ResponseGroup[];
  /** The number of the map with these owners. */
  readonly layoutVersion: number;
}

export interface PartitionScanDependencies {
  readonly env: Env;
  readonly clientOf: (node: NodeId) => PageClient;
  /** The nodes that are up, the nearest first. */
  readonly nearest: (nodes: readonly NodeId[]) => readonly NodeId[];
  readonly layout: Pick<ClusterLayout, 'reached'>;
  readonly throttle: Throttle;
}

/** What is read of a partition. */
export interface ScannedContent<Read> {
  /** Throws OperationError if there is no such bucket any more. */
  readonly ownersOf: (partition: PartitionId) => ScannedOwners;
  readonly records: boolean;
  /** Whether to include keys that no longer have a value. */
  readonly withDeleted: boolean;
  /**
   * Reads a key on which the homes differ, at the level of the scan. `undefined`: the key is left out. Rejects with an error that
   * ends the scan.
   */
  readonly read: (recordKey: Uint8Array) => Promise<Read | undefined>;
  readonly recordsMax: number;
  /** Whether to return only one key of each group, which stands for all. */
  readonly groups?: boolean | undefined;
}

/** One key that was found. */
export type FoundKey<Read> =
  /** All homes that were asked hold this record. `record`: set if it was requested. */
  | { readonly kind: 'held'; readonly recordKey: Uint8Array; readonly record: Uint8Array | undefined }
  | { readonly kind: 'read'; readonly recordKey: Uint8Array; readonly read: Read };

/** A part of a partition. */
export interface ScannedPart<Read> {
  /** In the order in which the range is read. */
  readonly found: readonly FoundKey<Read>[];
  /** The range is finished up to this record key. `undefined`: it is finished. */
  readonly through: Uint8Array | undefined;
  /** The approximate size in memory. */
  readonly bytes: number;
}

/** How often a part is started again because a home has failed, with other homes or after a pause with the same ones. */
const attemptsMax = 8;
const pauseMs = 100;
/** Longer than nodes take to learn of a new map. */
const newMapMs = 10_000;
/** The approximate memory for a key, besides its bytes and its record. */
const keyBytes = 200;
/** Keys that are read at the same time. */
const readsMax = 32;
/** Reading one key from several homes costs as much as listing this many records. */
const recordsPerRead = 20;

type Replicas = readonly [NodeId, ...NodeId[]];

/** One partition of one scan. */
export class PartitionScan<Read> {
  readonly #deps: PartitionScanDependencies;
  readonly #content: ScannedContent<Read>;
  readonly #partition: PartitionId;
  /** The homes that have failed, and why. They are asked again only if there are too few others. */
  readonly #failures = new Map<NodeId, ReplicaFailure['reason']>();
  /** The replicas that failed because their release has no scans. */
  readonly #unsupported = new Set<NodeId>();
  /** The hashes have differed before, so they probably still do. */
  #differs = false;

  constructor(deps: PartitionScanDependencies, content: ScannedContent<Read>, partition: PartitionId) {
    this.#deps = deps;
    this.#content = content;
    this.#partition = partition;
  }

  /** The first part of a range. Rejects with OperationError, and with the errors of `read`. */
  async next(range: RecordRange): Promise<ScannedPart<Read>> {
    for (let attempt = 1; ; attempt++) {
      const owners = this.#content.ownersOf(this.#partition);
      const replicas = this.#choose(owners);
      const part = await this.#read(owners, replicas, range);
      if (typeof part !== 'string')
        return this.#content.groups === true ? { ...part, ...firstOfGroups(part.found, part.through) } : part;
      if (attempt === attemptsMax) throw this.#failure(owners);
      if (part === 'other-map') await this.#newerMap(owners);
      // Other homes are asked at once. The same ones may only have been busy, so there is a pause first.
      else if (this.#choose(owners).every((replica) => replicas.includes(replica)))
        await sleep(this.#deps.env.timers, pauseMs * attempt);
    }
  }

  /** Throws OperationError if too few homes are up. */
  #choose({ groups }: ScannedOwners): Replicas {
    const [first] = groups;
    const nodes =
      first !== undefined && groups.length === 1
        ? first.nodes
        : [...new Set(groups.flatMap((group) => group.nodes))];
    const up = this.#deps.nearest(nodes);
    const hasFailed = (node: NodeId): boolean => this.#failures.has(node);
    const ordered =
      this.#failures.size === 0
        ? up
        : [...up.filter((node) => !hasFailed(node)), ...up.filter((node) => hasFailed(node))];
    const chosen = nearestReplicas(groups, ordered);
    if (chosen !== undefined && chosen.length > 0) return chosen as unknown as Replicas;
    // Without any group, nobody owns the partition at this moment.
    const nobody = { kind: 'not-enough-replicas', required: 1, alive: 0 } as const;
    throw tooFewUp(groups, (node) => up.includes(node)) ?? new OperationError(nobody);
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
      if (isEqual || others.length === 0) return await this.#settle(range, first, []);
      this.#differs = true;
      // Up to where the first home came, and no further.
      if (first.through !== undefined) listed = rangeThrough(range, first.through);
    }
    const pages = await this.#ask(owners, replicas, (at) => ({
      range: listed,
      content: at === 0 && this.#content.records ? 'records' : 'digests',
      // One home may have a value while another has its deletion.
      withDeleted: true,
    }));
    if (typeof pages === 'string') return pages;
    const [first, ...others] = pages;
    const part = await this.#settle(range, { ...first, records: first.records.map(withDigest) }, others);
    const isAll = part.through !== undefined || listed === range;
    return isAll ? part : { ...part, through: lastOfThrough(listed) };
  }

  async #ask(
    { ownerClass, layoutVersion }: ScannedOwners,
    replicas: Replicas,
    what: (at: number) => Pick<PageRequest, 'range' | 'content' | 'withDeleted'>,
  ): Promise<readonly [PartitionPage, ...PartitionPage[]] | 'failed' | 'other-map'> {
    const { recordsMax } = this.#content;
    const responses = await Promise.all(
      replicas.map((replica, at) =>
        this.#deps
          .clientOf(replica)
          .read({ ownerClass, partition: this.#partition, recordsMax, ...what(at) }, layoutVersion),
      ),
    );
    const pages: PartitionPage[] = [];
    for (const [at, response] of responses.entries()) {
      if (response.kind === 'page') pages.push(response.page);
      else {
        this.#failures.set(replicas[at] as NodeId, response.reason);
        if (response.isUnsupported === true) this.#unsupported.add(replicas[at] as NodeId);
      }
    }
    if (responses.some((response) => response.kind === 'failed' && response.reason === 'wrong-layout'))
      return 'other-map';
    return pages.length < replicas.length ? 'failed' : (pages as [PartitionPage, ...PartitionPage[]]);
  }

  /** Reads the keys on which the pages differ. */
  async #settle(
    range: RecordRange,
    first: PartitionPage,
    others: readonly PartitionPage[],
  ): Promise<ScannedPart<Read>> {
    const { withDeleted, read } = this.#content;
    const { records, through } = joinPages(first, others, orderOf(range));
    const found: (FoundKey<Read> | undefined)[] = [];
    const differing: { readonly at: number; readonly recordKey: Uint8Array }[] = [];
    for (const joined of records) {
      if (joined.kind === 'equal') {
        const { key: recordKey, record, isLive } = joined.record;
        if (isLive || withDeleted) found.push({ kind: 'held', recordKey, record });
      } else if (joined.mayBeLive || withDeleted) {
        differing.push({ at: found.length, recordKey: joined.key });
        found.push(undefined);
      }
    }
    for (let from = 0; from < differing.length; from += readsMax) {
      const keys = differing.slice(from, from + readsMax);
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

  async #newerMap({ layoutVersion }: ScannedOwners): Promise<void> {
    // This node or the other one has a newer map, and the other one may have gone back to its old map.
    await Promise.race([
      this.#deps.layout.reached(layoutVersion + 1),
      sleep(this.#deps.env.timers, newMapMs),
    ]);
  }

  #failure({ groups }: ScannedOwners): OperationError {
    if (this.#unsupported.size > 0) {
      const nodes = [...this.#unsupported].sort().join(', ');
      const problem = `some replicas run an earlier release that doesn't support scans or backups: upgrade ${nodes}`;
      return new OperationError({ kind: 'not-ready', problem });
    }
    const failures = [...this.#failures].map(([node, reason]) => ({ node, reason }));
    const replicas = new Set(groups.flatMap(({ nodes }) => nodes));
    return unmetLevel({
      outcome: 'not-a-write',
      required: mostResponses(groups),
      alive: this.#deps.nearest([...replicas]).length,
      answered: [...replicas].filter((node) => !this.#failures.has(node)).length,
      failures,
    });
  }
}

function bytesOf({ records }: PartitionPage): number {
  return records.reduce((sum, { key, record }) => sum + keyBytes + key.length + (record?.length ?? 0), 0);
}

/** A home that sends a record leaves the digest to the receiver. */
function withDigest(listed: PagedRecord): PagedRecord {
  return listed.record === undefined ? listed : { ...listed, digest: digestName64(listed.record) };
}
