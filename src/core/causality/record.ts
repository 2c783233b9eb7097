/**
 * The record of a key: its concurrent versions (siblings) and the clock of all that it has seen. Dotted version vector
 * sets (Almeida, Baquero, Goncalves, Preguica, Fonte, "Scalable and Accurate Causality Tracking", 2014) with explicit dots.
 *
 * I1: every version's dot and clock are covered by the record's clock. I2: a dot names one write, for ever.
 * I3: a dot that the clock covers and that no version carries was superseded.
 *
 * `mergeRecords` is commutative, associative and idempotent, and its result descends both arguments, so replicas that keep
 * exchanging end equal. Replicas exchange whole records, never bare versions: a version without its record leaves holes in the
 * clock, and a hole silently discards a value (I3).
 *
 * Clocks get short again by closed entries: see closed-epochs.ts.
 *
 * A record may hold several versions of one request. `request-memory.ts` says when they go, and `distinctVersions` which one a
 * reader is shown.
 */

import { equalBytes } from '../bytes.ts';
import { isLiveState, mergeStates, type TypedState } from '../crdt/typed-state.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';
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
  /** The dot of this write. */
  readonly dot: Dot;
  /**
   * What the writer had seen: its context, without this write. X came before Y iff Y's clock covers X's dot. The dot stays
   * outside, because (actor, 5) inside a clock would claim to have seen (actor, 4), which may be a sibling.
   */
  readonly clock: VectorClock;
  /** The value as the shell encoded it, opaque here. `undefined`: a deletion. */
  readonly value: Uint8Array | undefined;
  /** Hybrid clock, microseconds since 1970. Orders nothing but last-write-wins buckets. */
  readonly writtenAt: number;
  /** Microseconds since 1970. Past it the version reads as a deletion with the same dot; the bytes do not change. */
  readonly expiresAt: number | undefined;
  /** 16 bytes chosen by the client, the same for every retry of one write. */
  readonly requestId: Uint8Array | undefined;
}

export interface VersionedRecord {
  /** The join of everything that was ever seen for this key. */
  readonly clock: VectorClock;
  /** Ascending by dot. */
  readonly versions: readonly Version[];
  /**
   * What updates have made of the key. It merges by itself, so there is only one. Versions exist beside it only if they raced it.
   */
  readonly state?: TypedState | undefined;
}

/** What both replicas hold together. Returns one of the arguments if that already is the result. */
export function mergeRecords(
  a: VersionedRecord,
  b: VersionedRecord,
  policy: ConflictPolicy,
): VersionedRecord {
  if (a === b) return a;
  if (policy !== 'last-write-wins' && isSuccessor(b, a)) return b;
  const clock = joinClocks(a.clock, b.clock);
  const versions =
    policy === 'last-write-wins' ? lastWritten([...a.versions, ...b.versions]) : survivors(a, b);
  // Most records have no state, and every merge comes through here.
  const hasState = a.state !== undefined || b.state !== undefined;
  const state = hasState ? mergeStates(a.state, b.state, { a: a.clock, b: b.clock }) : undefined;
  if (clock === a.clock && state === a.state && sameVersions(versions, a.versions)) return a;
  if (sameClock(clock, b.clock) && state === b.state && sameVersions(versions, b.versions)) return b;
  return withState({ clock, versions: withoutClosed(versions, clock) }, state);
}

/**
 * Whether `next` is the result of a write to `record`, or to a later one: its only version is new, and it has seen all the
 * others. Nearly every merge is of such records, and needs no lists.
 */
function isSuccessor(next: VersionedRecord, record: VersionedRecord): boolean {
  if (next.versions.length !== 1 || next.state !== undefined || record.state !== undefined) return false;
  return !covers(record.clock, (next.versions[0] as Version).dot) && descends(next.clock, record.clock);
}

/** Records without a state do not have the field, so that they all have the same shape. */
export function withState(record: VersionedRecord, state: TypedState | undefined): VersionedRecord {
  return state === undefined ? record : { ...record, state };
}

/** The record after a write. `version` replaces those that it supersedes, and joins the others. */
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

/** True when the version is a value at time `nowMicros`: neither a deletion nor expired. */
export function isLive(version: Version, nowMicros: number): boolean {
  return version.value !== undefined && (version.expiresAt === undefined || version.expiresAt > nowMicros);
}

/** Whether readers are shown a value that merges by itself. */
export function hasLiveState(record: VersionedRecord | undefined, nowMicros: number): boolean {
  return record?.state !== undefined && isLiveState(record.state, nowMicros);
}

/**
 * The replicas that made the contents of the record. For a value that merges by itself, that may be any replica that has written
 * the key.
 */
export function coordinatingReplicasOf({ clock, versions, state }: VersionedRecord): readonly Actor[] {
  return state === undefined ? versions.map(({ dot }) => dot) : clock;
}

/** Order of last-write-wins: written-at, then the dot. Total, because dots are unique. */
export function compareWritten(a: Version, b: Version): number {
  return a.writtenAt - b.writtenAt || compareDots(a.dot, b.dot);
}

/** The version that carries this request id, if the record holds it. */
export function versionOfRequest(record: VersionedRecord, requestId: Uint8Array): Version | undefined {
  return record.versions.find(
    (version) => version.requestId !== undefined && equalBytes(version.requestId, requestId),
  );
}

/**
 * The versions that readers see and count. Several attempts at one request count once: the attempt that expires last, and among
 * equals the one with the smallest dot. The record's clock also covers those left out, so a write with the reader's context
 * supersedes them, too.
 */
