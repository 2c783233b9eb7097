/**
 * Decides when a linearizable value expires. Locks are built on expiring values, so a wall clock jump must neither release a lock
 * early nor keep it alive.
 *
 * A record's lifetime is `expiresAt - writtenAt`. Both timestamps come from a single reading of one clock. Each replica uses its
 * monotonic clock to measure how long it has stored the value. That measurement starts after the client sent the write, so no
 * replica overestimates the value's age. Its peers measure its downtimes in the same way (storage/core/downtimes.ts), and a copy of the
 * value takes its age along.
 */

import type { LinearizableRecord } from './linearizable-record.ts';

export interface ExpiryClock {
  readonly clusterMicros: () => number;
  /** Returns a lower bound on the age of the record's value. */
  readonly ageMs: (record: LinearizableRecord) => number;
  /** Returns true if no majority backs the cluster's time, which may then be far behind. */
  readonly isInDoubt?: () => boolean;
  /** True if a tombstone may show that its value has expired. See `ClusterVersion.isUpgraded`. */
  readonly marksTombstones?: boolean;
}

/**
 * Once a replica has stored a record for this long, the record also expires when the wall clock passes `expiresAt`. A replica
 * underestimates a record's age if it was down while no peer ran, which delays the expiry. This rule limits
 * that delay for long-lived values.
 */
export const leaseMicrosMax = 3_600_000_000;

/** `onCurrentClock` leaves the expiration time unchanged if the adjustment would be smaller than this. */
const toleranceMicros = 100_000;

/** The rounding error of a record's measured age. */
const ageErrorMicros = 3_000;

/** The wall clock may have stopped if two of its readings differ by less than this. */
const sameReadingMicros = 1_000;

type Expiring = LinearizableRecord & { readonly expiresAt: number };

export function expires(record: LinearizableRecord): record is Expiring {
  return record.value !== undefined && record.expiresAt !== undefined;
}

/** Returns the value's remaining lifetime. The value has expired if the result is zero or less. */
export function remainingMicros(
  { writtenAt, expiresAt }: Expiring,
  nowMicros: number,
  ageMs: number,
): number {
  const ageMicros = ageMs * 1_000;
  return Math.min(
    expiresAt - writtenAt - ageMicros,
    Math.max(expiresAt - nowMicros, leaseMicrosMax - ageMicros),
  );
}

/**
 * Returns the clock for a write that follows `record`. A time that is in doubt counts only if it is later than the record's timestamp plus
 * its age. Otherwise, the write would move the expiration time into the past, where scans and backups would omit the value.
 */
export function clockAfter(record: LinearizableRecord, clock: ExpiryClock): ExpiryClock {
  if (!expires(record) || clock.isInDoubt?.() !== true) return clock;
  const earliestMicros = record.writtenAt + Math.floor(clock.ageMs(record) * 1_000);
  return { ...clock, clusterMicros: () => Math.max(clock.clusterMicros(), earliestMicros) };
}

/** Returns true if a value of this age is alive, although the wall clock says that it has expired or has noticeably less time left. */
export function mayBeOlder(record: Expiring, nowMicros: number, ageMs: number): boolean {
  const byWallClock = record.expiresAt - nowMicros;
  return remainingMicros(record, nowMicros, ageMs) > (byWallClock > 0 ? byWallClock + toleranceMicros : 0);
}

/**
 * Returns the record with `expiresAt` recomputed as the current wall clock time plus the remaining lifetime. A write that keeps or
 * extends the expiration time starts from this result, so the new record has the right lifetime even if the clock has jumped.
 */
export function onCurrentClock(record: Expiring, nowMicros: number, remaining: number): LinearizableRecord {
  const expiresAt = nowMicros + remaining;
  return Math.abs(expiresAt - record.expiresAt) < toleranceMicros ? record : { ...record, expiresAt };
}

/** Returns true if `after` only rewrites the expiring value in `before`, for example to lock it. The value then keeps its age. */
export function keepsAge(before: LinearizableRecord, after: LinearizableRecord): boolean {
  const isSameLifetime = before.writtenAt === after.writtenAt && before.expiresAt === after.expiresAt;
  return expires(after) && before.revision === after.revision && isSameLifetime;
}

/**
 * Returns the write time of a touch, which keeps the revision. A stopped clock would repeat the record's timestamps, so replicas
 * would mistake the touch for a rewrite and let the value expire early. An earlier write time can only lengthen the lifetime.
 */
export function touchTime({ writtenAt }: LinearizableRecord, nowMicros: number): number {
  const isSameReading = writtenAt <= nowMicros && nowMicros - writtenAt < sameReadingMicros;
  return isSameReading ? writtenAt - 1 : nowMicros;
}

/**
 * Prepares a value to be stored under a new revision without extending its life. A replica starts the age of a new revision at zero,
 * so the new record's lifetime must be what remains of the old one's.
 */
export function withRemainingLifetime(record: LinearizableRecord, clock: ExpiryClock): LinearizableRecord {
  if (!expires(record)) return record;
  const nowMicros = clock.clusterMicros();
  const measured =
    nowMicros + Math.max(0, Math.ceil(remainingMicros(record, nowMicros, clock.ageMs(record))));
  // Prefer the stored time if both clocks agree. Otherwise, rounding errors would keep a frequently locked key alive.
  const expiresAt = Math.abs(measured - record.expiresAt) <= ageErrorMicros ? record.expiresAt : measured;
  return { ...record, writtenAt: nowMicros, expiresAt };
}

/**
 * Returns true if the value may have expired, in which case the read must go to the leader. Only the leader may declare a value
 * expired, which ensures that the value never reappears. `readAgeMs` reads the store, and returns `undefined` if it lacks the record.
 */
export function mayHaveExpired(
  record: Expiring,
  nowMicros: number,
  readAgeMs: () => number | undefined,
): boolean {
  if (record.expiresAt <= nowMicros) return true;
  const ageMs = readAgeMs();
  if (ageMs === undefined) return record.expiresAt - record.writtenAt <= leaseMicrosMax;
  return remainingMicros(record, nowMicros, ageMs) <= 0;
}
