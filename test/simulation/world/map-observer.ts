/**
 * Follows the cluster maps that nodes store, and knows from them who owns a key. Checks two promises:
 *
 * `one-map-a-number`: no two maps have one number.
 * `map-never-falls`: a node never stores or serves by an older map than it had, whatever becomes of its process. A node that lost its disk
 * begins anew.
 */

import { crc32 } from 'node:zlib';
import {
  type Arrangement,
  type ClusterMap,
  decodeMap,
  encodeMap,
  type MapMember,
  membersOf,
} from '../../../src/core/cluster-map/cluster-map.ts';
import { nodeId } from '../../../src/core/identity.ts';
import { Placement } from '../../../src/core/layout/placement.ts';
import { splitRecordKey } from '../../../src/core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../../src/core/layout/token.ts';
import { loadHash64 } from '../../../src/env/xxhash.ts';
import { put } from '../../../src/storage/stores/identity-format.ts';
import { openValue } from '../../../src/storage/value-envelope.ts';
import type { Violation } from '../../checkers/history.ts';
import type { SimulatedDisk } from './simulated-disk.ts';

const hash64 = await loadHash64();
/** N of every bucket in map 1. */
const firstReplication = 3;
const mapKey = Buffer.from(put(crc32, 'cluster-map', new Uint8Array(0)).key);

export interface MapObserverDependencies {
  readonly disks: ReadonlyMap<string, Pick<SimulatedDisk, 'onStored' | 'onReplaced'>>;
  /** The members of map 1. */
  readonly members: readonly string[];
  readonly partitions: number;
  readonly nowMs: () => number;
  /** Told of every map that is newer than all before it. */
  readonly onNewer: (map: Pick<ClusterMap, 'number' | 'change' | 'present'>) => void;
}

/** Who owns a key. */
export interface Owners {
  /** By the newest map. */
  readonly homes: readonly string[];
  /** Other nodes that own it by another arrangement that was in use, or was to be. */
  readonly former: readonly string[];
  /** See `KeyHistory`. */
  readonly replicasLeast?: number;
}

export class MapObserver {
  readonly violations: Violation[] = [];
  readonly #deps: MapObserverDependencies;
  readonly #texts = new Map<number, string>();
  /** The number of the newest map that each node has had. */
  readonly #numbers = new Map<string, number>();
  /** Every arrangement so far, once for each set of owners; the present one is `#present`. */
  readonly #arrangements = new Map<string, Owned>();
  readonly #placements = new Map<Owned, Map<string, Placement>>();
  #present: Owned;
  /** Of the map before the newest one. */
  #before: Owned;
  /** While both sets of owners decide: the next one. */
  #next: Owned | undefined;
  #newest: ClusterMap | undefined;

