/**
 * The single source for the layout: who the members are, which buckets exist, and which nodes own a key. Everything else asks
 * this object each time, and nothing else reads these parts of the configuration.
 *
 * The layout follows the cluster map (core/layout/cluster-map.ts). Map 1 comes from the configuration, which a node refuses if
 * its data belong to another layout (core/layout/written-layout.ts). Later maps are adopted while the node runs.
 *
 * Addresses are the exception: this node's own comes from its configuration, and a peer's may be newer than the map (`relocate`).
 */

import { type Config, canonicalConfiguration, type MemberConfig } from '../config/config.ts';
import { assert } from '../core/assert.ts';
import {
  type ChangedPartition,
  type ChangeStep,
  type ClusterMap,
  type MapMember,
  membersOf,
  type PartitionOwners,
  partitionOwners,
} from '../core/cluster-map/cluster-map.ts';
import { isSameAddress, type MemberAddress, mapAt } from '../core/cluster-map/member-address.ts';
import { type NodeId, type PartitionId, partitionId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { type Layout, ringNameOf } from '../core/layout/layout.ts';
import { copiesOf, type OwnerClass, ownerClasses } from '../core/layout/owner-class.ts';
import { inEither, inFirstOnly } from '../core/layout/partition-lists.ts';
import { Placement } from '../core/layout/placement.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { type Hash64, partitionOf, tokenOf } from '../core/layout/token.ts';
import { decideLayout, type LayoutDecision, ownershipOf } from '../core/layout/written-layout.ts';

type Replicas = readonly NodeId[];

/** The owners of every partition, for buckets of one class (core/layout/owner-class.ts). */
interface Owners {
  readonly present: Placement;
  /** During a change: who owns the keys in the other arrangement. */
  readonly other: Placement | undefined;
  /** For each partition, created when it is first needed. */
  readonly byPartition: (PartitionOwners | undefined)[];
  /**
   * The same objects, by the homes in the present and in the other arrangement. A small cluster has few different ones, and they
   * stay in the processor's cache.
   */
  readonly byReplicas: Map<Replicas, Map<Replicas | undefined, PartitionOwners>>;
}

export class ClusterLayout implements Layout {
  /** This node. */
  readonly self: MemberConfig;
  readonly partitions: number;
  readonly hash64: Hash64;
  readonly #buckets = new Map<string, Bucket>();
  /** All buckets by name. The same object under every map. */
  readonly buckets: ReadonlyMap<string, Bucket> = this.#buckets;
  readonly #classes = new Map<string, { readonly replication: OwnerClass }>();
  /**
   * The class of each bucket (core/layout/owner-class.ts), which is its N unless that is changing. Methods with a parameter
   * `replication` take such a class. This is the same object under every map.
   */
  readonly classes: ReadonlyMap<string, { readonly replication: OwnerClass }> = this.#classes;
  readonly #listeners: ((map: ClusterMap, before: ClusterMap) => void)[] = [];
  readonly #relocationListeners: (() => void)[] = [];
  readonly #relocated = new Map<string, MemberAddress>();
  #map: ClusterMap;
  #byId: ReadonlyMap<string, MemberConfig> = new Map();
  #members: readonly MemberConfig[] = [];
  #others: readonly MemberConfig[] = [];
  #owners = new Map<number, Owners>();
  /** See `changedPartitions`. Remembered, because checking all partitions delays clients. */
  readonly #changed = new Map<number, readonly ChangedPartition[]>();
  /**
   * By everything that determines them. The steps of a change use the same tables, and building one takes some ten milliseconds.
   */
  #placements = new Map<string, Placement>();
  #serving: number;
  #newest: number;
  #later = Promise.withResolvers<void>();

  /** Begins with map 1. */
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

  /** The map that this node serves by. */
  get map(): ClusterMap {
    return this.#map;
  }

  /** The same map with the addresses at which the members are now. It is not the decided map, so nodes must not store it. */
  get locatedMap(): ClusterMap {
    return mapAt(this.#map, ({ id }) => (id === this.self.id ? this.self : this.#relocated.get(id)));
  }

  /** The peers that are at another address than the map says. */
  get relocated(): ReadonlyMap<string, MemberAddress> {
    return this.#relocated;
  }

  /** The number of that map. */
  get version(): number {
    return this.#map.number;
  }

  /**
   * Calls are served only if they were placed by the map with this number. 0: a newer map is being stored, and no call is served.
   */
  get serving(): number {
    return this.#serving;
  }

  /** The number of the newest map that this node has, even if it is still being stored. */
  get newest(): number {
    return this.#newest;
  }

  /** All members, including this node, sorted by id. During a change this includes nodes that join or leave. */
  get members(): readonly MemberConfig[] {
    return this.#members;
  }

  /** All members but this node. */
  get others(): readonly MemberConfig[] {
    return this.#others;
  }

  /** N for buckets without a setting of their own. */
  get replication(): number {
    return this.#map.replication;
  }

  /** The step of the change that is under way. */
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

  /** The bucket of a record. `undefined`: it was deleted, or the bytes are not a record key. */
  bucketOf(recordKey: Uint8Array): Bucket | undefined {
    return this.buckets.get(bucketNameOf(recordKey));
  }

  /** The existing classes, ascending. */
  get classNumbers(): readonly OwnerClass[] {
    return [...new Set([...this.classes.values()].map(({ replication }) => replication))].sort(
      (a, b) => a - b,
    );
  }

  /** The class of a bucket now. `undefined`: there is no such bucket any more. */
  readonly ownerClassOf = (bucket: string): OwnerClass | undefined => this.#classes.get(bucket)?.replication;

  /**
   * The present owners of each partition, for buckets with this many copies. There is one table for each number and map, built
   * when it is first needed.
   */
  readonly placementFor = (replication: number): Placement => this.#ownersFor(replication).present;

  /** Who counts for a partition, and for what. Returns the same object every time under one map. */
  readonly ownersOf = (replication: number, partition: PartitionId): PartitionOwners => {
    const { present, other, byPartition, byReplicas } = this.#ownersFor(replication);
    const known = byPartition[partition];
    if (known !== undefined) return known;
    const [now, then] = [present.homes(partition), other?.homes(partition)];
    const byOther = byReplicas.get(now) ?? new Map<Replicas | undefined, PartitionOwners>();
    const owners = byOther.get(then) ?? partitionOwners(now, this.step, then);
    byReplicas.set(now, byOther.set(then, owners));
    byPartition[partition] = owners;
    return owners;
  };

  /** The partitions of which a node owns a copy, will get one, or still has to hand one over, ascending. */
  readonly heldPartitions = (replication: number, node: NodeId): readonly PartitionId[] => {
    const { present, other } = this.#ownersFor(replication);
    const owned = present.ownedPartitions(node);
    if (other === undefined) return owned;
    return inEither(owned, other.ownedPartitions(node));
  };

  /** Whether a node is only in the other arrangement. Under `copy` and `both`, the partition comes to it. */
  isComing(replication: number, partition: PartitionId, node: NodeId): boolean {
    const { present, other } = this.#ownersFor(replication);
    return other?.isReplica(partition, node) === true && !present.isReplica(partition, node);
  }

  /**
   * Whether this node still owns the keys of a class in a partition when it follows another map, or all their owners are lost.
   */
  keepsUnder(map: ClusterMap): (ownerClass: number, partition: PartitionId) => boolean {
    const lost = map.change?.without ?? [];
    const placements = new Map<number, Set<Placement>>();
    for (const { name, replication } of map.present.buckets) {
      const ownerClass = this.ownerClassOf(name);
      if (ownerClass === undefined) continue;
      const ofClass = placements.get(ownerClass) ?? new Set();
      placements.set(ownerClass, ofClass.add(this.#placementOf(map.present.members, replication)));
    }
    return (ownerClass, partition) =>
      [...(placements.get(ownerClass) ?? [])].some((placement) => {
        const replicas = placement.homes(partition);
        return replicas.includes(this.self.id) || replicas.every((replica) => lost.includes(replica));
      });
  }

  /** The partitions whose owners change now, and their owners in the present and in the other arrangement. */
  changedPartitions(replication: number): readonly ChangedPartition[] {
    const { present, other } = this.#ownersFor(replication);
    const known = this.#changed.get(replication);
    if (known !== undefined) return known;
    const changed: ChangedPartition[] = [];
    this.#changed.set(replication, changed);
    if (other === undefined) return changed;
    for (let id = 0; id < this.partitions; id++) {
      const partition = partitionId(id);
      const [now, then] = [present.homes(partition), other.homes(partition)];
      if (now.length === then.length && now.every((node) => then.includes(node))) continue;
      changed.push({ partition, present: now, other: then });
    }
    return changed;
  }

  /** The partitions of which this node owns keys now, but will not after the present change. */
  get leavingPartitions(): ReadonlySet<PartitionId> {
    const { id } = this.self;
    const leaving = new Set<PartitionId>();
    for (const replication of this.classNumbers) {
      const { present, other } = this.#ownersFor(replication);
      if (other === undefined) continue;
      const gone = inFirstOnly(present.ownedPartitions(id), other.ownedPartitions(id));
      for (const partition of gone) leaving.add(partition);
    }
    return leaving;
  }

  /** The nodes that own a record, or `undefined` if its bucket was removed. */
  replicasOf(recordKey: Uint8Array): readonly NodeId[] | undefined {
    return this.ownersOfKey(recordKey)?.homes;
  }

  /** Who counts for a record, and for what. `undefined`: its bucket was removed. */
  ownersOfKey(recordKey: Uint8Array): PartitionOwners | undefined {
    const ownerClass = this.ownerClassOf(bucketNameOf(recordKey));
    if (ownerClass === undefined) return undefined;
    return this.ownersOf(ownerClass, partitionOf(tokenOf(this.hash64, recordKey), this.partitions));
  }

  /** Other nodes that hold a partition together with this one, in any bucket. */
  get sharingNodes(): ReadonlySet<NodeId> {
    const nodes = new Set<NodeId>();
    for (const replication of this.classNumbers) {
      const { present, other } = this.#ownersFor(replication);
      for (const partition of this.heldPartitions(replication, this.self.id)) {
        for (const replica of present.homes(partition)) nodes.add(replica);
        for (const replica of other?.homes(partition) ?? []) nodes.add(replica);
      }
    }
    nodes.delete(this.self.id);
    return nodes;
  }

  /** Whether data that were written under a stored layout may be served under map 1. */
  decide(written: string | undefined): LayoutDecision {
    return decideLayout(written, ownershipOf(this, this.buckets.values()), this.hash64);
  }

  /**
   * Builds the tables of a map that will be adopted soon, one at a time, because building all at once would delay clients.
   * `pause` resolves when other work has had its turn.
   */
  async prepare(map: ClusterMap, pause: () => Promise<void>): Promise<void> {
    for (const { members, buckets } of [
      map.present,
      ...(map.change === undefined ? [] : [map.change.other]),
    ]) {
      for (const replication of new Set(buckets.map((bucket) => bucket.replication))) {
        await pause();
        this.#placementOf(members, replication);
      }
    }
  }

  /**
   * From now on no call is served until `adopt`, because the map `next` is being stored after everything that was accepted
   * before.
   */
  holdCalls(next: number): void {
    this.#serving = 0;
    this.#newest = next;
  }

  /** Serves by a newer map from now on. The map must be on the disk. */
  adopt(map: ClusterMap): void {
    const before = this.#map;
    assert(map.number > before.number, 'the number of the map only grows');
    this.#take(map);
    this.#serving = map.number;
    this.#newest = map.number;
    const waiting = this.#later;
    this.#later = Promise.withResolvers();
    for (const listener of this.#listeners) listener(map, before);
    waiting.resolve();
  }

  /** Calls back after each adoption, in the order of registration, before anything is served by the new map. */
  onChange(listener: (map: ClusterMap, before: ClusterMap) => void): void {
    this.#listeners.push(listener);
  }

  /** From now on a peer is reached at this address, regardless of the map. */
  relocate(node: string, address: MemberAddress): void {
    this.#relocated.set(node, address);
    this.#locateMembers();
    for (const listener of this.#relocationListeners) listener();
  }

  /** Calls back after each `relocate`. */
  onRelocation(listener: () => void): void {
    this.#relocationListeners.push(listener);
  }

  /** Resolves when this node serves by a map with this number or a greater one. */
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
    this.#map = map;
    this.#locateMembers();
    this.#buckets.clear();
    for (const bucket of map.present.buckets) this.#buckets.set(bucket.name, bucket);
    this.#classes.clear();
    for (const [name, replication] of ownerClasses(map)) this.#classes.set(name, { replication });
    this.#owners = new Map();
    this.#changed.clear();
    const arrangements = [map.present, ...(map.change === undefined ? [] : [map.change.other])];
    const used = new Set(arrangements.map(({ members }) => textOf(members)));
    for (const name of this.#placements.keys())
      if (!used.has(name.slice(name.indexOf(' ') + 1))) this.#placements.delete(name);
  }

  #ownersFor(replication: number): Owners {
    let owners = this.#owners.get(replication);
    if (owners === undefined) {
      const { present, change } = this.#map;
      const copies = copiesOf(replication, this.step);
      // Perhaps no bucket has the usual number of copies, and the other arrangement may have fewer members.
      const otherCopies = change && Math.min(copies.other, change.other.members.length);
      const other = change && this.#placementOf(change.other.members, otherCopies ?? 0);
      owners = {
        present: this.#placementOf(present.members, copies.present),
        other,
        byPartition: new Array(this.partitions).fill(undefined),
        byReplicas: new Map(),
      };
      this.#owners.set(replication, owners);
    }
    return owners;
  }

  #placementOf(members: readonly MapMember[], replication: number): Placement {
    const name = `${replication} ${textOf(members)}`;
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

/** Everything about the members that determines who owns what. */
function textOf(members: readonly MapMember[]): string {
  return members
    .map((member) => [member.id, ringNameOf(member), member.zone, member.weight].join())
    .join(' ');
}

/** Map 1, made from the configuration. It names no deciders, so all members vote on the second map. */
function firstMap(config: Pick<Config, 'members' | 'cluster' | 'buckets'>): ClusterMap {
  const { members, cluster, buckets } = config;
  return {
    number: 1,
    clusterId: cluster.id,
    partitions: cluster.partitions,
    replication: cluster.replication,
    origin: canonicalConfiguration(config),
    present: { members, buckets },
    change: undefined,
    deciders: [],
    lost: [],
  };
}
