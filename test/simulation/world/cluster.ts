/** All machines of one simulated cluster, the network between them, and the observer over their disks. */

import type { NodeSnapshot } from '../../../src/api/admin/diagnostic-service.ts';
import { splitRecordKey } from '../../../src/core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../../src/core/layout/token.ts';
import { loadHash64 } from '../../../src/env/xxhash.ts';
import { mayBeCollected } from '../../checkers/collected.ts';
import type { KeyHistory, MortalRecord, ReplicaState } from '../../checkers/history.ts';
import type { RestingNode } from '../../checkers/resources-at-rest.ts';
import { recordKeyOfText, textOfKey } from '../../workload/key-text.ts';
import { conflictPolicyOf } from '../../workload/workload-buckets.ts';
import type { EventOwner } from '../kernel/scheduler.ts';
import { epochMicros, SimulatedClock } from '../kernel/simulated-clock.ts';
import { isLinearizable, type KeyName, type SeedPlan } from '../plan/seed-plan.ts';
import {
  AcknowledgementObserver,
  type AcknowledgementObserverDependencies,
  type KeyPlace,
} from './acknowledgement-observer.ts';
import { ClientConnection } from './client-connection.ts';
import { CollectionObserver, heldLongEnoughMs, hybridAheadMs } from './collection-observer.ts';
import { CorruptionObserver } from './corruption-observer.ts';
import { allOf, DiskObserver, deadSinceMicros, replicaState } from './disk-observer.ts';
import { FaultInjector } from './fault-injector.ts';
import { HintObserver } from './hint-observer.ts';
import { MapObserver } from './map-observer.ts';
import { type ProgramOf, thisRelease } from './node-program.ts';
import { keyPrefix, SimulatedDisk } from './simulated-disk.ts';
import { SimulatedNetwork } from './simulated-network.ts';
import { type Ports, SimulatedProcess } from './simulated-process.ts';
import type { World } from './world.ts';

const hash64 = await loadHash64();
/** The grace of a configuration that does not say. */
const dayMs = 24 * 3_600_000;
/** Of plans that do not say. */
const defaultRepair = { comparisonMs: 2_000 };
/** Of plans with rot, which nobody hears of before a record is read, and of those with closed epochs. */
const rebuildMs = 8_000;

/** What one node thinks of another that is not up. */
export interface Assessment {
  readonly by: string;
  readonly node: string;
  readonly state: 'suspect' | 'failed';
  readonly reason: string;
}

/** Counts of all nodes and all their lives. */
export interface RepairWork {
  readonly hintsDelivered: number;
  readonly comparisons: number;
  /** Keys that were listed because hashes above them differed. */
  readonly keysCompared: number;
  readonly keysRepaired: number;
  /** Trees that were found not to be those of the records. */
  readonly treesRepaired: number;
}

/** The connections of one client, and those of them that lead to members. */
interface ConnectionsOfOne {
  readonly all: readonly ClientConnection[];
  readonly ofMembers: ClientConnection[];
}

export class Cluster {
  readonly faults: FaultInjector;
  readonly observer: DiskObserver;
  /** Compares acknowledgements with the disks. */
  readonly acknowledgements: AcknowledgementObserver;
  /** Judges what takes the place of damaged records; absent: no bit rots. */
  readonly damage: CorruptionObserver | undefined;
  /** Judges what replicas remove from their disks. */
  readonly collections: CollectionObserver;
  /** Judges which hints nodes remove; absent where hints may be dropped for their age. */
  readonly hints: HintObserver | undefined;
  /** Judges the cluster maps, and knows by them who owns what. */
  readonly maps: MapObserver;
  readonly #graceMs: number | undefined;
  #clockErrorMsEver = 0;
  /** Since when both sets of owners decide, in a change that is under way. */
  #togetherMs = 0;
  readonly #world: World;
  readonly #network: SimulatedNetwork;
  readonly #processes = new Map<string, SimulatedProcess>();
  readonly #partitions: number;
  readonly #connections: ConnectionsOfOne[] = [];

