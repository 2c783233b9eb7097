/**
 * Adjusts the guarantees for collected tombstones. A replica that collects a tombstone forgets the key, so the checkers treat later
 * responses as if they still covered what the tombstone did. Collection never excuses a resurrected value.
 *
 * `world/collection-observer.ts` checks whether the collection itself was safe.
 */

import { coversParts, partsOf } from './clock-floor.ts';
import type { ClockEntries, DotName, KeyHistory, MortalRecord, SeenContext } from './history.ts';

/** Extends the context with the clocks of records that may have been collected by `atMs`. */
export function withCollected(key: KeyHistory, context: SeenContext, atMs: number): SeenContext {
  return withRecords(context, key.mortal?.filter(({ mayGoMs }) => mayGoMs <= atMs) ?? []);
}

/** Extends the context of the write that created `dot` with the earlier records that have been dead for the grace period. */
export function withAged(key: KeyHistory, context: SeenContext, dot: DotName, atMs: number): SeenContext {
  const aged = key.mortal?.filter(({ agedMs, clock }) => agedMs <= atMs && !coversParts(clock, partsOf(dot)));
  return withRecords(context, aged ?? []);
}

function withRecords(context: SeenContext, records: readonly MortalRecord[]): SeenContext {
  if (records.length === 0) return context;
  const counters = new Map<string, readonly [number, number, number]>();
  const raise = (clock: ClockEntries): void => {
    for (const entry of clock) {
      const actor = `${entry[0]}/${entry[1]}`;
      if ((counters.get(actor)?.[2] ?? 0) < entry[2]) counters.set(actor, entry);
    }
  };
  raise(context.clock);
  const dots = new Set(context.dots);
  for (const record of records) {
    raise(record.clock);
    for (const dot of record.dots) dots.add(dot);
  }
  const clock = [...counters.values()];
  return { clock, dots: [...dots].filter((dot) => !coversParts(clock, partsOf(dot))) };
}

/** Returns the versions of records that may have been collected by `atMs`. */
export function collectedDots(key: KeyHistory, atMs: number): readonly DotName[] {
  const gone = key.mortal?.filter(({ mayGoMs }) => mayGoMs <= atMs) ?? [];
  return [...new Set(gone.flatMap(({ dots }) => dots))];
}

/** Returns true if the dot was covered by a record that may have been collected by `atMs`. */
export function mayBeCollected(key: Pick<KeyHistory, 'mortal'>, dot: DotName, atMs: number): boolean {
  const parts = partsOf(dot);
  return (
    key.mortal?.some(
      ({ mayGoMs, clock, dots }) => mayGoMs <= atMs && (dots.includes(dot) || coversParts(clock, parts)),
    ) ?? false
  );
}
