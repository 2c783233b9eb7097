/**
 * Finds the tree to which a record belongs. Buckets with the same owner class have the same homes, so they share a tree. The
 * trees of a partition are numbered by their owner class, ascending.
 */

import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import type { Hash64 } from '../../core/layout/token.ts';

/** The trees that a set of buckets needs. */
export class BucketTrees {
  /** The owner classes of the buckets, ascending: one tree each. */
  readonly ownerClasses: readonly OwnerClass[];
  /** Eight bytes that change when a record might belong to another tree. Stored trees with other rules are not used. */
  readonly rules: Uint8Array;
  /** The class of each bucket at the time when these trees were made. */
  readonly #classOf: ReadonlyMap<string, OwnerClass>;
  readonly #treeOf: ReadonlyMap<number, number>;

  constructor(buckets: ReadonlyMap<string, OwnerClass>, hash64: Hash64) {
    this.#classOf = new Map(buckets);
    this.ownerClasses = [...new Set(this.#classOf.values())].sort((a, b) => a - b);
    this.#treeOf = new Map(this.ownerClasses.map((ownerClass, tree) => [ownerClass, tree]));
    const sorted = [...this.#classOf].map(([name, ownerClass]) => `${name} ${ownerClass}\n`).sort();
    const { high, low } = hash64(new TextEncoder().encode(sorted.join('')));
    this.rules = new Uint8Array(8);
    const view = new DataView(this.rules.buffer);
    view.setUint32(0, high);
    view.setUint32(4, low);
  }

  /** The tree of an owner class; `undefined` if no bucket has it. */
  ofClass(ownerClass: number): number | undefined {
    return this.#treeOf.get(ownerClass);
  }

  /** The buckets whose records belong to different trees in the two, or to no tree in one of them. */
  differingFrom(others: BucketTrees): readonly string[] {
    const names = new Set([...this.#classOf.keys(), ...others.#classOf.keys()]);
    return [...names].filter((name) => this.#classOf.get(name) !== others.#classOf.get(name));
  }

  /** The tree of a record. `undefined`: its bucket no longer exists. */
  ofRecord(recordKey: Uint8Array): number | undefined {
    const ownerClass = this.#classOf.get(bucketNameOf(recordKey));
    return ownerClass === undefined ? undefined : this.#treeOf.get(ownerClass);
  }
}
