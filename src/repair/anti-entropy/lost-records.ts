/**
 * Damaged records of which every other home holds nothing. Usually they were deletions that rotted after the others had collected
 * them. Nobody can repair them, so they are given up (ADR 15).
 */

import { mapKeyOf } from '../../core/bytes.ts';
import type { HybridClock } from '../../core/causality/clocks.ts';
import type { PartitionId } from '../../core/identity.ts';
import type { Logger } from '../../observe/log.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import type { Collected, TombstoneStore } from '../../storage/stores/tombstone-store.ts';

/** The part of a record's place that is needed here. */
export interface LostPlace {
  readonly recordKey: Uint8Array;
  readonly partition: PartitionId;
}

export interface LostRecordsDependencies<Place extends LostPlace> {
  readonly log: Logger;
  /** Both methods throw EngineError, and return false if a valid record is on disk or queued for it. */
  readonly replica: { isCorrupt(place: Place): boolean; removeCorrupt(place: Place): boolean };
  readonly index: Pick<TombstoneStore, 'raiseCollected'>;
  readonly identity: Pick<IdentityStore, 'storedMark' | 'running'>;
  readonly clock: Pick<HybridClock, 'now'>;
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
    const { log, replica, index, identity, clock } = this.#deps;
    const name = mapKeyOf(place.recordKey);
    if (!replica.isCorrupt(place)) {
      this.#found.delete(name);
      return;
    }
    const first = this.#found.get(name);
    if (first === undefined) {
      if (this.#found.size < keysMax)
        this.#found.set(name, {
          atMs: identity.running.now(),
          collected: { mark: identity.storedMark, diedMicros: clock.now },
        });
      return;
    }
    if (identity.running.now() - first.atMs < this.#graceMs / 2) return;
    this.#found.delete(name);
    await index.raiseCollected(place.partition, first.collected);
    if (!replica.removeCorrupt(place)) return;
    const recordKey = Buffer.from(place.recordKey).toString('base64');
    log.error({ recordKey }, 'a damaged record was given up: no other replica holds anything of its key');
  }

  /**
   * Called when a damaged record is replaced or removed. What rots there later is another record, and hints that were kept
   * meanwhile may be needed.
   */
  replaced({ recordKey }: Pick<LostPlace, 'recordKey'>): void {
    if (this.#found.size > 0) this.#found.delete(mapKeyOf(recordKey));
  }
}
