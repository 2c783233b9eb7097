/**
 * A replica's record of a key, with one bit per write in place of clocks and dots. These records merge like the real ones, which
 * `test/model/record-model.ts` checks.
 */

export interface HeldRecord {
  readonly seen: number;
  /** The values in `seen` that no later write has replaced or deleted. */
  readonly live: number;
}

export const nothingHeld: HeldRecord = { seen: 0, live: 0 };

export function mergeHeld(a: HeldRecord, b: HeldRecord): HeldRecord {
  return { seen: a.seen | b.seen, live: (a.live & b.live) | (a.live & ~b.seen) | (b.live & ~a.seen) };
}

export function isSameHeld(a: HeldRecord, b: HeldRecord): boolean {
  return a.seen === b.seen && a.live === b.live;
}
