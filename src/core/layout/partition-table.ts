/**
 * A map keyed by owner class and partition. Each linearizable write looks up an entry in several such tables, usually with a
 * CPU cache miss. The table uses arrays, because an array lookup touches one cache line and a Map lookup touches three.
 */

import type { KeyPartition } from '../cluster-map/voting-stores.ts';
import type { PartitionId } from '../identity.ts';
import type { OwnerClass } from './owner-class.ts';

export class PartitionTable<Value> {
  readonly #rows: (Value | undefined)[][] = [];

  get({ ownerClass, partition }: KeyPartition): Value | undefined {
    return this.#rows[ownerClass]?.[partition];
  }

  set({ ownerClass, partition }: KeyPartition, value: Value): void {
    while (this.#rows.length <= ownerClass) this.#rows.push([]);
    const row = this.#rows[ownerClass] as (Value | undefined)[];
    // Fill the gap first, because V8 turns an array with a large gap into a hash table.
    while (row.length <= partition) row.push(undefined);
    row[partition] = value;
  }

  delete(place: KeyPartition): boolean {
    const row = this.#rows[place.ownerClass];
    if (row?.[place.partition] === undefined) return false;
    row[place.partition] = undefined;
    return true;
  }

  /** Returns the partitions that have a value, in ascending order. */
  partitionsOf(ownerClass: OwnerClass): readonly PartitionId[] {
    const row = this.#rows[ownerClass] ?? [];
    return row.flatMap((value, partition) => (value === undefined ? [] : (partition as PartitionId)));
  }

  values(): readonly Value[] {
    return this.#rows.flatMap((row) => row.filter((value) => value !== undefined));
  }
}
