/**
 * Deletes the tombstones whose time has come. It walks over the index in small slices, again and again, and gives way to
 * everything else. tombstone-policy.ts decides what may go. A record is removed in one piece with its part of the trees, and only
 * if nothing is being written to it.
 */

import { MalformedError } from '../../core/binary.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import { isLinearizableRecord, mayGo } from '../../core/linearizable/linearizable-record-codec.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { Env } from '../../env/env.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { StoredRead } from '../../storage/stores/record-store.ts';
import type { Collected, IndexedTombstone, TombstoneStore } from '../../storage/stores/tombstone-store.ts';
import type { ExchangeLog } from '../anti-entropy/exchange-log.ts';
import type { CheckedPlace, TombstonePolicy } from './tombstone-policy.ts';

/** This node's replica. Reads and removals throw EngineError. */
interface CollectedReplica<Place> {
  /** Returns the record on disk, even if clients already read it as absent. */
  readDisk(place: Place): StoredRead;
  isPending(recordKey: Uint8Array): boolean;
  /** Queues the removal, unless the record is being written. */
  remove(place: Place, mayRemove: () => boolean): { readonly kind: string };
}

/** What garbage collection needs from other services. */
export interface CollectionServices<Place> {
  readonly replica: CollectedReplica<Place>;
  /** `place` throws MalformedError for a key of an unknown bucket. */
  readonly records: { place(recordKey: Uint8Array): Place };
  /**
   * Makes the leader of a linearizable key check whether its deletion can go, and delete a value that has expired. Rejects with
   * EngineError.
   */
  readonly collectLinearizable: (place: Place, isForgettable: boolean) => Promise<void>;
}

export interface TombstoneCollectionDependencies<Place extends CheckedPlace>
  extends CollectionServices<Place> {
  readonly env: Env;
  readonly index: Pick<TombstoneStore, 'page' | 'remove' | 'raiseCollected'>;
  readonly check: Pick<TombstonePolicy, 'stateOf' | 'comparedOf' | 'isForgettable'>;
  readonly exchanges: Pick<ExchangeLog, 'advance'>;
  readonly layout: Pick<ClusterLayout, 'self' | 'placementFor'>;
  readonly runningMs: () => number;
  readonly throttle: Throttle;
  readonly onError: (error: unknown) => void;
}

/** Numbers for the metrics. */
export interface CollectionCounters {
  /** Records that were deleted. */
  collected: number;
  /** Complete walks over the index. */
  passes: number;
  /** The size of the index at the last walk. */
  indexed: number;
  collectable: number;
  /** Running time since the oldest tombstone arrived, in milliseconds. */
  oldestMs: number;
  /** Tombstones that have been waiting for a comparison with one of their homes for twice the grace. */
  overdue: number;
}

const sliceEntries = 128;
/** A walk begins after this part of the grace. */
const passPart = 1 / 32;
const passMsMin = 250;
const lookMs = 500;
const passMsMax = 600_000;

export class TombstoneCollection<Place extends CheckedPlace> implements BackgroundService {
  readonly counters: CollectionCounters = {
    collected: 0,
    passes: 0,
    indexed: 0,
    collectable: 0,
    oldestMs: 0,
    overdue: 0,
  };
  readonly #deps: TombstoneCollectionDependencies<Place>;
  readonly #passMs: number;
  readonly #graceMs: number;
  readonly #tasks: TaskGroup;
  /** Records that were read since the throttle was last asked. */
  #keysRead = 0;

