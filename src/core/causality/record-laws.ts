/**
 * Asserts the invariants in `record.ts`. A stored record that breaks I1 or I2 would read as corrupt, and one that breaks I3 would let
 * superseded values return. Every write runs these checks, so they don't allocate.
 *
 * Input never fails here, because `decodeRecord` has already rejected a malformed record from a peer, a hint or an import.
 */

import { assert } from '../assert.ts';
import { compareActors, compareDots, covers, type Dot, descends, type VectorClock } from './clocks.ts';
import type { Version, VersionedRecord } from './record.ts';

/**
 * `before` is the clock of the record that this one replaces. I2 and I3 also concern other replicas and the past, so only their local
 * parts can be checked. In particular, a version may replace a different one with the same dot. `StateWriter` checks a CRDT's dots.
 */
export function assertRecordLaws({ clock, versions }: VersionedRecord, before: VectorClock): void {
  assertSorted(clock);
  for (let i = 0; i < versions.length; i++) {
    const { dot, clock: seen, touch, lastTouch } = versions[i] as Version;
    assertSorted(seen);
    assert(covers(clock, dot), "the record's clock covers each version's dot (I1)");
    assert(descends(clock, seen), "the record's clock covers each version's clock (I1)");
    assert(touch === undefined || covers(clock, touch.dot), "the record's clock covers each touch (I1)");
    assert(!lastTouch || covers(clock, lastTouch.dot), "the record's clock covers the last touch (I1)");
    assert(
      i === 0 || compareDots((versions[i - 1] as Version).dot, dot) < 0,
      'versions are sorted by dot, and no two have the same dot (I2)',
    );
  }
  assert(descends(clock, before), "the record's clock still covers every write that it covered (I3)");
}

function assertSorted(clock: VectorClock): void {
  for (let i = 1; i < clock.length; i++)
    assert(
      compareActors(clock[i - 1] as Dot, clock[i] as Dot) < 0,
      'a clock lists each actor once, in order',
    );
}
