/**
 * Set operations on sorted partition lists. They avoid Sets and sorting, because a node processes thousands of entries when it
 * adopts a cluster map and can't serve requests during that time.
 */

import type { PartitionId } from '../identity.ts';

/** Returns the union, or `a` itself if `b` adds nothing. */
export function inEither(a: readonly PartitionId[], b: readonly PartitionId[]): readonly PartitionId[] {
  const all: PartitionId[] = [];
  let i = 0;
  for (const partition of b) {
    while (i < a.length && (a[i] as PartitionId) < partition) all.push(a[i++] as PartitionId);
    if (a[i] === partition) i++;
    all.push(partition);
  }
  while (i < a.length) all.push(a[i++] as PartitionId);
  return all.length === a.length ? a : all;
}

export function inBoth(a: readonly PartitionId[], b: readonly PartitionId[]): readonly PartitionId[] {
  let i = 0;
  return b.filter((partition) => {
    while (i < a.length && (a[i] as PartitionId) < partition) i++;
    return a[i] === partition;
  });
}

export function inFirstOnly(a: readonly PartitionId[], b: readonly PartitionId[]): readonly PartitionId[] {
  let i = 0;
  return a.filter((partition) => {
    while (i < b.length && (b[i] as PartitionId) < partition) i++;
    return b[i] !== partition;
  });
}
