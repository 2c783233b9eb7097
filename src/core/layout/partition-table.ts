/**
 * A value for each partition and number of copies. Each write of a linearizable key looks into several such tables, for a partition
 * that nobody has asked for lately. An array then touches one line of memory, and a Map three.
 */

import type { KeyPartition } from '../cluster-map/voting-stores.ts';
import type { PartitionId } from '../identity.ts';

export class PartitionTable<Value> {
  /** By number of copies, then by partition. */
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

  /** Whether it was there. */
  delete(place: KeyPartition): boolean {
    const row = this.#rows[place.replication];
    if (row?.[place.partition] === undefined) return false;
    row[place.partition] = undefined;
    return true;
  }

  /** The partitions with a value, ascending. */
  partitionsOf(replication: number): readonly PartitionId[] {
    const row = this.#rows[replication] ?? [];
    return row.flatMap((value, partition) => (value === undefined ? [] : (partition as PartitionId)));
  }

  values(): readonly Value[] {
    return this.#rows.flatMap((row) => row.filter((value) => value !== undefined));
  }
}
