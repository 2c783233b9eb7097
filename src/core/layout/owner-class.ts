/**
 * Buckets whose keys have the same owners are of one class: owners, Merkle trees and comparisons are kept by class, and not by bucket. The
 * class of a bucket with N copies is the number N. While a change gives a bucket another N, it has a class of its own, with the numbers
 * before and after the change in it. Unless the change is taken back, it keeps that class in all steps, so that its trees need not be read
 * again. Peers name classes to each other in one byte, so these numbers may not change.
 */

import { assert } from '../assert.ts';
import type { ChangeStep, ClusterMap } from '../cluster-map/cluster-map.ts';

/** Identifies the buckets whose keys have the same replicas. It's not a replication factor: use `copiesOf` to get one. */
export type OwnerClass = number & { readonly brand: 'OwnerClass' };

/** The class of buckets whose replication factor isn't changing. That of a linearizable bucket never changes. */
export function stableOwnerClass(replication: number): OwnerClass {
  return replication as OwnerClass;
}

/** Copies that a key can have. */
export const copiesMax = 15;

/** How many copies the keys of a class have by the present arrangement, and by the other one of a change. */
export interface ClassCopies {
  readonly present: number;
  readonly other: number;
}

export function ownerClass({ present, other }: ClassCopies, step: ChangeStep | undefined): OwnerClass {
  assert(Math.max(present, other) <= copiesMax, `a key has at most ${copiesMax} copies`);
  if (present === other) return stableOwnerClass(present);
  const [before, after] = step === 'tidy' ? [other, present] : [present, other];
  return (before + (copiesMax + 1) * after) as OwnerClass;
}

export function copiesOf(ownerClass: number, step: ChangeStep | undefined): ClassCopies {
  const before = ownerClass % (copiesMax + 1);
  const after = Math.floor(ownerClass / (copiesMax + 1)) || before;
  return step === 'tidy' ? { present: after, other: before } : { present: before, other: after };
}

/** The class of each bucket that there is now. */
export function ownerClasses({
  present,
  change,
}: Pick<ClusterMap, 'present' | 'change'>): ReadonlyMap<string, OwnerClass> {
  const others = new Map(change?.other.buckets.map(({ name, replication }) => [name, replication]));
  return new Map(
    present.buckets.map(({ name, replication }) => {
      const other = others.get(name) ?? replication;
      return [name, ownerClass({ present: replication, other }, change?.step)];
    }),
  );
}
