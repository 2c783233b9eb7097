/**
 * The names that a store gives its writes: epochs. Each is handed out once, under an id that changes before the epochs run out,
 * so that peers still know whose they are (`storeOf`). Blocks of epochs are leased ahead, so that one fsync is enough for
 * thousands of keys.
 */

import { assert } from '../../core/assert.ts';
import type { Actor, OwnReplica } from '../../core/causality/clocks.ts';
import { nextReplicaId, type ReplicaId } from '../../core/identity.ts';
import type { Env } from '../../env/env.ts';

/** What is on the disk. */
export interface StoredEpochs {
  /** The replica id in dots. This is the store's id until its epochs are used up for the first time. */
  readonly replicaId: number;
  /** The first epoch that no run has leased. */
  readonly lease: number;
  /** Smaller epochs must not be continued, because dots that the disk has forgotten may have left the process. */
  readonly floor: number;
}

/**
 * The epochs that are leased at once: one fsync for this many keys that are first written here. A restart gives up the rest of
 * the block.
 */
const block = 10_000;
/** If so few epochs are left, the next block is leased while they are used. */
const refillAt = block / 5;
/** Epochs are unsigned 32-bit numbers on the wire. */
const epochMax = 0xffff_ffff;

/**
 * What must be on stable storage before the next block is used: the epochs from `firstEpochOf` to below its `lease`. `firstId`:
 * the id with which the store was created. Throws after 2^42 keys.
 */
export function nextLease(stored: StoredEpochs, firstId: number, env: Env): StoredEpochs {
  // Rare path, safe: a lease may have any size, and is stored before it is used.
  const size = env.rarePath('epoch-lease-of-one') ? 1 : block;
  const isFull = stored.lease + size > epochMax;
  const next = nextReplicaId(stored.replicaId);
  assert(
    !isFull || next !== firstId,
    'this store has named as many keys as it can: give the node an empty data directory, and it is rebuilt from its peers',
  );
  // Rare path, safe: no dot has the next id yet, so nothing is continued under it. It costs an entry in each clock.
  const isUsedUp = isFull || (next !== firstId && env.rarePath('epochs-used-up'));
  return isUsedUp
    ? { replicaId: next, lease: 1 + size, floor: 0 }
    : { ...stored, lease: stored.lease + size };
}

export class EpochLease implements OwnReplica {
  readonly #env: Env;
  readonly #firstId: number;
  readonly #store: (stored: StoredEpochs) => Promise<void>;
  #stored: StoredEpochs;
  #next: number;
  #refill: Promise<void> | undefined;

  /** `stored`: the lease of this run, on stable storage. It begins where `before` ended. `firstId`: see `nextLease`. */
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

  /** The id that belongs to `nextEpoch`. It changes only between two turns of the event loop. */
  get replica(): ReplicaId {
    return this.#stored.replicaId as ReplicaId;
  }

  /** Actors of `replica` with a smaller epoch must not be continued. */
  get epochFloor(): number {
    return this.#stored.floor;
  }

  /** The last epoch that was handed out, in this run or before it. */
  get newest(): Actor {
    return { replica: this.replica, epoch: this.#next - 1 };
  }

  /** How many epochs `nextEpoch` can hand out before the next lease is stored. */
  get epochsLeft(): number {
    return this.#stored.lease - this.#next;
  }

  /**
   * Returns an epoch that was never handed out under `replica`. Synchronous, because reading, deciding and queueing a record
   * happen in one piece. Only allowed after `ensureEpochs`, while some are left.
   */
  nextEpoch(): number {
    if (this.epochsLeft <= refillAt) this.#startRefill();
    assert(this.epochsLeft > 0, 'an epoch is leased before it is taken');
    return this.#next++;
  }

  /**
   * Resolves when `nextEpoch` can hand out at least one epoch. Except after bursts, that is at once. Rejects if the store has
   * failed.
   */
  async ensureEpochs(): Promise<void> {
    if (this.epochsLeft > 0) return;
    this.#startRefill();
    await this.#refill;
  }

  /**
   * From now on no actor that this store has used is continued, because the store may forget what it named. Resolves when that is
   * on stable storage. Rejects if the store has failed.
   */
  async raiseFloor(): Promise<void> {
    while (this.#refill !== undefined) await this.#refill;
    this.#renew({ ...this.#stored, floor: this.#next });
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
    // A failed lease has made the group commit fail, whose listeners stop the node. ensureEpochs() rejects with the reason.
    this.#refill.catch(() => undefined);
  }
}

function firstEpochOf(lease: StoredEpochs, before: StoredEpochs): number {
  return lease.replicaId === before.replicaId ? before.lease : 1;
}
