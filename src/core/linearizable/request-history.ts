/**
 * Recognizes a retry whose request has been evicted from the key's record (`applied-requests.ts`).
 *
 * Each acceptor keeps a history of the requests that were evicted from its record. If an acceptor misses many
 * versions of a key, for example while it is down, it records a gap instead. A request counts as new only if
 * both of these conditions hold:
 * - No history contains the request.
 * - Every version of the key is covered by at least one acceptor's history.
 */

import { roundOf } from '../cluster-map/stamp.ts';
import { matchesSum } from '../request-sum.ts';
import {
  type AppliedRequest,
  hasEarlierRequests,
  hasRequestAt,
  newestRequestStamp,
  type RequestFingerprint,
  requestsUpTo,
  requestWithId,
  type SeenRequest,
} from './applied-requests.ts';
import type { LinearizableRecord } from './linearizable-record.ts';

/**
 * A request is never applied twice within this time after its first attempt. Acceptors measure the window in
 * running time. The window must be finite, because a retry doesn't state its age. If gaps never expired, one
 * gap would block all future retries on its key.
 */
export const retryWindowMs = 600_000;

/**
 * A gap in an acceptor's history. A gap has two consequences:
 * - The history may lack requests with version numbers in the range (`after`, `upTo`]. This range can be
 *   empty.
 * - Entries with version numbers up to `upTo` are unreliable, because their writes may have been discarded
 *   before they were committed.
 */
export interface HistoryGap {
  readonly after: number;
  readonly upTo: number;
  /** True if the gap is older than the retry window. */
  readonly isExpired: boolean;
}

export interface HistoryEntry extends AppliedRequest {
  /**
   * Set only for a copied entry. This is the version number of a later request that is known to descend from
   * this entry's write. Gaps that end before that version number don't make the entry unreliable.
   */
  readonly keptAt?: number | undefined;
}

/** The result of looking up a request ID in one acceptor's history of a key. */
export interface HistoryLookup {
  readonly found: Omit<HistoryEntry, 'id'> | undefined;
  readonly gaps: readonly HistoryGap[];
}

/** The local store's view of one key, including queued writes. */
export interface OwnHistory {
  /** Returns true if the local record or history contains the request ID. This is cheaper than `show`. */
  has(id: Uint8Array): boolean;
  show(id: Uint8Array): ShownHistory;
}

/** The result of a history lookup, and the record that the acceptor held at the time of the lookup. */
export interface ShownHistory {
  readonly record: LinearizableRecord | undefined;
  /** An acceptor that shows no history rules out no request. */
  readonly history?: HistoryLookup | undefined;
}

export interface HistoryChange {
  readonly evicted: readonly AppliedRequest[];
  readonly gap: HistoryGap | undefined;
}

export type RecalledRequest =
  | SeenRequest
  /**
   * The request was not applied within the retry window. It may have been applied earlier, because all the
   * histories share an expired gap.
   */
  | { readonly kind: 'unseen-recently' }
  | { readonly kind: 'unknown' };

/** The lookup result for a history that can't be read. Its gap covers every version. */
export const unreadableHistory: HistoryLookup = {
  found: undefined,
  gaps: [gapOf(0, Number.MAX_SAFE_INTEGER)],
};

