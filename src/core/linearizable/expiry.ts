/**
 * Decides when a linearizable value expires. Locks are built on expiring values, so a wall clock jump must neither release a lock
 * early nor keep it alive.
 *
 * A record's lifetime is `expiresAt - writtenAt`. Both timestamps come from a single reading of one clock. Each replica uses its
 * monotonic clock to measure how long it has stored the record. The client sent its write before any replica stored it, so no
 * replica overestimates the value's age.
 */

import type { LinearizableRecord } from './linearizable-record.ts';

export interface ExpiryClock {
  readonly wallMicros: () => number;
  /** Returns how long this node has stored the record. */
  readonly ageMs: (record: LinearizableRecord) => number;
}

/**
 * Once a replica has stored a record for this long, it also expires the record by the wall clock. This limits how late a long-lived
 * value can expire, since a replica underestimates a record's age if it received the record late or was down for a while.
 */
export const leaseMicrosMax = 3_600_000_000;

/** The stored expiration time is adjusted to the current clock only if that changes it by at least this much. */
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
 * Converts the expiration time to the current wall clock. A write that keeps or extends the expiration time builds on the returned
 * record, so that the new record has the right lifetime even if the clock has jumped.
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