  constructor(dependencies: TombstoneCollectionDependencies<Place>, graceMs: number) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(dependencies.env.timers, dependencies.onError);
    this.#graceMs = graceMs;
    this.#passMs = Math.min(passMsMax, Math.max(passMsMin, graceMs * passPart));
  }

  start(): void {
    this.#tasks.every(this.#passMs, () => this.pass());
    // Running time stands still unless somebody reads it.
    this.#tasks.every(lookMs, this.#deps.runningMs);
  }

  /** Begins nothing more. Resolves when the present slice is finished. Then the store may be closed. */
  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Walks over the index once, now. Rejects with EngineError. */
  async pass(): Promise<void> {
    const { index, exchanges, runningMs, env } = this.#deps;
    await exchanges.advance();
    const seen = { indexed: 0, collectable: 0, oldestMs: 0, overdue: 0 };
    let after: Uint8Array | undefined;
    do {
      const { entries, last } = await index.page(after, sliceEntries);
      for (const entry of entries) {
        if (this.#tasks.signal.aborted) return;
        seen.indexed++;
        seen.oldestMs = Math.max(seen.oldestMs, runningMs() - (entry.arrivedAtMs ?? runningMs()));
        await this.#look(entry, seen);
      }
      after = last;
      // Records that live long, and those that have to stay, are read in every walk.
      if (this.#keysRead > 0) await this.#deps.throttle.take(this.#keysRead, 0);
      this.#keysRead = 0;
      await yieldToEventLoop(env.timers);
    } while (after !== undefined && !this.#tasks.signal.aborted);
    Object.assign(this.counters, seen);
    this.counters.passes++;
  }

  async #look(entry: IndexedTombstone, seen: { collectable: number; overdue: number }): Promise<void> {
    const { replica, check, index, throttle, collectLinearizable } = this.#deps;
    const place = this.#ownedPlace(entry.recordKey);
    // Most entries are too young, so their records do not have to be read.
    if (place === undefined || !this.#mayBeDue(entry, place)) return;
    this.#keysRead++;
    const read = replica.readDisk(place);
    if (read.kind === 'damaged') return;
    if (read.kind === 'found' && isLinearizableRecord(read.record)) {
      if (mayGo(read.record)) await collectLinearizable(place, check.isForgettable(place, read.record));
      else if (!replica.isPending(place.recordKey)) await index.remove(place.partition, place.recordKey);
      return;
    }
    const state = read.kind === 'absent' ? ({ kind: 'alive' } as const) : check.stateOf(place, read.record);
    switch (state.kind) {
      case 'alive':
        // The record was written since, or is gone. A change on its way may have queued its own entry before it.
        if (!replica.isPending(place.recordKey)) await index.remove(place.partition, place.recordKey);
        return;
      case 'waiting':
        if (state.overdue) seen.overdue++;
        return;
      case 'collectable':
        seen.collectable++;
        return;
      case 'deletable':
        await throttle.take(1, read.kind === 'found' ? read.record.length : 0);
        await this.#delete(place);
    }
  }

  /** Nothing is awaited between the last check and the removal, so nothing can have changed. */
  async #delete(place: Place): Promise<void> {
    const { replica, index } = this.#deps;
    const collected = this.#collectedBy(place);
    if (collected === undefined || this.#tasks.signal.aborted) return;
    // This comes first. From now on, even after a crash, a hint must be refused that this deletion makes dangerous.
    await index.raiseCollected(place.partition, collected);
    const now = this.#collectedBy(place);
    if (now === undefined || now.mark > collected.mark || now.diedMicros > collected.diedMicros) return;
    if (replica.remove(place, () => true).kind === 'removed') this.counters.collected++;
  }

  #collectedBy(place: Place): Collected | undefined {
    const read = this.#deps.replica.readDisk(place);
    if (read.kind !== 'found') return undefined;
    const state = this.#deps.check.stateOf(place, read.record);
    return state.kind === 'deletable' ? state.collected : undefined;
  }

  #mayBeDue({ arrivedAtMs }: IndexedTombstone, place: Place): boolean {
    if (arrivedAtMs === undefined) return true;
    const livedMs = this.#deps.runningMs() - arrivedAtMs;
    if (livedMs < this.#graceMs) return false;
    // Not due, but overdue. These are counted for the alarm.
    if (livedMs > 2 * this.#graceMs) return true;
    const { confirmedBeforeMs } = this.#deps.check.comparedOf(place);
    return confirmedBeforeMs === undefined || arrivedAtMs < confirmedBeforeMs;
  }

  /** Returns `undefined` if this node isn't a replica of the key or the bucket was deleted. Such records must not be collected. */
  #ownedPlace(recordKey: Uint8Array): Place | undefined {
    const { records, layout } = this.#deps;
    try {
      const place = records.place(recordKey);
      const placement = layout.placementFor(stableOwnerClass(place.bucket.replication));
      return placement.isReplica(place.partition, layout.self.id) ? place : undefined;
    } catch (error) {
      if (error instanceof MalformedError) return undefined;
      throw error;
    }
  }
}
