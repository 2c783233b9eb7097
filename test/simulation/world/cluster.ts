/** The machines, network and disk observers of one simulated cluster. */

import type { NodeSnapshot } from '../../../src/admin/diagnostic-service.ts';
import { splitRecordKey } from '../../../src/core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../../src/core/layout/token.ts';
import { loadHash64 } from '../../../src/env/xxhash.ts';
import { mayBeCollected } from '../../checkers/collected.ts';
import type {
  Attempt,
  ClockMajority,
  KeyHistory,
  MortalRecord,
  ReplicaState,
} from '../../checkers/history.ts';
import { lacksContext } from '../../checkers/local-stays-local.ts';
import { recordKeyOfText, textOfKey } from '../../workload/key-text.ts';
import { conflictPolicyOf } from '../../workload/workload-buckets.ts';
import type { EventOwner } from '../kernel/scheduler.ts';
import { epochMicros, SimulatedClock } from '../kernel/simulated-clock.ts';
import {
  isLinearizable,
  type KeyName,
  machineOf,
  type RegionsPlan,
  type SeedPlan,
} from '../plan/seed-plan.ts';
import { tokenOf as accessTokenOf, type SimulatedIdentity } from './access-tokens.ts';
import {
  AcknowledgementObserver,
  type AcknowledgementObserverDependencies,
  type KeyPlace,
} from './acknowledgement-observer.ts';
import { CacheObserver } from './cache-observer.ts';
import { ClientConnection, type SimulatedClient } from './client-connection.ts';
import { ClockObserver } from './clock-observer.ts';
import { CollectionObserver, heldLongEnoughMs, hybridAheadMs } from './collection-observer.ts';
import { CorruptionObserver } from './corruption-observer.ts';
import { allOf, DiskObserver, deadSinceMicros, replicaState } from './disk-observer.ts';
import { ExchangeObserver } from './exchange-observer.ts';
import { FaultInjector } from './fault-injector.ts';
import { HealthObserver } from './health-observer.ts';
import { HintObserver } from './hint-observer.ts';
import { Idleness } from './idleness.ts';
import { IndexObserver } from './index-observer.ts';
import { JournalObserver } from './journal-observer.ts';
import { MachineCopier } from './machine-copier.ts';
import { MapObserver } from './map-observer.ts';
import { type Ports, plannedConfig } from './node-config.ts';
import { type ProgramOf, thisRelease } from './node-program.ts';
import { RegionObserver } from './region-observer.ts';
import { routedToShards } from './shard-routing.ts';
import { keyPrefix, SimulatedDisk } from './simulated-disk.ts';
import { SimulatedDns } from './simulated-dns.ts';
import { SimulatedNetwork } from './simulated-network.ts';
import { SimulatedProcess } from './simulated-process.ts';
import { SpaceObserver } from './space-observer.ts';
import type { World } from './world.ts';

const hash64 = await loadHash64();
/** The default grace period. */
const dayMs = 24 * 3_600_000;
export const defaultRepair = { comparisonMs: 2_000 };
/** The Merkle tree rebuild interval in plans with compaction or corruption. Corruption is found only when a record is read. */
const rebuildMs = 8_000;

/** One node's view of a peer that it doesn't consider up. */
export interface Assessment {
  readonly by: string;
  readonly node: string;
  readonly state: 'suspect' | 'failed';
  readonly reason: string;
}

/** Totals over all nodes and restarts. */
export interface RepairWork {
  readonly hintsDelivered: number;
  readonly comparisons: number;
  /** The number of keys listed because their tree hashes differed. */
  readonly keysCompared: number;
  readonly keysRepaired: number;
  /** The number of Merkle trees that didn't match their records. */
  readonly treesRepaired: number;
}

/** All connections of one client, and the subset that leads to current members. */
interface ConnectionsOfOne {
  readonly all: readonly ClientConnection[];
  readonly ofMembers: ClientConnection[];
}

