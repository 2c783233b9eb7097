/**
 * Recognizes a retry whose request has been evicted from the key's record (`applied-requests.ts`).
 *
 * Each acceptor keeps a history of the requests that it saw leave the record. An acceptor that skips many versions of a key, for
 * example while it is down, records a gap instead. A request is new only if no history contains it and every version of the key is
 * covered by some acceptor's history.
 */

import {
  type AppliedRequest,
  hasRequestAt,
  isFull,
  newestRequestStamp,
  type RequestFingerprint,
  requestsUpTo,
  requestWithId,
  type SeenRequest,
} from './applied-requests.ts';
import type { LinearizableRecord } from './linearizable-record.ts';
import { roundOf } from './stamp.ts';

/**
 * A retry is never applied twice within this time after the first attempt. Some limit is unavoidable, because a retry doesn't state
 * its age: if gaps never expired, one gap would block all future retries on its key. Acceptors measure it in running time.
 */
export const retryWindowMs = 600_000;

/**
 * A break in an acceptor's history. The history may lack the requests with version numbers in the range (`after`, `upTo`], which
 * can be empty. In addition, any request up to `upTo` that it does contain may have been discarded before it was committed.
 */
export interface HistoryGap {
  readonly after: number;
  readonly upTo: number;
  /** True if the gap is older than the retry window. */
  readonly isExpired: boolean;
}

export interface HistoryEntry extends AppliedRequest {
  /** For a copied entry, the version number of a later request that is known to build on it. Earlier gaps cast no doubt on it. */
  readonly keptAt?: number | undefined;
}

/** The result of looking up a request ID in one acceptor's history of a key. */
export interface HistoryLookup {
  readonly found: Omit<HistoryEntry, 'id'> | undefined;
  readonly gaps: readonly HistoryGap[];
}

/** A lookup, and the record that the acceptor held at the same moment. */
export interface ShownHistory {
  readonly record: LinearizableRecord | undefined;
  /** Undefined if the acceptor runs a release before 0.4.0. It then counts as having no gaps, so that retries keep working. */
  readonly history?: HistoryLookup | undefined;
}

export interface HistoryChange {
  readonly evicted: readonly AppliedRequest[];
  readonly gap: HistoryGap | undefined;
}

export type RecalledRequest =
  | SeenRequest
  /** The request was not applied within the retry window, but the histories have an older gap in common. */
  | { readonly kind: 'unseen-recently' }
  | { readonly kind: 'unknown' };

/** Stands for a history that can't be read. */
export const unreadableHistory: HistoryLookup = {
  found: undefined,
  gaps: [gapOf(0, Number.MAX_SAFE_INTEGER)],
};

/** Returns what an acceptor adds to its history when it replaces a record. `after` is undefined if a tombstone is collected. */
export function historyChange(
  before: LinearizableRecord | 'damaged' | undefined,
  after: LinearizableRecord | undefined,
  requestsMax: number,
): HistoryChange {
  if (before === 'damaged') return { evicted: [], gap: after && gapOf(0, after.stamp) };
  if (before === undefined) {
    // Only a full list can have evicted anything. In any other list, `forgotten` is just the partition's revision floor.
    const hasGap = after !== undefined && isFull(after.requests, requestsMax);
    return { evicted: [], gap: hasGap ? gapOf(0, after.forgotten) : undefined };
  }
  if (after === undefined) return { evicted: requestsUpTo(before.requests, before.stamp), gap: undefined };
  const newest = newestRequestStamp(before.requests) ?? before.forgotten;
  // `forgotten` moves backward if a new leader discards uncommitted writes.
  if (!reaches(before, after.forgotten) && !reaches(after, before.forgotten)) {
    // Start the gap as late as possible, or the gaps of a rolling restart would overlap. The writes of one ballot form a single
    // chain, so the old record lacks none of them. Between two ballots, it may lack writes that a later leader has adopted.
    // That can't happen before a ballot from which either record has evicted a request (see `mayEvict`).
    const rounds = [roundOf(before.forgotten), roundOf(after.forgotten)];
    const listed = requestsUpTo(before.requests, after.forgotten);
    const evicted = listed.slice(0, listed.findLastIndex(({ stamp }) => rounds.includes(roundOf(stamp))) + 1);
    const covered = evicted.at(-1)?.stamp ?? Math.min(before.forgotten, after.forgotten);
    return { evicted, gap: gapOf(covered, Math.max(newest, after.forgotten)) };
  }
  const gap = reaches(after, newest) ? undefined : gapOf(newest, newest);
  return { evicted: requestsUpTo(before.requests, after.forgotten), gap };
}

/** Determines whether a request that is missing from `state` is among the writes that led to `state`. */
export function recallRequest(
  state: LinearizableRecord,
  mark: RequestFingerprint,
  shown: readonly ShownHistory[],
  { round, requestsMax }: { readonly round: number; readonly requestsMax: number },
): RecalledRequest {
  let uncovered = [gapOf(0, state.forgotten)];
  let isInDoubt = false;
  for (const { record, history } of shown) {
    // The acceptor may be behind, so add what it would record on receiving `state`.
    const { evicted, gap } = historyChange(record, state, requestsMax);
    const recorded = history?.gaps ?? [];
    const gaps = gap === undefined ? recorded : [...recorded, gap];
    const found = requestWithId(evicted, mark.id) ?? history?.found;
    if (found !== undefined) {
      const { stamp, body } = found;
      // A leader builds on all its own writes, so nothing from its ballot has been discarded.
      const doubts = roundOf(record?.stamp ?? 0) === round ? recorded : gaps;
      const isKept = roundOf(stamp) === round || isPastGaps(found, doubts);
      if (isKept && stamp <= state.forgotten)
        return body === mark.body ? { kind: 'applied', stamp } : { kind: 'other-body' };
      isInDoubt = true;
    }
    uncovered = uncovered.flatMap((one) => gaps.flatMap((other) => overlap(one, other)));
  }
  if (isInDoubt || uncovered.some(({ isExpired }) => !isExpired)) return { kind: 'unknown' };
  return { kind: uncovered.length > 0 ? 'unseen-recently' : 'unseen' };
}

/** Returns true if the histories of more acceptors could add nothing to this result. */
export function isConclusive({ kind }: RecalledRequest): boolean {
  return kind !== 'unknown' && kind !== 'unseen-recently';
}

/** Returns true if the request can't have been discarded in any of the gaps. */
export function isPastGaps(
  { stamp, keptAt = stamp }: Omit<HistoryEntry, 'id'>,
  gaps: readonly HistoryGap[],
): boolean {
  return gaps.every(({ upTo }) => upTo < keptAt);
}

/** Returns true if the record provably builds on the request with this version number. */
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
