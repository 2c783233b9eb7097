/**
 * Indexes the versions of one key by dot, combining client responses, disk observations and the final state for all checkers.
 *
 * A version is attributed to a write by the dot in the write's response, or by a request ID that the observer saw. Otherwise its
 * unique value identifies the write. A touch creates no version.
 */

import { counterIn, coversParts, type DotParts, partsOf } from './clock-floor.ts';
import { readBefore } from './closed-epochs.ts';
import {
  allWrites,
  type ClockEntries,
  type DotName,
  type KeyHistory,
  type ReadAttempt,
  type ReadOutcomeSeen,
  type SeenContext,
  type SeenVersion,
  seenCovers,
  type WriteAttempt,
  type WriteOutcomeSeen,
} from './history.ts';

/** An acknowledged write. */
export type DoneWrite = WriteAttempt & { readonly outcome: Extract<WriteOutcomeSeen, { kind: 'done' }> };
/** A successful read. */
export type DoneRead = ReadAttempt & { readonly outcome: Extract<ReadOutcomeSeen, { kind: 'done' }> };

export interface KnownVersion {
  readonly dot: DotName;
  readonly parts: DotParts;
  /** The logical write that created the version, if known. */
  write: number | undefined;
  /** What the writer is known to have seen. */
  clock: ClockEntries;
  /** Individual dots that the writer had seen beyond the clock. */
  dots: readonly DotName[];
  /** Versions in compacted epochs that the writer had seen, which no clock records. */
  met: readonly DotName[];
  /** `undefined` for a deletion, or for a value that expired before it was seen. */
  value: string | undefined;
  /** True for a deletion or a value with a TTL, either of which may read as absent. */
  mayBeHidden: boolean;
  /** True if the version was seen with an expiry time. */
  mortal: boolean;
  writtenAtMicros: number | undefined;
}

export interface KnownVersions {
  readonly byDot: ReadonlyMap<DotName, KnownVersion>;
  /** The versions of each logical write. Retries can create several. */
  readonly byWrite: ReadonlyMap<number, readonly KnownVersion[]>;
  readonly writes: readonly WriteAttempt[];
  readonly doneWrites: readonly DoneWrite[];
  /** Sorted by ID. */
  readonly doneReads: readonly DoneRead[];
  /** The attempts of each logical write. */
  readonly attemptsOf: ReadonlyMap<number, readonly WriteAttempt[]>;
  /**
   * Attempts that may have created a version with an unknown dot. These are puts and deletes with an unknown outcome for which no
   * version is known, or the known one may belong to a retry.
   */
  readonly unseen: readonly WriteAttempt[];
  /** True if a touch may have changed a version's expiry. */
  readonly touched: boolean;
}

const known = new WeakMap<KeyHistory, KnownVersions>();

/** Caches its result, so the history must not change afterward. */
export function knownVersions(key: KeyHistory): KnownVersions {
  const before = known.get(key);
  if (before !== undefined) return before;
  const versions = collect(key);
  known.set(key, versions);
  return versions;
}

/**
 * Returns what an acknowledged write superseded: its context, or its response's context minus the write itself. Returns `undefined`
 * for a touch.
 */
export function supersededBy(write: DoneWrite): SeenContext | undefined {
  const { dot, context } = write.outcome;
  if (dot === undefined) return undefined;
  if (write.context !== undefined && write.causality === 'context') return write.context;
  const own = partsOf(dot);
  if (!coversParts(context.clock, own))
    return { clock: context.clock, dots: context.dots.filter((d) => d !== dot) };
  const clock: (readonly [number, number, number])[] = [];
  for (const entry of context.clock) {
    if (entry[0] !== own.replica || entry[1] !== own.epoch) clock.push(entry);
    else if (own.counter > 1) clock.push([entry[0], entry[1], own.counter - 1]);
  }
  return { clock, dots: context.dots };
}

