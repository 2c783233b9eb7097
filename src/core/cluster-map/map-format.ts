/**
 * The storage format of a store that holds a cluster map. Releases that would serve by the map in another way than it is meant cannot read
 * the format, so they refuse the data directory, and nobody talks to them.
 *
 * Format 2: there is a map. Format 3: a map has given a bucket another number of copies, or deleted one. Format 6: there is, or was, a
 * linearizable bucket. Then the store also has records and promises that earlier releases don't know. Format 7: a map says who may do what, and
 * earlier releases would let everybody do everything.
 */

import { copiesMax, ownerClasses } from '../layout/owner-class.ts';
import type { ClusterMap } from './cluster-map.ts';
import { hasLinearizableBuckets } from './voting-stores.ts';

export function formatOfMap(
  map: Pick<ClusterMap, 'present' | 'change' | 'deleted' | 'voters' | 'access'>,
): 2 | 3 | 6 | 7 {
  if (map.access !== undefined) return 7;
  if (map.voters !== undefined || hasLinearizableBuckets(map)) return 6;
  const isCopied = [...ownerClasses(map).values()].some((ownerClass) => ownerClass > copiesMax);
  return isCopied || map.deleted !== undefined ? 3 : 2;
}
