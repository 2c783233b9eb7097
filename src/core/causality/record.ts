/**
 * A key's record: its siblings and its vector clock. This is a dotted version vector set (Almeida, Baquero, Goncalves, Preguica,
 * Fonte, "Scalable and Accurate Causality Tracking", 2014) with explicit dots. The invariants are:
 *
 * I1: The record's clock covers every version's dot and clock.
 * I2: A dot identifies one write, forever.
 * I3: If the clock covers a dot that no version or touch has, that write was superseded.
 *
 * `mergeRecords` is commutative, associative and idempotent, and its result descends from both arguments, so replicas converge.
 * They always exchange whole records, because a lone version would leave a gap in the clock and silently discard a value (I3).
 *
 * `record-laws.ts` asserts the invariants before a replica stores a record. A migrated store or a backup may still violate I2. If two
 * versions have the same dot, a merge keeps the later one, so that those replicas converge too.
 *
 * See `closed-epochs.ts` for clock compaction, and `request-memory.ts` for the duplicate versions that retries create.
 */

import { equalBytes, mapKeyOf } from '../bytes.ts';
import { isLiveState, lifetimesOf, mergeStates, type TypedState } from '../crdt/typed-state.ts';
import { mergeHistories } from '../history/merge-history.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';
import { findSorted } from '../sorted-search.ts';
import {
  type Actor,
  compareDots,
  counterOf,
  covers,
  type Dot,
  descends,
  emptyClock,
  joinClocks,
  sameClock,
  sameDot,
  type VectorClock,
  withDot,
} from './clocks.ts';
import { withoutClosed } from './closed-epochs.ts';

export interface Version {
  readonly dot: Dot;
  /**
   * The writer's context. X happened before Y iff Y's clock covers X's dot. The clock excludes this version's own dot, because
   * (actor, 5) would also cover (actor, 4), which may be a sibling.
   */
  readonly clock: VectorClock;
  /** The encoded value, which is opaque here, or undefined for a tombstone. */
  readonly value: Uint8Array | undefined;
  /** The hybrid timestamp in Unix microseconds. It orders writes only in last-write-wins buckets. */
  readonly writtenAt: number;
  /** The expiry in Unix microseconds. An expired version reads as a tombstone with the same dot, and soon loses its value. */
  readonly expiresAt: number | undefined;
  /** 16 bytes chosen by the client and reused for every retry. */
  readonly requestId: Uint8Array | undefined;
  /** The checksum of the option that set `expiresAt`, which a retry must match. See `request-sum.ts`. */
  readonly expirySum?: number | undefined;
  /** The latest touch of the version's lifetime. If there is one, it has set `expiresAt` and `expirySum`. */
  readonly touch?: Touch | undefined;
  /** If this version has kept an expiry (kept-expiry.ts), the timestamp of the put that started its lifetime. */
  readonly keptSince?: number | undefined;
  /** The same in all versions of a record. */
  readonly lastTouch?: LastTouch | undefined;
}

/** A change of a lifetime's expiry. A write that starts another lifetime replaces the touch along with the version. */
export interface Touch {
  /** Advances the record's clock, so that watches and `min_context` notice the touch. */
  readonly dot: Dot;
  /** The hybrid timestamp. It orders only the touches of one lifetime. */
  readonly writtenAt: number;
  readonly requestId: Uint8Array | undefined;
}

/**
 * A key's latest touch. It outlasts the value that it touched, because a put that has kept that value's expiry may still be in flight.
 * Whether that put gets the touch would otherwise depend on the order of the merges.
 */
export interface LastTouch extends Pick<Version, 'dot' | 'writtenAt' | 'expiresAt'> {
  /** The start of the touched lifetime, or that of the previous touch if it is later. It orders touches before their timestamps do. */
  readonly since: number;
}

export interface VersionedRecord {
  /** The join of every clock and dot seen for this key. */
  readonly clock: VectorClock;
  /** Sorted by dot. */
  readonly versions: readonly Version[];
  /** The key's CRDT state. A record has both a state and versions only if they were written concurrently. */
  readonly state?: TypedState | undefined;
  /** The encoded history of the key. See `core/history`. */
  readonly history?: Uint8Array | undefined;
}

