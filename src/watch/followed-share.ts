/**
 * Computes this node's share of a watch. A partition belongs to the share if this node is the first of its
 * replicas in the watch's list.
 */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import type { RegionOf } from '../core/consistency-level.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import { isWithinKeyGroup } from '../core/layout/key-range.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import type { WatchedKeys } from './core/watched-keys.ts';

export interface WatchedLayout {
  readonly version: number;
  readonly partitions: number;
  /** Returns `undefined` if the cluster has no regions. */
  readonly regionOf?: RegionOf;
  readonly partitionOf: (recordKey: Uint8Array) => PartitionId;
  /** Returns `undefined` if the bucket no longer exists. */
  readonly ownerClassOf: (bucket: string) => OwnerClass | undefined;
  /** Returns the version of the last map that deleted a bucket with this name, or 0 if none did. */
  readonly deletedBy: (bucket: string) => number;
  readonly placementFor: (ownerClass: OwnerClass) => {
    replicas(partition: PartitionId): readonly NodeId[];
    ownedPartitions(node: NodeId): readonly PartitionId[];
  };
}

export function watchedLayout(layout: ClusterLayout): WatchedLayout {
  const { partitions, hash64, ownerClassOf, placementFor, regionOf } = layout;
  return {
    get version() {
      return layout.version;
    },
    partitions,
    regionOf,
    ownerClassOf,
    placementFor,
    partitionOf: (recordKey) => partitionOf(tokenOf(hash64, recordKey), partitions),
    deletedBy: (bucket) => layout.map.deleted?.find(({ name }) => name === bucket)?.by ?? 0,
  };
}

/** Returns the partition of a single key or key group, or `undefined` if the range spans all partitions. */
export function onlyPartitionOf(keys: WatchedKeys, layout: WatchedLayout): PartitionId | undefined {
  if (keys.kind === 'key') return layout.partitionOf(keys.recordKey);
  return isWithinKeyGroup(keys.range) ? layout.partitionOf(keys.range.from) : undefined;
}

export interface FollowedShare {
  /** Under one cluster map, shares with the same name have the same sets of replicas. */
  readonly name: string;
  readonly ownerClass: OwnerClass;
  /** The partitions in the share, in ascending order. */
  readonly partitions: readonly PartitionId[];
  has(partition: PartitionId): boolean;
  /** The other replicas of these partitions. */
  readonly others: ReadonlySet<NodeId>;
}

/** The maximum number of cached results. Watches of the same bucket usually follow the same partitions on this node. */
const keptMax = 1_000;

/** Caches which partitions this node serves for each watch under the current cluster map. */
export class FollowedShares {
  readonly #self: NodeId;
  readonly #layout: WatchedLayout;
  readonly #known = new Map<string, FollowedShare>();
  #version = 0;

  constructor(self: NodeId, layout: WatchedLayout) {
    this.#self = self;
    this.#layout = layout;
  }

  /** Returns `undefined` if the bucket doesn't exist. */
  of(keys: WatchedKeys, replicas: readonly string[]): FollowedShare | undefined {
    const { version, ownerClassOf } = this.#layout;
    const ownerClass = ownerClassOf(bucketNameOf(keys.kind === 'key' ? keys.recordKey : keys.range.from));
    if (ownerClass === undefined) return undefined;
    const only = onlyPartitionOf(keys, this.#layout);
    if (only !== undefined) return this.#shareOf(ownerClass, replicas, [only]);
    if (version !== this.#version || this.#known.size >= keptMax) this.#known.clear();
    this.#version = version;
    const name = `${ownerClass} ${replicas.join()}`;
    let share = this.#known.get(name);
    if (share === undefined) {
      const owned = this.#layout.placementFor(ownerClass).ownedPartitions(this.#self);
      share = this.#shareOf(ownerClass, replicas, owned);
      this.#known.set(name, share);
    }
    return share;
  }

  /** `among` lists the watched partitions. */
  #shareOf(ownerClass: OwnerClass, list: readonly string[], among: readonly PartitionId[]): FollowedShare {
    const placement = this.#layout.placementFor(ownerClass);
    const others = new Set<NodeId>();
    const partitions = among.filter((partition) => {
      const replicas: readonly string[] = placement.replicas(partition);
      return list.find((node) => replicas.includes(node)) === this.#self;
    });
    for (const partition of partitions)
      for (const node of placement.replicas(partition)) if (node !== this.#self) others.add(node);
    if (partitions.length <= 1) {
      const [only] = partitions;
      const name = `${ownerClass} /${[...others].sort().join()}`;
      return { name, ownerClass, partitions, has: (partition) => partition === only, others };
    }
    const has = new Uint8Array(this.#layout.partitions);
    for (const partition of partitions) has[partition] = 1;
    const name = `${ownerClass} ${list.join()}`;
    return { name, ownerClass, partitions, has: (partition) => has[partition] === 1, others };
  }
}
