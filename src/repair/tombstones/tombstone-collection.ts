/**
 * Garbage-collects tombstones. It scans the index of each partition that is due (repair/core/collection-schedule.ts), and removes the
 * records that tombstone-policy.ts finds deletable. The records of a slice are collected concurrently, even across partitions, so they
 * share round trips and fsyncs. A removal updates the Merkle trees atomically, and is skipped if the record has a pending write.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { MalformedError } from '../../core/binary.ts';
import { deathOfEncoded } from '../../core/causality/record-death.ts';
import type { PartitionId } from '../../core/identity.ts';
import { stableClassOf } from '../../core/layout/owner-class.ts';
import { expires, remainingMicros } from '../../core/linearizable/expiry.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import {
  decodeLinearizableRecord,
  isLinearizableRecord,
  mayGo,
} from '../../core/linearizable/linearizable-record-codec.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import { sleep, yieldToEventLoop } from '../../env/async.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { PlacedRecords } from '../../replica/placed-records.ts';
import type { PlacedKey, Replica } from '../../replica/replica.ts';
import type { Collected, IndexedTombstone, TombstoneStore } from '../../storage/stores/tombstone-store.ts';
import type { ExchangeLog } from '../anti-entropy/exchange-log.ts';
import { busyPauseMs, CollectionPace } from '../core/collection-pace.ts';
import { CollectionSchedule } from '../core/collection-schedule.ts';
import type { TombstonePolicy } from './tombstone-policy.ts';

export interface TombstoneCollectionDependencies extends Pick<NodeContext, 'env' | 'clusterTime' | 'layout'> {
  readonly admission: { readonly requests: number };
  readonly replica: Replica;
  readonly records: PlacedRecords;
  /**
   * Asks the leader of a linearizable key to clean up the key. The leader collects a tombstone if possible,
   * and deletes a value that has expired. Rejects with EngineError.
   */
  readonly collectLinearizable: (
    place: PlacedKey,
    held: LinearizableRecord,
    isForgettable: boolean,
  ) => Promise<void>;
  readonly index: Pick<TombstoneStore, 'partitions' | 'takeChanges' | 'page' | 'remove' | 'raiseCollected'>;
  readonly policy: Pick<TombstonePolicy, 'stateOf' | 'comparedOf' | 'isForgettable' | 'counters'>;
  readonly exchanges: Pick<ExchangeLog, 'advance'>;
  readonly runningMs: () => number;
  readonly throttle: Throttle;
  readonly onError: (error: unknown) => void;
}

export interface CollectionCounters {
  /** The number of completed passes. */
  passes: number;
  /** The size of the index as of each partition's last scan. */
  indexed: number;
  collectable: number;
  /** How long this store has held its oldest tombstone, in milliseconds. Downtime doesn't count. */
  oldestMs: number;
  /** The number of tombstones that, after two grace periods, are still waiting for an exchange with at least one replica. */
  overdue: number;
}

/** What the last scan of a partition left in the index. */
interface Scan {
  readonly schedule: CollectionSchedule;
  readonly startedAtMs: number;
  firstArrivedAtMs: number;
  collectable: number;
  overdue: number;
  /** One of the overdue entries. Once it is confirmed, the partition is scanned again so that the alarm ends. */
  blocked?: { readonly place: PlacedKey; readonly arrivedAtMs: number };
}

type Page = Awaited<ReturnType<TombstoneStore['page']>>;

/** An entry whose record has to be read. */
interface DueEntry {
  readonly entry: IndexedTombstone;
  readonly place: PlacedKey;
  readonly scan: Scan;
}

const pageEntries = 128;
/** Most partitions have only a few entries, so their first pages are read together. */
const partitionsAtOnce = 16;
const sliceEntries = 256;
/** The number of records that are read in one event-loop iteration. */
const burstEntries = 32;
/** The interval between passes, as a fraction of the grace period. */
const passPart = 1 / 32;
const passMsMin = 250;
const pollMs = 500;
const passMsMax = 600_000;
/** How long passes keep their order. */
const orderMs = 3_600_000;
/** The fractional parts of its multiples are spread evenly. */
const goldenRatio = (1 + Math.sqrt(5)) / 2;

