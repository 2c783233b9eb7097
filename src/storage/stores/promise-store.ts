/**
 * This store's Paxos promises for linearizable keys (core/linearizable/partition-promise.ts). They are also cached in memory,
 * because every request from a leader is checked against a promise.
 *
 * Engine key, which must not change: 0x08, owner class, partition (2 bytes, big-endian). See `class-bytes.ts` for the class.
 */

import type { KeyPartition } from '../../core/cluster-map/voting-stores.ts';
import { type PartitionId, partitionId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { PartitionTable } from '../../core/layout/partition-table.ts';
import { noPromise, type PartitionPromise } from '../../core/linearizable/partition-promise.ts';
import { decodePromise, encodePromise } from '../../core/linearizable/partition-promise-codec.ts';
import type { StorageEngine } from '../engine.ts';
import { type Crc32, openValue, sealValue } from '../value-envelope.ts';
import { classBytes, readClass } from './class-bytes.ts';
import type { SharedStorage } from './store-dependencies.ts';

interface Held {
  promise: PartitionPromise;
  /** The write in flight, or `undefined` if the promise is already durable. */
  storing: Promise<void> | undefined;
}

const prefix = 0x08;
const range = { from: Uint8Array.of(prefix), to: Uint8Array.of(prefix + 1) };

/**
 * Returns true if any promise fails its checksum. The store must then stop voting under its current replica ID, because it has lost
 * a promise. Rejects with EngineError.
 */
export async function hasForgottenPromises(engine: StorageEngine, crc32: Crc32): Promise<boolean> {
  for await (const [key, value] of engine.entries(range))
    if (openValue(crc32, key, value) === undefined) return true;
  return false;
}

/**
 * Loads all promises. Corrupt ones are deleted, which is safe because the store already has a new replica ID.
 * Rejects with EngineError.
 */
export async function openPromiseStore(deps: SharedStorage): Promise<PromiseStore> {
  const held = new PartitionTable<Held>();
  for await (const [key, value] of deps.engine.entries(range)) {
    const payload = openValue(deps.crc32, key, value);
    if (payload === undefined) await deps.commit.write({ kind: 'delete', key }, { sync: true });
    else held.set(placeAt(key), { promise: decodePromise(payload), storing: undefined });
  }
  return new PromiseStore(deps, held);
}

export class PromiseStore {
  readonly #deps: SharedStorage;
  readonly #held: PartitionTable<Held>;

  /** Use `openPromiseStore`. */
  constructor(deps: SharedStorage, held: PartitionTable<Held>) {
    this.#deps = deps;
    this.#held = held;
  }

  /** Returns the latest promise, even if it is not durable yet. */
  get(place: KeyPartition): PartitionPromise {
    return this.#held.get(place)?.promise ?? noPromise;
  }

  /** The highest ballot that this store has promised in any partition. */
  get highestRound(): number {
    let highest = 0;
    for (const { promise } of this.#held.values()) highest = Math.max(highest, promise.round);
    return highest;
  }

  /**
   * Returns the pending disk write for the partition's latest Paxos promise, or `undefined` if there is none. The write may reject
   * with EngineError.
   */
  storing(place: KeyPartition): Promise<void> | undefined {
    return this.#held.get(place)?.storing;
  }

  /** Durably replaces the partition's promise. Rejects with EngineError. */
  put(place: KeyPartition, promise: PartitionPromise): Promise<void> {
    const { commit, crc32 } = this.#deps;
    const key = engineKeyOf(place);
    const value = sealValue(crc32, key, encodePromise(promise));
    const storing = commit.write({ kind: 'put', key, value }, { sync: true });
    const held: Held = { promise, storing };
    this.#held.set(place, held);
    storing.then(
      () => {
        held.storing = undefined;
      },
      // A failure needs no handling here, because the store then rejects all further operations.
      () => undefined,
    );
    return storing;
  }

  /** Deletes the promise for a partition that has moved off this node. Rejects with EngineError. */
  async remove(place: KeyPartition): Promise<void> {
    if (!this.#held.delete(place)) return;
    await this.#deps.commit.write({ kind: 'delete', key: engineKeyOf(place) }, { sync: true });
  }

  /** Returns the partitions that have a promise for this owner class. */
  partitionsOf(ownerClass: OwnerClass): readonly PartitionId[] {
    return this.#held.partitionsOf(ownerClass);
  }
}

function engineKeyOf({ ownerClass, partition }: KeyPartition): Uint8Array {
  return Uint8Array.of(prefix, ...classBytes(ownerClass), partition >> 8, partition & 0xff);
}

function placeAt(key: Uint8Array): KeyPartition {
  const { ownerClass, rest } = readClass(key.subarray(1));
  const [high = 0, low = 0] = rest;
  return { ownerClass, partition: partitionId(high * 256 + low) };
}
