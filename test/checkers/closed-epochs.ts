/**
 * Determines which writes in compacted epochs a writer had seen. Clocks can't show this: a compacted entry covers all writes of its
 * epochs, and the clocks of versions omit those epochs. The evidence comes instead from the response that supplied the writer's
 * context, and from what the coordinating replica held.
 */

import { coversParts, partsOf } from './clock-floor.ts';
import {
  allWrites,
  type ClockEntries,
  type DotName,
  type KeyHistory,
  type SeenContext,
  seenCovers,
  type WriteAttempt,
} from './history.ts';

/** Returns the compacted entries of a clock. */
export function closedIn(clock: ClockEntries): ClockEntries {
  return clock.filter(([, , counter]) => counter === allWrites);
}

/** Returns all compacted entries seen on disks or in contexts. */
export function closedAnywhere(key: KeyHistory): ClockEntries {
  const clocks = [...key.replicas, ...(key.mortal ?? [])].map(({ clock }) => clock);
  for (const { outcome } of key.attempts) if (outcome.kind === 'done') clocks.push(outcome.context.clock);
  const entries = clocks.flatMap(closedIn).map((entry) => [entry.join('/'), entry] as const);
  return [...new Map(entries).values()];
}

/**
 * Returns the versions in compacted epochs that a writer had read, based on the response that supplied its context. `hidden` lists
 * versions that a response may omit because they read as absent.
 */
export function readBefore(
  key: KeyHistory,
  { id, client, context }: WriteAttempt,
  versions: () => Iterable<{ readonly dot: DotName; readonly mayBeHidden: boolean }>,
): readonly DotName[] {
  const closed = closedIn(context?.clock ?? []);
  if (context === undefined || closed.length === 0) return [];
  const isClosed = (dot: DotName): boolean => coversParts(closed, partsOf(dot));
  const text = contextText(context);
  const response = key.attempts.findLast(
    (earlier) =>
      earlier.id < id &&
      earlier.client === client &&
      earlier.outcome.kind === 'done' &&
      contextText(earlier.outcome.context) === text,
  );
  const known = [...versions()];
  const hidden = known.filter(({ mayBeHidden }) => mayBeHidden).map(({ dot }) => dot);
  if (response?.outcome.kind !== 'done') {
    // The context came from an error or another source, so trust it.
    return known.map(({ dot }) => dot).filter(isClosed);
  }
  if (response.kind === 'write') return response.outcome.dot === undefined ? [] : [response.outcome.dot];
  const shown = response.outcome.versions.map(({ dot }) => dot);
  return [...new Set([...shown, ...hidden.filter((dot) => seenCovers(context, dot))])].filter(isClosed);
}

function contextText({ clock, dots }: SeenContext): string {
  return `${clock.join(' ')} ${dots.join(' ')}`;
}
