/**
 * The replicas of a few partitions. A record is a bit set of writes, so merging is `|`. Changes wait in a queue for the disk.
 * Merkle trees include the queue, while listings, clients and watchers read only the disk.
 */

import { type NodeId, nodeId, type PartitionId, partitionId } from '../../../src/core/identity.ts';
import { stableOwnerClass } from '../../../src/core/layout/owner-class.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { ChangeLog } from '../../../src/watch/core/change-log.ts';
import { ComparedReplicas } from '../../../src/watch/core/compared-replicas.ts';
import type { LogPlace } from '../../../src/watch/core/resume-point.ts';
import type { WatchedLayout } from '../../../src/watch/followed-share.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { WatchBug } from './watch-bugs.ts';

export type Trace = (line: string) => void;

export const bucket = 'default';
export const keyCount = 6;
const nodeCount = 5;
const partitionCount = 3;
const copies = 3;
export const quorum = 2;
const writesMax = 28;
/** Chosen so that a log of the minimum size holds a dozen changes. */
const keyBytes = 500;

interface Change {
  readonly key: number;
  readonly state: number;
  /** The change's position in the log, or 0 if the log started later. */
  at: number;
}

export interface Replica {
  readonly id: NodeId;
  isUp: boolean;
  log: ChangeLog;
  compared: ComparedReplicas;
  queue: Change[];
  /** The state of each key, including queued changes. */
  readonly taken: Int32Array;
  readonly disk: Int32Array;
  /** The time at which each write (by bit) reached the disk. */
  readonly storedAt: Map<number, number>;
  readonly diskPercent: number;
}

interface Write {
  readonly key: number;
  readonly state: number;
}

export const lacks = (state: number, wanted: number): boolean => (wanted & ~state) !== 0;

export class World {
  readonly bug: WatchBug | undefined;
  readonly random: SeededRandom;
  readonly replicas: readonly Replica[];
  readonly layout: WatchedLayout;
  readonly recordKeys: readonly Uint8Array[];
  /** Indexed by key. */
  readonly acknowledged: Int32Array = new Int32Array(keyCount);
  now = 1;
  /** True once fault injection has stopped. */
  isCalm = false;
  violation: string | undefined;
  gaps = 0;
  moves = 0;
  /** Indexed by partition. */
  readonly #replicasOf: readonly (readonly Replica[])[];
  readonly #writes: Write[] = [];
  readonly #logBytes: number;
  readonly #trace: Trace | undefined;
  #logs = 0;