  constructor(
    world: World,
    plan: SeedPlan,
    onBug: (node: string, problem: string) => void,
    programOf: ProgramOf = () => thisRelease,
  ) {
    this.#world = world;
    this.#graceMs = plan.repair?.graceMs;
    this.#network = new SimulatedNetwork(world, plan.network);
    this.observer = new DiskObserver(world.scheduler, onBug);
    this.#partitions = plan.partitions;
    const members = plan.nodes.filter((node) => plan.reconfiguration?.joining.includes(node) !== true);
    const rots = plan.faults.some(({ kind }) => kind === 'bit-flip');
    const disks = new Map<string, SimulatedDisk>();
    const readsAll = rots || plan.repair?.closingGraceMs !== undefined;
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
            onBug,
            onQuarantine: (node) => {
              if (!this.faults.quarantine(node))
                onBug(node, 'set its data directory aside, though its disk has never been put back');
            },
            onServing: (node, mapNumber) => this.maps.serves(node, mapNumber),
            onServed: (node, mapNumber) => this.maps.served(node, mapNumber),
          },
          {
            id,
            nodes: plan.nodes,
            members,
            partitions: plan.partitions,
            repair: plan.repair ?? defaultRepair,
            rebuildMs: readsAll ? rebuildMs : undefined,
            rarePaths: plan.rarePaths,
            hasLinearizable: plan.clients.some(isLinearizable),
            programOf,
          },
        ),
      );
    }
    this.faults = new FaultInjector(world, this.#network, this.#processes);
    this.maps = new MapObserver({
      disks,
      members,
      partitions: plan.partitions,
      nowMs: () => this.#nowMs,
      onNewer: ({ number, change }) => {
        this.faults.mapChanged();
        if (change?.step === 'both') this.#togetherMs = this.#nowMs;
        if (change?.step === 'tidy')
          this.acknowledgements.ownersReplaced(this.#togetherMs, (key) => this.maps.newOwnersOf(key));
        this.#tell(`map ${number}${change === undefined ? '' : `, ${change.step}`}`);
        for (const connections of this.#connections) this.#leadToMembers(connections);
      },
    });
    const known: Omit<AcknowledgementObserverDependencies, 'disks' | 'groupsOf'> = {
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
      groupsOf: (recordKey, mapNumber) => this.maps.groupsOf(recordKey, mapNumber),
    });
    if (rots) this.damage = new CorruptionObserver({ ...known, disks, writes: this.acknowledgements.writes });
    this.hints =
      this.#graceMs === undefined
        ? new HintObserver({
            disks,
            isReplica: (node, bucket, key) => this.#placeOf(bucket, key).homes.includes(node),
            engineKeyOf: (bucket, key) => this.#placeOf(bucket, key).engineKey,
            ...known,
          })
        : undefined;
    this.collections = new CollectionObserver(
      {
        disks,
        replicasOf: (bucket, key) => this.#placeOf(bucket, key).homes,
        ...known,
        clockErrorMsMax: () => this.#hastyMs,
      },
      { graceMs: this.#graceMs ?? dayMs, microsAtZero: epochMicros },
    );
  }

  startAll(): void {
    for (const process of this.#processes.values()) process.start();
  }

  /** Lives that followed the first ones. */
  get restarts(): number {
    let restarts = 0;
    for (const process of this.#processes.values()) restarts += process.restarts;
    return restarts;
  }

  /** When the present process of each node began. Those of the last release are left out: they remember no attempts at a request. */
  get startedMs(): ReadonlyMap<string, number> {
    const remembering = [...this.#processes].filter(([, { program }]) => program === thisRelease);
    return new Map(remembering.map(([node, { startedMs }]) => [node, startedMs]));
  }

  /** What the nodes have done to keep their replicas equal. */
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

  /** Why some node does not serve, or `undefined`: all do. */
  get unready(): string | undefined {
    for (const id of this.maps.members) {
      const { node } = this.#process(id);
      const reason = node === undefined ? 'it does not run' : node.unreadyReason;
      if (reason !== undefined) return `${id} is not ready: ${reason}`;
    }
    return undefined;
  }

  /** Whom nodes do not take for up, as they say it themselves. */
  assessments(): readonly Assessment[] {
    const assessments: Assessment[] = [];
    for (const { id, node } of this.#processes.values()) {
      for (const alarm of node?.snapshot.alarms ?? []) {
        const [, accused, state, reason] = /^(n\d) is (suspect|failed): (.*)$/.exec(alarm) ?? [];
        if (accused === undefined || reason === undefined) continue;
        assessments.push({ by: id, node: accused, state: state as Assessment['state'], reason });
      }
    }
    return assessments;
  }

  /** Ends a process or the power of its machine, until `start`. */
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

  /** Starts a node that is no member, to join. Nothing happens while it runs. */
  turnOn(node: string): void {
    this.#process(node).turnOn();
  }

  /** A node that runs though it is no member, and does not ask to become one. `undefined`: none does. */
  get stranger(): string | undefined {
    return [...this.#processes.values()].find(
      ({ id, isRunning, isWaiting }) => isRunning && !isWaiting && !this.maps.members.includes(id),
    )?.id;
  }

  /** A record on the disk of a member that does not own it. `undefined`: there is none. */
  get misplaced(): string | undefined {
    for (const node of this.maps.members) {
      for (const { key: engineKey } of this.#process(node).disk.entriesNow(keyPrefix.record)) {
        const recordKey = engineKey.subarray(3);
        if (this.maps.ownersOf(recordKey).homes.includes(node)) continue;
        const name = splitRecordKey(recordKey);
        return `${node} holds ${name.bucket}/${textOfKey(name)}, which it does not own`;
      }
    }
    return undefined;
  }

  /** Nothing passes between the two while on. */
  separate(a: string, b: string, on: boolean): void {
    this.#network.block(a, b, on);
    this.#network.block(b, a, on);
  }

  #process(node: string): SimulatedProcess {
    return this.#processes.get(node) as SimulatedProcess;
  }

  /** Bytes of hints that wait on any node. */
  get hintsLeft(): number {
    return this.#sum('hint_bytes');
  }

  /** No node works for a client, none repairs, and none waits for another. */
  get isQuiet(): boolean {
    const busy = ['requests_in_flight', 'repairs_pending', 'peer_calls_in_flight'] as const;
    return [...this.#processes.values()].every(({ node }) => {
      const gauges = node?.snapshot.gauges;
      return gauges === undefined || busy.every((gauge) => gauges[gauge] === 0);
    });
  }

  /** How far off any wall clock was, in milliseconds, since the last `forgetClockErrors`. */
  get clockErrorMsMax(): number {
    // Clocks show whole milliseconds.
    return Math.max(...[...this.#processes.values()].map(({ clock }) => clock.errorMicrosMax / 1000)) + 1;
  }

  forgetClockErrors(): void {
    this.#clockErrorMsEver = Math.max(this.#clockErrorMsEver, this.clockErrorMsMax);
    for (const { clock } of this.#processes.values()) clock.forgetErrors();
  }

  /** How far off the most hasty clock was at any time. */
  get #hastyMs(): number {
    return Math.max(this.#clockErrorMsEver, this.clockErrorMsMax);
  }

  /** The first key whose homes do not hold the same, but for tombstones that one may have collected; `undefined`: none. */
  differing(keys: readonly KeyName[]): KeyName | undefined {
    return keys.find(({ bucket, key }) => {
      const { replicas } = this.observed(bucket, key);
      const listed = replicas.map((state) => (this.#isSurelyAged(state) ? undefined : state.record));
      return !listed.every((record) => record !== 'damaged' && record === listed[0]);
    });
  }

  /** Whether some home has collected the key's tombstone and another has not, or may do so at any time. */
  isBeingCollected({ bucket, key }: KeyName): boolean {
    return this.observed(bucket, key).replicas.some(({ isAged }) => isAged === true);
  }

  /** What each node holds of the resources that must come to rest. */
  resting(): readonly RestingNode[] {
    return this.maps.members.map((id) => ({
      node: id,
      gauges: this.#process(id).node?.snapshot.gauges ?? {},
    }));
  }

  /** A client's connections, one to each member. The list follows the members. */
  connections(client: string, owner: EventOwner): readonly ClientConnection[] {
    const connections = { all: this.#connect(client, owner), ofMembers: [] };
    this.#connections.push(connections);
    this.#leadToMembers(connections);
    return connections.ofMembers;
  }

  #leadToMembers({ all, ofMembers }: ConnectionsOfOne): void {
    ofMembers.splice(0, ofMembers.length, ...all.filter(({ node }) => this.maps.members.includes(node)));
  }

  #connect(client: string, owner: EventOwner): readonly ClientConnection[] {
    const network = this.#network;
    return [...this.#processes.values()].map((process) => {
      const { id } = process;
      return new ClientConnection(
        this.#world,
        {
          node: id,
          port: () => process.port,
          delayTo: (bytes) =>
            this.faults.clientsReach(id, 'requests') ? network.delayMicros(client, id, bytes) : 'blocked',
          delayFrom: (bytes) =>
            this.faults.clientsReach(id, 'answers') ? network.delayMicros(id, client, bytes) : 'blocked',
          lateTo: (micros) => network.lateText(client, id, micros),
          lateFrom: (micros) => network.lateText(id, client, micros),
        },
        { name: client, owner },
      );
    });
  }

  /** All of a key's history that clients do not see. */
  observed(bucket: string, key: string): Omit<KeyHistory, 'bucket' | 'key' | 'attempts'> {
    const { homes: replicas, formerReplicas, replicasLeast, engineKey } = this.#placeOf(bucket, key);
    const mortal = this.#mortalRecords(bucket, key);
    return {
      conflictPolicy: conflictPolicyOf(bucket),
      homes: replicas,
      formerReplicas,
      replicasLeast,
      witnessed: this.observer.witnessed(bucket, key),
      replicas: replicas.map((id) => {
        const state = replicaState(id, engineKey, this.#storedAt(id, engineKey));
        return this.#isAged(state) ? { ...state, isAged: true } : state;
      }),
      ...(mortal !== undefined && { mortal }),
    };
  }

  #mortalRecords(bucket: string, key: string): readonly MortalRecord[] | undefined {
    if (this.#graceMs === undefined) return undefined;
    return this.observer
      .mortal(bucket, key)
      .map(({ dots, clock, deadSinceMicros: since, firstStoredMs }) => ({
        dots,
        clock,
        // Whatever a clock says: not before it has been somewhere for the grace, which replicas measure without it.
        mayGoMs: Math.max(this.#mayGoMs(since), heldLongEnoughMs(firstStoredMs, this.#graceMs ?? dayMs)),
      }));
  }

  /** From then on the most hasty clock takes what is dead since then for old enough. */
  #mayGoMs(sinceMicros: number): number {
    const deadMs = (sinceMicros - epochMicros) / 1_000;
    return deadMs + (this.#graceMs ?? dayMs) - this.#hastyMs - hybridAheadMs;
  }

  /** By some clock, if by a hasty one only. */
  #isAged(state: ReplicaState): boolean {
    const versions = allOf(state);
    if (this.#graceMs === undefined || versions.length === 0) return false;
    const since = deadSinceMicros(versions);
    return since !== undefined && this.#mayGoMs(since) <= this.#nowMs;
  }

  /** By every clock, as clocks have been since they were last looked at. */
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
    const { homes: replicas, former: formerReplicas, replicasLeast } = this.maps.ownersOf(recordKey);
    const engineKey = Buffer.concat([Uint8Array.of(1, partition >> 8, partition & 0xff), recordKey]);
    return { homes: replicas, formerReplicas, replicasLeast, engineKey, recordKey };
  }

  #storedAt(node: string, engineKey: Uint8Array): Uint8Array | undefined {
    return this.#process(node).disk.entryNow(engineKey);
  }

  #tell(text: string): void {
    const { trace, scheduler } = this.#world;
    trace?.add({ atMicros: scheduler.nowMicros, kind: 'process', at: '', text });
  }

  #sum(gauge: keyof NodeSnapshot['gauges'] & string): number {
    let sum = 0;
    for (const { node } of this.#processes.values()) sum += node?.snapshot.gauges[gauge] ?? 0;
    return sum;
  }
}
