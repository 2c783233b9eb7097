/**
 * Maps records to Merkle trees. Buckets with the same owner class have the same replicas, so they share a tree. A partition's trees
 * are numbered in ascending order of owner class.
 */

import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import type { Hash64 } from '../../core/layout/token.ts';

export class BucketTrees {
  /** The owner class of each tree. */
  readonly ownerClasses: readonly OwnerClass[];
  /** An 8-byte digest of the mapping from buckets to trees. Trees that were saved with a different digest are ignored. */
  readonly rules: Uint8Array;
  /** A snapshot of each bucket's owner class. */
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

  /** Returns the tree of an owner class, or `undefined` if no bucket uses the class. */
  ofClass(ownerClass: number): number | undefined {
    return this.#treeOf.get(ownerClass);
  }

  /** Returns the buckets that `others` maps to a different tree, or that appear in only one of the two mappings. */
  differingFrom(others: BucketTrees): readonly string[] {
    const names = new Set([...this.#classOf.keys(), ...others.#classOf.keys()]);
    return [...names].filter((name) => this.#classOf.get(name) !== others.#classOf.get(name));
  }

  /** Returns the tree of a record, or `undefined` if its bucket was deleted. */
  ofRecord(recordKey: Uint8Array): number | undefined {
    const ownerClass = this.#classOf.get(bucketNameOf(recordKey));
    return ownerClass === undefined ? undefined : this.#treeOf.get(ownerClass);
  }
}
