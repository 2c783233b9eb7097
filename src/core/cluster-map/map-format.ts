/**
 * Returns the storage format that a map requires. Releases that would misinterpret the map can't read this format, so they reject
 * the data directory and peers don't connect to them.
 * - 2: any stored map.
 * - 3: a bucket's replication factor was changed, or a bucket was deleted.
 * - 6: a linearizable bucket exists or once existed, so the store has records and promises that earlier releases can't read.
 * - 7: the map has an access policy, which earlier releases would not enforce.
 * - 10: the members have regions. Earlier releases would ignore them, and place keys on other replicas.
 */

import { copiesMax, ownerClasses } from '../layout/owner-class.ts';
import { type ClusterMap, hasRegions } from './cluster-map.ts';
import { hasLinearizableBuckets } from './voting-stores.ts';

export const regionsFormat = 10;

export function formatOfMap(
  map: Pick<ClusterMap, 'present' | 'change' | 'deleted' | 'voters' | 'access'>,
): 2 | 3 | 6 | 7 | 10 {
  if (hasRegions(map)) return regionsFormat;
  if (map.access !== undefined) return 7;
  if (map.voters !== undefined || hasLinearizableBuckets(map)) return 6;
  const isCopied = [...ownerClasses(map).values()].some((ownerClass) => ownerClass > copiesMax);
  return isCopied || map.deleted !== undefined ? 3 : 2;
}