function collect(key: KeyHistory): KnownVersions {
  const writes: WriteAttempt[] = [];
  const doneWrites: DoneWrite[] = [];
  const doneReads: DoneRead[] = [];
  const attemptsOf = new Map<number, WriteAttempt[]>();
  const writeOfValue = new Map<string, number>();
  const writeOfRequest = new Map<string, number>();
  let touched = false;
  for (const attempt of key.attempts) {
    if (attempt.kind === 'read') {
      if (attempt.outcome.kind === 'done') doneReads.push(attempt as DoneRead);
      continue;
    }
    writes.push(attempt);
    push(attemptsOf, attempt.write, attempt);
    if (attempt.outcome.kind === 'done') doneWrites.push(attempt as DoneWrite);
    if (attempt.value !== undefined) writeOfValue.set(attempt.value, attempt.write);
    if (attempt.requestId !== undefined) writeOfRequest.set(attempt.requestId, attempt.write);
    if (attempt.action === 'touch' && attempt.outcome.kind !== 'not-applied') touched = true;
  }

  const byDot = new Map<DotName, KnownVersion>();
  const see = (dot: DotName): KnownVersion => {
    let version = byDot.get(dot);
    if (version === undefined) {
      const parts = partsOf(dot);
      version = {
        dot,
        parts,
        write: undefined,
        clock: [],
        dots: [],
        met: [],
        value: undefined,
        mayBeHidden: false,
        mortal: false,
        writtenAtMicros: undefined,
      };
      byDot.set(dot, version);
    }
    return version;
  };
  const learn = (seen: SeenVersion): KnownVersion => {
    const version = see(seen.dot);
    // Compaction removes entries, so keep the longer clock.
    if (seen.clock.length > version.clock.length) version.clock = seen.clock;
    version.writtenAtMicros = seen.writtenAtMicros;
    version.value ??= seen.value;
    if (seen.expiresAtMicros !== undefined) version.mortal = true;
    if (seen.value === undefined || version.mortal) version.mayBeHidden = true;
    return version;
  };
  for (const seen of key.witnessed) {
    const version = learn(seen);
    if (seen.requestId !== undefined) version.write = writeOfRequest.get(seen.requestId) ?? version.write;
    if (seen.replaced !== undefined && seen.replaced.length > 0) version.met = seen.replaced;
  }
  for (const { versions } of key.replicas) for (const seen of versions) learn(seen);
  for (const { outcome } of doneReads) for (const seen of outcome.versions) learn(seen);
  const mortal =
    [...byDot.values()].some((version) => version.mortal) ||
    writes.some((write) => write.ttlMs !== undefined);
  for (const [index, write] of doneWrites.entries()) {
    const { dot } = write.outcome;
    if (dot === undefined) continue;
    const isNew = !byDot.has(dot);
    // A touch's dot advances the record's clock, but names no version. If one has it, `dot-names-one-value` reports that.
    if (isNew && write.action === 'touch') {
      doneWrites[index] = { ...write, outcome: { ...write.outcome, dot: undefined } };
      continue;
    }
    const version = see(dot);
    version.write = write.write;
    if (write.value !== undefined) version.value ??= write.value;
    // The version may have inherited a TTL from the bucket or a superseded version, and expired before it was seen.
    if (write.action !== 'put' || (isNew && mortal)) version.mayBeHidden = true;
    const seen = supersededBy(write);
    // A replayed response reveals only part of what the first attempt had seen.
    if (isNew && seen !== undefined) version.clock = seen.clock;
    if (seen !== undefined && seen.dots.length > 0) version.dots = seen.dots;
  }

  const byWrite = new Map<number, KnownVersion[]>();
  const ttlTouches = writes.filter(
    ({ action, ttlMs, outcome }) =>
      action === 'touch' && ttlMs !== undefined && outcome.kind !== 'not-applied',
  );
  for (const version of byDot.values()) {
    if (version.write === undefined && version.value !== undefined) {
      version.write = writeOfValue.get(version.value);
    }
    const writtenMs = version.write === undefined ? 0 : (attemptsOf.get(version.write)?.[0]?.invokedMs ?? 0);
    if (ttlTouches.some((touch) => mayReach(touch, version.dot, writtenMs))) version.mayBeHidden = true;
    if (version.write === undefined) continue;
    push(byWrite, version.write, version);
    for (const attempt of attemptsOf.get(version.write) ?? []) {
      const { context } = attempt;
      if (context !== undefined && context.dots.length > 0 && version.dots.length === 0)
        version.dots = context.dots;
      const met = readBefore(key, attempt, () => byDot.values());
      if (met.length > 0) version.met = [...version.met, ...met];
    }
    version.clock = withSentClock(version.clock, attemptsOf.get(version.write) ?? []);
  }
  const unseen = writes.filter((attempt) => {
    const { outcome, write, action } = attempt;
    if (action === 'touch' || outcome.kind !== 'unknown') return false;
    return !byWrite.has(write) || (attemptsOf.get(write) as WriteAttempt[]).length > 1;
  });
  return { byDot, byWrite, writes, doneWrites, doneReads, attemptsOf, unseen, touched };
}

/** Returns when the attempt took effect at the latest. One with an unknown outcome may still be in flight. */
export function endOf({ outcome, returnedMs }: WriteAttempt): number {
  return outcome.kind === 'unknown' ? Number.POSITIVE_INFINITY : returnedMs;
}

/** Returns true if the touch may have changed the expiry of a version whose write started at `writtenMs`. */
export function mayReach(touch: WriteAttempt, dot: DotName, writtenMs: number): boolean {
  return touch.context === undefined ? writtenMs <= endOf(touch) : seenCovers(touch.context, dot);
}

/**
 * Restores the entries that a replica removed from a version's clock by compaction, using the context that the writer sent.
 * Compacted entries in that context prove nothing (see `readBefore`).
 */
function withSentClock(clock: ClockEntries, attempts: readonly WriteAttempt[]): ClockEntries {
  const [first] = attempts;
  const sent = first?.causality === 'context' ? first.context : undefined;
  if (sent === undefined || attempts.some(({ context }) => String(context?.clock) !== String(sent.clock)))
    return clock;
  const left = sent.clock.filter(
    ([replica, epoch, counter]) => counter !== allWrites && counterIn(clock, replica, epoch) < counter,
  );
  return left.length === 0 ? clock : [...clock, ...left];
}

function push<K, V>(map: Map<K, V[]>, name: K, value: V): void {
  const list = map.get(name);
  if (list === undefined) map.set(name, [value]);
  else list.push(value);
}
