/**
 * Decides when a linearizable value expires. Locks are such values, so a wall clock jump must neither release a lock early nor keep
 * it alive.
 *
 * A record's lifetime is `expiresAt - writtenAt`. Both come from a single reading of one clock. Each replica measures in elapsed
 * time how long it has stored the record. The client sent its write before any replica stored it, so no replica overestimates the
 * value's age.
 */

import type { LinearizableRecord } from './linearizable-record.ts';

export interface ExpiryClock {
  readonly wallMicros: () => number;
  /** Returns how long this node has stored the record. */
  readonly ageMs: (record: LinearizableRecord) => number;
}

/**
 * A replica underestimates the age of a record that it received late, and it does not count its own downtime. To limit that delay
 * for long lifetimes, the wall clock may also expire a record that the replica has stored for this long.
 */
export const leaseMicrosMax = 3_600_000_000;

/** Clocks that disagree by less than this leave the stored expiration time unchanged. */
const toleranceMicros = 100_000;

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
 * Expresses the expiration time on the current wall clock. A write that keeps or extends the expiration time starts from the
 * result, so that the new record has the right lifetime after a clock step.
 */
export function onCurrentClock(record: Expiring, nowMicros: number, remaining: number): LinearizableRecord {
  const expiresAt = nowMicros + remaining;
  return Math.abs(expiresAt - record.expiresAt) < toleranceMicros ? record : { ...record, expiresAt };
}

/**
 * Returns true if a node must forward the read to the leader. Only the leader expires values, so that an expired value never comes
 * back. `ageMs` is `undefined` if this node does not store the record.
 */
export function mayHaveExpired(record: Expiring, nowMicros: number, ageMs: number | undefined): boolean {
  if (record.expiresAt <= nowMicros) return true;
  if (ageMs === undefined) return record.expiresAt - record.writtenAt <= leaseMicrosMax;
  return remainingMicros(record, nowMicros, ageMs) <= 0;
}
