/**
 * The homes of a few partitions, and what they hold. A record is a set of writes, one bit each: merging is `|`. A change waits in a queue for the
 * disk. Trees count the queue; listings, clients and watchers read the disk.
 */

import { type NodeId, nodeId, type PartitionId, partitionId } from '../../../src/core/identity.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { ChangeLog } from '../../../src/core/watch/change-log.ts';
import { ComparedHomes } from '../../../src/core/watch/compared-replicas.ts';
import type { LogPlace } from '../../../src/core/watch/resume-point.ts';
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
/** So that a log of the smallest size holds a dozen changes. */
const keyBytes = 500;

interface Change {
  readonly key: number;
  readonly state: number;
  /** Its position in the log. 0: the log has begun later. */
  at: number;
}

export interface Home {
  readonly id: NodeId;
  isUp: boolean;
  log: ChangeLog;
  compared: ComparedHomes;
  queue: Change[];
  /** By key, what it will hold. */
  readonly taken: Int32Array;
  readonly disk: Int32Array;
  /** By bit, when the write came to the disk. */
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
  readonly homes: readonly Home[];
  readonly layout: WatchedLayout;
  readonly recordKeys: readonly Uint8Array[];
  /** By key. */
  readonly acknowledged: Int32Array = new Int32Array(keyCount);
  now = 1;
  /** Nothing goes wrong any more. */
  isCalm = false;
  violation: string | undefined;
  gaps = 0;
  moves = 0;
  /** By partition. */
  readonly #homesOf: readonly (readonly Home[])[];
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
    this.homes = Array.from({ length: nodeCount }, (_, at) => ({
      id: nodeId(`n${at + 1}`),
      isUp: true,
      log: this.#newLog(),
      compared: new ComparedHomes(),
      queue: [],
      taken: new Int32Array(keyCount),
      disk: new Int32Array(keyCount),
      storedAt: new Map(),
      diskPercent: random.pick([1, 10, 50]),
    }));
    const owners = Array.from({ length: partitionCount }, () => this.#someHomes());
    const homesOf = (partition: PartitionId): readonly NodeId[] => owners[partition] as readonly NodeId[];
    this.#homesOf = owners.map((ids) => ids.map((id) => this.home(id)));
    const all = owners.map((_, at) => partitionId(at));
    this.layout = {
      version: 1,
      partitions: partitionCount,
      partitionOf: (recordKey) => partitionId((recordKey.at(-1) as number) % partitionCount),
      ownerClassOf: () => 0,
      deletedBy: () => 0,
      placementFor: () => ({
        homes: homesOf,
        ownedPartitions: (node) => all.filter((partition) => homesOf(partition).includes(node)),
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

  home(id: NodeId): Home {
    return this.homes[Number(id.slice(1)) - 1] as Home;
  }

  homesOfKey(key: number): readonly Home[] {
    return this.#homesOf[key % partitionCount] as readonly Home[];
  }

  /** Queues a change and gives it its place in the log, in one piece. */
  take(home: Home, key: number, state: number, isRepair = false): void {
    if (!lacks(home.taken[key] as number, state)) return;
    (home.taken[key] as number) |= state;
    const isLogged = !(isRepair && this.bug === 'repairs-not-logged');
    const partition = partitionId(key % partitionCount);
    const at = isLogged ? home.log.append(partition, this.recordKeys[key] as Uint8Array) : home.log.end;
    home.queue.push({ key, state: home.taken[key] as number, at });
    this.log(() => `${home.id} takes ${key}:${state.toString(2)} as change ${at}`);
  }

  /** One change comes to the disk. */
  store(home: Home): void {
    const next = home.queue.shift();
    if (next === undefined) return;
    const { key, state } = next;
    const added = state & ~(home.disk[key] as number);
    for (let bit = 0; bit < writesMax; bit++) if ((added >> bit) & 1) home.storedAt.set(bit, this.now);
    (home.disk[key] as number) |= state;
  }

  flush(home: Home): void {
    while (home.queue.length > 0) this.store(home);
  }

  /** What a comparison is told of this home's log. */
  writtenPlace({ id: node, log, queue }: Home): LogPlace | undefined {
    const position = queue[0] === undefined ? log.end : queue[0].at - 1;
    if (this.bug === 'place-not-stored') return { node, log: log.name, position: log.end };
    if (position < 0 && this.bug !== 'place-before-the-log') return undefined;
    return { node, log: log.name, position: Math.max(0, position) };
  }

  /** The queue is lost, and so is the log. */
  stop(home: Home): void {
    this.log(() => `${home.id} stops`);
    home.isUp = false;
    home.queue = [];
    home.taken.set(home.disk);
  }

  start(home: Home): void {
    this.log(() => `${home.id} starts`);
    home.isUp = true;
    this.beginLog(home);
  }

  /** Where a watch begins: see `ChangeFeed.mark`. */
  mark({ log }: Home): Pick<LogPlace, 'log' | 'position'> {
    const isMarked = this.bug !== 'old-comparisons-count';
    return { log: log.name, position: isMarked ? log.append(partitionId(0), new Uint8Array(0)) : log.end };
  }

  /** A node that keeps no log begins one when it is asked to. */
  beginLog(home: Home): void {
    home.log = this.#newLog(this.bug === 'log-name-kept' ? home.log.name : undefined);
    home.compared = new ComparedHomes();
    for (const change of home.queue) change.at = 0;
  }

  write(): void {
    const { random } = this;
    if (this.#writes.length === writesMax) return;
    const key = random.below(keyCount);
    const bit = 1 << this.#writes.length;
    // A writer that has read supersedes what it read: its record comes with all of that.
    const read = random.percent(50) ? (random.pick(this.homesOfKey(key)).disk[key] as number) : 0;
    this.#writes.push({ key, state: bit | read });
  }

  /** A write comes to a home, directly or as a hint. */
  deliver(): void {
    if (this.#writes.length === 0) return;
    const { key, state } = this.random.pick(this.#writes);
    const home = this.random.pick(this.homesOfKey(key));
    if (home.isUp) this.take(home, key, state);
  }

  deliverAll(): void {
    for (const { key, state } of this.#writes)
      for (const home of this.homesOfKey(key)) this.take(home, key, state);
  }

  acknowledge(): void {
    for (const { key, state } of this.#writes) {
      if (!lacks(this.acknowledged[key] as number, state)) continue;
      const holders = this.homesOfKey(key).filter(({ disk }) => !lacks(disk[key] as number, state));
      if (holders.length >= quorum) (this.acknowledged[key] as number) |= state;
    }
  }

  /** What a client reads at QUORUM. `undefined`: too few homes are up. */
  read(key: number): number | undefined {
    const up = this.homesOfKey(key).filter(({ isUp }) => isUp);
    const from = this.random.below(copies);
    const asked = Array.from({ length: quorum }, (_, at) => up[(from + at) % up.length]);
    if (up.length < quorum) return undefined;
    return asked.reduce((state, home) => state | ((home as Home).disk[key] as number), 0);
  }

  #newLog(name: number = ++this.#logs): ChangeLog {
    return new ChangeLog(name, this.#logBytes);
  }

  #someHomes(): readonly NodeId[] {
    const ids = Array.from({ length: nodeCount }, (_, at) => nodeId(`n${at + 1}`));
    while (ids.length > copies) ids.splice(this.random.below(ids.length), 1);
    return ids;
  }
}
