/**
 * A deleted bucket's name stays reserved until every member has dropped the bucket's records and hints. Otherwise, old values could
 * reappear in a new bucket with the same name.
 *
 * A store that is restored from a backup may still have the records, so the map remembers the deletion. When a node receives a map,
 * it checks which names were released since its previous map, and drops those buckets' records before adopting the new map.
 *
 * The map can't remember every name, so it forgets old deletions of names that aren't in use. A store that missed one still has
 * the bucket in its own map. It drops the records because the new map lacks the bucket, or because the name is in use again and is
 * then listed as deleted once more (`deletedWithNew`).
 */

import { type ClusterMap, type DeletedBucket, membersOf } from '../../core/cluster-map/cluster-map.ts';
import type { Deletions } from '../../core/cluster-map/released-buckets.ts';
import type { NodeId } from '../../core/identity.ts';
import { followedBy, type MapDraft, type MemberReport } from './change-steps.ts';

/** How many unused names the map remembers. */
export const unusedNamesMax = 100;

/**
 * Returns a map that releases the names of deleted buckets, or `undefined` if no name can be released yet. The caller must have
 * requested all the reports while `map` was its current map.
 */
export function mapWithFreeNames(
  map: ClusterMap,
  reports: ReadonlyMap<NodeId, Pick<MemberReport, 'number' | 'droppedUpTo'>>,
): MapDraft | undefined {
  // Wait for the change to end, because joining and leaving members would also have to report.
  if (map.change !== undefined) return undefined;
  let droppedByAll = map.number;
  for (const { id } of membersOf(map)) {
    const report = reports.get(id);
    if (report?.number !== map.number) return undefined;
    droppedByAll = Math.min(droppedByAll, report.droppedUpTo);
  }
  const { deleted = [] } = map;
  const isDue = ({ by, isGone }: DeletedBucket): boolean => !isGone && by <= droppedByAll;
  if (!deleted.some(isDue)) return undefined;
  const inUse = new Set(map.present.buckets.map(({ name }) => name));
  const unused = deleted.filter(({ name, isGone }) => isGone && !inUse.has(name));
  const forgotten = new Set(unused.slice(0, -unusedNamesMax));
  let { forgottenUpTo = 0 } = map;
  for (const { by } of forgotten) forgottenUpTo = Math.max(forgottenUpTo, by);
  return followedBy(map, {
    deleted: deleted
      .filter((bucket) => !forgotten.has(bucket))
      .map((bucket) => (isDue(bucket) ? { ...bucket, isGone: true } : bucket)),
    ...(forgottenUpTo > 0 && { forgottenUpTo }),
  });
}

/** Returns the deletions for a map that creates this bucket. Any name may have been forgotten, so it counts as deleted. */
export function deletedWithNew({ deleted = [], forgottenUpTo }: Deletions, name: string): Deletions {
  if (forgottenUpTo === undefined || deleted.some((bucket) => bucket.name === name)) return {};
  return { deleted: [...deleted, { name, by: forgottenUpTo, isGone: true }] };
}

/** Returns true if the name of any deleted bucket is still reserved. */
export function hasNamesInUse({ deleted }: Pick<ClusterMap, 'deleted'>): boolean {
  return deleted?.some(({ isGone }) => !isGone) === true;
}