/** Merges two records, reusing an argument if it already equals the result. */
export function mergeRecords(
  a: VersionedRecord,
  b: VersionedRecord,
  policy: ConflictPolicy,
): VersionedRecord {
  if (a === b) return a;
  if (policy !== 'last-write-wins' && isSuccessor(b, a)) return b;
  const clock = joinClocks(a.clock, b.clock);
  const kept = policy === 'last-write-wins' ? lastWritten([...a.versions, ...b.versions]) : survivors(a, b);
  const versions = withLastTouch(kept, laterTouch(lastTouchOf(a), lastTouchOf(b)));
  // Fast path: most records have no CRDT state.
  const hasState = a.state !== undefined || b.state !== undefined;
  const state = hasState ? mergeStates(a.state, b.state, { a: a.clock, b: b.clock }) : undefined;
  const history = mergeHistories(a, b, versions);
  if (clock === a.clock && state === a.state && history === a.history && sameVersions(versions, a.versions))
    return a;
  if (
    sameClock(clock, b.clock) &&
    state === b.state &&
    history === b.history &&
    sameVersions(versions, b.versions)
  )
    return b;
  return withHistory(withState({ clock, versions: withoutClosed(versions, clock) }, state), history);
}

export function lastTouchOf(record: VersionedRecord | undefined): LastTouch | undefined {
  return record?.versions[0]?.lastTouch;
}

function laterTouch(a: LastTouch | undefined, b: LastTouch | undefined): LastTouch | undefined {
  return compareLastTouches(a, b) < 0 ? b : a;
}

function compareLastTouches(a: LastTouch | undefined, b: LastTouch | undefined): number {
  return a && b
    ? a.since - b.since || compareWritten(a, b)
    : Number(a !== undefined) - Number(b !== undefined);
}

/** A version that has kept its expiry takes a touch that its writer didn't know, unless the touch belongs to an earlier lifetime. */
function withLastTouch(versions: readonly Version[], last: LastTouch | undefined): readonly Version[] {
  if (last === undefined) return versions;
  const { dot, writtenAt, expiresAt, since } = last;
  const touched = { expiresAt, expirySum: undefined, touch: { dot, writtenAt, requestId: undefined } };
  return versions.map((version) => {
    if (compareLastTouches(version.lastTouch, last) >= 0) return version;
    const isTouched = version.keptSince !== undefined && version.keptSince <= since;
    return { ...version, ...(isTouched && touched), lastTouch: last };
  });
}

/**
 * Returns true if `next` has a single new version that supersedes all of `record`. In this common case, the
 * merge of records without a history needs no allocation.
 */
function isSuccessor(next: VersionedRecord, record: VersionedRecord): boolean {
  if (next.versions.length !== 1 || next.state !== undefined || record.state !== undefined) return false;
  if (lastTouchOf(record) !== undefined || covers(record.clock, (next.versions[0] as Version).dot))
    return false;
  return descends(next.clock, record.clock) && mergeHistories(record, next, next.versions) === next.history;
}

/** Omits an undefined `state`, so that all plain records have the same V8 shape. */
export function withState(record: VersionedRecord, state: TypedState | undefined): VersionedRecord {
  return state === undefined ? record : { ...record, state };
}

/** Like `withState`. */
export function withHistory(record: VersionedRecord, history: Uint8Array | undefined): VersionedRecord {
  return history === record.history ? record : { ...record, history };
}

/** Returns the record with `version` added and the `superseded` versions removed. */
export function addVersion(
  local: VersionedRecord | undefined,
  version: Version,
  superseded: readonly Version[],
  policy: ConflictPolicy,
): VersionedRecord {
  const known = local === undefined ? version.clock : joinClocks(local.clock, version.clock);
  const kept = local === undefined ? [] : local.versions.filter((held) => !superseded.includes(held));
  const all = [...kept, version];
  const versions = policy === 'last-write-wins' ? lastWritten(all) : sortByDot(all);
  const clock = withDot(known, version.dot);
  return withState({ clock, versions: withoutClosed(versions, clock) }, local?.state);
}

export function isLive(version: Version, nowMicros: number): boolean {
  return version.value !== undefined && (version.expiresAt === undefined || version.expiresAt > nowMicros);
}

/** Returns true if the version has lost its expired value (reclaimed-record.ts). A deletion has no expiry. */
export function isReclaimed({ value, expiresAt }: Version): boolean {
  return value === undefined && expiresAt !== undefined;
}

/** Returns true if the version may have been written with this value. */
export function mayHaveValue(version: Version, value: Uint8Array | undefined): boolean {
  return isReclaimed(version) ? value !== undefined : sameBody(version.value, value);
}

export function mayHaveSameValue(a: Version, b: Version): boolean {
  return isReclaimed(b) ? isReclaimed(a) || a.value !== undefined : mayHaveValue(a, b.value);
}

export function hasExpiry(record: VersionedRecord | undefined): boolean {
  const { versions = [], state } = record ?? {};
  return [...versions, ...lifetimesOf(state).map(({ expiry }) => expiry)].some(
    (value) => value?.expiresAt !== undefined,
  );
}