export class TombstoneCollection implements BackgroundService {
  readonly counters: CollectionCounters = {
    passes: 0,
    indexed: 0,
    collectable: 0,
    oldestMs: 0,
    overdue: 0,
  };
  readonly #deps: TombstoneCollectionDependencies;
  readonly #passMs: number;
  readonly #graceMs: number;
  readonly #tasks: TaskGroup;
  /** The partitions that have entries. The value is `undefined` until a partition's first scan. */
  readonly #scans = new Map<PartitionId, Scan | undefined>();
  /** The map version of the last pass, or `undefined` before the first pass. */
  #mapVersion: number | undefined;
  readonly #pace = new CollectionPace();
  /** The next slice. */
  #due: DueEntry[] = [];
  /** The scans that have reached the end of their partition, and are waiting for the next slice. */
  #ending: (readonly [PartitionId, Scan])[] = [];
  #bytesRemoved = 0;

  constructor(dependencies: TombstoneCollectionDependencies, graceMs: number) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(dependencies.env.timers, dependencies.onError);
    this.#graceMs = graceMs;
    this.#passMs = Math.min(passMsMax, Math.max(passMsMin, graceMs * passPart));
  }

  start(): void {
    const { exchanges, runningMs } = this.#deps;
    // The schedule follows the running time, so that frequent restarts can't keep postponing the first pass.
    this.#tasks.after(this.#passMs - (runningMs() % this.#passMs), () => {
      let running: Promise<void> | undefined;
      const tick = async (): Promise<void> => {
        running ??= this.#tasks.run(() => this.pass()).then(() => (running = undefined));
        // A long pass must hold up neither the exchanges nor the metrics.
        await exchanges.advance();
        this.#count();
      };
      this.#tasks.every(this.#passMs, tick);
      return tick();
    });
    // This also polls the store's uptime counter, which falls behind if it isn't read regularly.
    this.#tasks.every(pollMs, () => this.#earn());
  }

  #earn(): void {
    this.#pace.earn(this.#deps.policy.counters.created, this.#deps.runningMs());
  }

  /** Stops scanning, and resolves once the current slice has ended. The store can then be closed. */
  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Scans the partitions that are due. The first pass scans all of them. Rejects with EngineError. */
  async pass(): Promise<void> {
    const { index, exchanges, runningMs, layout } = this.#deps;
    await exchanges.advance();
    const { version } = layout;
    if (this.#mapVersion === undefined)
      for (const partition of await index.partitions()) this.#scans.set(partition, undefined);
    for (const [partition, count] of await index.takeChanges()) {
      const scan = this.#scans.get(partition);
      if (scan === undefined) this.#scans.set(partition, undefined);
      else scan.schedule.changed(count, runningMs());
    }
    const due = [...this.#scans].filter(([, last]) => last === undefined || this.#isDue(last));
    // Replicas collect in the same order, because anti-entropy pays for every tombstone that only some of them have. The order
    // changes with the time, so that no partition starves if restarts keep interrupting the passes.
    const turn = Math.floor(this.#deps.clusterTime.nowMicros() / 1_000 / orderMs);
    const rankOf = (partition: PartitionId): number => ((partition + 1) * ((turn * goldenRatio) % 1)) % 1;
    const partitions = due.map(([partition]) => partition).sort((a, b) => rankOf(a) - rankOf(b) || a - b);
    this.#due = [];
    this.#ending = [];
    for (let at = 0; at < partitions.length; at += partitionsAtOnce) {
      await this.#scanAll(partitions.slice(at, at + partitionsAtOnce));
      if (this.#tasks.signal.aborted) return;
    }
    await this.#collectSlice();
    this.#mapVersion = version;
    this.counters.passes++;
    this.#count();
  }

  #isDue({ schedule, blocked }: Scan): boolean {
    const { runningMs, layout, policy } = this.#deps;
    if (schedule.isDue(runningMs())) return true;
    if (blocked === undefined) return false;
    // A new map may have removed the replica that the entry was waiting for.
    if (layout.version !== this.#mapVersion) return true;
    return blocked.arrivedAtMs < (policy.comparedOf(blocked.place).confirmedBeforeMs ?? 0);
  }

  #count(): void {
    const nowMs = this.#deps.runningMs();
    const counters = Object.assign(this.counters, { indexed: 0, collectable: 0, oldestMs: 0, overdue: 0 });
    for (const scan of this.#scans.values()) {
      if (scan === undefined) continue;
      counters.indexed += scan.schedule.entries;
      counters.collectable += scan.collectable;
      counters.overdue += scan.overdue;
      counters.oldestMs = Math.max(counters.oldestMs, nowMs - scan.firstArrivedAtMs);
    }
  }

  async #scanAll(partitions: readonly PartitionId[]): Promise<void> {
    const { index, env } = this.#deps;
    const pages = await Promise.all(
      partitions.map((partition) => index.page(undefined, pageEntries, partition)),
    );
    for (const [at, partition] of partitions.entries())
      if (!this.#tasks.signal.aborted) await this.#scan(partition, pages[at] as Page);
    await yieldToEventLoop(env.timers);
  }

  async #scan(partition: PartitionId, first: Page): Promise<void> {
    const { index, runningMs, env } = this.#deps;
    const nowMs = runningMs();
    const schedule = new CollectionSchedule(nowMs, this.#graceMs);
    const scan: Scan = { schedule, startedAtMs: nowMs, firstArrivedAtMs: nowMs, collectable: 0, overdue: 0 };
    for (
      let page = first;
      !this.#tasks.signal.aborted;
      page = await index.page(page.last, pageEntries, partition)
    ) {
      const { entries, last } = page;
      for (const entry of entries) {
        const place = this.#ownedPlace(entry.recordKey);
        // Most entries are too recent to be collected, so skip reading their records.
        if (place !== undefined && this.#mayBeDue(entry, place)) this.#due.push({ entry, place, scan });
        else keep(scan, entry, (entry.arrivedAtMs ?? 0) + this.#graceMs);
      }
      if (last === undefined) this.#ending.push([partition, scan]);
      if (this.#due.length >= sliceEntries) await this.#collectSlice();
      if (last === undefined) return;
      await yieldToEventLoop(env.timers);
    }
  }

  async #collectSlice(): Promise<void> {
    const { env, admission, policy, throttle } = this.#deps;
    const due = this.#due.splice(0);
    const startedMs = env.clock.monotonicMs();
    const { written } = policy.counters;
    let isBusy = admission.requests > 0;
    const bursts: Promise<PromiseSettledResult<void>[]>[] = [];
    for (let at = 0; at < due.length && !this.#tasks.signal.aborted; at += burstEntries) {
      bursts.push(Promise.allSettled(due.slice(at, at + burstEntries).map((each) => this.#collect(each))));
      await yieldToEventLoop(env.timers);
      isBusy ||= admission.requests > 0;
    }
    // Wait for all of them even after a failure, because the store may be closed once the pass has ended.
    for (const result of (await Promise.all(bursts)).flat())
      if (result.status === 'rejected') throw result.reason;
    for (const [partition, scan] of this.#ending.splice(0)) {
      if (scan.schedule.entries === 0) this.#scans.delete(partition);
      else this.#scans.set(partition, scan);
    }
    const bytes = this.#bytesRemoved;
    this.#bytesRemoved = 0;
    this.#earn();
    if (this.#pace.spend(due.length)) return;
    // A replica may be busy with the writes of other coordinators.
    if (isBusy || policy.counters.written > written)
      await sleep(env.timers, busyPauseMs(env.clock.monotonicMs() - startedMs), this.#tasks.signal);
    await throttle.take(due.length, bytes);
  }

  async #collect(due: DueEntry): Promise<void> {
    const dueMs = await this.#poll(due);
    if (dueMs !== 'removed') keep(due.scan, due.entry, dueMs);
  }

  /** Collects the entry's record if possible. Otherwise, returns the earliest time to try again, which may be in the past. */
  async #poll({ entry: { arrivedAtMs = 0 }, place, scan }: DueEntry): Promise<number | 'removed'> {
    const { replica, policy } = this.#deps;
    const agedMs = arrivedAtMs + this.#graceMs;
    const read = replica.readDisk(place);
    if (read.kind === 'corrupt') return agedMs;
    if (read.kind === 'absent') return await this.#unindex(place);
    if (isLinearizableRecord(read.record))
      return await this.#pollLinearizable(place, read.record, arrivedAtMs);
    const state = policy.stateOf(place, read.record);
    switch (state.kind) {
      case 'alive':
        return await this.#unindex(place);
      case 'waiting':
        if (state.overdue) {
          scan.overdue++;
          scan.blocked ??= { place, arrivedAtMs };
        }
        return agedMs + (deathOfEncoded(read.record)?.ttlMicros ?? 0) / 1_000;
      case 'collectable':
        scan.collectable++;
        return agedMs;
      case 'deletable':
        this.#bytesRemoved += read.record.length;
        return (await this.#delete(place, state.collected)) ? 'removed' : agedMs;
    }
  }

  async #pollLinearizable(
    place: PlacedKey,
    bytes: Uint8Array,
    arrivedAtMs: number,
  ): Promise<number | 'removed'> {
    const { policy, runningMs, collectLinearizable } = this.#deps;
    if (!mayGo(bytes)) return await this.#unindex(place);
    const record = decodeLinearizableRecord(bytes);
    const nowMs = runningMs();
    const leftMicros = expires(record)
      ? remainingMicros(record, this.#deps.clusterTime.nowMicros(), nowMs - arrivedAtMs)
      : 0;
    if (leftMicros > 0) return nowMs + leftMicros / 1_000;
    await collectLinearizable(place, record, policy.isForgettable(place, bytes));
    return nowMs;
  }

  /** Removes the entry of a record that was overwritten or removed. If a write is pending, the entry may belong to that write. */
  async #unindex({ partition, recordKey }: PlacedKey): Promise<number | 'removed'> {
    if (this.#deps.replica.isPending(recordKey)) return 0;
    await this.#deps.index.remove(partition, recordKey);
    return 'removed';
  }

  /** Removes a tombstone. There is no await between the final check and the removal, so the record can't change in between. */
  async #delete(place: PlacedKey, collected: Collected): Promise<boolean> {
    const { replica, index } = this.#deps;
    // Persist the collection watermark first. Even after a crash, this node must reject hints that could undo the deletion.
    await index.raiseCollected(place.partition, collected);
    const now = this.#collectedBy(place);
    if (now === undefined || now.mark > collected.mark || now.diedMicros > collected.diedMicros) return false;
    return replica.remove(place, () => true).kind === 'removed';
  }

  #collectedBy(place: PlacedKey): Collected | undefined {
    const read = this.#deps.replica.readDisk(place);
    if (read.kind !== 'found') return undefined;
    const state = this.#deps.policy.stateOf(place, read.record);
    return state.kind === 'deletable' ? state.collected : undefined;
  }

  #mayBeDue({ arrivedAtMs }: IndexedTombstone, place: PlacedKey): boolean {
    // A corrupt entry has no arrival time, so it is always due.
    if (arrivedAtMs === undefined) return true;
    const livedMs = this.#deps.runningMs() - arrivedAtMs;
    if (livedMs < this.#graceMs) return false;
    // Always check an entry that may be overdue, so that the alarm counts it.
    if (livedMs > 2 * this.#graceMs) return true;
    const { confirmedBeforeMs } = this.#deps.policy.comparedOf(place);
    return confirmedBeforeMs === undefined || arrivedAtMs < confirmedBeforeMs;
  }

  /** Returns `undefined` if this node isn't a replica of the key or the bucket was deleted. Such records must not be collected. */
  #ownedPlace(recordKey: Uint8Array): PlacedKey | undefined {
    const { records, layout } = this.#deps;
    try {
      const place = records.place(recordKey);
      const placement = layout.placementFor(stableClassOf(place.bucket));
      return placement.isReplica(place.partition, layout.self.id) ? place : undefined;
    } catch (error) {
      if (error instanceof MalformedError) return undefined;
      throw error;
    }
  }
}

/** Notes an entry that stays in the index, and needs no attention before `dueMs`. */
function keep(scan: Scan, { arrivedAtMs }: IndexedTombstone, dueMs: number): void {
  scan.schedule.keep(arrivedAtMs ?? 0, Math.max(scan.startedAtMs, dueMs));
  scan.firstArrivedAtMs = Math.min(scan.firstArrivedAtMs, arrivedAtMs ?? scan.startedAtMs);
}
