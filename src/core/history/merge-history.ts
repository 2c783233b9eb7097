/**
 * Merges the histories of two records: the union of their entries, without those below the higher floor. The merge applies no limit,
 * so it is commutative, associative and idempotent. The entry of a current version is exempt from the floor.
 */

import { compareBytes } from '../bytes.ts';
import { compareDots, type Dot, sameDot } from '../causality/clocks.ts';
import {
  cuts,
  type Entry,
  emptyHistory,
  endOf,
  type History,
  unrecordedEntry,
  type Version,
  withValueOf,
} from './entry.ts';
import { decodeDifferences, decodeHistory, encodeHistory } from './history-codec.ts';

/** The parts of a record that its history depends on. */
export interface HistoryHolder {
  readonly versions: readonly Version[];
  readonly history?: Uint8Array | undefined;
}

/** `versions` are those of the merged record. Reuses the history of an argument if it equals the result. */
export function mergeHistories(
  a: HistoryHolder,
  b: HistoryHolder,
  versions: readonly Version[],
): Uint8Array | undefined {
  if (a.history === undefined && b.history === undefined) return undefined;
  const merge = (left: History, right: History): History => {
    const { floor, cut } = compareFloors(left, right) > 0 ? left : right;
    const entries = union(withLeaving(left, a.versions, versions), withLeaving(right, b.versions, versions));
    return aboveFloor({ floor, cut, purgedAt: Math.max(left.purgedAt, right.purgedAt), entries }, versions);
  };
  // Usually one record comes from a write that has followed the other, and the entries that they share can't change the result.
  if (a.history !== undefined && b.history !== undefined) {
    const [ours, theirs] = decodeDifferences(a.history, b.history);
    const differences = merge(ours, theirs);
    const isOurs = isSame(differences, ours);
    if (isOurs !== isSame(differences, theirs)) return isOurs ? a.history : b.history;
  }
  const [left, right] = [historyIn(a), historyIn(b)];
  const merged = merge(left, right);
  const isLeft = a.history !== undefined && isSame(merged, left);
  const isRight = b.history !== undefined && isSame(merged, right);
  // A dot identifies one value, so `isSame` skips the values. Only an edited export breaks that rule, and replicas must still converge.
  if (isLeft && isRight) return compareBytes(a.history, b.history) >= 0 ? a.history : b.history;
  if (isLeft) return a.history;
  return isRight ? b.history : encodeHistory(merged);
}

/** Throws MalformedError. */
export function historyIn({ history }: Pick<HistoryHolder, 'history'>): History {
  return history === undefined ? emptyHistory : decodeHistory(history);
}

/** The name of one of a record's versions. */
export type Current = Pick<Version, 'dot'>;

export function holdsDot(versions: readonly Current[], dot: Dot): boolean {
  for (const version of versions) if (sameDot(version.dot, dot)) return true;
  return false;
}

/** Returns the entries after the versions that are in `before` but not in `after` have moved their values there. */
export function withLeaving(
  { entries }: History,
  before: readonly Version[],
  after: readonly Version[],
  until?: number,
): readonly Entry[] {
  const leaving: Entry[] = [];
  for (const version of before) {
    if (holdsDot(after, version.dot)) continue;
    const entry = entries.find(({ dot }) => sameDot(dot, version.dot)) ?? unrecordedEntry(version);
    leaving.push(withValueOf(entry, version, until));
  }
  return union(entries, leaving);
}

/** Both lists must be sorted by dot. */
export function union(a: readonly Entry[], b: readonly Entry[]): readonly Entry[] {
  if (a.length === 0 || b.length === 0) return a.length === 0 ? b : a;
  const entries: Entry[] = [];
  for (let i = 0, j = 0; i < a.length || j < b.length; ) {
    const x = a[i];
    const y = b[j];
    const order = x === undefined ? 1 : y === undefined ? -1 : compareDots(x.dot, y.dot);
    entries.push(order === 0 ? joined(x as Entry, y as Entry) : ((order < 0 ? x : y) as Entry));
    if (order <= 0) i++;
    if (order >= 0) j++;
  }
  return entries;
}

export function aboveFloor(history: History, versions: readonly Current[]): History {
  const { floor, cut, purgedAt } = history;
  const entries = history.entries.filter(
    (entry) => (endOf(entry) > floor && entry.at >= purgedAt) || holdsDot(versions, entry.dot),
  );
  return entries.length === history.entries.length ? history : { floor, cut, purgedAt, entries };
}

function compareFloors(a: History, b: History): number {
  return a.floor - b.floor || cuts.indexOf(a.cut) - cuts.indexOf(b.cut);
}

/** Joins two copies of an entry. The write, its value and its end are ordered separately. */
function joined(x: Entry, y: Entry): Entry {
  const write = compareWrites(x, y);
  const body = compareBodies(x, y);
  if (write <= 0 && body <= 0 && x.until <= y.until) return y;
  if (write >= 0 && body >= 0 && x.until >= y.until) return x;
  const { value, expiresAt, touchedAt } = body > 0 ? x : y;
  return { ...(write > 0 ? x : y), until: Math.max(x.until, y.until), value, expiresAt, touchedAt };
}

/** Copies differ if one replica has lacked the entry, or if a version was imported twice. */
function compareWrites(x: Entry, y: Entry): number {
  return (
    x.at - y.at ||
    Number(x.isRecorded) - Number(y.isRecorded) ||
    Number(x.followsGap) - Number(y.followsGap) ||
    Number(x.isDeletion) - Number(y.isDeletion) ||
    x.rank - y.rank ||
    x.request - y.request ||
    compareBytes(x.author, y.author)
  );
}

/** As with copies of a version, the latest touch wins, and then the copy that has dropped its expired value. */
function compareBodies(x: Entry, y: Entry): number {
  return x.touchedAt - y.touchedAt || endOfValue(x) - endOfValue(y) || lengthOf(y) - lengthOf(x);
}

function endOfValue({ value, expiresAt }: Entry): number {
  return expiresAt ?? (value === undefined ? -1 : Number.MAX_SAFE_INTEGER);
}

function lengthOf({ value }: Entry): number {
  return value?.length ?? -1;
}

function isSame(a: History, b: History): boolean {
  return (
    compareFloors(a, b) === 0 &&
    a.purgedAt === b.purgedAt &&
    a.entries.length === b.entries.length &&
    a.entries.every((x, index) => isSameEntry(x, b.entries[index] as Entry))
  );
}

function isSameEntry(x: Entry, y: Entry): boolean {
  if (x === y) return true;
  return (
    sameDot(x.dot, y.dot) && x.until === y.until && compareWrites(x, y) === 0 && compareBodies(x, y) === 0
  );
}
