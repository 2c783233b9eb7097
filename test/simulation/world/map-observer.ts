/**
 * Tracks the cluster maps that nodes store, derives each key's replicas from them, and checks three guarantees:
 *
 * `one-map-a-number`: no two maps have the same version.
 * `map-never-falls`: a node never stores or uses an older map than before, even after a crash, unless it lost its disk.
 * `one-replica-a-machine`: no placement has two replicas of a partition on one machine, and no map has two voters on one machine.
 */

import { isDeepStrictEqual } from 'node:util';
import { crc32 } from 'node:zlib';
import {
  type Arrangement,
  type ClusterMap,
  decodeMap,
  encodeMap,
  type MapMember,
  membersOf,
} from '../../../src/core/cluster-map/cluster-map.ts';
import { nodeId, partitionId } from '../../../src/core/identity.ts';
import { ringNameOf } from '../../../src/core/layout/layout.ts';
import { Placement } from '../../../src/core/layout/placement.ts';
import { splitRecordKey } from '../../../src/core/layout/record-key.ts';
import { replicationOf, replicationText } from '../../../src/core/layout/regions.ts';
import { partitionOf, tokenOf } from '../../../src/core/layout/token.ts';
import { loadHash64 } from '../../../src/env/xxhash.ts';
import { put } from '../../../src/storage/stores/identity-format.ts';
import { openValue } from '../../../src/storage/value-envelope.ts';
import type { PlacementPeriod } from '../../checkers/healthy-majority.ts';
import type { KeyPlacement, Violation } from '../../checkers/history.ts';
import { byRegion } from '../../checkers/regional-quorums.ts';
import { type MachinesPlan, machineOf, type RegionsPlan } from '../plan/seed-plan.ts';
import type { SimulatedDisk } from './simulated-disk.ts';

const hash64 = await loadHash64();
/** The replication factor of every bucket in map 1. */
const firstReplication = 3;
const mapKey = Buffer.from(put(crc32, 'cluster-map', new Uint8Array(0)).key);

export interface MapObserverDependencies {
  readonly disks: ReadonlyMap<string, Pick<SimulatedDisk, 'onStored' | 'onReplaced'>>;
  /** The members of map 1. */
  readonly members: readonly string[];
  readonly partitions: number;
  readonly regions?: RegionsPlan | undefined;
  readonly machines?: MachinesPlan | undefined;
  readonly nowMs: () => number;
  /** Called for each new latest map. */
  readonly onNewer: (map: Pick<ClusterMap, 'number' | 'change' | 'present'>) => void;
}

/** The replicas of a key. */
export interface Owners {
  /** The replicas in the newest map. */
  readonly replicas: readonly string[];
  /** Other replicas in earlier or planned placements. */
  readonly former: readonly string[];
  /** See `KeyHistory`. */
  readonly replicasLeast?: number;
}

export class MapObserver {
  readonly violations: Violation[] = [];
  readonly #deps: MapObserverDependencies;
  readonly #texts = new Map<number, string>();
  /** The newest map version that each node has had. */
  readonly #numbers = new Map<string, number>();
  /** Every distinct placement so far. */
  readonly #arrangements = new Map<string, Owned>();
  readonly #placements = new Map<Owned, Map<string, Placement>>();
  /** The periods in which requests had to meet their level in each placement. */
  readonly #periods: { readonly owned: Owned; readonly fromMs: number; untilMs: number }[] = [];
  #present: Owned;
  /** The placement in the previous map. */
  #before: Owned;
  /** The new placement, during a joint phase. */
  #next: Owned | undefined;
  #newest: ClusterMap | undefined;

