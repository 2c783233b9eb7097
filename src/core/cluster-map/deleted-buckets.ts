/**
 * The names of deleted buckets. A map takes the bucket away, and from then on no member serves it. The name is free only when each member has
 * dropped its records and its hints, or an old value could come back under a new bucket of that name.
 *
 * A store that comes back in an earlier state may still have the records. So the map remembers the deletion, and a node that takes it after a
 * map in which the name was not free drops them first.
 */

import type { NodeId } from '../identity.ts';
import { followedBy, type MapDraft, type MemberReport } from './change-steps.ts';
import { type ClusterMap, membersOf } from './cluster-map.ts';

/** The map in which names are free that were not. `undefined`: none is due. All reports must have been asked for under this very map. */
export function mapWithFreeNames(
  map: ClusterMap,
  reports: ReadonlyMap<NodeId, Pick<MemberReport, 'number' | 'droppedUpTo'>>,
): MapDraft | undefined {
  // Members that join or leave would also have to be waited for.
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

/** Whether there are names that are not free yet. */
export function hasNamesInUse({ deleted }: Pick<ClusterMap, 'deleted'>): boolean {
  return deleted?.some(({ isGone }) => !isGone) === true;
}

/** The buckets of which a store may hold deleted keys that `map` takes for gone. `before`: the map that it followed last. */
export function bucketsToForget(
  { deleted = [] }: Pick<ClusterMap, 'deleted'>,
  before: Pick<ClusterMap, 'deleted'> | undefined,
): readonly string[] {
  const isKnown = (name: string, by: number): boolean =>
    before?.deleted?.some((bucket) => bucket.name === name && bucket.by === by && bucket.isGone) === true;
  return deleted.filter(({ name, by, isGone }) => isGone && !isKnown(name, by)).map(({ name }) => name);
}
