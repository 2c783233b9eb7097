/**
 * Allocates the epochs that a store uses in its dots. An epoch is never reused under the same replica ID. When a replica ID is
 * about to run out of epochs, the store switches to a derived ID, which peers can map back to the store (`storeOf`). Epochs are
 * leased in blocks to amortize the fsync.
 */

import { assert } from '../../core/assert.ts';
import { type Actor, durableEpochStep, type OwnReplica } from '../../core/causality/clocks.ts';
import { nextReplicaId, type ReplicaId } from '../../core/identity.ts';
import type { Env } from '../../env/env.ts';

export interface StoredEpochs {
  /** The replica ID used in dots. It equals the store's ID until the epochs run out for the first time. */
  readonly replicaId: number;
  /** The first epoch that has never been leased. */
  readonly lease: number;
  /** The lowest epoch in which new dots may be issued. Dots in lower epochs may have been sent to peers and then lost locally. */
  readonly floor: number;
  /** Like `floor`, but for durable epochs. No crash raises it, not even one that tears the log (`WriteOptions.isRecorded`). */
  readonly durableFloor: number;
}

/** The number of epochs in one lease. Each key uses one epoch when this store first writes it. A restart discards unused epochs. */
const block = 10_000;
/** The next block is leased in the background when this many epochs are left. */
const refillAt = block / 5;
/** Epochs are unsigned 32-bit numbers on the wire. */
const epochMax = 0xffff_ffff;

/**
 * Returns the state to persist before the next block of epochs is used. The block starts at `firstEpochOf` and ends just before
 * `lease`. `firstId` is the ID that the store was created with. Throws once the store has used all its epochs (2^42 keys).
 */
export function nextLease(stored: StoredEpochs, firstId: number, env: Env): StoredEpochs {
  // Fault injection point. Safe because a lease may have any size and is stored before it is used.
  const size = env.rarePath('epoch-lease-of-one') ? 1 : block;
  const isFull = stored.lease + size > epochMax;
  const next = nextReplicaId(stored.replicaId);
  assert(
    !isFull || next !== firstId,
    'this store has run out of epochs for new keys; restart the node with an empty data directory to rebuild it from its peers',
  );
  // Fault injection point. Switching IDs early is safe because no dot uses the next ID yet. The only cost is an extra vector clock
  // entry.
  const isUsedUp = isFull || (next !== firstId && env.rarePath('epochs-used-up'));
  return isUsedUp
    ? { replicaId: next, lease: 1 + size, floor: 0, durableFloor: 0 }
    : { ...stored, lease: stored.lease + size };
}

export class EpochLease implements OwnReplica {
  readonly #env: Env;
  readonly #firstId: number;
  readonly #store: (stored: StoredEpochs) => Promise<void>;
  #stored: StoredEpochs;
  #next: number;
  #refill: Promise<void> | undefined;

  /**
   * `stored` is the durable lease for this run, and starts where the previous lease (`before`) ended. `firstId` is the replica ID
   * that the store was created with.
   */
  constructor(
    env: Env,
    {
      firstId,
      before,
      stored,
    }: { readonly firstId: number; readonly before: StoredEpochs; readonly stored: StoredEpochs },
    store: (stored: StoredEpochs) => Promise<void>,
  ) {
    this.#env = env;
    this.#firstId = firstId;
    this.#store = store;
    this.#stored = stored;
    this.#next = firstEpochOf(stored, before);
  }

  /** The replica ID to use with epochs from `nextEpoch`. It never changes during an event-loop iteration. */
  get replica(): ReplicaId {
    return this.#stored.replicaId as ReplicaId;
  }

  /** The lowest usable epoch. This replica must not issue any more dots in a lower epoch. */
  get epochFloor(): number {
    return this.#stored.floor;
  }

  get durableFloor(): number {
    return this.#stored.durableFloor;
  }

  /** The last epoch issued in this run or an earlier one. */
  get newest(): Actor {
    return { replica: this.replica, epoch: this.#next - 1 };
  }

  /** The number of epochs left in the current lease, or 0 if `nextEpoch` has none to return. */
  get epochsLeft(): number {
    return Math.max(0, this.#stored.lease - this.#nextOrdinary);
  }

  get #nextOrdinary(): number {
    return this.#next % durableEpochStep === 0 ? this.#next + 1 : this.#next;
  }

  /**
   * Returns an unused epoch of `replica`. Call `ensureEpochs` first, because an epoch must be available. This method is synchronous
   * so that a record can be read, updated and queued in one step.
   */
  nextEpoch(prefersDurable = false): number {
    if (this.epochsLeft <= refillAt) this.#startRefill();
    assert(this.epochsLeft > 0, 'an epoch must be leased before it is used');
    const durable = Math.ceil(this.#next / durableEpochStep) * durableEpochStep;
    const epoch = prefersDurable && durable < this.#stored.lease ? durable : this.#nextOrdinary;
    this.#next = epoch + 1;
    return epoch;
  }

  /** Resolves when an epoch is available. It has to wait only after a burst of new keys. Rejects if the store has failed. */
  async ensureEpochs(): Promise<void> {
    if (this.epochsLeft > 0) return;
    this.#startRefill();
    await this.#refill;
  }

  /**
   * Raises the epoch floor above every epoch used so far, so that no more dots are issued in those epochs. Call this when the store
   * may lose track of the dots that it has issued. Resolves when the new floor is durable. Rejects if the store has failed.
   */
  async raiseFloor(): Promise<void> {
    while (this.#refill !== undefined) await this.#refill;
    this.#renew({ ...this.#stored, floor: this.#next, durableFloor: this.#next });
    await this.#refill;
  }

  #startRefill(): void {
    if (this.#refill === undefined) this.#renew(nextLease(this.#stored, this.#firstId, this.#env));
  }

  #renew(lease: StoredEpochs): void {
    const before = this.#stored;
    this.#refill = this.#store(lease).then(() => {
      this.#stored = lease;
      if (lease.replicaId !== before.replicaId) this.#next = firstEpochOf(lease, before);
      this.#refill = undefined;
    });
    // If the lease can't be written, the group commit's failure listeners stop the node, and ensureEpochs() reports the error.
    this.#refill.catch(() => undefined);
  }
}

function firstEpochOf(lease: StoredEpochs, before: StoredEpochs): number {
  return lease.replicaId === before.replicaId ? before.lease : 1;
}
