/**
 * What can be told of writes whose epochs were closed. A closed entry in a clock claims that all writes of its epochs are known, and
 * clocks of versions leave those epochs out. So neither proves that a writer had seen a write. That is learned from the writer's own
 * context instead: from the versions in the answer that it came with, and from what the replica held that made the version.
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

/** The closed entries of a clock. */
export function closedIn(clock: ClockEntries): ClockEntries {
  return clock.filter(([, , counter]) => counter === allWrites);
}

/** All closed entries that anybody has shown: on disks, and in contexts. */
export function closedAnywhere(key: KeyHistory): ClockEntries {
  const clocks = [...key.replicas, ...(key.mortal ?? [])].map(({ clock }) => clock);
  for (const { outcome } of key.attempts) if (outcome.kind === 'done') clocks.push(outcome.context.clock);
  const entries = clocks.flatMap(closedIn).map((entry) => [entry.join('/'), entry] as const);
  return [...new Map(entries).values()];
}

/**
 * The versions of closed epochs that a writer had read, by the answer that its context came with. `hidden`: versions that an answer may
 * leave out, because they read as nothing.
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
    // It came with an error, or from elsewhere: it is believed.
    return known.map(({ dot }) => dot).filter(isClosed);
  }
  if (response.kind === 'write') return response.outcome.dot === undefined ? [] : [response.outcome.dot];
  const shown = response.outcome.versions.map(({ dot }) => dot);
  return [...new Set([...shown, ...hidden.filter((dot) => seenCovers(context, dot))])].filter(isClosed);
}

function contextText({ clock, dots }: SeenContext): string {
  return `${clock.join(' ')} ${dots.join(' ')}`;
}
