/**
 * Decides what can be copied from one acceptor's request history (`request-history.ts`) to another's. The
 * source and the receiver may hold different records for the key.
 */

import { roundOf } from '../../core/cluster-map/stamp.ts';
import { newestRequestStamp } from '../../core/linearizable/applied-requests.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import {
  type HistoryEntry,
  type HistoryGap,
  historyChange,
  isPastGaps,
  reaches,
} from '../../core/linearizable/request-history.ts';

export interface HistoryOffer {
  /** The ranges of version numbers that the source's history doesn't cover. */
  readonly gaps: readonly HistoryGap[];
  /**
   * The requests that were evicted from the receiver's record but are still listed in the source's record.
   */
  readonly evicted: readonly HistoryEntry[];
  /**
   * Converts one of the source's history entries for use by the receiver. The result has `keptAt` only if the
   * receiver's record is known to descend from the entry's write.
   */
  readonly convert: (entry: HistoryEntry) => HistoryEntry;
}

/**
 * Returns the history that the source can offer to the receiver. `recorded` lists the gaps that the source's
 * history had while it held the record `source`.
 */
export function offerHistory(
  source: LinearizableRecord,
  recorded: readonly HistoryGap[],
  receiver: LinearizableRecord,
  requestsMax: number,
): HistoryOffer {
  const { evicted, gap } = historyChange(source, receiver, requestsMax);
  const gaps = gap === undefined ? recorded : [...recorded, gap];
  const newest = newestRequestStamp(receiver.requests) ?? receiver.forgotten;
  const isSameChain = roundOf(source.stamp) === roundOf(receiver.stamp) || reaches(source, newest);
  const convert = (entry: HistoryEntry): HistoryEntry => ({
    ...entry,
    keptAt: entry.stamp > 0 && isPastGaps(entry, isSameChain ? recorded : gaps) ? newest : undefined,
  });
  return { gaps, evicted: evicted.map(convert), convert };
}

/**
 * Returns the highest version number for which history must be copied. Returns 0 if no gap could cause a
 * retry to fail within the retry window.
 */
export function copyBound(gaps: readonly HistoryGap[], { forgotten }: LinearizableRecord): number {
  const isNeeded = gaps.some(({ after, upTo, isExpired }) => !isExpired && after < Math.min(upTo, forgotten));
  return isNeeded ? Math.min(forgotten, Math.max(...gaps.map(({ upTo }) => upTo))) : 0;
}