export function distinctVersions({ versions }: Pick<VersionedRecord, 'versions'>): readonly Version[] {
  if (versions.length < 2) return versions;
  return versions.filter(
    (version, index) =>
      !versions.some((other, at) => {
        if (at === index || !sameRequest(other, version)) return false;
        const [expiry, otherExpiry] = [expiryOf(version), expiryOf(other)];
        return otherExpiry > expiry || (otherExpiry === expiry && at < index);
      }),
  );
}

function expiryOf({ expiresAt }: Version): number {
  return expiresAt ?? Number.POSITIVE_INFINITY;
}

/** How many versions readers see. Each request counts once. */
export function siblingsOf(record: VersionedRecord | undefined): number {
  return record === undefined ? 0 : distinctVersions(record).length;
}

/**
 * How many versions readers see together with a write. More than one means that writes raced. 0, not known, if the record no
 * longer holds the write, because what superseded it says nothing about a race.
 */
export function versionsBeside(record: VersionedRecord, written: Dot): number {
  const version = record.versions.find(({ dot }) => sameDot(dot, written));
  if (version === undefined) return 0;
  // The state was just written.
  return distinctVersions(record).length + (hasLiveState(record, version.writtenAt) ? 1 : 0);
}

/** The versions of each side that the other side also holds or has not seen. */
function survivors(a: VersionedRecord, b: VersionedRecord): Version[] {
  const kept = a.versions.filter((version) => holds(b, version.dot) || !covers(b.clock, version.dot));
  for (const version of b.versions) {
    if (!holds(a, version.dot) && !covers(a.clock, version.dot)) kept.push(version);
  }
  return sortByDot(kept);
}

/**
 * The greatest of all versions, whatever the clocks say. A maximum is associative, and it would not be if it were mixed with
 * causal removal: the later write may have the smaller time if its coordinator had not seen the other one.
 */
function lastWritten(versions: readonly Version[]): readonly Version[] {
  let last = versions[0];
  for (const version of versions) if (compareWritten(version, last as Version) > 0) last = version;
  return last === undefined ? [] : [last];
}

/**
 * Whether two versions are attempts at one request, which retries make. Versions with the same id and different values are two
 * writes, and neither may hide the other: a retried touch copies what another client has put since, and a program may reuse an id
 * by mistake.
 */
export function sameRequest(a: Version, b: Version): boolean {
  if (a.requestId === undefined || b.requestId === undefined) return false;
  return equalBytes(a.requestId, b.requestId) && sameBody(a.value, b.value);
}

function holds(record: VersionedRecord, dot: Dot): boolean {
  return record.versions.some((version) => sameDot(version.dot, dot));
}

function sortByDot(versions: Version[]): Version[] {
  return versions.sort((a, b) => compareDots(a.dot, b.dot));
}

function sameVersions(a: readonly Version[], b: readonly Version[]): boolean {
  return (
    a.length === b.length && a.every((version, index) => sameDot(version.dot, (b[index] as Version).dot))
  );
}

/** Whether two versions would write the same. This tells a retry from another write with the same id. */
export function sameBody(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return equalBytes(a, b);
}

export interface CausalContext {
  readonly clock: VectorClock;
  /**
   * Single dots seen beyond the clock, ascending, at most one an actor. A write's answer must cover the write itself and
   * not its actor's earlier siblings that the writer never read: (actor, 5) in the clock would cover (actor, 4) too.
   */
  readonly dots: readonly Dot[];
  /** Greatest written-at among the versions seen: a last-write-wins write with this context comes after them. */
  readonly writtenAt: number;
}

export const emptyContext: CausalContext = { clock: emptyClock, dots: [], writtenAt: 0 };

/** Everything that the record has seen. Absent keys have a context too: that of nothing. */
export function contextOf(record: VersionedRecord | undefined): CausalContext {
  if (record === undefined) return emptyContext;
  let writtenAt = record.state?.changedAt ?? 0;
  for (const version of record.versions) if (version.writtenAt > writtenAt) writtenAt = version.writtenAt;
  return { clock: record.clock, dots: [], writtenAt };
}

/** What a writer has seen when its write is done: everything that it had seen before, and this write. */
export function contextAfterWrite(seen: CausalContext, written: Dot, writtenAt: number): CausalContext {
  const latest = Math.max(seen.writtenAt, writtenAt);
  const isNext = counterOf(seen.clock, written) === written.counter - 1;
  if (isNext) return { clock: withDot(seen.clock, written), dots: seen.dots, writtenAt: latest };
  if (covers(seen.clock, written)) return { clock: seen.clock, dots: seen.dots, writtenAt: latest };
  // For each actor the latest single dot is enough, because a writer that continues from its own write has superseded the one before.
  return { clock: seen.clock, dots: withDot(seen.dots, written), writtenAt: latest };
}

/** True when the writer with this context had seen the write. */
export function contextCovers(context: CausalContext, dot: Dot): boolean {
  return covers(context.clock, dot) || context.dots.some((single) => sameDot(single, dot));
}

/** True when a record with this clock has seen all that the context has. */
export function clockReaches(clock: VectorClock, context: CausalContext): boolean {
  return descends(clock, context.clock) && context.dots.every((single) => covers(clock, single));
}

/** The smallest clock that covers the context. It says what is known to exist, not what was read. */
export function closureOf(context: CausalContext): VectorClock {
  return context.dots.reduce(withDot, context.clock);
}
