/**
 * Damaged records of which every other home holds nothing. Usually they were deletions that rotted after the others had collected
 * them. Nobody can repair them, so they are given up (ADR 15).
 */

import { mapKeyOf } from '../../core/bytes.ts';
import type { PartitionId } from '../../core/identity.ts';
import type { Collected, TombstoneStore } from '../../storage/stores/tombstone-store.ts';

/** The part of a record's place that is needed here. */
export interface LostPlace {
  readonly recordKey: Uint8Array;
  readonly partition: PartitionId;
}

export interface LostRecordsDependencies<Place extends LostPlace> {
  /** Whether the record on the disk is damaged, and no change is on its way to replace it. Throws EngineError. */
  readonly isCorrupt: (place: Place) => boolean;
  /** Removes the record if it is still damaged. Throws EngineError. */
  readonly remove: (place: Place) => boolean;
  readonly index: Pick<TombstoneStore, 'raiseCollected'>;
  /** The newest mark that this store holds on stable storage. */
  readonly storedMark: () => number;
  /** The hybrid clock. */
  readonly hybridMicros: () => number;
  /** Running time of the store. */
  readonly runningMs: () => number;
  readonly onGivenUp: (place: Place) => void;
}

/** The most keys that may be given up soon. More have to wait for their turn. */
const keysMax = 1_000;

export class LostRecords<Place extends LostPlace> {
  readonly #deps: LostRecordsDependencies<Place>;
  readonly #graceMs: number;
  /** When each key was first found lost, and what may have been collected by that time. */
  readonly #found = new Map<string, { readonly atMs: number; readonly collected: Collected }>();

  /** `graceMs`: of tombstones. */
  constructor(dependencies: LostRecordsDependencies<Place>, graceMs: number) {
    this.#deps = dependencies;
    this.#graceMs = graceMs;
  }

  /**
   * Called for a key whose record is damaged here while all other homes say that they hold nothing. Gives the record up when it
   * was found lost twice, half a grace apart. After that, hints that were kept before the first time are refused, as after a
   * collection. A newer hint may be the only copy of a write at ANY. Rejects with EngineError.
   */
  async lost(place: Place): Promise<void> {
    const { isCorrupt, remove, index, storedMark, hybridMicros, runningMs, onGivenUp } = this.#deps;
    const name = mapKeyOf(place.recordKey);
    if (!isCorrupt(place)) {
      this.#found.delete(name);
      return;
    }
    const first = this.#found.get(name);
    if (first === undefined) {
      if (this.#found.size < keysMax)
        this.#found.set(name, {
          atMs: runningMs(),
          collected: { mark: storedMark(), diedMicros: hybridMicros() },
        });
      return;
    }
    if (runningMs() - first.atMs < this.#graceMs / 2) return;
    this.#found.delete(name);
    await index.raiseCollected(place.partition, first.collected);
    if (remove(place)) onGivenUp(place);
  }

  /**
   * Called when a damaged record is replaced or removed. What rots there later is another record, and hints that were kept
   * meanwhile may be needed.
   */
  replaced({ recordKey }: Pick<LostPlace, 'recordKey'>): void {
    if (this.#found.size > 0) this.#found.delete(mapKeyOf(recordKey));
  }
}