  constructor(dependencies: MapObserverDependencies) {
    this.#deps = dependencies;
    const { members, disks, regions, machines } = dependencies;
    const ofNodes = regions?.copies === undefined ? {} : regions.ofNodes;
    this.#present = this.#know({
      members: members.map((id) => ({
        id: nodeId(id),
        machine: machineOf(id) === id ? undefined : machineOf(id),
        zone: machines?.[machineOf(id)]?.zone ?? id,
        weight: 1,
        region: ofNodes[id],
      })),
      buckets: Object.entries(regions?.copies ?? {}).map(([name, copies]) => ({
        name,
        ...replicationOf(copies),
      })),
    });
    this.#use([this.#present], 0);
    this.#before = this.#present;
    for (const [node, disk] of disks) {
      disk.onStored((key, value, _before, isSynced = false) => {
        if (mapKey.equals(key)) this.#stored(node, value, isSynced);
      });
      disk.onReplaced(() => this.#numbers.delete(node));
    }
  }

  /** The members in the newest map, including joining and leaving nodes. */
  get members(): readonly string[] {
    return this.#newest === undefined ? this.#deps.members : membersOf(this.#newest).map(({ id }) => id);
  }

  /** The members in the newest stored map, with their addresses. Empty at map 1. */
  get recordedMembers(): readonly MapMember[] {
    return this.#newest === undefined ? [] : membersOf(this.#newest);
  }

  /** The nodes that currently store partitions. */
  get owners(): readonly string[] {
    return this.#present.members.map(({ id }) => id);
  }

  get number(): number {
    return this.#newest?.number ?? 1;
  }

  /** True during a membership change. */
  get isChanging(): boolean {
    return this.#newest?.change !== undefined;
  }

  ownersOf(recordKey: Uint8Array): Owners {
    const replicasIn = (owned: Owned): readonly string[] => this.#replicasIn(owned, recordKey);
    const replicas = replicasIn(this.#present);
    if (this.#arrangements.size === 1) return { replicas, former: [] };
    const sets = [...this.#arrangements.values()].map(replicasIn);
    const all = new Set<string>(sets.flat());
    const least = Math.min(...sets.map(({ length }) => length));
    const former = [...all].filter((node) => !replicas.includes(node));
    const isSame = sets.every(({ length }) => length === least);
    return { replicas, former, ...(!isSame && { replicasLeast: least }) };
  }

  /** Returns the replicas that the key will have when the current change has finished. */
  plannedOwnersOf(recordKey: Uint8Array): readonly string[] {
    const change = this.#newest?.change;
    const isPlanned = change !== undefined && change.step !== 'cleanup';
    return this.#replicasIn(isPlanned ? this.#know(change.other) : this.#present, recordKey);
  }

  /** Returns the regions that have copies of the bucket before or after the current change, or `undefined` without regions. */
  regionsOf(bucket: string): readonly string[] | undefined {
    const buckets = [...this.#present.buckets, ...(this.#newest?.change?.other.buckets ?? [])];
    const regions = buckets.flatMap(({ name, copies = {} }) => (name === bucket ? Object.keys(copies) : []));
    return regions.length === 0 ? undefined : [...new Set(regions)];
  }

  /** See `KeyHistory.placements`. */
  placementsOf(recordKey: Uint8Array): readonly KeyPlacement[] | undefined {
    const { regions } = this.#deps;
    if (regions === undefined) return undefined;
    const placements: KeyPlacement[] = [];
    for (const { owned, fromMs, untilMs } of this.#periods) {
      const replicas = byRegion(
        this.#replicasIn(owned, recordKey).toSorted(),
        (node) => regions.ofNodes[node] ?? '',
      );
      const last = placements.at(-1);
      if (last === undefined || !isDeepStrictEqual(last.replicas, replicas))
        placements.push({ replicas, fromMs, untilMs });
      else placements[placements.length - 1] = { ...last, untilMs: Math.max(last.untilMs, untilMs) };
    }
    return placements;
  }

  /** Returns the bucket's distinct replica sets in each placement so far. */
  replicaSetsOf(bucket: string): readonly PlacementPeriod[] {
    const { partitions } = this.#deps;
    return this.#periods.map(({ owned, fromMs, untilMs }) => {
      const placement = placementOf(owned, bucket, partitions);
      const sets = Array.from({ length: partitions }, (_, at) =>
        placement.replicas(partitionId(at)).toSorted(),
      );
      return { replicaSets: [...new Map(sets.map((set) => [set.join(), set])).values()], fromMs, untilMs };
    });
  }

  /** Returns the replica sets that must each meet a request's level, or `undefined` if the request used an outdated map. */
  groupsOf(recordKey: Uint8Array, mapVersion: number): readonly (readonly string[])[] | undefined {
    if (mapVersion !== this.number) return undefined;
    const present = this.#replicasIn(this.#present, recordKey);
    return this.#next === undefined ? [present] : [present, this.#replicasIn(this.#next, recordKey)];
  }

  /** Returns the key's replicas if the newest map changed them, and nothing otherwise. */
  newOwnersOf(recordKey: Uint8Array): readonly string[] {
    if (this.#before === this.#present) return [];
    const before = this.#replicasIn(this.#before, recordKey);
    const replicas = this.#replicasIn(this.#present, recordKey);
    const isSame = replicas.length === before.length && replicas.every((node) => before.includes(node));
    return isSame ? [] : replicas;
  }

  /** Returns those of `nodes` that were already replicas of the key in the previous map. */
  earlierOwnersAmong(recordKey: Uint8Array, nodes: readonly string[]): readonly string[] {
    return this.#replicasIn(this.#before, recordKey).filter((node) => nodes.includes(node));
  }

  /** Records that a process uses this map. Zero means a release without maps, whose configuration is equivalent to map 1. */
  serves(node: string, number: number): void {
    this.#has(node, Math.max(number, 1), 'uses');
  }

  /** Records the map that a process was using when it ended. It may have stored a newer one. */
  served(node: string, number: number): void {
    this.#numbers.set(node, Math.max(number, this.#numbers.get(node) ?? 0));
  }

  #stored(node: string, sealed: Uint8Array, isSynced: boolean): void {
    const payload = openValue(crc32, mapKey, sealed);
    const map = payload === undefined ? undefined : decodeMap(new TextDecoder().decode(payload));
    if (map === undefined) {
      this.#violate('one-map-a-number', `${node} stored an invalid cluster map`);
      return;
    }
    const text = encodeMap(map);
    const before = this.#texts.get(map.number);
    if (before !== undefined && before !== text)
      this.#violate(
        'one-map-a-number',
        `${node} has a conflicting map ${map.number}: ${text} instead of ${before}`,
      );
    this.#texts.set(map.number, text);
    // An unsynced write may be visible until a power failure, even if it failed.
    if (isSynced) this.#has(node, map.number, 'has stored');
    if (map.number <= this.number) return;
    this.#newest = map;
    this.#checkMachines(
      map.deciders.map(({ node }) => node),
      `the voters of map ${map.number}`,
    );
    this.#before = this.#present;
    this.#present = this.#know(map.present);
    const other = map.change && this.#know(map.change.other);
    this.#next = map.change?.step === 'joint' ? other : undefined;
    this.#use(this.#next === undefined ? [this.#present] : [this.#present, this.#next], this.#deps.nowMs());
    this.#deps.onNewer(map);
  }

  /** Starts a period for each placement that is newly in use, and ends those of all others. */
  #use(used: readonly Owned[], nowMs: number): void {
    const open = this.#periods.filter(({ untilMs }) => untilMs === Number.POSITIVE_INFINITY);
    for (const period of open) if (!used.includes(period.owned)) period.untilMs = nowMs;
    for (const owned of used)
      if (!open.some((period) => period.owned === owned))
        this.#periods.push({ owned, fromMs: nowMs, untilMs: Number.POSITIVE_INFINITY });
  }

  #has(node: string, number: number, does: string): void {
    const before = this.#numbers.get(node) ?? 0;
    if (number < before)
      this.#violate('map-never-falls', `${node} ${does} map ${number}, after map ${before}`);
    this.#numbers.set(node, Math.max(number, before));
  }

  #know({ members, buckets }: Owned): Owned {
    const owned: Owned = {
      members: members.map(({ id, machine, zone, weight, region, ...named }) => ({
        id,
        machine,
        zone,
        weight,
        ringName: ringNameOf({ id, machine, ...named }),
        region,
      })),
      buckets: buckets.map(({ name, replication, copies }) => ({ name, replication, copies })),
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
    const placement = ofBuckets.get(bucket) ?? this.#checkedPlacement(owned, bucket);
    ofBuckets.set(bucket, placement);
    return placement.replicas(partition);
  }

  #checkedPlacement(owned: Owned, bucket: string): Placement {
    const { partitions } = this.#deps;
    const placement = placementOf(owned, bucket, partitions);
    for (let at = 0; at < partitions; at++)
      this.#checkMachines(
        placement.replicas(partitionId(at)),
        `the replicas of partition ${at} in ${bucket}`,
      );
    return placement;
  }

  /** Derives the machines from the names in the plan, because a faulty map could omit them. */
  #checkMachines(nodes: readonly string[], what: string): void {
    if (new Set(nodes.map(machineOf)).size < nodes.length)
      this.#violate('one-replica-a-machine', `${what} share a machine: ${nodes.join(', ')}`);
  }

  #violate(checker: string, message: string): void {
    this.violations.push({ checker, message, bucket: '', key: '', attempts: [], atMs: this.#deps.nowMs() });
  }
}

/** The inputs that determine a placement. */
interface Owned {
  readonly members: ConstructorParameters<typeof Placement>[0]['members'];
  readonly buckets: readonly Pick<Arrangement['buckets'][number], 'name' | 'replication' | 'copies'>[];
}

/** A cache shared by all runs, because placement is deterministic. */
const placements = new Map<string, Placement>();

function placementOf({ members, buckets }: Owned, bucket: string, partitions: number): Placement {
  const wanted = buckets.find(({ name }) => name === bucket) ?? { replication: firstReplication };
  const { replication } = wanted;
  const name = `${partitions} ${replicationText(wanted)} ${JSON.stringify(members)}`;
  let placement = placements.get(name);
  if (placement === undefined) {
    placement = new Placement({ version: 1, members, replication, partitions }, wanted, hash64);
    placements.set(name, placement);
  }
  return placement;
}