/** Returns what an acceptor adds to its history when it replaces a record. `after` is undefined if a tombstone is collected. */
export function historyChange(
  before: LinearizableRecord | 'corrupt' | undefined,
  after: LinearizableRecord | undefined,
  requestsMax: number,
): HistoryChange {
  if (before === 'corrupt') return { evicted: [], gap: after && gapOf(0, after.stamp) };
  if (before === undefined) {
    // Without earlier requests, `forgotten` is just the partition's revision floor.
    const hasGap = after !== undefined && hasEarlierRequests(after.requests, requestsMax);
    return { evicted: [], gap: hasGap ? gapOf(0, after.forgotten) : undefined };
  }
  if (after === undefined) return { evicted: requestsUpTo(before.requests, before.stamp), gap: undefined };
  const newest = newestRequestStamp(before.requests) ?? before.forgotten;
  // `forgotten` moves backward if a new leader discards uncommitted writes.
  if (!reaches(before, after.forgotten) && !reaches(after, before.forgotten)) {
    // Start the gap as late as possible. Otherwise, a rolling restart would leave the acceptors with
    // overlapping gaps.
    //
    // The writes of one ballot form a single chain, so the old record can't have skipped a write within a
    // ballot. Between two ballots, it may have skipped writes that a later leader adopted. However, if either
    // record has evicted a request from some ballot, no write before that ballot was skipped (see
    // `mayEvict`).
    const rounds = [roundOf(before.forgotten), roundOf(after.forgotten)];
    const listed = requestsUpTo(before.requests, after.forgotten);
    const evicted = listed.slice(0, listed.findLastIndex(({ stamp }) => rounds.includes(roundOf(stamp))) + 1);
    const covered = evicted.at(-1)?.stamp ?? Math.min(before.forgotten, after.forgotten);
    return { evicted, gap: gapOf(covered, Math.max(newest, after.forgotten)) };
  }
  const gap = reaches(after, newest) ? undefined : gapOf(newest, newest);
  return { evicted: requestsUpTo(before.requests, after.forgotten), gap };
}

/**
 * Uses the acceptors' histories to determine whether a request is one of the writes that led to `state`. The
 * request must not be listed in `state` itself.
 */
export function recallRequest(
  state: LinearizableRecord,
  mark: RequestFingerprint,
  shown: readonly ShownHistory[],
  { round, requestsMax }: { readonly round: number; readonly requestsMax: number },
): RecalledRequest {
  let uncovered = [gapOf(0, state.forgotten)];
  let isInDoubt = false;
  for (const { record, history = unreadableHistory } of shown) {
    // The acceptor may be behind. Add the entries and the gap that it would record if it received `state`
    // now.
    const { evicted, gap } = historyChange(record, state, requestsMax);
    const recorded = history.gaps;
    const gaps = gap === undefined ? recorded : [...recorded, gap];
    const found = requestWithId(evicted, mark.id) ?? history.found;
    if (found !== undefined) {
      const { stamp, body } = found;
      // A leader builds on all its own writes, so nothing from its ballot has been discarded.
      const doubts = roundOf(record?.stamp ?? 0) === round ? recorded : gaps;
      const isKept = roundOf(stamp) === round || isPastGaps(found, doubts);
      if (isKept && stamp <= state.forgotten)
        return matchesSum(body, mark) ? { kind: 'applied', stamp } : { kind: 'other-body' };
      isInDoubt = true;
    }
    uncovered = uncovered.flatMap((one) => gaps.flatMap((other) => overlap(one, other)));
  }
  if (isInDoubt || uncovered.some(({ isExpired }) => !isExpired)) return { kind: 'unknown' };
  return { kind: uncovered.length > 0 ? 'unseen-recently' : 'unseen' };
}

/** Returns true if querying more acceptors could not change this result. */
export function isConclusive({ kind }: RecalledRequest): boolean {
  return kind !== 'unknown' && kind !== 'unseen-recently';
}

/**
 * Returns true if the entry's write is known to have survived past the end of every gap, so it can't have
 * been discarded during one.
 */
export function isPastGaps(
  { stamp, keptAt = stamp }: Omit<HistoryEntry, 'id'>,
  gaps: readonly HistoryGap[],
): boolean {
  return gaps.every(({ upTo }) => upTo < keptAt);
}

/** Returns true if the record is known to descend from the request with this version number. */
export function reaches({ requests, forgotten }: LinearizableRecord, stamp: number): boolean {
  return stamp === forgotten || hasRequestAt(requests, stamp);
}

function gapOf(after: number, upTo: number): HistoryGap {
  return { after, upTo, isExpired: false };
}

export function overlap(one: HistoryGap, other: HistoryGap): HistoryGap[] {
  const after = Math.max(one.after, other.after);
  const upTo = Math.min(one.upTo, other.upTo);
  return after < upTo ? [{ after, upTo, isExpired: one.isExpired || other.isExpired }] : [];
}
