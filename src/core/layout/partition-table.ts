/**
 * A map keyed by replication factor and partition. Each linearizable write looks up an entry in several such tables, usually with a
 * CPU cache miss. The table uses arrays, because an array lookup touches one cache line and a Map lookup touches three.
 */

import type { KeyPartition } from '../cluster-map/voting-stores.ts';
import type { PartitionId } from '../identity.ts';

export class PartitionTable<Value> {
  readonly #rows: (Value | undefined)[][] = [];

  get({ replication, partition }: KeyPartition): Value | undefined {
    return this.#rows[replication]?.[partition];
  }

  set({ replication, partition }: KeyPartition, value: Value): void {
    while (this.#rows.length <= replication) this.#rows.push([]);
    const row = this.#rows[replication] as (Value | undefined)[];
    // V8 turns an array with a large gap into a hash table.
    while (row.length <= partition) row.push(undefined);
    row[partition] = value;
  }

  delete(place: KeyPartition): boolean {
    const row = this.#rows[place.replication];
    if (row?.[place.partition] === undefined) return false;
    row[place.partition] = undefined;
    return true;
  }

  /** Returns the partitions that have a value, in ascending order. */
  partitionsOf(replication: number): readonly PartitionId[] {
    const row = this.#rows[replication] ?? [];
    return row.flatMap((value, partition) => (value === undefined ? [] : (partition as PartitionId)));
  }

  values(): readonly Value[] {
    return this.#rows.flatMap((row) => row.filter((value) => value !== undefined));
  }
}
