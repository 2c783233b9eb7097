/**
 * Deletes the tombstones whose time has come. It walks over the index in small slices, again and again, and gives way to
 * everything else. tombstone-policy.ts decides what may go. A record is removed in one piece with its part of the trees, and only
 * if nothing is being written to it.
 */

import { MalformedError } from '../../core/binary.ts';
import { isLinearizableRecord, mayGo } from '../../core/linearizable/linearizable-record-codec.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import type { Env, Timer } from '../../env/env.ts';
import type { StoredRead } from '../../storage/stores/record-store.ts';
import type { Collected, IndexedTombstone, TombstoneStore } from '../../storage/stores/tombstone-store.ts';
import type { ExchangeLog } from '../anti-entropy/exchange-log.ts';
import type { CheckedPlace, TombstonePolicy } from './tombstone-policy.ts';

/** The parts of this node's records that collection needs. */
export interface CollectedRecords<Place extends CheckedPlace> {
  /** Throws MalformedError for a key of no bucket. */
  place(recordKey: Uint8Array): Place;
  /** What is on the disk, collectable or not. Throws EngineError. */
  readStored(place: Place): StoredRead;
  /** Whether a change of the record is on its way to the disk. */
  isPending(place: Place): boolean;
  /** Removes the record unless it is being written. True: the removal is queued. Throws EngineError. */
  remove(place: Place): boolean;
}

export interface TombstoneCollectionDependencies<Place extends CheckedPlace> {
  readonly env: Env;
  readonly index: Pick<TombstoneStore, 'page' | 'remove' | 'raiseCollected'>;
  readonly check: Pick<TombstonePolicy, 'stateOf' | 'comparedOf'>;
  readonly log: Pick<ExchangeLog, 'advance'>;
  readonly records: CollectedRecords<Place>;
  readonly runningMs: () => number;
  /** Whether this node is a home of the key. It must not collect other records that it holds. */
  readonly isReplica: (place: Place) => boolean;
  readonly throttle: Throttle;
  /**
   * Makes the leader of a linearizable key check whether its deletion can go, and delete a value that has expired. Rejects with
   * EngineError.
   */
  readonly collectLinearizable: (place: Place, record: Uint8Array) => Promise<void>;
  readonly onError: (error: unknown) => void;
}

export interface TombstoneCollectionOptions {
  /** See `tombstones.grace_ms`. */
  readonly graceMs: number;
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

export class TombstoneCollection<Place extends CheckedPlace> {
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
  #timers: readonly Timer[] = [];
  #running: Promise<void> | undefined;
  #stopped = false;
  /** Records that were read since the throttle was last asked. */
  #keysRead = 0;

  constructor(dependencies: TombstoneCollectionDependencies<Place>, options: TombstoneCollectionOptions) {
    this.#deps = dependencies;
    this.#graceMs = options.graceMs;
    this.#passMs = Math.min(passMsMax, Math.max(passMsMin, options.graceMs * passPart));
  }

  start(): void {
    const { env, runningMs } = this.#deps;
    this.#timers = [
      env.timers.every(this.#passMs, () => this.#begin()),
      // Running time stands still unless somebody reads it.
      env.timers.every(lookMs, () => void runningMs()),
    ];
  }

  /** Begins nothing more. Resolves when the present slice is finished. Then the store may be closed. */
  async stop(): Promise<void> {
    this.#stopped = true;
    for (const timer of this.#timers) timer.cancel();
    await this.#running;
  }

  /** Walks over the index once, now. Rejects with EngineError. */
  async pass(): Promise<void> {
    const { index, log, runningMs, env } = this.#deps;
    await log.advance();
    const seen = { indexed: 0, collectable: 0, oldestMs: 0, overdue: 0 };
    let after: Uint8Array | undefined;
    do {
      const { entries, last } = await index.page(after, sliceEntries);
      for (const entry of entries) {
        if (this.#stopped) return;
        seen.indexed++;
        seen.oldestMs = Math.max(seen.oldestMs, runningMs() - (entry.arrivedAtMs ?? runningMs()));
        await this.#look(entry, seen);
      }
      after = last;
      // Records that live long, and those that have to stay, are read in every walk.
      if (this.#keysRead > 0) await this.#deps.throttle.take(this.#keysRead, 0);
      this.#keysRead = 0;
      await new Promise<void>((resolve) => env.timers.endOfTick(resolve));
    } while (after !== undefined && !this.#stopped);
    Object.assign(this.counters, seen);
    this.counters.passes++;
  }

  #begin(): void {
    if (this.#running !== undefined || this.#stopped) return;
    this.#running = this.pass()
      .catch(this.#deps.onError)
      .finally(() => {
        this.#running = undefined;
      });
  }

  async #look(entry: IndexedTombstone, seen: { collectable: number; overdue: number }): Promise<void> {
    const { records, check, index, isReplica, throttle } = this.#deps;
    const place = placeOf(records, entry.recordKey);
    if (place === undefined) return;
    // Most entries are too young, so their records do not have to be read.
    if (!isReplica(place) || !this.#mayBeDue(entry, place)) return;
    this.#keysRead++;
    const read = records.readStored(place);
    if (read.kind === 'damaged') return;
    if (read.kind === 'found' && isLinearizableRecord(read.record)) {
      if (mayGo(read.record)) await this.#deps.collectLinearizable(place, read.record);
      else if (!records.isPending(place)) await index.remove(place.partition, place.recordKey);
      return;
    }
    const state = read.kind === 'absent' ? ({ kind: 'alive' } as const) : check.stateOf(place, read.record);
    switch (state.kind) {
      case 'alive':
        // The record was written since, or is gone. A change on its way may have queued its own entry before it.
        if (!records.isPending(place)) await index.remove(place.partition, place.recordKey);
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
    const { records, check, index } = this.#deps;
    const collected = this.#collectedBy(place);
    if (collected === undefined || this.#stopped) return;
    // This comes first. From now on, even after a crash, a hint must be refused that this deletion makes dangerous.
    await index.raiseCollected(place.partition, collected);
    const read = records.readStored(place);
    if (read.kind !== 'found') return;
    const state = check.stateOf(place, read.record);
    if (state.kind !== 'deletable') return;
    const { mark, diedMicros } = state.collected;
    if (mark > collected.mark || diedMicros > collected.diedMicros) return;
    if (records.remove(place)) this.counters.collected++;
  }

  #collectedBy(place: Place): Collected | undefined {
    const read = this.#deps.records.readStored(place);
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
    const { confirmedBeforeMs } = this.#deps.check.comparedOf(place.partition, place.bucket.replication);
    return confirmedBeforeMs === undefined || arrivedAtMs < confirmedBeforeMs;
  }
}

function placeOf<Place extends CheckedPlace>(
  records: CollectedRecords<Place>,
  recordKey: Uint8Array,
): Place | undefined {
  try {
    return records.place(recordKey);
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    // The bucket no longer exists. Its records are neither served nor collected here.
    return undefined;
  }
}