  constructor(seed: number, bug?: WatchBug, trace?: Trace) {
    this.bug = bug;
    this.#trace = trace;
    const random = new SeededRandom(seed);
    this.random = random;
    this.#logBytes = random.pick([8, 8, 1_024]) * 1_024;
    this.recordKeys = Array.from({ length: keyCount }, (_, key) =>
      recordKeyOf(bucket, new Uint8Array(keyBytes).fill(key)),
    );
    this.replicas = Array.from({ length: nodeCount }, (_, at) => ({
      id: nodeId(`n${at + 1}`),
      isUp: true,
      log: this.#newLog(),
      compared: new ComparedReplicas(),
      queue: [],
      taken: new Int32Array(keyCount),
      disk: new Int32Array(keyCount),
      storedAt: new Map(),
      diskPercent: random.pick([1, 10, 50]),
    }));
    const owners = Array.from({ length: partitionCount }, () => this.#someReplicas());
    const replicasOf = (partition: PartitionId): readonly NodeId[] => owners[partition] as readonly NodeId[];
    this.#replicasOf = owners.map((ids) => ids.map((id) => this.replica(id)));
    const all = owners.map((_, at) => partitionId(at));
    this.layout = {
      version: 1,
      partitions: partitionCount,
      partitionOf: (recordKey) => partitionId((recordKey.at(-1) as number) % partitionCount),
      ownerClassOf: () => stableOwnerClass(0),
      deletedBy: () => 0,
      placementFor: () => ({
        replicas: replicasOf,
        ownedPartitions: (node) => all.filter((partition) => replicasOf(partition).includes(node)),
      }),
    };
  }

  log(line: () => string): void {
    this.#trace?.(`${this.now} ${line()}`);
  }

  fail(kind: string, detail: string): void {
    this.log(() => `${kind}: ${detail}`);
    this.violation ??= kind;
  }

  replica(id: NodeId): Replica {
    return this.replicas[Number(id.slice(1)) - 1] as Replica;
  }

  replicasOfKey(key: number): readonly Replica[] {
    return this.#replicasOf[key % partitionCount] as readonly Replica[];
  }

  /** Returns the Merkle root of the key's partition, or `undefined` while a write to that partition is queued. */
  rootOf({ queue, taken }: Replica, key: number): string | undefined {
    const isInPartition = (other: number): boolean => other % partitionCount === key % partitionCount;
    if (queue.some((change) => isInPartition(change.key))) return undefined;
    return taken.filter((_, other) => isInPartition(other)).join();
  }

  /** Atomically queues a change and assigns its log position. */
  take(replica: Replica, key: number, state: number, isRepair = false): void {
    if (!lacks(replica.taken[key] as number, state)) return;
    (replica.taken[key] as number) |= state;
    const isLogged = !(isRepair && this.bug === 'repairs-not-logged');
    const partition = partitionId(key % partitionCount);
    const at = isLogged ? replica.log.append(partition, this.recordKeys[key] as Uint8Array) : replica.log.end;
    replica.queue.push({ key, state: replica.taken[key] as number, at });
    this.log(() => `${replica.id} queues ${key}:${state.toString(2)} as change ${at}`);
  }

  store(replica: Replica): void {
    const next = replica.queue.shift();
    if (next === undefined) return;
    const { key, state } = next;
    const added = state & ~(replica.disk[key] as number);
    for (let bit = 0; bit < writesMax; bit++) if ((added >> bit) & 1) replica.storedAt.set(bit, this.now);
    (replica.disk[key] as number) |= state;
  }

  flush(replica: Replica): void {
    while (replica.queue.length > 0) this.store(replica);
  }

  /** Returns the log position that this replica reports during anti-entropy. */
  writtenPlace({ id: node, log, queue }: Replica): LogPlace | undefined {
    const position = queue[0] === undefined ? log.end : queue[0].at - 1;
    if (this.bug === 'place-not-stored') return { node, log: log.name, position: log.end };
    if (position < 0 && this.bug !== 'place-before-the-log') return undefined;
    return { node, log: log.name, position: Math.max(0, position) };
  }

  /** Stops the replica, which loses its queue and its log. */
  stop(replica: Replica): void {
    this.log(() => `${replica.id} stops`);
    replica.isUp = false;
    replica.queue = [];
    replica.taken.set(replica.disk);
  }

  start(replica: Replica): void {
    this.log(() => `${replica.id} starts`);
    replica.isUp = true;
    this.beginLog(replica);
  }

  /** Returns the position at which a watch starts. See `ChangeFeed.mark`. */
  mark({ log }: Replica): Pick<LogPlace, 'log' | 'position'> {
    const isMarked = this.bug !== 'old-comparisons-count';
    return { log: log.name, position: isMarked ? log.append(partitionId(0), new Uint8Array(0)) : log.end };
  }

  /** Starts a log on demand if the node has none. */
  beginLog(replica: Replica): void {
    replica.log = this.#newLog(this.bug === 'log-name-kept' ? replica.log.name : undefined);
    replica.compared = new ComparedReplicas();
    for (const change of replica.queue) change.at = 0;
  }

  write(): void {
    const { random } = this;
    if (this.#writes.length === writesMax) return;
    const key = random.below(keyCount);
    const bit = 1 << this.#writes.length;
    // A writer supersedes what it has read, so its record includes those writes.
    const read = random.percent(50) ? (random.pick(this.replicasOfKey(key)).disk[key] as number) : 0;
    this.#writes.push({ key, state: bit | read });
  }

  /** Delivers a write to a replica, directly or as a hint. */
  deliver(): void {
    if (this.#writes.length === 0) return;
    const { key, state } = this.random.pick(this.#writes);
    const replica = this.random.pick(this.replicasOfKey(key));
    if (replica.isUp) this.take(replica, key, state);
  }

  deliverAll(): void {
    for (const { key, state } of this.#writes)
      for (const replica of this.replicasOfKey(key)) this.take(replica, key, state);
  }

  acknowledge(): void {
    for (const { key, state } of this.#writes) {
      if (!lacks(this.acknowledged[key] as number, state)) continue;
      const holders = this.replicasOfKey(key).filter(({ disk }) => !lacks(disk[key] as number, state));
      if (holders.length >= quorum) (this.acknowledged[key] as number) |= state;
    }
  }

  /** Reads a key at QUORUM. Returns `undefined` if too few replicas are up. */
  read(key: number): number | undefined {
    const up = this.replicasOfKey(key).filter(({ isUp }) => isUp);
    const from = this.random.below(copies);
    const asked = Array.from({ length: quorum }, (_, at) => up[(from + at) % up.length]);
    if (up.length < quorum) return undefined;
    return asked.reduce((state, replica) => state | ((replica as Replica).disk[key] as number), 0);
  }

  #newLog(name: number = ++this.#logs): ChangeLog {
    return new ChangeLog(name, this.#logBytes);
  }

  #someReplicas(): readonly NodeId[] {
    const ids = Array.from({ length: nodeCount }, (_, at) => nodeId(`n${at + 1}`));
    while (ids.length > copies) ids.splice(this.random.below(ids.length), 1);
    return ids;
  }
}
