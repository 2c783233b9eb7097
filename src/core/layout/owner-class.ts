/**
 * Buckets whose keys have the same replicas form a class. Replica sets, Merkle trees and anti-entropy are tracked per class. A
 * bucket's class is normally its replication factor. While that factor is changing, the class encodes both the old and the new
 * factor. A bucket keeps that class through all phases of the change, unless the change is aborted, so its Merkle trees don't need
 * rebuilding between phases. Classes are sent to peers as one byte, so this encoding must not change.
 */

import { assert } from '../assert.ts';
import type { ChangeStep, ClusterMap } from '../cluster-map/cluster-map.ts';

/** Identifies the buckets whose keys have the same replicas. It's not a replication factor: use `copiesOf` to get one. */
export type OwnerClass = number & { readonly brand: 'OwnerClass' };

/** Returns the class of a bucket whose replication factor isn't changing. Linearizable buckets always have such a class. */
export function stableOwnerClass(replication: number): OwnerClass {
  return replication as OwnerClass;
}

export const copiesMax = 15;

/** A class's two replication factors during a change. `present` is the old factor until the cleanup phase, and then the new one. */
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

export function copiesOf(ownerClass: OwnerClass, step: ChangeStep | undefined): ClassCopies {
  const before = ownerClass % (copiesMax + 1);
  const after = Math.floor(ownerClass / (copiesMax + 1)) || before;
  return step === 'tidy' ? { present: after, other: before } : { present: before, other: after };
}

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
