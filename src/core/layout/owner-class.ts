/**
 * Buckets whose keys have the same replicas form a class. Replica sets, Merkle trees and anti-entropy are tracked per class. A
 * bucket's class is normally its replication factor. While that factor is changing, the class encodes both the old and the new
 * factor. A bucket keeps that class through all phases of the change, unless the change is aborted, so its Merkle trees don't need
 * rebuilding between phases. Classes are stored and sent to peers, so this encoding must not change.
 *
 * In a cluster with regions, a class is an arbitrary number that is stored with each bucket
 * (`region-classes.ts`).
 */

import { assert } from '../assert.ts';
import type { Arrangement, ChangeStep, ClusterMap } from '../cluster-map/cluster-map.ts';
import type { Bucket } from './bucket.ts';
import { machineCount } from './machines.ts';
import type { Replication } from './regions.ts';

/** Identifies the buckets whose keys have the same replicas. It's not a replication factor: use `copiesOf` to get one. */
export type OwnerClass = number & { readonly brand: 'OwnerClass' };

/** Returns the class of a bucket whose replication factor isn't changing. Linearizable buckets always have such a class. */
export function stableOwnerClass(replication: number): OwnerClass {
  return replication as OwnerClass;
}

/** Returns a bucket's class, ignoring any change of its replication factor that is in progress. */
export function stableClassOf(bucket: Pick<Bucket, 'replication' | 'ownerClass'>): OwnerClass {
  return (bucket.ownerClass ?? bucket.replication) as OwnerClass;
}

/**
 * Returns the owner class that status reports describe. In a cluster without regions, this is the class of
 * the default replication factor. In a cluster with regions, it is the class of the `default` bucket.
 */
export function defaultClassOf(replication: number, buckets: ReadonlyMap<string, Bucket>): OwnerClass {
  return stableClassOf({ replication, ownerClass: buckets.get('default')?.ownerClass });
}

export const copiesMax = 15;

/** The lowest class that is created in a cluster with regions. Lower classes date from before the cluster had regions. */
export const firstRegionClass = 256;

/** A class's two replication factors during a change. `present` is the old factor until the cleanup phase, and then the new one. */
export interface ClassCopies {
  readonly present: number;
  readonly other: number;
}

export function ownerClass({ present, other }: ClassCopies, step: ChangeStep | undefined): OwnerClass {
  assert(Math.max(present, other) <= copiesMax, `a key has at most ${copiesMax} copies`);
  if (present === other) return stableOwnerClass(present);
  const [before, after] = step === 'cleanup' ? [other, present] : [present, other];
  return (before + (copiesMax + 1) * after) as OwnerClass;
}

export function copiesOf(ownerClass: OwnerClass, step: ChangeStep | undefined): ClassCopies {
  const before = ownerClass % (copiesMax + 1);
  const after = Math.floor(ownerClass / (copiesMax + 1)) || before;
  return step === 'cleanup' ? { present: after, other: before } : { present: before, other: after };
}

export function ownerClasses({
  present,
  change,
}: Pick<ClusterMap, 'present' | 'change'>): ReadonlyMap<string, OwnerClass> {
  const others = new Map(change?.other.buckets.map(({ name, replication }) => [name, replication]));
  return new Map(
    present.buckets.map(({ name, replication, ownerClass: named }) => {
      if (named !== undefined) return [name, named as OwnerClass];
      const other = others.get(name) ?? replication;
      return [name, ownerClass({ present: replication, other }, change?.step)];
    }),
  );
}

/** Returns how a class is replicated in the map's two arrangements. If no change is in progress, both results are the same. */
export function replicationOfClass(
  { present, change }: Pick<ClusterMap, 'present' | 'change'>,
  ownerClass: OwnerClass,
): { readonly present: Replication; readonly other: Replication } {
  const other = change?.other ?? present;
  if (present.members[0]?.region === undefined) {
    const copies = copiesOf(ownerClass, change?.step);
    // Cap the replication factor at the number of machines in the other arrangement. A cluster may have fewer members than the
    // default replication factor, as long as no bucket uses the default.
    const capped = Math.min(copies.other, machineCount(other.members));
    return { present: { replication: copies.present }, other: { replication: capped } };
  }
  const bucketIn = ({ buckets }: Arrangement): Bucket => {
    const bucket = buckets.find((each) => each.ownerClass === ownerClass);
    assert(bucket !== undefined, `a bucket has the owner class ${ownerClass}`);
    return bucket;
  };
  return { present: bucketIn(present), other: bucketIn(other) };
}