export function hasLiveState(record: VersionedRecord | undefined, nowMicros: number): boolean {
  return record?.state !== undefined && isLiveState(record.state, nowMicros);
}

/** Returns the actors that wrote the record's contents. For a CRDT, that may be any actor in the clock. */
export function coordinatingReplicasOf({ clock, versions, state }: VersionedRecord): readonly Actor[] {
  return state === undefined ? versions.flatMap(({ dot, touch }) => (touch ? [dot, touch.dot] : dot)) : clock;
}

/** Compares versions in last-write-wins order. The order is total because dots are unique. */
export function compareWritten(a: Pick<Version, 'dot' | 'writtenAt'>, b: typeof a): number {
  return a.writtenAt - b.writtenAt || compareDots(a.dot, b.dot);
}

/**
 * Like `compareWritten`, but also orders two copies of one version. A copy from a backup has no `expirySum`, `keptSince` or `lastTouch`.
 * The touches come first, so that a touch restores the value on a replica that had missed the touch and reclaimed the value.
 */
function compareCopies(a: Version, b: Version): number {
  return (
    compareWritten(a, b) ||
    compareTouches(a, b) ||
    // An export may have omitted the touch.
    expiryOf(a) - expiryOf(b) ||
    Number(isReclaimed(a)) - Number(isReclaimed(b)) ||
    (a.expirySum ?? -1) - (b.expirySum ?? -1) ||
    Number(a.keptSince !== undefined) - Number(b.keptSince !== undefined) ||
    compareLastTouches(a.lastTouch, b.lastTouch)
  );
}

function compareTouches({ touch: a }: Version, { touch: b }: Version): number {
  return a && b ? compareWritten(a, b) : Number(a !== undefined) - Number(b !== undefined);
}

/** Returns the hybrid timestamp of the version's write or latest touch. */
export function changedAt(version: Version): number {
  return Math.max(version.writtenAt, version.touch?.writtenAt ?? 0);
}

/** Returns the hybrid timestamp of the put or touch that has set the version's expiry. */
export function expirySetAt(version: Version): number {
  return version.touch?.writtenAt ?? version.keptSince ?? version.writtenAt;
}

export function versionOfRequest(record: VersionedRecord, requestId: Uint8Array): Version | undefined {
  return record.versions.find(
    (version) => version.requestId !== undefined && equalBytes(version.requestId, requestId),
  );
}

/**
 * Returns the versions that readers see. If retries created several versions for one request, only the version that was touched last
 * or expires last is returned, and the smallest dot breaks a tie. The record's clock still covers the hidden versions, so a write with
 * the reader's context supersedes them too.
 */
export function distinctVersions({ versions }: Pick<VersionedRecord, 'versions'>): readonly Version[] {
  if (versions.length < 2) return versions;
  const withSameId = requestIndex(versions);
  return versions.filter((version) => {
    const attempts = withSameId(version);
    const index = attempts.indexOf(version);
    return !attempts.some((other, at) => {
      if (at === index || !sameRequest(other, version)) return false;
      return (compareTouches(other, version) || expiryOf(other) - expiryOf(version) || index - at) > 0;
    });
  });
}

/** Up to this many versions are faster to scan than to index or search. An imported record can have tens of thousands. */
const scannedVersionsMax = 16;

/** Returns a function that narrows `versions` down to those that may have a version's request ID. They keep their order. */
export function requestIndex(versions: readonly Version[]): (version: Version) => readonly Version[] {
  if (versions.length <= scannedVersionsMax) return () => versions;
  const groups = Map.groupBy(versions, ({ requestId }) => requestId && mapKeyOf(requestId));
  return ({ requestId }) => (requestId && groups.get(mapKeyOf(requestId))) ?? [];
}

/** `versions` must be sorted by dot. */
export function versionOfDot(versions: readonly Version[], dot: Dot): Version | undefined {
  if (versions.length <= scannedVersionsMax) return versions.find((version) => sameDot(version.dot, dot));
  return findSorted(versions, { dot }, (a, b) => compareDots(a.dot, b.dot));
}

export function expiryOf({ expiresAt }: Version): number {
  return expiresAt ?? Number.MAX_SAFE_INTEGER;
}

export function siblingsOf(record: VersionedRecord | undefined): number {
  return record === undefined ? 0 : distinctVersions(record).length;
}

/**
 * Returns the number of siblings, including `written`. A result above 1 means that there were concurrent writes. Returns 0
 * (unknown) if `written` has already been superseded.
 */
