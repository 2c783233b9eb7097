/**
 * Assigns owner classes in a cluster with regions, where the class is stored with each bucket. A bucket has
 * the same class in both arrangements of a change. Within one arrangement, all buckets of a class have the
 * same replicas.
 *
 * Paxos promises are stored per class, so a linearizable bucket never changes its class. A class number is never reused, because a
 * member may still hold the promises or the anti-entropy history of the old class.
 */

import type { Bucket } from './bucket.ts';
import { firstRegionClass } from './owner-class.ts';
import { replicationText } from './regions.ts';

/**
 * Returns the highest class of the buckets, or `before` if that is higher. New classes get the numbers above
 * this value.
 */
export function lastClassOf(buckets: readonly Bucket[], before: number = firstRegionClass - 1): number {
  return Math.max(before, ...buckets.map(({ ownerClass = 0 }) => ownerClass));
}

/**
 * Returns the class for a new bucket. `arrangements` holds the buckets of each arrangement that the bucket is
 * added to. The bucket joins an existing class only if that class has the same copies as the bucket in every
 * arrangement. Linearizable buckets get classes of their own, so that changing an ordinary bucket never
 * affects them.
 */
export function classForNewBucket(
  bucket: Bucket,
  arrangements: readonly (readonly Bucket[])[],
  lastClass: number,
): number {
  const buckets = arrangements.flat();
  const isAlike = (other: Bucket): boolean =>
    replicationText(other) === replicationText(bucket) && isLinearizable(other) === isLinearizable(bucket);
  const shared = buckets.find(
    (other) =>
      isAlike(other) && buckets.every((each) => each.ownerClass !== other.ownerClass || isAlike(each)),
  );
  return shared?.ownerClass ?? lastClass + 1;
}

/** Assigns classes to the buckets of a new cluster. */
export function withFirstClasses(buckets: readonly Bucket[]): readonly Bucket[] {
  const assigned: Bucket[] = [];
  for (const bucket of buckets) {
    assigned.push({ ...bucket, ownerClass: classForNewBucket(bucket, [assigned], lastClassOf(assigned)) });
  }
  return assigned;
}

export type SplitClasses =
  | { readonly kind: 'split'; readonly present: readonly Bucket[]; readonly next: readonly Bucket[] }
  /** These linearizable buckets share a class, so they must get the same copies and leader region. */
  | { readonly kind: 'inseparable'; readonly buckets: readonly string[] };

/**
 * Splits each class whose buckets get different copies in `next`. Both lists must contain the same buckets,
 * each with its current class.
 *
 * One part of a split class keeps the class's number and Merkle trees. The part with the linearizable buckets
 * has priority, followed by the part whose copies don't change, and then the first part.
 */
export function splitClasses(
  present: readonly Bucket[],
  next: readonly Bucket[],
  lastClass: number,
): SplitClasses {
  const before = new Map(present.map((bucket) => [bucket.name, replicationText(bucket)]));
  const moved = new Map<string, number>();
  let unused = lastClass + 1;
  for (const buckets of Map.groupBy(next, ({ ownerClass }) => ownerClass).values()) {
    const parts = [...Map.groupBy(buckets, replicationText).values()];
    const linearizable = parts.filter((part) => part.some(isLinearizable));
    if (linearizable.length > 1) {
      return { kind: 'inseparable', buckets: buckets.filter(isLinearizable).map(({ name }) => name) };
    }
    const unchanged = parts.find((part) =>
      part.some((each) => before.get(each.name) === replicationText(each)),
    );
    const keeper = linearizable[0] ?? unchanged ?? parts[0];
    for (const part of parts.filter((each) => each !== keeper)) {
      for (const { name } of part) moved.set(name, unused);
      unused++;
    }
  }
  const reassigned = (bucket: Bucket): Bucket =>
    moved.has(bucket.name) ? { ...bucket, ownerClass: moved.get(bucket.name) } : bucket;
  return { kind: 'split', present: present.map(reassigned), next: next.map(reassigned) };
}

function isLinearizable({ conflictPolicy }: Bucket): boolean {
  return conflictPolicy === 'linearizable';
}
