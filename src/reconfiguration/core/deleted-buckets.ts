/**
 * A deleted bucket's name stays reserved until every member has dropped the bucket's records and hints. Otherwise, old values could
 * reappear in a new bucket with the same name.
 *
 * A store that is restored from a backup may still have the records, so the map remembers the deletion. When a node receives a map,
 * it checks which names were released since its previous map, and drops those buckets' records before adopting the new map.
 */

import { type ClusterMap, membersOf } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../core/identity.ts';
import { followedBy, type MapDraft, type MemberReport } from './change-steps.ts';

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
  const deleted = map.deleted?.map((bucket) =>
    bucket.by <= droppedByAll ? { ...bucket, isGone: true } : bucket,
  );
  return deleted?.some(({ isGone }, at) => isGone !== map.deleted?.[at]?.isGone) === true
    ? followedBy(map, { deleted })
    : undefined;
}

/** Returns true if the name of any deleted bucket is still reserved. */
export function hasNamesInUse({ deleted }: Pick<ClusterMap, 'deleted'>): boolean {
  return deleted?.some(({ isGone }) => !isGone) === true;
}

/**
 * Returns the names of deleted buckets that have been released for reuse since `before`, the store's previous
 * map. The store may still hold keys from those buckets.
 */
export function bucketsToForget(
  { deleted = [] }: Pick<ClusterMap, 'deleted'>,
  before: Pick<ClusterMap, 'deleted'> | undefined,
): readonly string[] {
  const isKnown = (name: string, by: number): boolean =>
    before?.deleted?.some((bucket) => bucket.name === name && bucket.by === by && bucket.isGone) === true;
  return deleted.filter(({ name, by, isGone }) => isGone && !isKnown(name, by)).map(({ name }) => name);
}
