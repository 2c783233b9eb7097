/**
 * When the value of a linearizable key expires. A lock is such a value, so a wall clock that steps must neither end it early nor
 * keep it alive.
 *
 * A record's lifetime is `expiresAt - writtenAt`, two readings of one clock at one moment. Each replica measures how long it has
 * stored the record in elapsed time. The client sent its write before any replica stored it, so a replica never overestimates
 * the age of a value.
 */

import type { LinearizableRecord } from './linearizable-record.ts';

/** What a leader knows about time while it works on one key. */
export interface ExpiryClock {
  readonly wallMicros: () => number;
  /** For how many milliseconds this node has stored the record. */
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

/** The time that the value has left. It has expired if the result is zero or less. */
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
 * Whether a node must ask the leader before it returns the value. Only the leader expires values, so that an expired value never
 * comes back. `ageMs` is `undefined` if this node does not store the record.
 */
export function mayHaveExpired(record: Expiring, nowMicros: number, ageMs: number | undefined): boolean {
  if (record.expiresAt <= nowMicros) return true;
  if (ageMs === undefined) return record.expiresAt - record.writtenAt <= leaseMicrosMax;
  return remainingMicros(record, nowMicros, ageMs) <= 0;
}
