/**
 * Decides which of this replica's writes must be on its disk before any other node sees them. That is what lets a *durable epoch* survive
 * a crash (`coordinatingActor`): the replica can't have sent a dot of such an epoch and then lost it.
 */

import { endsInDurableEpoch, type OwnReplica, type VectorClock } from '../core/causality/clocks.ts';
import { nameOf } from '../env/key-name.ts';

export class HeldWrites {
  /**
   * The keys that have left a durable epoch with a write that isn't on disk yet. A crash would take them back to it, and compaction
   * relies on a store never returning to an earlier epoch once another node has seen a later one.
   */
  readonly #leaving = new Set<string>();

  /** `before` and `after` are the key's clocks without and with the write. */
  mustHold(
    recordKey: Uint8Array,
    before: VectorClock | undefined,
    after: VectorClock,
    own: OwnReplica,
  ): boolean {
    if ((before && endsInDurableEpoch(before, own)) || endsInDurableEpoch(after, own)) return true;
    return this.#leaving.size > 0 && this.#leaving.has(nameOf(recordKey));
  }

  /** Must be called in the same synchronous step in which a held write is queued. */
  queued(recordKey: Uint8Array, after: VectorClock, own: OwnReplica, stored: Promise<void>): void {
    const name = nameOf(recordKey);
    if (endsInDurableEpoch(after, own) || this.#leaving.has(name)) return;
    this.#leaving.add(name);
    // The write reports a failure, after which the store rejects all writes.
    const ended = (): void => void this.#leaving.delete(name);
    stored.then(ended, ended);
  }
}
