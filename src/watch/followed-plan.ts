/** Which home a watch follows for each partition, under one cluster map. */

import type { NodeId, PartitionId } from '../core/identity.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { chooseReplicas, planOf, planSum } from '../core/watch/followed-replicas.ts';
import { moveWatch } from '../core/watch/moved-watch.ts';
import type { LogPlace, ResumePoint } from '../core/watch/resume-point.ts';
import type { WatchedKeys } from '../core/watch/watched-keys.ts';
import { crc32 } from '../env/crc32.ts';
import { onlyPartitionOf } from './followed-share.ts';
import type { WatchDependencies } from './watcher.ts';

export interface FollowedPlan {
  /** The homes, in order. */
  readonly list: readonly NodeId[];
  /** For each watched partition, the index of its home in the list. */
  readonly places: Uint16Array;
  /** See `planSum`. */
  readonly sum: number;
  /** The number of the map. */
  readonly version: number;
  /** For each other home that shares followed partitions, the indexes of the homes at which these partitions are followed. */
  readonly sharing: ReadonlyMap<NodeId, readonly number[]>;
}

/** Where a watch continues. */
export interface MovedPlan {
  readonly plan: FollowedPlan;
  readonly point: ResumePoint;
}

type FollowedPlansDependencies = Pick<WatchDependencies, 'self' | 'layout'>;

/** The plans of one watch. */
export class FollowedPlans {
  readonly #deps: FollowedPlansDependencies;
  readonly #keys: WatchedKeys;

  constructor(dependencies: FollowedPlansDependencies, keys: WatchedKeys) {
    this.#deps = dependencies;
    this.#keys = keys;
  }

  /** The name of the bucket. */
  get bucket(): string {
    return bucketNameOf(this.#keys.kind === 'key' ? this.#keys.recordKey : this.#keys.range.from);
  }

  /** Whether there is such a bucket now. */
  get hasBucket(): boolean {
    return this.#deps.layout.ownerClassOf(this.bucket) !== undefined;
  }

  /** Chooses homes that can be followed, this node first. `undefined`: some partition has none. */
  choose(canFollow: (node: NodeId) => boolean): FollowedPlan | undefined {
    const { self } = this.#deps;
    const list = chooseReplicas(this.#partitions, this.#replicasOf, self, canFollow);
    return list && this.withList(list);
  }

  /** The plan for a list of homes under the present map. `undefined`: some partition has no home in the list. */
  withList(list: readonly NodeId[]): FollowedPlan | undefined {
    const { layout } = this.#deps;
    if (!this.hasBucket) return undefined;
    const places = planOf(list, this.#partitions, this.#replicasOf);
    if (places === undefined) return undefined;
    const sharing = this.#sharing(list, places);
    return { list, places, sum: planSum(places, crc32), version: layout.version, sharing };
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

  /**
   * Continues after a point. Homes that cannot be followed any more are replaced by others. `undefined`: this is not possible
   * without a gap.
   */
  goOn(point: ResumePoint, canGoOn: (place: LogPlace) => boolean): MovedPlan | undefined {
    if (point.places.length === 0 || this.#wasDeletedAfter(point.map)) return undefined;
    // Under another map, its places and what it says about other homes may concern other partitions.
    if (this.withList(point.places.map(({ node }) => node))?.sum !== point.plan) return undefined;
    const known = point.map === this.#deps.layout.version ? point : { ...point, others: [] };
    const watched = { partitions: this.#partitions, replicasOf: this.#replicasOf, self: this.#deps.self };
    const moved = moveWatch(known, watched, canGoOn);
    const plan = moved && this.withList(moved.places.map(({ node }) => node));
    return plan && { plan, point: { ...known, ...moved, plan: plan.sum, map: plan.version } };
  }

  /** The same plan under the present map. `undefined`: under this map, some partition would be followed at another home. */
  renewed(plan: FollowedPlan): FollowedPlan | undefined {
    if (plan.version === this.#deps.layout.version) return plan;
    if (this.#wasDeletedAfter(plan.version)) return undefined;
    const now = this.withList(plan.list);
    return now?.places.every((place, at) => place === plan.places[at]) === true ? now : undefined;
  }

  /** The change logs have no entries for the keys that disappeared with a deleted bucket, so a watch from before it has a gap. */
  #wasDeletedAfter(mapNumber: number): boolean {
    return this.#deps.layout.deletedBy(this.bucket) > mapNumber;
  }

  get #partitions(): readonly PartitionId[] {
    const { layout } = this.#deps;
    const only = onlyPartitionOf(this.#keys, layout);
    if (only !== undefined) return [only];
    return Array.from({ length: layout.partitions }, (_, partition) => partition as PartitionId);
  }

  readonly #replicasOf = (partition: PartitionId): readonly NodeId[] => {
    const { layout } = this.#deps;
    const ownerClass = layout.ownerClassOf(this.bucket);
    return ownerClass === undefined ? [] : layout.placementFor(ownerClass).homes(partition);
  };
}
