/**
 * Maps records to Merkle trees. Buckets with the same owner class have the same replicas, so they share a tree. A partition's trees
 * are numbered in ascending order of owner class.
 *
 * A deleted bucket stays in its tree while its records are being dropped, so that each removal takes its own hash out of the tree.
 * The extra hashes can only make equal replicas look different, and key listings omit the bucket.
 */

import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';

export class BucketTrees {
  /** The owner class of each tree. */
  readonly ownerClasses: readonly OwnerClass[];
  /** The deleted buckets that are still in a tree. */
  readonly dropping: readonly string[];
  /** A snapshot of each bucket's owner class. */
  readonly #classOf: ReadonlyMap<string, OwnerClass>;
  readonly #treeOf: ReadonlyMap<number, number>;

  /** `deleted` has the last owner class of each bucket whose records are being dropped. */
  constructor(
    buckets: ReadonlyMap<string, OwnerClass>,
    deleted: ReadonlyMap<string, OwnerClass> = new Map(),
  ) {
    this.ownerClasses = [...new Set(buckets.values())].sort((a, b) => a - b);
    this.#treeOf = new Map(this.ownerClasses.map((ownerClass, tree) => [ownerClass, tree]));
    const dropping = [...deleted].filter(([, ownerClass]) => this.#treeOf.has(ownerClass));
    this.dropping = dropping.map(([name]) => name);
    this.#classOf = new Map([...dropping, ...buckets]);
  }

  /** Returns the tree of an owner class, or `undefined` if no bucket uses the class. */
  ofClass(ownerClass: number | undefined): number | undefined {
    return ownerClass === undefined ? undefined : this.#treeOf.get(ownerClass);
  }

  /** Returns the owner class of the tree that includes the bucket's records, or `undefined` if no tree does. */
  classOf(bucket: string): OwnerClass | undefined {
    return this.#classOf.get(bucket);
  }

  /** Returns the buckets whose records must be added to one of these trees or taken out of one, if they were hashed as in `before`. */
  movedSince(before: BucketTrees): readonly string[] {
    return [...new Set([...this.#classOf.keys(), ...before.#classOf.keys()])].filter(
      (name) => this.ofClass(this.classOf(name)) !== this.ofClass(before.classOf(name)),
    );
  }

  /** Returns the tree that includes a record, or `undefined` if no tree does. */
  ofRecord(recordKey: Uint8Array): number | undefined {
    return this.ofClass(this.#classOf.get(bucketNameOf(recordKey)));
  }
}
