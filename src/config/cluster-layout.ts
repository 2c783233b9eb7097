/**
 * The single source of truth for the members, the buckets and the replicas of each key. Other code always queries this object
 * instead of reading the configuration.
 *
 * The layout is derived from the cluster map (core/cluster-map/cluster-map.ts). The initial map, version 1, is built from the
 * configuration. A node rejects that configuration if the node's data was written under a different layout
 * (core/layout/written-layout.ts). Later maps are adopted at runtime.
 *
 * Addresses don't always come from the map. This node's address comes from its configuration, and a peer may have moved to a new
 * address since the map was created (see `relocate`).
 */

import { assert } from '../core/assert.ts';
import {
  type ChangedPartition,
  type ChangeStep,
  type ClusterMap,
  hasRegions,
  type MapMember,
  membersOf,
  type PartitionOwners,
  partitionOwners,
  type VoterEntry,
} from '../core/cluster-map/cluster-map.ts';
import { isSameAddress, type MemberAddress, mapAt } from '../core/cluster-map/member-address.ts';
import { type NodeId, type PartitionId, partitionId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { type Layout, ringNameOf } from '../core/layout/layout.ts';
import {
  defaultClassOf,
  type OwnerClass,
  ownerClasses,
  replicationOfClass,
} from '../core/layout/owner-class.ts';
import { inEither, inFirstOnly } from '../core/layout/partition-lists.ts';
import { Placement } from '../core/layout/placement.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { type Replication, replicationText } from '../core/layout/regions.ts';
import { type Hash64, partitionOf, tokenOf } from '../core/layout/token.ts';
import { decideLayout, type LayoutDecision, ownershipOf } from '../core/layout/written-layout.ts';
import type { Config, MemberConfig } from './config.ts';
import { firstMap } from './first-map.ts';

type Replicas = readonly NodeId[];

/** The replicas of every partition for one owner class. */
interface Owners {
  readonly present: Placement;
  /** The target placement in the copy and joint phases of a membership change, and the old placement in the cleanup phase. */
  readonly other: Placement | undefined;
  /** The replicas of each partition, computed on first use. */
  readonly byPartition: (PartitionOwners | undefined)[];
  /**
   * Deduplicates the objects in `byPartition`, so that partitions with the same `present` and `other` replicas share one object. A
   * small cluster has few distinct replica sets, so the shared objects stay in the CPU cache.
   */
  readonly byReplicas: Map<Replicas, Map<Replicas | undefined, PartitionOwners>>;
}

export class ClusterLayout implements Layout {
  readonly self: MemberConfig;
  readonly partitions: number;
  readonly hash64: Hash64;
  /** The stores that founded the cluster, if the founding recorded them. They are set once the store has entered its cluster. */
  founders: readonly VoterEntry[] = [];
  readonly #buckets = new Map<string, Bucket>();
  /** All buckets by name. This object is updated in place when the cluster map changes. */
  readonly buckets: ReadonlyMap<string, Bucket> = this.#buckets;
  readonly #classes = new Map<string, OwnerClass>();
  /** The owner class of each bucket. This object is updated in place when the cluster map changes. */
  readonly classes: ReadonlyMap<string, OwnerClass> = this.#classes;
  readonly #listeners: ((map: ClusterMap, before: ClusterMap) => void)[] = [];
  readonly #relocationListeners: (() => void)[] = [];
  readonly #relocated = new Map<string, MemberAddress>();
  #map: ClusterMap;
  #region: string | undefined;
  #byId: ReadonlyMap<string, MemberConfig> = new Map();
  #machines: ReadonlyMap<string, string> = new Map();
  #members: readonly MemberConfig[] = [];
  #others: readonly MemberConfig[] = [];
  #owners = new Map<OwnerClass, Owners>();
  /** The final replicas of each owner class that is no longer in use. Only a cluster with regions has such classes. */
  readonly #retired = new Map<OwnerClass, Owners>();
  /** Caches the result of `changedPartitions`, because scanning all partitions delays client requests. */
  readonly #changed = new Map<OwnerClass, readonly ChangedPartition[]>();
  /** Caches placements by their inputs. A placement takes about 10 ms to build, and is reused in every phase of a change. */
  #placements = new Map<string, Placement>();
  #serving: number;
  #newest: number;
  #later = Promise.withResolvers<void>();

  /** Creates the layout from the initial cluster map, version 1. */
  constructor(config: Pick<Config, 'node' | 'members' | 'cluster' | 'buckets'>, hash64: Hash64) {
    const own = config.members.find(({ id }) => id === config.node);
    assert(own !== undefined, `${config.node} is a member`);
    this.self = own;
    this.hash64 = hash64;
    this.partitions = config.cluster.partitions;
    this.#map = firstMap(config);
    this.#serving = this.#map.number;
    this.#newest = this.#map.number;
    this.#take(this.#map);
  }

  get map(): ClusterMap {
    return this.#map;
  }

  /** A copy of the map with the members' current addresses. Never store this copy, because the cluster has not agreed on it. */
  get locatedMap(): ClusterMap {
    return mapAt(this.#map, ({ id }) => (id === this.self.id ? this.self : this.#relocated.get(id)));
  }

  /** The peers whose current address differs from their address in the map. */
  get relocated(): ReadonlyMap<string, MemberAddress> {
    return this.#relocated;
  }

  get version(): number {
    return this.#map.number;
  }

  /**
   * The cluster map version that this node is serving. Only calls with this version are served. While a newer map is being written
   * to disk, the value is 0 and no calls are served.
   */
  get serving(): number {
    return this.#serving;
  }

  /** The version of this node's newest map, even if that map is still being stored. */
  get newest(): number {
    return this.#newest;
  }

  /** All members sorted by ID, including this node and any that are joining or leaving. */
  get members(): readonly MemberConfig[] {
    return this.#members;
  }

  /** All members except this node. */
  get others(): readonly MemberConfig[] {
    return this.#others;
  }

  /** The machine of each shard, including this node after its removal. Empty if the cluster has no shards. */
  get machines(): ReadonlyMap<string, string> {
    return this.#machines;
  }

  /** The default replication factor. */
  get replication(): number {
    return this.#map.replication;
  }

  get defaultClass(): OwnerClass {
    return defaultClassOf(this.replication, this.#buckets);
  }

  /** This node's region, or `undefined` if the cluster has no regions. */
  get region(): string | undefined {
    return this.#region;
  }

  /**
   * Returns a member's region, or `undefined` if the cluster has no regions. Returns `undefined` for a former member too, except
   * that this node remembers its own region.
   */
  readonly regionOf = (node: string): string | undefined =>
    node === this.self.id ? this.#region : this.#byId.get(node)?.region;

  /** The phase of the membership change in progress. */
  get step(): ChangeStep | undefined {
    return this.#map.change?.step;
  }

  isMember(id: string): boolean {
    return this.#byId.has(id);
  }

  /** Throws if the node is not a member. */
  member(id: string): MemberConfig {
    const member = this.#byId.get(id);
    if (member === undefined) throw new Error(`assertion failed: ${id} is a member`);
    return member;
  }

  /** Returns `undefined` if the bucket was deleted or the bytes aren't a record key. */
  bucketOf(recordKey: Uint8Array): Bucket | undefined {
    return this.buckets.get(bucketNameOf(recordKey));
  }

  /** The owner classes in use, in ascending order. */
  get classNumbers(): readonly OwnerClass[] {
    return [...new Set(this.classes.values())].sort((a, b) => a - b);
  }

  /** Returns `undefined` if the bucket doesn't exist. */
  readonly ownerClassOf = (bucket: string): OwnerClass | undefined => this.#classes.get(bucket);

  /** Returns the current placement of an owner class. It's built on first use. */
  readonly placementFor = (ownerClass: OwnerClass): Placement => this.#ownersFor(ownerClass).present;

  /** Like `placementFor`, but each partition's first replica is the preferred leader of its linearizable keys. */
  readonly leadersFor = (ownerClass: OwnerClass): Placement =>
    this.placementFor(ownerClass).withLeadersFirst();

  /** Returns a partition's replicas and their roles. The result is cached until the cluster map changes. */
  readonly ownersOf = (ownerClass: OwnerClass, partition: PartitionId): PartitionOwners => {
    const { present, other, byPartition, byReplicas } = this.#ownersFor(ownerClass);
    const known = byPartition[partition];
    if (known !== undefined) return known;
    const [now, then] = [present.replicas(partition), other?.replicas(partition)];
    const byOther = byReplicas.get(now) ?? new Map<Replicas | undefined, PartitionOwners>();
    const owners = byOther.get(then) ?? partitionOwners(now, this.step, then);
    byReplicas.set(now, byOther.set(then, owners));
    byPartition[partition] = owners;
    return owners;
  };

  /** Returns the partitions that a node stores, is gaining or still has to transfer, in ascending order. */
  readonly heldPartitions = (ownerClass: OwnerClass, node: NodeId): readonly PartitionId[] => {
    const { present, other } = this.#ownersFor(ownerClass);
    const owned = present.ownedPartitions(node);
    if (other === undefined) return owned;
    return inEither(owned, other.ownedPartitions(node));
  };

  /**
   * Returns true if the node is a replica of the partition in the `other` placement but not in the `present` one. In the copy and
   * joint phases of a membership change, this means that the node is gaining the partition.
   */
  isComing(ownerClass: OwnerClass, partition: PartitionId, node: NodeId): boolean {
    const { present, other } = this.#ownersFor(ownerClass);
    return other?.isReplica(partition, node) === true && !present.isReplica(partition, node);
  }

  /**
   * Returns a predicate that tests whether this node should keep a partition's data under `map`. The node keeps the data if it is
   * still a replica of the partition, or if all of the partition's replicas have been permanently lost.
   */
  keepsUnder(map: ClusterMap): (ownerClass: OwnerClass, partition: PartitionId) => boolean {
    const lost = map.change?.without ?? [];
    const placements = new Map<OwnerClass, Set<Placement>>();
    for (const bucket of map.present.buckets) {
      const ownerClass = this.ownerClassOf(bucket.name);
      if (ownerClass === undefined) continue;
      const ofClass = placements.get(ownerClass) ?? new Set();
      placements.set(ownerClass, ofClass.add(this.#placementOf(map.present.members, bucket)));
    }
    return (ownerClass, partition) =>
      [...(placements.get(ownerClass) ?? [])].some((placement) => {
        const replicas = placement.replicas(partition);
        return replicas.includes(this.self.id) || replicas.every((replica) => lost.includes(replica));
      });
  }

  /** Returns the partitions whose replicas are changing, each with its old and new replicas. */
  changedPartitions(ownerClass: OwnerClass): readonly ChangedPartition[] {
    const { present, other } = this.#ownersFor(ownerClass);
    const known = this.#changed.get(ownerClass);
    if (known !== undefined) return known;
    const changed: ChangedPartition[] = [];
    this.#changed.set(ownerClass, changed);
    if (other === undefined) return changed;
    for (let id = 0; id < this.partitions; id++) {
      const partition = partitionId(id);
      const [now, then] = [present.replicas(partition), other.replicas(partition)];
      if (now.length === then.length && now.every((node) => then.includes(node))) continue;
      changed.push({ partition, present: now, other: then });
    }
    return changed;
  }

  /** The partitions that this node loses in the current change. */
  get leavingPartitions(): ReadonlySet<PartitionId> {
    const { id } = this.self;
    const leaving = new Set<PartitionId>();
    for (const ownerClass of this.classNumbers) {
      const { present, other } = this.#ownersFor(ownerClass);
      if (other === undefined) continue;
      const gone = inFirstOnly(present.ownedPartitions(id), other.ownedPartitions(id));
      for (const partition of gone) leaving.add(partition);
    }
    return leaving;
  }

  /** Returns `undefined` if the record's bucket was deleted. */
  replicasOf(recordKey: Uint8Array): readonly NodeId[] | undefined {
    return this.ownersOfKey(recordKey)?.replicas;
  }

  /** Returns the replicas of a record and their roles, or `undefined` if its bucket was deleted. */
  ownersOfKey(recordKey: Uint8Array): PartitionOwners | undefined {
    const ownerClass = this.ownerClassOf(bucketNameOf(recordKey));
    if (ownerClass === undefined) return undefined;
    return this.ownersOf(ownerClass, partitionOf(tokenOf(this.hash64, recordKey), this.partitions));
  }

  /** The other nodes that share a partition with this one, in any bucket. */
  get sharingNodes(): ReadonlySet<NodeId> {
    const nodes = new Set<NodeId>();
    for (const ownerClass of this.classNumbers) {
      const { present, other } = this.#ownersFor(ownerClass);
      for (const partition of this.heldPartitions(ownerClass, this.self.id)) {
        for (const replica of present.replicas(partition)) nodes.add(replica);
        for (const replica of other?.replicas(partition) ?? []) nodes.add(replica);
      }
    }
    nodes.delete(this.self.id);
    return nodes;
  }

  /**
   * Decides whether this node may serve its data under the configured layout (map 1). `written` is the layout stored with the data.
   */
  decide(written: string | undefined): LayoutDecision {
    return decideLayout(written, ownershipOf(this, this.buckets.values()), this.hash64);
  }

  /** Builds a map's placements before the map is adopted. Awaits `pause` before each placement to avoid delaying clients. */
  async prepare(map: ClusterMap, pause: () => Promise<void>): Promise<void> {
    for (const { members, buckets } of [
      map.present,
      ...(map.change === undefined ? [] : [map.change.other]),
    ]) {
      for (const bucket of distinctlyPlaced(buckets)) {
        await pause();
        this.#placementOf(members, bucket);
      }
      const led = buckets.filter(({ conflictPolicy }) => conflictPolicy === 'linearizable');
      for (const bucket of distinctlyPlaced(led)) {
        await pause();
        this.#placementOf(members, bucket).withLeadersFirst();
      }
    }
  }

  /**
   * Stops serving calls until `adopt` is called. This ensures that every write accepted under the current map reaches the disk
   * before the new map does. `next` is the version of the new map.
   */
  holdCalls(next: number): void {
    this.#serving = 0;
    this.#newest = next;
  }

  /** Switches to a newer map, which must already be on disk. */
  adopt(map: ClusterMap): void {
    const before = this.#map;
    assert(map.number > before.number, 'the map version must increase');
    this.#take(map);
    this.#serving = map.number;
    this.#newest = map.number;
    const waiting = this.#later;
    this.#later = Promise.withResolvers();
    for (const listener of this.#listeners) listener(map, before);
    waiting.resolve();
  }

  /** Registers a listener for new maps. Listeners run in registration order, before any call is served under the new map. */
  onChange(listener: (map: ClusterMap, before: ClusterMap) => void): void {
    this.#listeners.push(listener);
  }

  /** Overrides a peer's address in the map. */
  relocate(node: string, address: MemberAddress): void {
    this.#relocated.set(node, address);
    this.#locateMembers();
    for (const listener of this.#relocationListeners) listener();
  }

  onRelocation(listener: () => void): void {
    this.#relocationListeners.push(listener);
  }

  /** Resolves once this node is serving the given map version or a later one. */
  async reached(number: number): Promise<void> {
    while (this.version < number || this.#serving === 0) await this.#later.promise;
  }

  #locateMembers(): void {
    const mapped = new Map<string, MapMember>(membersOf(this.#map).map((member) => [member.id, member]));
    for (const [node, address] of this.#relocated) {
      const member = mapped.get(node);
      if (member === undefined || isSameAddress(member, address)) this.#relocated.delete(node);
    }
    this.#members = membersOf(this.locatedMap);
    this.#byId = new Map(this.#members.map((member) => [member.id, member]));
    this.#others = this.#members.filter(({ id }) => id !== this.self.id);
  }

  #take(map: ClusterMap): void {
    // A request that is in flight may still use the class of a bucket that the new map deletes or moves to another class.
    const kept = new Set(map.present.buckets.map(({ ownerClass }) => ownerClass));
    const retired = hasRegions(map) ? this.classNumbers.filter((each) => !kept.has(each)) : [];
    for (const ownerClass of retired) this.#retired.set(ownerClass, this.#ownersFor(ownerClass));
    // A configuration that was exported from the cluster can number its classes differently from the cluster's map.
    for (const ownerClass of kept) this.#retired.delete(ownerClass as OwnerClass);
    this.#map = map;
    this.#locateMembers();
    this.#machines = new Map(
      [this.self, ...this.#members].flatMap(({ id, machine }) =>
        machine === undefined ? [] : [[id, machine]],
      ),
    );
    if (this.isMember(this.self.id)) this.#region = this.member(this.self.id).region;
    this.#buckets.clear();
    for (const bucket of map.present.buckets) this.#buckets.set(bucket.name, bucket);
    this.#classes.clear();
    for (const [name, ownerClass] of ownerClasses(map)) this.#classes.set(name, ownerClass);
    this.#owners = new Map();
    this.#changed.clear();
    const arrangements = [map.present, ...(map.change === undefined ? [] : [map.change.other])];
    const used = new Set(arrangements.map(({ members }) => textOf(members)));
    for (const name of this.#placements.keys())
      if (!used.has(name.slice(name.indexOf(' ') + 1))) this.#placements.delete(name);
  }

  #ownersFor(ownerClass: OwnerClass): Owners {
    let owners = this.#owners.get(ownerClass) ?? this.#retired.get(ownerClass);
    if (owners === undefined) {
      const { present, change } = this.#map;
      const replication = replicationOfClass(this.#map, ownerClass);
      owners = {
        present: this.#placementOf(present.members, replication.present),
        other: change && this.#placementOf(change.other.members, replication.other),
        byPartition: new Array(this.partitions).fill(undefined),
        byReplicas: new Map(),
      };
      this.#owners.set(ownerClass, owners);
    }
    return owners;
  }

  #placementOf(members: readonly MapMember[], replication: Replication): Placement {
    const name = `${replicationText(replication)} ${textOf(members)}`;
    let placement = this.#placements.get(name);
    if (placement !== undefined) return placement;
    const layout = {
      version: this.version,
      members,
      replication: this.replication,
      partitions: this.partitions,
    };
    placement = new Placement(layout, replication, this.hash64);
    this.#placements.set(name, placement);
    return placement;
  }
}

/** Returns the member properties that determine placement. */
function textOf(members: readonly MapMember[]): string {
  return members
    .map((member) =>
      [member.id, member.machine, ringNameOf(member), member.region, member.zone, member.weight].join(),
    )
    .join(' ');
}

/** Returns one bucket for each placement that these buckets use. */
function distinctlyPlaced(buckets: readonly Bucket[]): Iterable<Bucket> {
  return new Map(buckets.map((each) => [replicationText(each), each])).values();
}
