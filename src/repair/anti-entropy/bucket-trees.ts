/**
 * Finds the tree to which a record belongs. Buckets with the same replication have the same homes, so they share a tree. The
 * trees of a partition are numbered by their replication, ascending.
 */

import type { Bucket } from '../../core/layout/bucket.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import type { Hash64 } from '../../core/layout/token.ts';

/** The trees that a set of buckets needs. */
export class BucketTrees {
  /** The different N of the buckets, ascending: one tree each. */
  readonly replications: readonly number[];
  /** Eight bytes that change when a record might belong to another tree. Stored trees with other rules are not used. */
  readonly rules: Uint8Array;
  /** N for each bucket at the time when these trees were made. */
  readonly #replicationOf: ReadonlyMap<string, number>;
  readonly #treeOf: ReadonlyMap<number, number>;

  constructor(buckets: ReadonlyMap<string, Pick<Bucket, 'replication'>>, hash64: Hash64) {
    this.#replicationOf = new Map([...buckets].map(([name, { replication }]) => [name, replication]));
    this.replications = [...new Set(this.#replicationOf.values())].sort((a, b) => a - b);
    this.#treeOf = new Map(this.replications.map((replication, tree) => [replication, tree]));
    const sorted = [...this.#replicationOf].map(([name, replication]) => `${name} ${replication}\n`).sort();
    const { high, low } = hash64(new TextEncoder().encode(sorted.join('')));
    this.rules = new Uint8Array(8);
    const view = new DataView(this.rules.buffer);
    view.setUint32(0, high);
    view.setUint32(4, low);
  }

  /** The tree of a replication; `undefined` if no bucket has it. */
  ofReplication(replication: number): number | undefined {
    return this.#treeOf.get(replication);
  }

  /** The buckets whose records belong to different trees in the two, or to no tree in one of them. */
  differingFrom(others: BucketTrees): readonly string[] {
    const names = new Set([...this.#replicationOf.keys(), ...others.#replicationOf.keys()]);
    return [...names].filter((name) => this.#replicationOf.get(name) !== others.#replicationOf.get(name));
  }

  /** The tree of a record. `undefined`: its bucket no longer exists. */
  ofRecord(recordKey: Uint8Array): number | undefined {
    const replication = this.#replicationOf.get(bucketNameOf(recordKey));
    return replication === undefined ? undefined : this.#treeOf.get(replication);
  }
}
