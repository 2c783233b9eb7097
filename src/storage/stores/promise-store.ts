/**
 * The promises of this store to the leaders of linearizable keys (core/linearizable/partition-promise.ts). All of them are also
 * in memory, because every call of a leader needs one.
 *
 * Engine key: 0x08, N of the buckets as one byte, the partition as two bytes big-endian. These bytes may not change.
 */

import type { KeyPartition } from '../../core/cluster-map/voting-stores.ts';
import { type PartitionId, partitionId } from '../../core/identity.ts';
import { PartitionTable } from '../../core/layout/partition-table.ts';
import { noPromise, type PartitionPromise } from '../../core/linearizable/partition-promise.ts';
import { decodePromise, encodePromise } from '../../core/linearizable/partition-promise-codec.ts';
import type { StorageEngine } from '../engine.ts';
import { type Crc32, openValue, sealValue } from '../value-envelope.ts';
import { linearizableFormat } from './identity-format.ts';
import type { StoreDependencies } from './store-dependencies.ts';

interface Held {
  promise: PartitionPromise;
  /** Of the last write. `undefined`: it is already on stable storage. */
  storing: Promise<void> | undefined;
}

const prefix = 0x08;
const range = { from: Uint8Array.of(prefix), to: Uint8Array.of(prefix + 1) };

/**
 * Whether a promise fails its checksum. Then the store has forgotten what it promised, and must not vote under its replica id any
 * more. Rejects with EngineError.
 */
export async function hasForgottenPromises(engine: StorageEngine, crc32: Crc32): Promise<boolean> {
  for await (const [key, value] of engine.entries(range))
    if (openValue(crc32, key, value) === undefined) return true;
  return false;
}

/**
 * Reads all promises. Damaged ones are removed, because the store has a new replica id by then. `format`: that of the store.
 * Below the format of linearizable keys there are no promises. Rejects with EngineError.
 */
export async function openPromiseStore(
  deps: Required<Omit<StoreDependencies, 'env'>>,
  format: number,
): Promise<PromiseStore> {
  const held = new PartitionTable<Held>();
  if (format < linearizableFormat) return new PromiseStore(deps, held);
  for await (const [key, value] of deps.engine.entries(range)) {
    const payload = openValue(deps.crc32, key, value);
    if (payload === undefined) await deps.commit.write({ kind: 'delete', key }, { sync: true });
    else held.set(placeAt(key), { promise: decodePromise(payload), storing: undefined });
  }
  return new PromiseStore(deps, held);
}

export class PromiseStore {
  readonly #deps: Required<Omit<StoreDependencies, 'env'>>;
  readonly #held: PartitionTable<Held>;

  /** Use `openPromiseStore`. */
  constructor(deps: Required<Omit<StoreDependencies, 'env'>>, held: PartitionTable<Held>) {
    this.#deps = deps;
    this.#held = held;
  }

  /** The newest promise, even if it is still being stored. */
  get(place: KeyPartition): PartitionPromise {
    return this.#held.get(place)?.promise ?? noPromise;
  }

  /** The highest ballot that this store has promised in any partition. */
  get highestRound(): number {
    let highest = 0;
    for (const { promise } of this.#held.values()) highest = Math.max(highest, promise.round);
    return highest;
  }

  /** Resolves when the newest promise is on stable storage. `undefined`: it already is. Rejects with EngineError. */
  storing(place: KeyPartition): Promise<void> | undefined {
    return this.#held.get(place)?.storing;
  }

  /** Replaces the promise of the partition. Resolves when it is on stable storage. Rejects with EngineError. */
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
      // A failed store refuses everything from then on.
      () => undefined,
    );
    return storing;
  }

  /** Forgets the promises of a partition that this node no longer owns. Rejects with EngineError. */
  async remove(place: KeyPartition): Promise<void> {
    if (!this.#held.delete(place)) return;
    await this.#deps.commit.write({ kind: 'delete', key: engineKeyOf(place) }, { sync: true });
  }

  /** The partitions with a promise, for buckets with this N. */
  partitionsOf(replication: number): readonly PartitionId[] {
    return this.#held.partitionsOf(replication);
  }
}

function engineKeyOf({ replication, partition }: KeyPartition): Uint8Array {
  return Uint8Array.of(prefix, replication, partition >> 8, partition & 0xff);
}

function placeAt(key: Uint8Array): KeyPartition {
  const [, replication = 0, high = 0, low = 0] = key;
  return { replication, partition: partitionId(high * 256 + low) };
}