  constructor(dependencies: MapObserverDependencies) {
    this.#deps = dependencies;
    const { members, disks } = dependencies;
    this.#present = this.#know({
      members: members.map((id) => ({ id: nodeId(id), zone: id, weight: 1 })),
      buckets: [],
    });
    this.#before = this.#present;
    for (const [node, disk] of disks) {
      disk.onStored((key, value, _before, isSynced = false) => {
        if (mapKey.equals(key)) this.#stored(node, value, isSynced);
      });
      disk.onReplaced(() => this.#numbers.delete(node));
    }
  }

  /** Of the newest map; with those that come or go. */
  get members(): readonly string[] {
    return this.#newest === undefined ? this.#deps.members : membersOf(this.#newest).map(({ id }) => id);
  }

  /** The members in the newest stored map, with their addresses. Empty at map 1. */
  get recordedMembers(): readonly MapMember[] {
    return this.#newest === undefined ? [] : membersOf(this.#newest);
  }

  /** The nodes that own the keys now. */
  get owners(): readonly string[] {
    return this.#present.members.map(({ id }) => id);
  }

  get number(): number {
    return this.#newest?.number ?? 1;
  }

  /** Whether a change of the members is under way. */
  get isChanging(): boolean {
    return this.#newest?.change !== undefined;
  }

  ownersOf(recordKey: Uint8Array): Owners {
    const replicasIn = (owned: Owned): readonly string[] => this.#replicasIn(owned, recordKey);
    const replicas = replicasIn(this.#present);
    if (this.#arrangements.size === 1) return { homes: replicas, former: [] };
    const sets = [...this.#arrangements.values()].map(replicasIn);
    const all = new Set<string>(sets.flat());
    const least = Math.min(...sets.map(({ length }) => length));
    const former = [...all].filter((node) => !replicas.includes(node));
    const isSame = sets.every(({ length }) => length === least);
    return { homes: replicas, former, ...(!isSame && { replicasLeast: least }) };
  }

  /** The sets of nodes among each of which a request needs its level. `undefined`: it was placed by an older map than the newest. */
  groupsOf(recordKey: Uint8Array, mapNumber: number): readonly (readonly string[])[] | undefined {
    if (mapNumber !== this.number) return undefined;
    const present = this.#replicasIn(this.#present, recordKey);
    return this.#next === undefined ? [present] : [present, this.#replicasIn(this.#next, recordKey)];
  }

  /** The nodes that decide about a key since the newest map, if other ones did before. Empty: the same nodes do. */
  newOwnersOf(recordKey: Uint8Array): readonly string[] {
    if (this.#before === this.#present) return [];
    const before = this.#replicasIn(this.#before, recordKey);
    const replicas = this.#replicasIn(this.#present, recordKey);
    const isSame = replicas.length === before.length && replicas.every((node) => before.includes(node));
    return isSame ? [] : replicas;
  }

  /** A life of a node serves by this map. 0: it runs the last release, which knows no maps, and serves by its file as map 1 does. */
  serves(node: string, number: number): void {
    this.#has(node, Math.max(number, 1), 'serves by');
  }

  /** A life of a node has ended, and served by this map. Perhaps it had stored a newer one. */
  served(node: string, number: number): void {
    this.#numbers.set(node, Math.max(number, this.#numbers.get(node) ?? 0));
  }

  #stored(node: string, sealed: Uint8Array, isSynced: boolean): void {
    const payload = openValue(crc32, mapKey, sealed);
    const map = payload === undefined ? undefined : decodeMap(new TextDecoder().decode(payload));
    if (map === undefined) {
      this.#violate('one-map-a-number', `${node} has stored what is no cluster map`);
      return;
    }
    const text = encodeMap(map);
    const before = this.#texts.get(map.number);
    if (before !== undefined && before !== text)
      this.#violate('one-map-a-number', `${node} has another map ${map.number}: ${text}, and not ${before}`);
    this.#texts.set(map.number, text);
    // A write that has failed may be there all the same, until the power is lost.
    if (isSynced) this.#has(node, map.number, 'has stored');
    if (map.number <= this.number) return;
    this.#newest = map;
    this.#before = this.#present;
    this.#present = this.#know(map.present);
    const other = map.change && this.#know(map.change.other);
    this.#next = map.change?.step === 'both' ? other : undefined;
    this.#deps.onNewer(map);
  }

  #has(node: string, number: number, does: string): void {
    const before = this.#numbers.get(node) ?? 0;
    if (number < before)
      this.#violate('map-never-falls', `${node} ${does} map ${number}, after map ${before}`);
    this.#numbers.set(node, Math.max(number, before));
  }

  #know({ members, buckets }: Owned): Owned {
    const owned: Owned = {
      members: members.map(({ id, zone, weight, ringName = id }) => ({ id, zone, weight, ringName })),
      buckets: buckets.map(({ name, replication }) => ({ name, replication })),
    };
    const text = JSON.stringify(owned);
    const known = this.#arrangements.get(text) ?? owned;
    this.#arrangements.set(text, known);
    return known;
  }

  #replicasIn(owned: Owned, recordKey: Uint8Array): readonly string[] {
    const partition = partitionOf(tokenOf(hash64, recordKey), this.#deps.partitions);
    const { bucket } = splitRecordKey(recordKey);
    const ofBuckets = this.#placements.get(owned) ?? new Map<string, Placement>();
    this.#placements.set(owned, ofBuckets);
    const placement = ofBuckets.get(bucket) ?? placementOf(owned, bucket, this.#deps.partitions);
    ofBuckets.set(bucket, placement);
    return placement.homes(partition);
  }

  #violate(checker: string, message: string): void {
    this.violations.push({ checker, message, bucket: '', key: '', attempts: [], atMs: this.#deps.nowMs() });
  }
}

/** All of an arrangement that decides who owns what. */
interface Owned {
  readonly members: ConstructorParameters<typeof Placement>[0]['members'];
  readonly buckets: readonly Pick<Arrangement['buckets'][number], 'name' | 'replication'>[];
}

/** Placements are the same in all runs with the same members. */
const placements = new Map<string, Placement>();

function placementOf({ members, buckets }: Owned, bucket: string, partitions: number): Placement {
  const replication = buckets.find(({ name }) => name === bucket)?.replication ?? firstReplication;
  const name = `${partitions} ${replication} ${JSON.stringify(members)}`;
  let placement = placements.get(name);
  if (placement === undefined) {
    placement = new Placement({ version: 1, members, replication, partitions }, replication, hash64);
    placements.set(name, placement);
  }
  return placement;
}
