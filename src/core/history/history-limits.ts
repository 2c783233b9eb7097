/** Raises the floor of a history to meet the bucket's limits. Writes and background cleanup store the result, and reads only use it. */

import type { Bucket } from '../layout/bucket.ts';
import { type Cut, type Entry, endOf, type History } from './entry.ts';
import { encodeHistory, entryLength } from './history-codec.ts';
import { aboveFloor, type Current, type HistoryHolder, historyIn, holdsDot } from './merge-history.ts';

export type HistorySettings = Pick<Bucket, 'history' | 'historyMs' | 'historySince'>;

const defaultAgeMs = 7 * 24 * 3_600_000;
/** The largest value fits, together with its metadata. */
const historyBytesMax = (1_024 + 128) * 1_024;

export function historyAgeMs({ historyMs }: HistorySettings): number {
  return historyMs ?? defaultAgeMs;
}

/** Returns the time before which the bucket keeps no states. A change of the settings never moves it back. */
export function agedBefore(bucket: HistorySettings, nowMicros: number): number {
  if (bucket.history === undefined) return Number.POSITIVE_INFINITY;
  return Math.max(nowMicros - historyAgeMs(bucket) * 1_000, bucket.historySince ?? 0);
}

/** Returns the `historySince` of a bucket whose settings change. What the old settings have dropped stays unknown under the new ones. */
export function sinceAfter(
  before: HistorySettings,
  after: HistorySettings,
  nowMicros: number,
): number | undefined {
  if (after.history === undefined) return undefined;
  const keepsMore = before.history === undefined || historyAgeMs(after) > historyAgeMs(before);
  return keepsMore ? Math.floor(Math.min(nowMicros, agedBefore(before, nowMicros))) : before.historySince;
}

/** `versions` are the record's current ones. Returns the same object if the history is within the limits. */
export function withinLimits(
  history: History,
  versions: readonly Current[],
  bucket: HistorySettings,
  nowMicros: number,
): History {
  // See `linearizable/taken-values.ts` for the entries below the floor.
  const visible = aboveFloor(history, versions);
  const { entries } = visible;
  const counted = raised(visible, versions, countFloor(entries, bucket.history ?? 1), 'count');
  const aged = raised(counted, versions, ageFloor(entries, versions, agedBefore(bucket, nowMicros)), 'age');
  const hasExpired = ({ value, expiresAt }: Entry): boolean =>
    value !== undefined && expiresAt !== undefined && expiresAt <= nowMicros;
  if (!aged.entries.some(hasExpired)) return aged;
  // The entry itself stays, because it shows that the value before it had been replaced.
  return {
    ...aged,
    entries: aged.entries.map((one) => (hasExpired(one) ? { ...one, value: undefined } : one)),
  };
}

/** Encodes as much of the history as fits. `roomBytes` is what the limit on the size of a record leaves for it. */
export function encodeWithin(history: History, versions: readonly Current[], roomBytes: number): Uint8Array {
  const whole = encodeHistory(history);
  let excess = whole.length - Math.min(roomBytes, historyBytesMax);
  if (excess <= 0) return whole;
  let floor = 0;
  for (const entry of history.entries.toSorted((a, b) => endOf(a) - endOf(b))) {
    if (excess <= 0 || holdsDot(versions, entry.dot)) continue;
    excess -= entryLength(entry);
    floor = endOf(entry);
  }
  return encodeHistory(raised(history, versions, floor, 'bytes'));
}

/** Returns the record's history within the limits. It is the same object if nothing has to go. Throws MalformedError. */
export function trimmedHistory(
  record: Pick<HistoryHolder, 'history'> & { readonly versions: readonly Current[] },
  bucket: HistorySettings,
  nowMicros: number,
): Uint8Array | undefined {
  const history = historyIn(record);
  const trimmed = withinLimits(history, record.versions, bucket, nowMicros);
  return trimmed === history ? record.history : encodeHistory(trimmed);
}

/** Returns true if a deleted or expired key must be kept for its history. Throws MalformedError. */
export function hasRecentEntries(
  record: Pick<HistoryHolder, 'history'>,
  bucket: HistorySettings,
  nowMicros: number,
): boolean {
  const limit = agedBefore(bucket, nowMicros);
  return historyIn(record).entries.some((entry) => endOf(entry) > limit);
}

/** The floor rises only if that drops an entry, so that `cut` names a limit that has had an effect. */
function raised(history: History, versions: readonly Current[], floor: number, cut: Cut): History {
  if (floor <= history.floor) return history;
  const next = aboveFloor({ floor, cut, purgedAt: history.purgedAt, entries: history.entries }, versions);
  return next.entries.length === history.entries.length ? history : next;
}

/** Returns the time of the oldest of the last `count` writes. The attempts at one request count once. */
function countFloor(entries: readonly Entry[], count: number): number {
  if (entries.length <= count) return 0;
  const requests = new Set<number>();
  let floor = 0;
  for (const { at, request } of entries.toSorted((a, b) => b.at - a.at)) {
    if (requests.add(request).size > count) return floor;
    floor = at;
  }
  return 0;
}

/** Returns the time of the last write before `limit`. Each replica arrives at the same floor, whenever it looks. */
function ageFloor(entries: readonly Entry[], versions: readonly Current[], limit: number): number {
  let floor = 0;
  for (const entry of entries) {
    // A write that has lost at once under last-write-wins may be the last one.
    const isOver = entry.until !== 0 && entry.until <= limit && !holdsDot(versions, entry.dot);
    if (entry.at <= limit) floor = Math.max(floor, isOver ? endOf(entry) : entry.at);
  }
  return floor;
}
