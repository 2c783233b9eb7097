/** The replica that a watch follows for each partition, under one cluster map. */

import type { NodeId, PartitionId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { crc32 } from '../env/crc32.ts';
import { chooseReplicas, planOf, planSum } from './core/followed-replicas.ts';
import { moveWatch } from './core/moved-watch.ts';
import type { LogPlace, ResumePoint } from './core/resume-point.ts';
import { firstKeyOf, type WatchedKeys } from './core/watched-keys.ts';
import { onlyPartitionOf } from './followed-share.ts';
import type { WatchDependencies } from './watcher.ts';

export interface FollowedPlan {
  readonly list: readonly NodeId[];
  /** For each watched partition, the index of its replica in `list`. */
  readonly places: Uint16Array;
  /** See `planSum`. */
  readonly sum: number;
  /** The map version. */
  readonly version: number;
  /**
   * Maps a node to the other followed replicas that share a partition with that node. The replicas are given as indexes into
   * `list`.
   */
  readonly sharing: ReadonlyMap<NodeId, readonly number[]>;
}

export interface MovedPlan {
  readonly plan: FollowedPlan;
  readonly point: ResumePoint;
}

type FollowedPlansDependencies = Pick<WatchDependencies, 'self' | 'layout'>;

/** The maximum number of cached results. Resume tokens can name any list of replicas. */
const keptMax = 1_000;
const followedMax = 10_000;

/** Lets watches share the results that take a pass over all partitions. It is valid for one cluster map at a time. */
export class PlanCache {
  readonly plans: Map<string, FollowedPlan | undefined> = new Map();
  readonly renewals: Map<FollowedPlan, Map<FollowedPlan, boolean>> = new Map();
  readonly distinct: Map<OwnerClass | undefined, readonly PartitionId[]> = new Map();
  readonly #followed = new Map<string, FollowedPlans>();
  #version = 0;

  /** Returns the same object for watches of the same partitions. */
  plansOf(dependencies: FollowedPlansDependencies, keys: WatchedKeys): FollowedPlans {
    if (this.#followed.size >= followedMax) this.#followed.clear();
    const name = `${bucketNameOf(firstKeyOf(keys))} ${onlyPartitionOf(keys, dependencies.layout)}`;
    return cached(this.#followed, name, () => new FollowedPlans(dependencies, keys, this));
  }

  under(version: number): PlanCache {
    if (version !== this.#version || this.plans.size >= keptMax)
      for (const map of [this.plans, this.renewals, this.distinct]) map.clear();
    this.#version = version;
    return this;
  }
}

function cached<Key, Value>(map: Map<Key, Value>, key: Key, compute: () => Value): Value {
  if (!map.has(key)) map.set(key, compute());
  return map.get(key) as Value;
}

export class FollowedPlans {
  readonly bucket: string;
  readonly #deps: FollowedPlansDependencies;
  readonly #cache: PlanCache;
  /** The partition of a single key or key group. */
  readonly #only: PartitionId | undefined;

  constructor(
    dependencies: FollowedPlansDependencies,
    keys: WatchedKeys,
    cache: PlanCache = new PlanCache(),
  ) {
    this.#deps = dependencies;
    this.#cache = cache;
    this.bucket = bucketNameOf(firstKeyOf(keys));
    this.#only = onlyPartitionOf(keys, dependencies.layout);
  }

  get hasBucket(): boolean {
    return this.#deps.layout.ownerClassOf(this.bucket) !== undefined;
  }

  /** Chooses replicas to follow, preferring this node and its region. Returns `undefined` if some partition has no usable replica. */
  choose(canFollow: (node: NodeId) => boolean): FollowedPlan | undefined {
    const { self } = this.#deps;
    const list = chooseReplicas(this.#distinctPartitions, this.#replicasOf, self, canFollow, this.#isLocal);
    return list && this.withList(list);
  }

  /** Returns the plan for a list of replicas under the current map, or `undefined` if the list doesn't cover every partition. */
  withList(list: readonly NodeId[]): FollowedPlan | undefined {
    const { layout } = this.#deps;
    const ownerClass = layout.ownerClassOf(this.bucket);
    if (ownerClass === undefined) return undefined;
    const { plans } = this.#cache.under(layout.version);
    // Single partitions with the same replicas have the same plan.
    const watched = this.#only === undefined ? ownerClass : `[${this.#replicasOf(this.#only).join()}]`;
    return cached(plans, `${watched} ${list.join()}`, () => this.#planOf(list));
  }

  /** Returns the replica from which the plan reads a watched key. */
  replicaOf({ list, places }: FollowedPlan, recordKey: Uint8Array): NodeId | undefined {
    if (list.length === 1) return list[0];
    return list[places[this.#only === undefined ? this.#deps.layout.partitionOf(recordKey) : 0] as number];
  }

  #planOf(list: readonly NodeId[]): FollowedPlan | undefined {
    const places = planOf(list, this.#partitions, this.#replicasOf);
    if (places === undefined) return undefined;
    const sharing = this.#sharing(list, places);
    return { list, places, sum: planSum(places, crc32), version: this.#deps.layout.version, sharing };
  }

  #sharing(list: readonly NodeId[], places: Uint16Array): FollowedPlan['sharing'] {
    const sharing = new Map<NodeId, number[]>();
    for (const [at, partition] of this.#partitions.entries()) {
      const place = places[at] as number;
      for (const node of this.#replicasOf(partition)) {
        if (node === list[place]) continue;
        const replicas = sharing.get(node);
        if (replicas === undefined) sharing.set(node, [place]);
        else if (!replicas.includes(place)) replicas.push(place);
      }
    }
    return sharing;
  }

  /** Resumes from a point, replacing replicas that can no longer be followed. Returns `undefined` if a gap is unavoidable. */
  goOn(point: ResumePoint, canResume: (place: LogPlace) => boolean): MovedPlan | undefined {
    if (point.places.length === 0 || this.#wasDeletedAfter(point.map)) return undefined;
    // If the cluster map has changed, the positions in `point` may now apply to different partitions.
    if (this.withList(point.places.map(({ node }) => node))?.sum !== point.plan) return undefined;
    const known = point.map === this.#deps.layout.version ? point : { ...point, others: [] };
    const watched = {
      partitions: this.#distinctPartitions,
      replicasOf: this.#replicasOf,
      self: this.#deps.self,
      isLocal: this.#isLocal,
    };
    // The resume point may have been created in another region. Switch to local replicas if that is possible
    // without a gap.
    const moved =
      moveWatch(known, watched, (place) => this.#isLocal(place.node) && canResume(place)) ??
      moveWatch(known, watched, canResume);
    const plan = moved && this.withList(moved.places.map(({ node }) => node));
    return plan && { plan, point: { ...known, ...moved, plan: plan.sum, map: plan.version } };
  }

  /** Returns the same plan under the current map, or `undefined` if that map moves a partition to a different replica. */
  renewed(plan: FollowedPlan): FollowedPlan | undefined {
    if (plan.version === this.#deps.layout.version) return plan;
    if (this.#wasDeletedAfter(plan.version)) return undefined;
    const now = this.withList(plan.list);
    if (now === undefined) return undefined;
    const isSame = (): boolean => now.places.every((place, at) => place === plan.places[at]);
    if (this.#only !== undefined) return isSame() ? now : undefined;
    const compared = cached(this.#cache.renewals, now, () => new Map<FollowedPlan, boolean>());
    return cached(compared, plan, isSame) ? now : undefined;
  }

  /**
   * Returns true if the bucket was deleted after this map version. The watch must then report a gap, because the change log doesn't
   * record the deletion of a bucket.
   */
  #wasDeletedAfter(mapVersion: number): boolean {
    return this.#deps.layout.deletedBy(this.bucket) > mapVersion;
  }

  get #partitions(): readonly PartitionId[] {
    if (this.#only !== undefined) return [this.#only];
    return Array.from({ length: this.#deps.layout.partitions }, (_, partition) => partition as PartitionId);
  }

  /** The first partition with each list of replicas. The others would not change which replicas are chosen. */
  get #distinctPartitions(): readonly PartitionId[] {
    if (this.#only !== undefined) return [this.#only];
    const { layout } = this.#deps;
    return cached(this.#cache.under(layout.version).distinct, layout.ownerClassOf(this.bucket), () => {
      const first = new Map<string, PartitionId>();
      for (const partition of this.#partitions)
        cached(first, this.#replicasOf(partition).join(), () => partition);
      return [...first.values()];
    });
  }

  /** True for every node if the cluster has no regions. */
  readonly #isLocal = (node: NodeId): boolean => {
    const { layout, self } = this.#deps;
    return layout.regionOf?.(node) === layout.regionOf?.(self);
  };

  readonly #replicasOf = (partition: PartitionId): readonly NodeId[] => {
    const { layout } = this.#deps;
    const ownerClass = layout.ownerClassOf(this.bucket);
    return ownerClass === undefined ? [] : layout.placementFor(ownerClass).replicas(partition);
  };
}