export function siblingsIncluding(record: VersionedRecord, written: Dot, nowMicros: number): number {
  if (!holds(record, written)) return 0;
  return distinctVersions(record).length + (hasLiveState(record, nowMicros) ? 1 : 0);
}

/** Returns the versions that survive a merge: those that both records have, and those that one record hasn't seen yet. */
function survivors(a: VersionedRecord, b: VersionedRecord): Version[] {
  const kept = a.versions.filter((version) => holds(b, version.dot) || !covers(b.clock, version.dot));
  for (let at = kept.length - 1; at >= 0; at--) {
    const copy = versionOfDot(b.versions, (kept[at] as Version).dot);
    if (copy !== undefined && compareCopies(copy, kept[at] as Version) > 0) kept[at] = copy;
  }
  for (const version of b.versions)
    if (!covers(a.clock, version.dot) && !holds(a, version.dot)) kept.push(version);
  return sortByDot(kept);
}

/**
 * Picks the latest version and ignores clocks. Mixing timestamps with causal removal would break associativity, because a causally
 * later write can have a smaller timestamp if its coordinator hadn't seen the earlier one.
 */
function lastWritten(versions: readonly Version[]): readonly Version[] {
  let last = versions[0];
  for (const version of versions) if (compareCopies(version, last as Version) > 0) last = version;
  return last === undefined ? [] : [last];
}

/**
 * Returns true if two versions are attempts at one request. Versions with the same ID but different values are separate writes, and
 * neither may hide the other, because a client can reuse an ID by mistake.
 */
export function sameRequest(a: Version, b: Version): boolean {
  if (a.requestId === undefined || b.requestId === undefined) return false;
  return equalBytes(a.requestId, b.requestId) && mayHaveSameValue(a, b);
}

function holds(record: VersionedRecord, dot: Dot): boolean {
  return versionOfDot(record.versions, dot) !== undefined;
}

function sortByDot(versions: Version[]): Version[] {
  return versions.sort((a, b) => compareDots(a.dot, b.dot));
}

function sameVersions(a: readonly Version[], b: readonly Version[]): boolean {
  return (
    a.length === b.length && a.every((version, index) => compareCopies(version, b[index] as Version) === 0)
  );
}

export function sameBody(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return equalBytes(a, b);
}

export interface CausalContext {
  readonly clock: VectorClock;
  /**
   * Individual dots that the clock doesn't cover, sorted, with at most one per actor. The context returned for a write must cover
   * that write, but not earlier siblings by the same actor that the writer never read. A clock can't express this, because (actor,
   * 5) would also cover (actor, 4).
   */
  readonly dots: readonly Dot[];
  /**
   * The latest timestamp of any version that the client has seen. In a last-write-wins bucket, a write that uses this context is
   * ordered after all of those versions.
   */
  readonly writtenAt: number;
}

export const emptyContext: CausalContext = { clock: emptyClock, dots: [], writtenAt: 0 };

export function contextOf(record: VersionedRecord | undefined): CausalContext {
  if (record === undefined) return emptyContext;
  let writtenAt = record.state?.changedAt ?? 0;
  for (const version of record.versions) if (version.writtenAt > writtenAt) writtenAt = version.writtenAt;
  return { clock: record.clock, dots: [], writtenAt };
}

/** Returns the writer's context with the dot of the new write added. */
export function contextAfterWrite(seen: CausalContext, written: Dot, writtenAt: number): CausalContext {
  const latest = Math.max(seen.writtenAt, writtenAt);
  const isNext = counterOf(seen.clock, written) === written.counter - 1;
  if (isNext) return { clock: withDot(seen.clock, written), dots: seen.dots, writtenAt: latest };
  if (covers(seen.clock, written)) return { clock: seen.clock, dots: seen.dots, writtenAt: latest };
  // Keep only one individual dot per actor. If the context already had one for this actor, the new write has superseded it.
  return { clock: seen.clock, dots: withDot(seen.dots, written), writtenAt: latest };
}

export function contextCovers(context: CausalContext, dot: Dot): boolean {
  return covers(context.clock, dot) || context.dots.some((single) => sameDot(single, dot));
}

/** Returns true if the clock covers everything that the context covers. */
export function clockReaches(clock: VectorClock, context: CausalContext): boolean {
  return descends(clock, context.clock) && context.dots.every((single) => covers(clock, single));
}

/**
 * Returns the smallest clock that covers the context. That clock may also cover writes that the client never
 * read, so it shows only which writes exist.
 */
export function closureOf(context: CausalContext): VectorClock {
  return context.dots.reduce(withDot, context.clock);
}
