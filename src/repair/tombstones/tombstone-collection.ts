/**
 * Garbage-collects tombstones. It repeatedly scans the index in small batches, yielding to other work, and removes the records that
 * tombstone-policy.ts finds deletable. A removal updates the Merkle trees atomically, and is skipped if the record has a pending
 * write.
 */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import { MalformedError } from '../../core/binary.ts';
import { stableClassOf } from '../../core/layout/owner-class.ts';
import { isLinearizableRecord, mayGo } from '../../core/linearizable/linearizable-record-codec.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { Env } from '../../env/env.ts';
import type { StoredRead } from '../../storage/stores/record-store.ts';
import type { Collected, IndexedTombstone, TombstoneStore } from '../../storage/stores/tombstone-store.ts';
import type { ExchangeLog } from '../anti-entropy/exchange-log.ts';
import type { CheckedPlace, TombstonePolicy } from './tombstone-policy.ts';

/** This node's replica. Reads and removals throw EngineError. */
interface CollectedReplica<Place> {
  /** Returns the record on disk, even if reads already report the key as absent. */
  readDisk(place: Place): StoredRead;
  isPending(recordKey: Uint8Array): boolean;
  /** Queues the removal, unless the record is being written. */
  remove(place: Place, mayRemove: () => boolean): { readonly kind: string };
}

export interface CollectionServices<Place> {
  readonly replica: CollectedReplica<Place>;
  /** `place` throws MalformedError for a key of an unknown bucket. */
  readonly records: { place(recordKey: Uint8Array): Place };
  /**
   * Asks the leader of a linearizable key to clean up the key. The leader collects a tombstone if possible,
   * and deletes a value that has expired. Rejects with EngineError.
   */
  readonly collectLinearizable: (place: Place, isForgettable: boolean) => Promise<void>;
}

export interface TombstoneCollectionDependencies<Place extends CheckedPlace>
  extends CollectionServices<Place> {
  readonly env: Env;
  readonly index: Pick<TombstoneStore, 'page' | 'remove' | 'raiseCollected'>;
  readonly policy: Pick<TombstonePolicy, 'stateOf' | 'comparedOf' | 'isForgettable'>;
  readonly exchanges: Pick<ExchangeLog, 'advance'>;
  readonly layout: Pick<ClusterLayout, 'self' | 'placementFor'>;
  readonly runningMs: () => number;
  readonly throttle: Throttle;
  readonly onError: (error: unknown) => void;
}

export interface CollectionCounters {
  collected: number;
  /** The number of completed index scans. */
  passes: number;
  /** The size of the index at the last scan. */
  indexed: number;
  collectable: number;
  /** How long this store has held its oldest tombstone, in milliseconds. Downtime doesn't count. */
  oldestMs: number;
  /** The number of tombstones that, after two grace periods, are still waiting for an exchange with at least one replica. */
  overdue: number;
}

const sliceEntries = 128;
/** The scan interval, as a fraction of the grace period. */
const passPart = 1 / 32;
const passMsMin = 250;
const pollMs = 500;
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
  /** The number of records read since the last call to the throttle. */
  #keysRead = 0;

  constructor(dependencies: TombstoneCollectionDependencies<Place>, graceMs: number) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(dependencies.env.timers, dependencies.onError);
    this.#graceMs = graceMs;
    this.#passMs = Math.min(passMsMax, Math.max(passMsMin, graceMs * passPart));
  }

  start(): void {
    this.#tasks.every(this.#passMs, () => this.pass());
    // Poll the store's uptime counter, because it falls behind if it isn't read regularly.
    this.#tasks.every(pollMs, this.#deps.runningMs);
  }

  /** Stops scanning, and resolves once the current batch has ended. The store can then be closed. */
  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Scans the index once. Rejects with EngineError. */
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
        await this.#poll(entry, seen);
      }
      after = last;
      // Throttle reads too, because every scan rereads records that have a long TTL or can't be collected.
      if (this.#keysRead > 0) await this.#deps.throttle.take(this.#keysRead, 0);
      this.#keysRead = 0;
      await yieldToEventLoop(env.timers);
    } while (after !== undefined && !this.#tasks.signal.aborted);
    Object.assign(this.counters, seen);
    this.counters.passes++;
  }

  async #poll(entry: IndexedTombstone, seen: { collectable: number; overdue: number }): Promise<void> {
    const { replica, policy, index, throttle, collectLinearizable } = this.#deps;
    const place = this.#ownedPlace(entry.recordKey);
    // Most entries are too recent to be collected, so skip reading their records.
    if (place === undefined || !this.#mayBeDue(entry, place)) return;
    this.#keysRead++;
    const read = replica.readDisk(place);
    if (read.kind === 'damaged') return;
    if (read.kind === 'found' && isLinearizableRecord(read.record)) {
      if (mayGo(read.record)) await collectLinearizable(place, policy.isForgettable(place, read.record));
      else if (!replica.isPending(place.recordKey)) await index.remove(place.partition, place.recordKey);
      return;
    }
    const state = read.kind === 'absent' ? ({ kind: 'alive' } as const) : policy.stateOf(place, read.record);
    switch (state.kind) {
      case 'alive':
        // The record was overwritten or removed. If a write is pending, the index entry may belong to that write, so keep it.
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

  /** Removes a tombstone. There is no await between the final check and the removal, so the record can't change in between. */
  async #delete(place: Place): Promise<void> {
    const { replica, index } = this.#deps;
    const collected = this.#collectedBy(place);
    if (collected === undefined || this.#tasks.signal.aborted) return;
    // Persist the collection watermark first. Even after a crash, this node must reject hints that could undo the deletion.
    await index.raiseCollected(place.partition, collected);
    const now = this.#collectedBy(place);
    if (now === undefined || now.mark > collected.mark || now.diedMicros > collected.diedMicros) return;
    if (replica.remove(place, () => true).kind === 'removed') this.counters.collected++;
  }

  #collectedBy(place: Place): Collected | undefined {
    const read = this.#deps.replica.readDisk(place);
    if (read.kind !== 'found') return undefined;
    const state = this.#deps.policy.stateOf(place, read.record);
    return state.kind === 'deletable' ? state.collected : undefined;
  }

  #mayBeDue({ arrivedAtMs }: IndexedTombstone, place: Place): boolean {
    if (arrivedAtMs === undefined) return true;
    const livedMs = this.#deps.runningMs() - arrivedAtMs;
    if (livedMs < this.#graceMs) return false;
    // Always check an entry that may be overdue, so that the alarm counts it.
    if (livedMs > 2 * this.#graceMs) return true;
    const { confirmedBeforeMs } = this.#deps.policy.comparedOf(place);
    return confirmedBeforeMs === undefined || arrivedAtMs < confirmedBeforeMs;
  }

  /** Returns `undefined` if this node isn't a replica of the key or the bucket was deleted. Such records must not be collected. */
  #ownedPlace(recordKey: Uint8Array): Place | undefined {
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