/** Selects the nodes whose disks are read, and whether unsynced data counts. */
interface Inspection {
  readonly select: (replicas: readonly string[]) => readonly string[];
  readonly view: 'entryNow' | 'durableNow';
}

const allReplicas: Inspection = { select: (replicas) => replicas, view: 'entryNow' };

const alwaysThisRelease: ProgramOf = () => thisRelease;

export class Cluster {
  readonly faults: FaultInjector;
  readonly observer: DiskObserver;
  readonly acknowledgements: AcknowledgementObserver;
  /** Absent if the plan corrupts no records. */
  readonly corruptions: CorruptionObserver | undefined;
  readonly caches: CacheObserver;
  readonly indexes: IndexObserver;
  /** False if some nodes may run another release. */
  readonly hasOneRelease: boolean;
  readonly journal: JournalObserver = new JournalObserver();
  readonly collections: CollectionObserver;
  /** Absent if hints may expire during the run. */
  readonly hints: HintObserver | undefined;
  readonly exchanges: ExchangeObserver = new ExchangeObserver(() => this.#nowMs);
  readonly maps: MapObserver;
  readonly health: HealthObserver;
  readonly idleness: Idleness;
  readonly copier: MachineCopier;
  /** Absent if the plan has no regions. */
  readonly regions: RegionObserver | undefined;
  /** Absent if the disks are large. */
  readonly space: SpaceObserver | undefined;
  readonly disks: readonly SimulatedDisk[];
  /** See `LocalRun.lackingContext`. */
  readonly lackingContext: Set<number> = new Set();
  readonly #graceMs: number | undefined;
  readonly #clocks = new ClockObserver(() => this.#nowMs);
  #clockErrorMsEver = 0;
  /** When the current joint phase began. */
  #togetherMs = 0;
  readonly #world: World;
  readonly #network: SimulatedNetwork;
  readonly #processes = new Map<string, SimulatedProcess>();
  readonly #partitions: number;
  readonly #hasRoles: boolean;
  readonly #regions: RegionsPlan | undefined;
  readonly #connections: ConnectionsOfOne[] = [];

  constructor(
    world: World,
    plan: SeedPlan,
    onBug: (node: string, problem: string) => void,
    programOf: ProgramOf = alwaysThisRelease,
  ) {
    this.#world = world;
    this.#graceMs = plan.repair?.graceMs;
    this.#network = new SimulatedNetwork(world, plan.network, plan.regions);
    this.#regions = plan.regions;
    this.observer = new DiskObserver(world.scheduler, onBug);
    this.#partitions = plan.partitions;
    this.#hasRoles = plan.readers !== undefined || plan.historians === true;
    const members = plan.nodes.filter((node) => plan.reconfiguration?.joining.includes(node) !== true);
    const rots = plan.faults.some(({ kind }) => kind === 'bit-flip');
    const disks = new Map<string, SimulatedDisk>();
    const readsAll = rots || plan.repair?.closingGraceMs !== undefined;
    const planned = {
      members,
      partitions: plan.partitions,
      repair: plan.repair ?? defaultRepair,
      rebuildMs: readsAll ? rebuildMs : undefined,
      hasLinearizable: plan.users !== undefined || plan.clients.some(isLinearizable),
      hasFeatureBuckets: plan.features !== undefined,
      hasHistoryBuckets: plan.historians,
      reserveBytes: plan.capacity?.reserveBytes,
      cacheBytes: plan.cacheBytes,
      regions: plan.regions,
      machines: plan.machines,
    };
    this.copier = new MachineCopier({ world, network: this.#network, planned, onBug }, plan.disk);
    const dns = new SimulatedDns();
    const hasShards = (host: string): boolean => (plan.machines?.[host]?.shards ?? 1) > 1;
    for (const id of plan.nodes) {
      const disk = new SimulatedDisk(world, { node: id, weather: plan.disk });
      disks.set(id, disk);
      this.observer.watch(id, disk);
      const wrong = plan.clocks.find((clock) => clock.node === id);
      const clock = new SimulatedClock(world.scheduler, {
        wallOffsetMicros: wrong?.wallOffsetMicros ?? 0,
        driftPpm: wrong?.driftPpm ?? 0,
      });
      this.#processes.set(
        id,
        new SimulatedProcess(
          {
            world,
            network: this.#network,
            disk,
            clock,
            observe: (direct) => {
              const { staleDnsMs } = plan;
              const network =
                staleDnsMs === undefined
                  ? direct
                  : dns.restart(id, direct, () => world.scheduler.nowMicros / 1_000, staleDnsMs);
              const watched = this.exchanges.watch(id, disk, this.regions?.watch(id, network) ?? network);
              return routedToShards(watched, hasShards);
            },
            onBug,
            onQuarantine: (node) => {
              if (!this.faults.quarantine(node))
                onBug(node, 'quarantined its data directory, although its disk was never rolled back');
            },
            // A restored disk at a new address is a copy. The operator follows the error's advice.
            onRejectedCopy: () => {
              disk.wipe();
              if (!this.faults.quarantine(id))
                onBug(id, 'was rejected as a copy, although its disk was never restored');
            },
            onServing: (node, mapVersion) => {
              this.maps.serves(node, mapVersion);
              this.#clocks.serves(this.#process(node));
            },
            onServed: (node, mapVersion) => this.maps.served(node, mapVersion),
          },
          {
            id,
            number: 1 + plan.nodes.indexOf(id),
            joins: !members.includes(id),
            configOf: (program, edits) => plannedConfig({ ...planned, id }, program, edits),
            closingGraceMs: plan.repair?.closingGraceMs,
            rarePaths: plan.rarePaths,
            programOf,
          },
        ),
      );
    }
    this.disks = [...disks.values()];
    this.hasOneRelease = programOf === alwaysThisRelease;
    this.indexes = new IndexObserver(world.scheduler);
    for (const [node, disk] of disks) this.indexes.watch(node, disk);
    this.caches = new CacheObserver(world.scheduler);
    for (const process of this.#processes.values()) this.caches.watch(process);
    for (const process of this.#processes.values()) this.journal.watch(process);
    this.space = plan.capacity && new SpaceObserver(plan.capacity, disks, () => this.#nowMs);
    this.idleness = new Idleness(this.#processes, plan.regions !== undefined);
    this.faults = new FaultInjector(world, this.#network, this.#processes);
    this.maps = new MapObserver({
      disks,
      members,
      partitions: plan.partitions,
      regions: plan.regions,
      machines: plan.machines,
      nowMs: () => this.#nowMs,
      onNewer: ({ number, change }) => {
        this.faults.mapChanged();
        if (change?.step === 'joint') this.#togetherMs = this.#nowMs;
        if (change?.step === 'cleanup')
          this.acknowledgements.ownersReplaced(
            this.#togetherMs,
            (key) => this.maps.newOwnersOf(key),
            (key) => this.maps.earlierOwnersAmong(key, this.#lowDisksSince(this.#togetherMs)),
          );
        this.#notify(`map ${number}${change === undefined ? '' : `, ${change.step}`}`);
        for (const connections of this.#connections) this.#leadToMembers(connections);
      },
    });
    this.health = new HealthObserver(this.#processes, this.faults, this.maps);
    this.regions =
      plan.regions &&
      new RegionObserver(
        {
          disks,
          regionsOf: (bucket) => this.maps.regionsOf(bucket),
          newestMap: () => this.maps.number,
          mapOf: (node) => this.#process(node).mapVersion,
          nowMs: () => this.#nowMs,
        },
        plan.regions,
      );
    const known: Omit<AcknowledgementObserverDependencies, 'disks' | 'groupsOf' | 'regionOf'> = {
      placeOf: (bucket, key) => this.#placeOf(bucket, key),
      memoryLosses: this.faults.memoryLosses,
      mayBeCollected: (write, nowMs) => {
        const { dot } = write.outcome;
        const mortal = this.#mortalRecords(write.bucket, write.key);
        return dot !== undefined && mayBeCollected({ mortal }, dot, nowMs);
      },
      nowMs: () => this.#nowMs,
    };
    this.acknowledgements = new AcknowledgementObserver({
      ...known,
      disks,
      regionOf: plan.regions && ((node) => plan.regions?.ofNodes[node] ?? ''),
      isCollecting: (bucket, key) =>
        this.#mortalRecords(bucket, key)?.some(({ mayGoMs }) => mayGoMs <= this.#nowMs) === true,
      groupsOf: (recordKey, mapVersion) => this.maps.groupsOf(recordKey, mapVersion),
    });
    if (rots)
      this.corruptions = new CorruptionObserver({ ...known, disks, writes: this.acknowledgements.writes });
    this.hints =
      this.#graceMs === undefined
        ? new HintObserver({
            disks,
            isReplica: (node, bucket, key) => this.#placeOf(bucket, key).currentReplicas.includes(node),
            engineKeyOf: (bucket, key) => this.#placeOf(bucket, key).engineKey,
            ...known,
          })
        : undefined;
    this.collections = new CollectionObserver(
      {
        disks,
        replicasOf: (bucket, key) => this.#placeOf(bucket, key).currentReplicas,
        ...known,
        clockErrorMsMax: () => this.#fastestClockErrorMs,
        wallMicrosMax: (sinceMs) => this.#wallMicrosMax(sinceMs),
      },
      {
        graceMs: this.#graceMs ?? dayMs,
        microsAtZero: epochMicros,
        checksReturns: plan.regions !== undefined,
      },
    );
  }

  /** The fault `late-founder` starts the `absent` node later. */
  startAll(absent?: string): void {
    for (const process of this.#processes.values()) if (process.id !== absent) process.start();
  }

  /** All nodes, including those that are down or aren't members. */
  get processes(): readonly SimulatedProcess[] {
    return [...this.#processes.values()];
  }

  /** The members that are serving. */
  get serving(): readonly SimulatedProcess[] {
    return this.maps.members.map((id) => this.#process(id)).filter(({ node }) => node !== undefined);
  }

  get restarts(): number {
    let restarts = 0;
    for (const process of this.#processes.values()) restarts += process.restarts;
    return restarts;
  }

  get work(): RepairWork {
    const sum = (gauge: string): number => {
      let total = 0;
      for (const process of this.#processes.values()) total += process.counted(gauge);
      return total;
    };
    return {
      hintsDelivered: sum('hints_delivered'),
      comparisons: sum('comparisons'),
      keysCompared: sum('keys_compared'),
      keysRepaired: sum('keys_repaired'),
      treesRepaired: sum('trees_repaired'),
    };
  }

  /** The reason why some node is not ready, or `undefined` if all are. */
  get unready(): string | undefined {
    for (const id of this.maps.members) {
      const { node } = this.#process(id);
      const reason = node === undefined ? 'it is not running' : node.unreadyReason;
      if (reason !== undefined) return `${id} is not ready: ${reason}`;
    }
    return undefined;
  }

  /** True if every member uses the newest map. */
  get isMapAdopted(): boolean {
    return this.maps.members.every((id) => this.#process(id).mapVersion === this.maps.number);
  }

  /** Returns each node's view of the peers that it doesn't consider up. */
  assessments(): readonly Assessment[] {
    const assessments: Assessment[] = [];
    for (const { id, node } of this.#processes.values()) {
      for (const { summary } of node?.snapshot.alarms ?? []) {
        const [, accused, state, reason] = /^(n[\d-]+) is (suspect|failed): (.*)$/.exec(summary) ?? [];
        if (accused === undefined || reason === undefined) continue;
        assessments.push({ by: id, node: accused, state: state as Assessment['state'], reason });
      }
    }
    return assessments;
  }

  /** Kills the process or cuts its power, until `start` is called. */
  kill(node: string, how: 'process' | 'power'): void {
    this.#process(node).crash(how, 3_600_000_000);
  }

  start(node: string): void {
    this.#process(node).startNow();
  }

  /** The ports in the node's own configuration. */
  portsOf(node: string): Ports {
    return this.#process(node).ports;
  }

  /** Starts the nodes of a joining machine, unless they are already running. */
  turnOn(machine: string): void {
    for (const process of this.#processes.values()) if (machineOf(process.id) === machine) process.turnOn();
  }

  /** A running node that is neither a member nor trying to join, if any. */
  get stranger(): string | undefined {
    return [...this.#processes.values()].find(
      ({ id, isRunning, isWaiting }) => isRunning && !isWaiting && !this.maps.members.includes(id),
    )?.id;
  }

  /** Describes a record on a member that is not its replica, if any. */
  get misplaced(): string | undefined {
    for (const node of this.maps.members) {
      for (const { key: engineKey } of this.#process(node).disk.entriesNow(keyPrefix.record)) {
        const recordKey = engineKey.subarray(3);
        if (this.maps.ownersOf(recordKey).replicas.includes(node)) continue;
        const name = splitRecordKey(recordKey);
        return `${node} holds ${name.bucket}/${textOfKey(name)}, but is not one of its replicas`;
      }
    }
    return undefined;
  }

  /** Blocks or unblocks all traffic between two nodes. */
  separate(a: string, b: string, on: boolean): void {
    this.#network.block(a, b, on);
    this.#network.block(b, a, on);
  }

  #process(node: string): SimulatedProcess {
    return this.#processes.get(node) as SimulatedProcess;
  }

  /** The total bytes of pending hints. */
  get hintsLeft(): number {
    return this.#sum('hint_bytes');
  }

  /** The wall clock of each node, including those that are down or aren't members. */
  get wallClocksMs(): number[] {
    return [...this.#processes.values()].map(({ clock }) => clock.wallMicros() / 1000);
  }

  /** The latest time that any node may have assumed so far. A node that follows a peer's clock can overestimate it a little. */
  get latestMicros(): number {
    return this.#wallMicrosMax(0) + 1_000 * hybridAheadMs;
  }

  /** The largest wall clock error since the last `forgetClockErrors`. */
  get clockErrorMsMax(): number {
    // Clocks have millisecond resolution.
    return Math.max(...[...this.#processes.values()].map(({ clock }) => clock.errorMicrosMax / 1000)) + 1;
  }

  get clockMajority(): ClockMajority {
    return this.#clocks.majority([...this.#processes.values()]);
  }

  forgetClockErrors(): void {
    this.#clockErrorMsEver = Math.max(this.#clockErrorMsEver, this.clockErrorMsMax);
    for (const { clock } of this.#processes.values()) clock.forgetErrors();
  }

  /** The largest clock error of the whole run. */
  get #fastestClockErrorMs(): number {
    return Math.max(this.#clockErrorMsEver, this.clockErrorMsMax);
  }

  /** Returns the first key whose replicas differ, ignoring tombstones that may have been collected. */
  differing(keys: readonly KeyName[]): KeyName | undefined {
    return keys.find(({ bucket, key }) => {
      const { replicas } = this.observed(bucket, key);
      const listed = replicas.map((state) => (this.#isSurelyAged(state) ? undefined : state.record));
      return !listed.every((record) => record !== 'corrupt' && record === listed[0]);
    });
  }

  /** True if all replicas of each linearizable key have the same record. */
  get areLinearizableKeysEqual(): boolean {
    return this.observer.linearizableKeys().every(({ engineKey, recordKey }) => {
      const recordOn = (id: string): string =>
        Buffer.from(this.#process(id).disk.entryNow(engineKey) ?? []).toString('latin1');
      return new Set(this.maps.ownersOf(recordKey).replicas.map(recordOn)).size === 1;
    });
  }

  /** Describes a corrupt record on a member's disk, if there is one. */
  get corruption(): string | undefined {
    for (const id of this.maps.members) {
      const name = this.#process(id).disk.corruptRecord;
      if (name !== undefined) return `${name} is corrupt on ${id}`;
    }
    return undefined;
  }

  /** Returns true if the key's tombstone is partly collected, or could be collected at any moment. */
  isBeingCollected({ bucket, key }: KeyName): boolean {
    return this.observed(bucket, key).replicas.some(({ isAged }) => isAged === true);
  }

  /** Returns a client's connections, one per member. The list is updated as the membership changes. */
  connections(
    client: string,
    owner: EventOwner,
    identity: SimulatedIdentity = 'admin',
  ): readonly ClientConnection[] {
    const token = this.#hasRoles ? accessTokenOf(identity) : undefined;
    const connections = { all: this.#connect({ name: client, owner, token }), ofMembers: [] };
    this.#connections.push(connections);
    this.#leadToMembers(connections);
    return connections.ofMembers;
  }

  #lowDisksSince(sinceMs: number): readonly string[] {
    // A node keeps rejecting data until it next measures its free space.
    const noticedWithinMs = 2_000;
    const injected = this.faults.periods
      .filter(({ kind, untilMs }) => kind === 'disk-low' && untilMs + noticedWithinMs >= sinceMs)
      .map(({ target }) => target);
    return [...injected, ...(this.space?.lowSince(sinceMs - noticedWithinMs) ?? [])];
  }

  #leadToMembers({ all, ofMembers }: ConnectionsOfOne): void {
    ofMembers.splice(0, ofMembers.length, ...all.filter(({ node }) => this.maps.members.includes(node)));
  }

  #connect(caller: SimulatedClient): readonly ClientConnection[] {
    const client = caller.name;
    const network = this.#network;
    return [...this.#processes.values()].map((process) => {
      const { id } = process;
      return new ClientConnection(
        this.#world,
        {
          node: id,
          region: this.#regions?.ofNodes[id],
          port: () => process.port,
          delayTo: (bytes) =>
            this.faults.clientsReach(id, 'requests') ? network.delayMicros(client, id, bytes) : 'blocked',
          delayFrom: (bytes) =>
            this.faults.clientsReach(id, 'answers') ? network.delayMicros(id, client, bytes) : 'blocked',
          lateTo: (micros) => network.lateText(client, id, micros),
          lateFrom: (micros) => network.lateText(id, client, micros),
        },
        caller,
      );
    });
  }

  /** Notes whether the attempt may wait for another region. */
  attemptBegun(attempt: Attempt): void {
    if (this.#regions?.isLocallyCalm !== true) return;
    const { ofNodes } = this.#regions;
    const { replicas } = this.observed(attempt.bucket, attempt.key);
    const inRegion = replicas.filter(({ node }) => ofNodes[node] === attempt.region);
    if (lacksContext(attempt, inRegion)) this.lackingContext.add(attempt.id);
  }

  /** Returns the replicas that the key will have when the current change has finished. */
  plannedReplicasOf({ bucket, key }: KeyName): readonly string[] {
    return this.maps.plannedOwnersOf(recordKeyOfText(bucket, key));
  }

  /** Returns the part of a key's history that clients can't see. */
  observed(
    bucket: string,
    key: string,
    { select, view }: Inspection = allReplicas,
  ): Omit<KeyHistory, 'bucket' | 'key' | 'attempts'> {
    const {
      currentReplicas: replicas,
      formerReplicas,
      replicasLeast,
      placements,
      engineKey,
    } = this.#placeOf(bucket, key);
    const mortal = this.#mortalRecords(bucket, key);
    return {
      conflictPolicy: conflictPolicyOf(bucket),
      currentReplicas: replicas,
      formerReplicas,
      replicasLeast,
      placements,
      witnessed: this.observer.witnessed(bucket, key),
      replicas: select(replicas).map((id) => {
        const state = replicaState(id, engineKey, this.#process(id).disk[view](engineKey));
        return this.#isAged(state) ? { ...state, isAged: true } : state;
      }),
      ...(mortal !== undefined && { mortal }),
    };
  }

  #mortalRecords(bucket: string, key: string): readonly MortalRecord[] | undefined {
    // No run lasts for the default grace period, so only a step of most clocks can age a record that much.
    const agingMs = this.#graceMs === undefined ? this.faults.majorityStepMs : 0;
    if (agingMs === undefined) return undefined;
    return this.observer
      .mortal(bucket, key)
      .filter(({ expiresAtMicros, firstStoredMs }) => expiresAtMicros <= this.#wallMicrosMax(firstStoredMs))
      .map(({ dots, clock, deadSinceMicros: since, firstStoredMs }) => ({
        dots,
        clock,
        agedMs: Math.max(this.#mayGoMs(since), firstStoredMs, agingMs),
        // Whatever the wall clocks say, a replica must first hold the record for the grace period.
        mayGoMs: Math.max(this.#mayGoMs(since), heldLongEnoughMs(firstStoredMs, this.#graceMs ?? dayMs)),
      }));
  }

  #wallMicrosMax(sinceMs: number): number {
    return Math.max(...[...this.#processes.values()].map(({ clock }) => clock.wallMicrosMax(sinceMs)));
  }

  /** Returns when the fastest clock considers a record that died at `sinceMicros` old enough to collect. */
  #mayGoMs(sinceMicros: number): number {
    const deadMs = (sinceMicros - epochMicros) / 1_000;
    return deadMs + (this.#graceMs ?? dayMs) - this.#fastestClockErrorMs - hybridAheadMs;
  }

  /** Returns true if the tombstone is old enough to collect according to any clock. */
  #isAged(state: ReplicaState): boolean {
    const versions = allOf(state);
    if (this.#graceMs === undefined || versions.length === 0) return false;
    const since = deadSinceMicros(versions);
    return since !== undefined && this.#mayGoMs(since) <= this.#nowMs;
  }

  /** Returns true if the tombstone is old enough according to every clock, given the recent clock errors. */
  #isSurelyAged(state: ReplicaState): boolean {
    const versions = allOf(state);
    if (this.#graceMs === undefined || versions.length === 0) return false;
    const since = deadSinceMicros(versions);
    if (since === undefined) return false;
    return this.#nowMs - (since - epochMicros) / 1_000 - this.clockErrorMsMax > this.#graceMs;
  }

  get #nowMs(): number {
    return this.#world.scheduler.nowMicros / 1_000;
  }

  #placeOf(bucket: string, key: string): KeyPlace {
    const recordKey = recordKeyOfText(bucket, key);
    const partition = partitionOf(tokenOf(hash64, recordKey), this.#partitions);
    const { replicas, former: formerReplicas, replicasLeast } = this.maps.ownersOf(recordKey);
    const engineKey = Buffer.concat([Uint8Array.of(1, partition >> 8, partition & 0xff), recordKey]);
    const placements = this.maps.placementsOf(recordKey);
    return { currentReplicas: replicas, formerReplicas, replicasLeast, placements, engineKey, recordKey };
  }

  #notify(text: string): void {
    const { trace, scheduler } = this.#world;
    trace?.add({ atMicros: scheduler.nowMicros, kind: 'process', at: '', text });
  }

  #sum(gauge: keyof NodeSnapshot['gauges'] & string): number {
    let sum = 0;
    for (const { node } of this.#processes.values()) sum += node?.snapshot.gauges[gauge] ?? 0;
    return sum;
  }
}
