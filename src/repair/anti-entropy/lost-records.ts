/**
 * Discards corrupt records that no other replica has, and that therefore can't be repaired (ADR 15). Most are tombstones that
 * became corrupt after the other replicas had collected them.
 */

import { mapKeyOf } from '../../core/bytes.ts';
import type { HybridClock } from '../../core/causality/clocks.ts';
import { type Logger, loggedKey } from '../../observe/log.ts';
import type { PlacedKey, Replica } from '../../replica/replica.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import type { Collected, TombstoneStore } from '../../storage/stores/tombstone-store.ts';

export interface LostRecordsDependencies {
  readonly log: Logger;
  readonly replica: Pick<Replica, 'isCorrupt' | 'removeCorrupt'>;
  readonly index: Pick<TombstoneStore, 'raiseCollected'>;
  readonly identity: Pick<IdentityStore, 'storedMark' | 'running'>;
  readonly clock: Pick<HybridClock, 'now'>;
}

/** The maximum number of keys tracked at once. Further keys wait until there is room. */
const keysMax = 1_000;

export class LostRecords {
  readonly #deps: LostRecordsDependencies;
  readonly #graceMs: number;
  /**
   * Maps each lost key to the time at which it was first reported. `collected` is an upper bound on the
   * progress of tombstone collection at that time.
   */
  readonly #found = new Map<string, { readonly atMs: number; readonly collected: Collected }>();

  constructor(dependencies: LostRecordsDependencies, graceMs: number) {
    this.#deps = dependencies;
    this.#graceMs = graceMs;
  }

  /**
   * Reports a key that is corrupt here and absent on all other replicas. If the key is reported again after at least half the
   * tombstone grace period, its record is discarded. This node then rejects hints that predate the first report, just as it does
   * after collecting a tombstone. It still accepts newer hints, because they may be the only copy of a write at consistency level
   * ANY. Rejects with EngineError.
   */
  async lost(place: PlacedKey): Promise<void> {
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
    log.error(loggedKey(place.recordKey), 'discarded a corrupt record because no other replica has its key');
  }

  /**
   * Stops tracking a key whose corrupt record was replaced or removed. If the key becomes corrupt again, the wait must start over,
   * because hints stored in the meantime may be needed.
   */
  replaced({ recordKey }: Pick<PlacedKey, 'recordKey'>): void {
    if (this.#found.size > 0) this.#found.delete(mapKeyOf(recordKey));
  }
}
