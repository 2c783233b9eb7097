/** Decides what one acceptor's request history (`request-history.ts`) proves about another acceptor's record of the same key. */

import { newestRequestStamp } from './applied-requests.ts';
import type { LinearizableRecord } from './linearizable-record.ts';
import { type HistoryEntry, type HistoryGap, historyChange, isPastGaps, reaches } from './request-history.ts';
import { roundOf } from './stamp.ts';

export interface HistoryOffer {
  /** The versions that the source doesn't cover. */
  readonly gaps: readonly HistoryGap[];
  /** The requests that have left the receiver's record, but are still in the source's. */
  readonly evicted: readonly HistoryEntry[];
  /** Converts an entry of the source to one for the receiver. `keptAt` is set only if the receiver's record builds on it. */
  readonly convert: (entry: HistoryEntry) => HistoryEntry;
}

/** `recorded` are the gaps that the source had while it held the record `source`. */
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

/** Returns the highest version number that a copy has to cover, or 0 if no gap can make a prompt retry fail. */
export function copyBound(gaps: readonly HistoryGap[], { forgotten }: LinearizableRecord): number {
  const isNeeded = gaps.some(({ after, upTo, isExpired }) => !isExpired && after < Math.min(upTo, forgotten));
  return isNeeded ? Math.min(forgotten, Math.max(...gaps.map(({ upTo }) => upTo))) : 0;
}
